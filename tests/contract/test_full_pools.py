"""Tests thin pools that are out of data space or of metadata space, and packed pools."""

import asyncio
from functools import partial

import pytest

from tests.contract.mirror_fixtures import BLOCK, OTHER, held
from tests.contract.pool_fixtures import (
    DATA,
    METADATA,
    NAME,
    SIZE,
    SPARE,
    VOLUME,
    WHOLE,
    Pooled,
    make_pooled,
    patiently,
)
from tests.contract.world import World
from vastskyd.model.cluster.pools import PoolCondition, PoolStep, StepKind, is_out_of_metadata
from vastskyd.model.device_names import PoolName, SourceName, VolumeDeviceName, volume_dm_name
from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.thin_pools import PoolTable

SMALL = 2 * MIB
METADATA_BLOCK = 4096


def table(pooled: Pooled, metadata_bytes: int) -> PoolTable:
    return PoolTable((LinearTarget(pooled.legs[1], 0, metadata_bytes),), pooled.table().space)


async def exhaust_metadata(pooled: Pooled) -> tuple[str, int]:
    """Returns a thin device with its first MiB written, and the number of the last step. Each empty
    thin device takes one metadata block."""
    await pooled.pools.ensure_pool(NAME, table(pooled, SMALL), new=True)
    await pooled.pools.take_step(NAME, PoolStep(1, StepKind.CREATE), "")
    device = await pooled.thin(1)
    await pooled.write(device, 0, WHOLE)
    for number in range(2, SMALL // METADATA_BLOCK):
        await patiently(partial(pooled.take, PoolStep(number, StepKind.CREATE)))
        if await pooled.condition() is not PoolCondition.WRITABLE:
            return device, number
    pytest.fail("the metadata did not fill up")


@pytest.mark.long
async def test_full_metadata_fails_writes_until_it_is_extended(world: World) -> None:
    pooled = await make_pooled(world)
    device, last = await exhaust_metadata(pooled)
    assert is_out_of_metadata(await pooled.pools.pool_status(NAME))
    await pooled.write(device, 0, OTHER)  # it has its block
    with pytest.raises(OSError):
        await pooled.write(device, 1, BLOCK)
    with pytest.raises(OSError):
        await world.send_to_pool(NAME.dm_name(), "delete 2")
    with pytest.raises(BusyError, match="metadata is full"):
        await pooled.take(PoolStep(last + 1, StepKind.SNAPSHOT, 1))
    await pooled.pools.ensure_pool(NAME, table(pooled, METADATA), new=False)
    status = await pooled.pools.pool_status(NAME)
    assert (status.condition, status.map_size_bytes) == (PoolCondition.WRITABLE, METADATA)
    assert status.map_used_bytes >= SMALL * 9 // 10 + METADATA // 20  # it includes the new reserve
    await pooled.write(device, 1, BLOCK)
    assert await pooled.read(device, 0) == OTHER


@pytest.mark.long
async def test_deletions_free_full_metadata(world: World) -> None:
    pooled = await make_pooled(world)
    device, last = await exhaust_metadata(pooled)
    for number in range(2, 42):
        await pooled.delete(last + number - 1, number)
    assert await pooled.condition() is PoolCondition.WRITABLE
    await pooled.write(device, 1, BLOCK)


async def test_deletion_passes_a_snapshot_of_a_full_pool(world: World) -> None:
    pooled = await make_pooled(world)
    device = await pooled.pooled()
    await pooled.copy(1)
    write = await pooled.fill(device)
    with pytest.raises(BusyError, match="pool is full"):
        await pooled.take(PoolStep(2, StepKind.SNAPSHOT, 0))
    assert await held(write)
    for _ in range(2):
        await pooled.pools.delete_thin(NAME, 1)
    await asyncio.wait_for(write, 10)
    assert (await pooled.pools.pool_status(NAME)).step == 1
    with pytest.raises(BusyError):
        await pooled.pools.delete_thin(NAME, 0)
    await pooled.copy(2)
    await pooled.delete(3, 1)
    status = await pooled.pools.pool_status(NAME)
    assert (status.step, [number for number, _ in status.snapshot_times]) == (3, [1, 2])
    with pytest.raises(DeviceError):
        await pooled.snapshot(1)


async def test_nearly_full_pool_is_not_frozen(world: World) -> None:
    pooled = await make_pooled(world)
    device = await pooled.pooled()
    await pooled.copy(1)
    for at in range(SPARE // MIB):
        await pooled.write(device, at, WHOLE)
    with pytest.raises(BusyError, match="nearly full"):
        await pooled.take(PoolStep(2, StepKind.SNAPSHOT, 0))
    await pooled.copy(2, 1)  # a snapshot of a snapshot freezes nothing


async def test_packed_metadata_maps_ranges_to_consecutive_blocks(world: World) -> None:
    """A second pool stands on the first one, as the pool of a thin clone does."""
    pooled = await make_pooled(world)
    pools = pooled.pools
    await pools.ensure_pool(NAME, pooled.table(SIZE), new=True)
    for number in (1, 2):
        await pools.take_step(NAME, PoolStep(number, StepKind.CREATE), "")
    source = await pooled.thin(1)
    for at, content in ((2, BLOCK), (5, OTHER), (6, BLOCK)):
        await pooled.write(source, at, content * 256)
    ranges = await pools.changed_ranges(NAME, 1)
    assert await pools.mapped_ranges(NAME, 1) == ranges
    name = SourceName(VOLUME, 2, 1)
    metadata = await pools.ensure_thin(
        name.dm_name(), name.dm_uuid(), NAME, 2, METADATA, writable=True
    )
    await patiently(lambda: pools.write_packed_metadata(NAME, metadata, ranges, 4 * MIB))

    packed = PoolName(VolumeId("c" * 24), 1)
    space = [LinearTarget(source, each.offset_bytes, each.length_bytes) for each in ranges]
    space.append(LinearTarget(source, 7 * MIB, MIB))
    await pools.ensure_pool(
        packed, PoolTable((LinearTarget(metadata, 0, METADATA),), (*space,)), new=False
    )
    dm_name, uuid = volume_dm_name("packed"), VolumeDeviceName(packed.volume, 1).dm_uuid()
    clone = await pools.ensure_thin(dm_name, uuid, packed, 0, SIZE, writable=True)
    assert (await pools.pool_status(packed)).used_bytes == 3 * MIB
    for at in range(SIZE // MIB):
        assert await pooled.read(clone, at) == await pooled.read(source, at)
    await pooled.write(clone, 0, OTHER)
    assert await pooled.read(clone, 0) == OTHER
    await world.kernel.dm.remove(dm_name)
    await pools.remove_pool(packed)
    for each in (name.dm_name(), DATA):
        await world.kernel.dm.remove(each)

"""Disabling and flushing write caches, on the kernel's scsi_debug, and md after a lost cache."""

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest
import pytest_asyncio

from tests.contract.dm_fixtures import held
from tests.contract.lab_world import LabWorld, aside
from tests.contract.md_fixtures import BLOCK, FAR, LEG_SIZE, OTHER, UUID, Stack
from tests.contract.pool_fixtures import (
    CIPHER,
    KEY,
    NAME,
    SIZE,
    VOLUME,
    make_cipher,
    make_pooled,
    patiently,
    unlocked,
)
from vastskyd.head.observer import observe
from vastskyd.head.planning.observed import ObservedUse
from vastskyd.head.planning.uses import missing_flushes, plan_use
from vastskyd.kernel.md import superblock
from vastskyd.model.cluster.keys import id_of_key
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.device_names import BaseName, UseName, extent_dm_name, extent_dm_uuid
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.crypt_state import CryptSpec
from vastskyd.model.state.use_state import UseSpec
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.md import MemberState
from vastskyd.ports.thin_pools import PoolTable

EXTENT = ExtentId("1" * 16)
DISKS = "/sys/bus/pseudo/drivers/scsi_debug/adapter*/host*/target*/*/block"


@pytest_asyncio.fixture
async def disk(world: LabWorld) -> AsyncIterator[str]:
    await aside("modprobe scsi_debug dev_size_mb=8 delay=0")
    name = await aside(f"until ls {DISKS}; do udevadm settle; done; udevadm settle")
    yield f"/dev/{name.strip()}"
    await world.kernel.dm.remove(extent_dm_name(EXTENT))
    await aside("udevadm settle; modprobe -r scsi_debug")


async def set_cache(disk: str, mode: str) -> None:
    await aside(f"echo {mode} | tee /sys/block/{Path(disk).name}/device/scsi_disk/*/cache_type")


async def cache_is_enabled(disk: str) -> bool:
    return "Writeback Cache is:   Enabled" in await aside(f"smartctl -g wcache {disk}; true")


async def gets_flushes(device: str) -> bool:
    return await aside(f"cat /sys/block/{Path(device).name}/queue/write_cache") == "write back\n"


async def test_the_cache_is_disabled_and_flushes_continue(world: LabWorld, disk: str) -> None:
    await set_cache(disk, "write back")
    assert await cache_is_enabled(disk)
    await world.disks.turn_off_write_cache(disk)
    assert not await cache_is_enabled(disk)
    assert await gets_flushes(disk)


async def test_only_a_cache_that_vastskyd_disabled_is_restored(world: LabWorld, disk: str) -> None:
    for mode, is_enabled in (("write through", False), ("write back", True)):
        await set_cache(disk, mode)
        await world.disks.turn_off_write_cache(disk)
        await world.disks.restore_write_cache(disk)
        assert await cache_is_enabled(disk) == await gets_flushes(disk) == is_enabled


async def test_a_cache_that_was_disabled_unnoticed_stays_off(world: LabWorld, disk: str) -> None:
    """The state that sdparm leaves."""
    await set_cache(disk, "write through")
    await set_cache(disk, "temporary write back")
    await world.disks.turn_off_write_cache(disk)
    await world.disks.restore_write_cache(disk)
    assert not await cache_is_enabled(disk)


async def test_a_cache_that_returned_unnoticed_is_found(world: LabWorld, disk: str) -> None:
    """As after a reset of a disk whose cache release 0.3.0 disabled."""
    await set_cache(disk, "write back")
    await set_cache(disk, "temporary write through")
    extent = await world.kernel.dm.ensure_linear(
        extent_dm_name(EXTENT), extent_dm_uuid(EXTENT), (LinearTarget(disk, 0, MIB),), public=False
    )
    assert not await gets_flushes(extent)
    await world.disks.turn_off_write_cache(disk)
    assert not await cache_is_enabled(disk)
    assert await gets_flushes(extent)


async def test_flush_of_an_extent_identifies_its_disk(world: LabWorld, disk: str) -> None:
    extent = await world.kernel.dm.ensure_linear(
        extent_dm_name(EXTENT), extent_dm_uuid(EXTENT), (LinearTarget(disk, 0, MIB),), public=False
    )
    sequence = await aside(f"cat /sys/block/{Path(disk).name}/diskseq")
    assert await world.disks.flush_extent(extent) == sequence.strip()
    await aside(f"echo 1 > /sys/block/{Path(disk).name}/device/delete")
    assert await world.disks.flush_extent(extent) == ""


async def test_region_that_is_dirty_on_any_leg_is_resynced(world: LabWorld) -> None:
    stack, md = Stack(world), world.kernel.md
    await stack.create(3, 3)
    await md.make_writable(stack.array)
    await world.write(stack.array, MIB, BLOCK)
    await stack.end_without_stop()
    # The middle leg has lost the write, after md had cleared the bitmaps of the others.
    await world.write(stack.legs[1], MD_DATA_OFFSET_BYTES + MIB, OTHER)
    for leg in stack.legs[::2]:
        block = await world.read(leg, superblock.OFFSET_BYTES, superblock.READ_BYTES)
        at = superblock.OFFSET_BYTES + superblock.bitmap_offset_bytes(block)
        await world.write(leg, at, (await world.read(leg, at, 4096))[:256].ljust(4096, b"\0"))
    assert await md.merge_bitmaps(UUID, tuple(stack.legs)) == tuple(stack.legs)
    await stack.assemble(0, 1, 2)
    await md.make_writable(stack.array)
    await stack.whole()
    assert len(set(await stack.data_of_legs())) == 1


async def test_crypt_device_passes_flushes_to_new_legs(world: LabWorld, disk: str) -> None:
    await set_cache(disk, "write through")
    legs, table = await make_cipher(world)
    move = partial(world.kernel.dm.ensure_linear, CIPHER.dm_name(), CIPHER.dm_uuid(), public=False)
    await move((LinearTarget(disk, 0, SIZE),))
    device = await unlocked(world, table)
    await move((LinearTarget(legs.legs[0], 0, SIZE),))
    assert not await gets_flushes(device)
    await unlocked(world, table)
    assert await gets_flushes(device)


async def test_pool_passes_flushes_to_new_legs(world: LabWorld, disk: str) -> None:
    await set_cache(disk, "write through")
    legs, passes = await make_pooled(world), []
    for below in (disk, legs.legs[0]):
        table = PoolTable(legs.table().metadata, (LinearTarget(below, 0, SIZE),))
        await legs.pools.ensure_pool(NAME, table, new=True)
        passes.append(await gets_flushes((await legs.pools.pool_status(NAME)).device))
    assert passes == [False, True]


async def settled(world: LabWorld, spec: UseSpec) -> ObservedUse:
    """Runs the plans of a use on its head, until one is empty."""
    name = UseName(spec.volume, spec.number)
    for _ in range(4):
        observed = await observe(world.kernel)
        seen, base = observed.uses.get(name) or ObservedUse(name), observed.volumes[spec.volume]
        actions = plan_use(spec, seen, base, (), reloads=missing_flushes(seen, base)).actions
        if not actions:
            return seen
        for action in actions:
            await action.run(world.kernel)
    raise AssertionError(f"still planned: {actions}")


@pytest.mark.parametrize("kind", ["linear", "crypt"])
async def test_shared_volume_passes_flushes_to_its_first_pool(
    world: LabWorld, disk: str, kind: str
) -> None:
    await set_cache(disk, "write through")
    await world.kernel.crypt.store_key(KEY)
    crypt = CryptSpec(key_id=id_of_key(KEY), format=True, sector_bytes=512)
    spec = UseSpec(
        volume=VOLUME, number=1, name="shared", size_bytes=SIZE, attached=True, head=NodeId("h"),
        epoch=1, encryption=Encryption.NONE, crypt=crypt if kind == "crypt" else None,
    )  # fmt: skip
    legs, base = await make_pooled(world), BaseName(VOLUME, 1)
    names = base.dm_name(), base.dm_uuid()
    await world.kernel.dm.ensure_linear(*names, (LinearTarget(disk, 0, SIZE),), public=True)
    use = await settled(world, spec)
    assert use.link is not None
    assert use.top is not None
    await patiently(lambda: legs.pools.write_metadata(NAME, legs.table(), SIZE))
    await legs.pools.ensure_pool(NAME, legs.table(), new=False)
    await legs.pools.ensure_thin(*names, NAME, 0, SIZE, writable=True)
    assert [await gets_flushes(each.device) for each in (use.link, use.top)] == [False, False]
    async with world.opened(use.top.device):
        await settled(world, spec)
    assert [await gets_flushes(each.device) for each in (use.link, use.top)] == [True, True]


async def test_md_keeps_a_leg_whose_uncached_disk_refuses_flushes(world: LabWorld) -> None:
    """md writes its metadata with a preceding flush, and drops a leg that fails it. A leg passes on
    this target error, so only the route through the array keeps it from md."""
    stack, dm = Stack(world), world.kernel.dm
    await stack.create(2, 2)
    await world.kernel.md.make_writable(stack.array)
    await dm.ensure_leg(stack.name(1), (stack.paths[1],), LEG_SIZE, uncached=True)
    async with world.failing_with_target_errors(stack.paths[1]):
        with pytest.raises(OSError, match="Remote I/O"):
            await world.flush(stack.paths[1])
        write = asyncio.ensure_future(world.write(stack.array, FAR, OTHER))
        assert await held(write)
        assert await stack.states() == [MemberState.IN_SYNC] * 2
    await dm.retry_leg(stack.name(1))
    await asyncio.wait_for(write, 20)
    assert await stack.states() == [MemberState.IN_SYNC] * 2

"""Disabling and flushing write caches, on the kernel's scsi_debug, and md after a lost cache."""

from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest_asyncio

from tests.contract.lab_world import LabWorld, aside
from tests.contract.md_fixtures import BLOCK, OTHER, UUID, Stack
from tests.contract.pool_fixtures import CIPHER, NAME, SIZE, make_cipher, make_pooled, unlocked
from vastskyd.kernel.md import superblock
from vastskyd.model.device_names import extent_dm_name, extent_dm_uuid
from vastskyd.model.ids import ExtentId
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB
from vastskyd.ports.devicemapper import LinearTarget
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

"""Tests what the port for device-mapper promises."""

import asyncio

import pytest

from tests.contract.dm_fixtures import BLOCK, MIB, SIZE, VOLUME, device_of, eventually, held, told
from tests.contract.world import World
from vastskyd.model import device_names
from vastskyd.model.device_names import LegName, SplitName, VolumeDeviceName
from vastskyd.model.errors import BusyError, ConflictError, NotFoundError
from vastskyd.model.ids import ExtentId
from vastskyd.ports.devicemapper import LinearTarget, PathCondition

EXTENT = ExtentId("00000000000000e1")
LEG = LegName(VOLUME, 0, EXTENT, 1)


async def test_an_extent_is_its_range_of_the_disk(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    name, uuid = device_names.extent_dm_name(EXTENT), device_names.extent_dm_uuid(EXTENT)
    target = (LinearTarget(disk, 2 * MIB, MIB),)
    device = await dm.ensure_linear(name, uuid, target, public=False)
    await world.write(device, 4096, BLOCK)
    assert await world.read(disk, 2 * MIB + 4096, 4096) == BLOCK
    assert await dm.ensure_linear(name, uuid, target, public=False) == device
    shown = await device_of(world, name)
    assert shown is not None
    assert (shown.device, shown.uuid, shown.size_bytes) == (device, uuid, MIB)
    assert shown.slaves == (disk.removeprefix("/dev/"),)
    assert not shown.suspended
    await dm.remove(name)
    assert await device_of(world, name) is None
    await dm.remove(name)


async def test_split_device_sends_only_reads_to_its_first_device(world: World) -> None:
    reads, writes = await world.make_legs(2, SIZE)
    dm, name, other = world.kernel.dm, SplitName(EXTENT, 1, 0, 1), BLOCK[::-1]
    await world.write(reads, MIB, other)
    device = await dm.ensure_split(name, reads, writes, SIZE)
    assert await dm.ensure_split(name, reads, writes, SIZE) == device
    leg = await dm.ensure_leg(LEG, (device,), SIZE)
    await world.write(leg, MIB, BLOCK)
    before = await world.flushes(writes)
    await world.flush(leg)
    assert await world.flushes(writes) > before
    assert await world.read(leg, MIB, 4096) == other

    await dm.end_split(name)
    assert await world.read(leg, MIB, 4096) == BLOCK
    shown = await device_of(world, name.dm_name())
    assert shown is not None
    assert shown.slaves == (writes.removeprefix("/dev/"),)

    for each in (LEG, name):
        await dm.remove(each.dm_name())
    await dm.end_split(name)
    assert await device_of(world, name.dm_name()) is None


async def test_written_bytes_are_counted(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    device = await dm.ensure_leg(LEG, (disk,), SIZE)
    before = await dm.written_bytes(device)
    await world.read(device, 0, 4096)
    assert await dm.written_bytes(device) == before
    await world.write(device, MIB, BLOCK)
    assert await dm.written_bytes(device) >= before + len(BLOCK)
    await dm.remove(LEG.dm_name())
    with pytest.raises(NotFoundError):
        await dm.written_bytes(device)


async def test_a_table_that_differs_is_reloaded(world: World) -> None:
    first, second = await world.make_legs(2, SIZE)
    dm = world.kernel.dm
    name, uuid = device_names.volume_dm_name("v"), VolumeDeviceName(VOLUME, 1).dm_uuid()
    await dm.ensure_linear(name, uuid, (LinearTarget(first, 0, MIB),), public=True)
    longer = (LinearTarget(first, 0, MIB), LinearTarget(second, MIB, MIB))
    device = await dm.ensure_linear(name, uuid, longer, public=True)
    await world.write(device, MIB, BLOCK)
    assert await world.read(second, MIB, 4096) == BLOCK
    shown = await device_of(world, name)
    assert shown is not None
    assert shown.size_bytes == 2 * MIB


async def test_a_name_taken_by_another_epoch_is_a_conflict(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    await world.kernel.dm.ensure_leg(LEG, (disk,), SIZE)
    later = LegName(VOLUME, 0, EXTENT, 2)
    with pytest.raises(ConflictError):
        await world.kernel.dm.ensure_leg(later, (disk,), SIZE)
    with pytest.raises(ConflictError):
        await world.kernel.dm.leg_status(later)


async def test_a_leg_without_a_device_is_not_found(world: World) -> None:
    with pytest.raises(NotFoundError):
        await world.kernel.dm.leg_status(LEG)
    with pytest.raises(NotFoundError):
        await world.kernel.dm.stop_queueing(LEG)
    with pytest.raises(NotFoundError):
        await world.kernel.dm.ensure_leg(LEG, ("/dev/nbd7777",), SIZE)


async def test_a_leg_shows_its_paths(world: World) -> None:
    first, second = await world.make_legs(2, SIZE)
    dm = world.kernel.dm
    await dm.ensure_leg(LEG, (first, second), SIZE)
    status = await dm.leg_status(LEG)
    kernel_names = tuple(d.removeprefix("/dev/") for d in (first, second))
    assert status.paths == tuple((name, PathCondition.ACTIVE) for name in kernel_names)
    assert status.queues_io
    shown = await device_of(world, LEG.dm_name())
    assert shown is not None
    assert sorted(shown.slaves) == sorted(kernel_names)
    assert LegName.parse(shown.uuid) == LEG


async def test_queued_io_completes_on_a_new_path(world: World) -> None:
    bad, good = await world.make_legs(2, SIZE)
    dm = world.kernel.dm
    leg = await dm.ensure_leg(LEG, (bad,), SIZE)
    await world.fail_path(bad)
    write = asyncio.ensure_future(world.write(leg, MIB, BLOCK))
    assert await held(write)
    status = await dm.leg_status(LEG)
    assert status.paths == ((bad.removeprefix("/dev/"), PathCondition.FAILED),)
    assert status.queues_io
    assert await dm.ensure_leg(LEG, (good,), SIZE) == leg
    await asyncio.wait_for(write, 10)
    assert await world.read(good, MIB, 4096) == BLOCK
    assert (await dm.leg_status(LEG)).paths[0][1] is PathCondition.ACTIVE


async def test_a_leg_reports_queueing_while_its_path_is_replaced(world: World) -> None:
    """A head drops a leg that has no working path and does not queue."""
    paths = await world.make_legs(2, SIZE)
    dm = world.kernel.dm
    await dm.ensure_leg(LEG, (paths[0],), SIZE)

    async def replace_paths() -> None:
        for turn in range(1, 21):
            await dm.ensure_leg(LEG, (paths[turn % 2],), SIZE)

    replacing, readings = asyncio.ensure_future(replace_paths()), []
    while not replacing.done():
        readings.append((await dm.leg_status(LEG)).queues_io)
        await asyncio.wait([replacing], timeout=0.001)
    await replacing
    assert set(readings) == {True}


async def test_a_held_leg_queues_io_until_it_is_retried(world: World) -> None:
    (path,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    leg = await dm.ensure_leg(LEG, (path,), SIZE)
    await dm.hold_leg(LEG)
    await dm.hold_leg(LEG)
    write = asyncio.ensure_future(world.write(leg, 0, BLOCK))
    assert await held(write)
    assert (await dm.leg_status(LEG)).paths[0][1] is PathCondition.FAILED
    await dm.retry_leg(LEG)
    await asyncio.wait_for(write, 10)
    assert await world.read(path, 0, 4096) == BLOCK


@pytest.mark.parametrize("end", ["new path", "retry", "failure"])
async def test_a_suspended_leg_still_queues(world: World, end: str) -> None:
    path, other = await world.make_legs(2, SIZE)
    dm = world.kernel.dm
    leg = await dm.ensure_leg(LEG, (path,), SIZE)
    await dm.suspend_leg(LEG)
    assert not (await device_of(world, LEG.dm_name())).suspended, "its path works"
    await dm.hold_leg(LEG)
    write = asyncio.ensure_future(world.write(leg, 0, BLOCK))
    assert await held(write)
    await dm.suspend_leg(LEG)
    assert (await device_of(world, LEG.dm_name())).suspended
    assert (await dm.leg_status(LEG)).queues_io
    assert await held(write)
    if end == "failure":
        await dm.stop_queueing(LEG)
    else:
        await (dm.retry_leg(LEG) if end == "retry" else dm.ensure_leg(LEG, (other,), SIZE))
    await asyncio.wait([write], timeout=10)
    assert isinstance(write.exception(), OSError) == (end == "failure")
    assert (await dm.leg_status(LEG)).queues_io == (end != "failure")
    assert not (await device_of(world, LEG.dm_name())).suspended


async def test_a_parked_leg_frees_its_path_and_still_queues(world: World) -> None:
    (path,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    leg = await dm.ensure_leg(LEG, (path,), SIZE)
    await dm.hold_leg(LEG)
    write = asyncio.ensure_future(world.write(leg, 0, BLOCK))
    assert await held(write)
    for _ in range(2):
        await dm.park_leg(LEG)
        await dm.suspend_leg(LEG)
    shown, status = await device_of(world, LEG.dm_name()), await dm.leg_status(LEG)
    assert (shown.slaves, shown.suspended) == ((), True)
    assert (status.paths, status.queues_io) == ((), True)
    assert await held(write)
    await dm.replace_with_error(LEG.dm_name())
    await asyncio.wait([write], timeout=10)
    assert isinstance(write.exception(), OSError)
    assert await world.read(path, 0, len(BLOCK)) != BLOCK


async def test_unchanged_paths_keep_io_queued(world: World) -> None:
    (bad,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    leg = await dm.ensure_leg(LEG, (bad,), SIZE)
    await world.fail_path(bad)
    write = asyncio.ensure_future(world.write(leg, 0, BLOCK))
    assert await held(write)
    await world.mend_path(bad)
    await dm.ensure_leg(LEG, (bad,), SIZE)
    assert await held(write)
    assert (await dm.leg_status(LEG)).paths[0][1] is PathCondition.FAILED
    await dm.stop_queueing(LEG)
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 10)


async def test_leg_without_queueing_fails_until_it_is_reloaded(world: World) -> None:
    (path,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    leg = await dm.ensure_leg(LEG, (path,), SIZE)
    await world.fail_path(path)
    write = asyncio.ensure_future(world.write(leg, 0, BLOCK))
    assert await held(write)
    await dm.stop_queueing(LEG)
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 10)
    assert not (await dm.leg_status(LEG)).queues_io
    with pytest.raises(OSError):
        await asyncio.wait_for(world.write(leg, 0, BLOCK), 10)
    await dm.stop_queueing(LEG)
    await world.mend_path(path)
    assert await dm.ensure_leg(LEG, (path,), SIZE) == leg
    status = await dm.leg_status(LEG)
    assert status.queues_io
    assert status.paths[0][1] is PathCondition.ACTIVE
    await world.write(leg, 0, BLOCK)
    assert await world.read(path, 0, 4096) == BLOCK


async def test_failed_paths_are_tried_again(world: World) -> None:
    (path,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    device = await dm.ensure_leg(LEG, (path,), SIZE)
    await world.fail_path(path)
    write = asyncio.ensure_future(world.write(device, 0, BLOCK))
    assert await held(write)
    await dm.retry_leg(LEG)  # in vain
    assert await held(write)
    await world.mend_path(path)
    await dm.retry_leg(LEG)
    await asyncio.wait_for(write, 10)
    assert await world.read(device, 0, len(BLOCK)) == BLOCK
    await dm.remove(LEG.dm_name())
    with pytest.raises(NotFoundError):
        await dm.retry_leg(LEG)


async def test_one_of_two_paths_is_enough(world: World) -> None:
    # Both are the same data, as two networks' connections to one extent are.
    (disk,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    paths = []
    for extent in (ExtentId("00000000000000a1"), ExtentId("00000000000000a2")):
        name, uuid = device_names.extent_dm_name(extent), device_names.extent_dm_uuid(extent)
        target = (LinearTarget(disk, 0, SIZE),)
        paths.append(await dm.ensure_linear(name, uuid, target, public=False))
    leg = await dm.ensure_leg(LEG, tuple(paths), SIZE)
    await dm.replace_with_error(device_names.extent_dm_name(ExtentId("00000000000000a1")))
    for at in range(4):
        await asyncio.wait_for(world.write(leg, at * MIB, BLOCK), 10)
    assert await world.read(disk, 3 * MIB, 4096) == BLOCK
    conditions = [condition for _name, condition in (await dm.leg_status(LEG)).paths]
    assert conditions == [PathCondition.FAILED, PathCondition.ACTIVE]


async def test_error_table_fails_queued_io(world: World) -> None:
    (bad,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    leg = await dm.ensure_leg(LEG, (bad,), SIZE)
    await world.fail_path(bad)
    write = asyncio.ensure_future(world.write(leg, 0, BLOCK))
    assert await held(write)
    await dm.replace_with_error(LEG.dm_name())
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 10)
    shown = await device_of(world, LEG.dm_name())
    assert shown is not None
    assert shown.slaves == ()
    assert (await dm.leg_status(LEG)).paths == ()
    await dm.remove(LEG.dm_name())


async def test_busy_error_names_the_users(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    name, uuid = device_names.volume_dm_name("used"), VolumeDeviceName(VOLUME, 1).dm_uuid()
    device = await dm.ensure_linear(name, uuid, (LinearTarget(disk, 0, MIB),), public=True)
    assert await dm.holders(name) == ()
    async with world.opened(device):
        shown = await device_of(world, name)
        assert shown is not None
        assert shown.open_count == 1
        (holder,) = await dm.holders(name)
        assert holder.startswith("opened by ")
        with pytest.raises(BusyError, match="opened by"):
            await dm.remove(name)
    await dm.remove(name)
    assert await dm.holders(name) == ()


async def test_writers_of_a_device_are_killed(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    name, uuid = device_names.volume_dm_name("fenced"), VolumeDeviceName(VOLUME, 1).dm_uuid()
    device = await dm.ensure_linear(name, uuid, (LinearTarget(disk, 0, MIB),), public=True)
    async with world.opened(device) as reader, world.opened(device, to_write=True) as writer:
        (killed,) = await dm.end_writers(name)
        assert killed.startswith("python3")
        await eventually(lambda: not writer.lives())
        assert reader.lives()
        assert await dm.end_writers(name) == ()
    await dm.remove(name)
    with pytest.raises(NotFoundError):
        await dm.end_writers(name)


async def test_abandoned_device_frees_its_name(world: World) -> None:
    first, second = await world.make_legs(2, SIZE)
    dm = world.kernel.dm
    name, uuid = device_names.volume_dm_name("fenced"), VolumeDeviceName(VOLUME, 1).dm_uuid()
    device = await dm.ensure_linear(name, uuid, (LinearTarget(first, 0, SIZE),), public=True)
    async with world.opened(device):
        await world.mount(device)
        await dm.abandon(name)
        assert await device_of(world, name) is None
        wreck = await device_of(world, device_names.stale_device_name(VOLUME, 1))
        assert wreck is not None
        assert wreck.slaves == ()
        (holder,) = await dm.holders(wreck.name)
        assert holder.startswith("opened by ")
        with pytest.raises(OSError):
            await world.write(wreck.device, 0, BLOCK)
        with pytest.raises(OSError):
            await world.flush(wreck.device)
        again = VolumeDeviceName(VOLUME, 2).dm_uuid()
        new = await dm.ensure_linear(name, again, (LinearTarget(second, 0, SIZE),), public=True)
        await world.write(new, 0, BLOCK)
        await dm.remove(name)
    await dm.remove(wreck.name)
    assert await device_of(world, wreck.name) is None


async def test_a_device_under_another_is_held_by_it(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    dm = world.kernel.dm
    leg = await dm.ensure_leg(LEG, (disk,), SIZE)
    name, uuid = device_names.volume_dm_name("top"), VolumeDeviceName(VOLUME, 1).dm_uuid()
    await dm.ensure_linear(name, uuid, (LinearTarget(leg, 0, SIZE),), public=True)
    (holder,) = await dm.holders(LEG.dm_name())
    assert holder.startswith("held by dm-")
    assert "vastsky-volume-top" in holder


async def test_path_failure_signals_a_change(world: World) -> None:
    (bad,) = await world.make_legs(1, SIZE)
    leg = await world.kernel.dm.ensure_leg(LEG, (bad,), SIZE)
    while await told(world, 1.0):
        pass  # what setting it up told of
    await world.fail_path(bad)
    while await told(world, 1.0):
        pass
    write = asyncio.ensure_future(world.write(leg, 0, BLOCK))
    assert await told(world, 10.0)
    await world.kernel.dm.stop_queueing(LEG)
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 10)

"""The devices of an adapter, and the ways in which md could hide an error. Needs a real kernel."""

import asyncio
import mmap
import os
from pathlib import Path

import pytest

from tests.contract.dm_fixtures import held
from tests.contract.lab_world import LabWorld, aside
from tests.contract.md_fixtures import BLOCK, LEG_SIZE, MIB, OTHER, Stack
from tests.waiting import until
from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import active_table, adapters, ioctl, tables
from vastskyd.kernel.md import array_calls
from vastskyd.model.device_names import (
    AdapterName,
    SplitName,
    extent_dm_name,
    extent_dm_uuid,
)
from vastskyd.model.ids import ExtentId
from vastskyd.ports.devicemapper import LinearTarget, PathCondition

EXTENT = ExtentId("00000000000000e1")


def arrays() -> list[str]:
    return [path.parent.name for path in sysfs.BLOCK.glob("md5?????/slaves") if sysfs.names(path)]


def parts() -> list[str]:
    """sysfs would omit a device without a table."""
    return [*(name for name, _ in ioctl.list_devices(["VASTSKY-ADAPTER-"])), *arrays()]


def queue(device: str, attribute: str) -> str | None:
    return sysfs.attribute(sysfs.BLOCK / Path(device).name / "queue" / attribute)


async def one_leg(world: LabWorld) -> Stack:
    stack = Stack(world)
    await stack.add_legs(1)
    return stack


async def condition(stack: Stack) -> PathCondition:
    return (await stack.world.kernel.dm.leg_status(stack.name(0))).paths[0][1]


def write_misaligned(device: str) -> None:
    descriptor = os.open(device, os.O_WRONLY | os.O_DIRECT)
    try:
        buffer = memoryview(mmap.mmap(-1, 4096))
        buffer[:] = OTHER
        os.pwritev(descriptor, [buffer[1:513]], 0)
    finally:
        os.close(descriptor)


async def test_a_misaligned_write_is_never_acknowledged(world: LabWorld) -> None:
    stack = await one_leg(world)
    adapter = AdapterName(sysfs.device_number(stack.paths[0]))
    await world.settle_udev()
    with pytest.raises(OSError, match=r"Invalid argument|Input/output"):
        await asyncio.to_thread(write_misaligned, f"/dev/mapper/{adapter.dm_name()}")
    assert not any(await world.read(stack.paths[0], 0, 4096))


async def test_a_write_that_the_disk_finds_invalid_is_held(world: LabWorld) -> None:
    """Only the disk refuses it, because it gets larger sectors than the adapter has."""
    stack = await one_leg(world)
    loop = await aside(
        f"truncate -s {LEG_SIZE} /run/large && losetup -f --show -b 4096 /run/large; rm /run/large"
    )
    await world.remap(stack.paths[0], f"linear {loop.strip()} 0")
    write = asyncio.ensure_future(world.write(stack.legs[0], 512, BLOCK[:512]))
    assert await held(write)
    assert await condition(stack) is PathCondition.FAILED
    await world.mend_path(stack.paths[0])
    await world.kernel.dm.retry_leg(stack.name(0))
    await asyncio.wait_for(write, 20)
    assert await world.read(stack.paths[0], 512, 512) == BLOCK[:512]


async def test_a_failed_flush_of_a_cached_disk_is_held(world: LabWorld) -> None:
    stack = await one_leg(world)
    await world.fail_flushes(stack.paths[0])
    flush = asyncio.ensure_future(world.flush(stack.legs[0]))
    assert await held(flush)
    await world.mend_path(stack.paths[0])
    await world.kernel.dm.retry_leg(stack.name(0))
    await asyncio.wait_for(flush, 20)


async def test_a_leg_has_its_disks_sectors_a_cache_and_no_discards(world: LabWorld) -> None:
    stack, dm = Stack(world), world.kernel.dm
    (path,) = await world.make_legs(1, LEG_SIZE)
    assert queue(path, "discard_max_bytes") != "0"
    leg = await dm.ensure_leg(stack.name(0), (path,), LEG_SIZE)
    assert queue(leg, "discard_max_bytes") == "0"
    loop = await aside(
        f"truncate -s {LEG_SIZE} /run/large && losetup -f --show -b 4096 /run/large; rm /run/large"
    )
    await aside(f"echo 'write through' >/sys/block/{Path(loop.strip()).name}/queue/write_cache")
    leg = await dm.ensure_leg(stack.name(1), (loop.strip(),), LEG_SIZE)
    await aside(f"echo 'write back' >/sys/block/{Path(loop.strip()).name}/queue/write_cache")
    assert (queue(leg, "logical_block_size"), queue(leg, "write_cache")) == ("4096", "write back")
    await world.write(leg, LEG_SIZE - 4096, BLOCK)
    assert await world.read(loop.strip(), LEG_SIZE - 4096, 4096) == BLOCK


async def test_udev_finds_nothing_on_the_array(world: LabWorld) -> None:
    stack = Stack(world)
    await stack.leave_stopped(1)
    await world.kernel.dm.remove(stack.name(0).dm_name())
    await stack.map_leg(0)
    await world.settle_udev()
    (array,) = arrays()
    assert "VASTSKY_INTERNAL=1" in await aside(f"udevadm info /dev/{array}")
    assert not await aside(f"blkid -p /dev/{array} || true")


@pytest.mark.parametrize("end", ["park", "fail", "remove", "replace"])
async def test_an_adapter_ends_with_its_last_use(world: LabWorld, end: str) -> None:
    stack, dm = await one_leg(world), world.kernel.dm
    name = stack.name(0)
    await world.settle_udev()
    if end == "park":
        await dm.hold_leg(name)
        await dm.park_leg(name)
    elif end == "replace":
        await dm.ensure_leg(name, await world.make_legs(1, LEG_SIZE), LEG_SIZE)
    else:
        await (dm.remove if end == "remove" else dm.replace_with_error)(name.dm_name())
    assert not sysfs.names(sysfs.BLOCK / Path(stack.paths[0]).name / "holders")
    assert len(arrays()) == (end == "replace")


async def test_retries_leave_no_arrays_behind(world: LabWorld) -> None:
    stack, dm = await one_leg(world), world.kernel.dm
    before = len(parts())
    await world.refuse_writes(stack.paths[0], MIB)
    write = asyncio.ensure_future(world.write(stack.legs[0], MIB, BLOCK))
    for _ in range(3):
        assert await held(write)
        await dm.retry_leg(stack.name(0))
    await dm.stop_queueing(stack.name(0))
    with pytest.raises(OSError, match="Input/output"):
        await write
    await world.settle_udev()
    await dm.devices()
    await until(lambda: len(parts()) == before)


async def leave_unused(path: str, steps: int, monkeypatch: pytest.MonkeyPatch) -> bool:
    """Sets up a leg as a vastskyd does that is killed after so many changes in the kernel. Returns
    False if that is enough for the whole leg."""
    left = steps

    def counted(call, is_change):
        def wrapper(*arguments, **options):
            nonlocal left
            left -= is_change(*arguments)
            if left < 0:
                raise SystemExit
            return call(*arguments, **options)

        return wrapper

    changes = (ioctl.Command.DEV_CREATE, ioctl.Command.TABLE_LOAD, ioctl.Command.DEV_SUSPEND)
    with monkeypatch.context() as patch:
        patch.setattr(ioctl, "call", counted(ioctl.call, lambda c, *_: c in changes))
        is_step = ("raid_disks", "new_dev", "slot", "discard_max_bytes")
        write = counted(sysfs.write_attribute, lambda path, _: path.name in is_step)
        patch.setattr(sysfs, "write_attribute", write)
        patch.setattr(array_calls, "stop_after", lambda *_: None)
        try:
            adapters._ensure(AdapterName(sysfs.device_number(path)), uncached=False)
        except SystemExit:
            return True
    return False


@pytest.mark.parametrize("is_repeated", [True, False])
async def test_an_interrupted_start_is_completed_or_removed(
    world: LabWorld, monkeypatch: pytest.MonkeyPatch, is_repeated: bool
) -> None:
    stack, dm = Stack(world), world.kernel.dm
    (path,) = await world.make_legs(1, LEG_SIZE)
    for steps in range(20):
        was_interrupted = await leave_unused(path, steps, monkeypatch)
        await world.settle_udev()
        await world.kernel.md.discard_incomplete()
        if is_repeated:
            leg = await dm.ensure_leg(stack.name(0), (path,), LEG_SIZE)
            await world.write(leg, 0, BLOCK)
            assert queue(leg, "discard_max_bytes") == "0"
            await world.settle_udev()
            await dm.remove(stack.name(0).dm_name())
        await dm.devices()
        await until(lambda: not parts() and not list(sysfs.BLOCK.glob("md5?????")))
        if not was_interrupted:
            return
    pytest.fail("the start has more steps than expected")


async def test_an_unused_adapter_does_not_keep_its_extent(world: LabWorld) -> None:
    dm, (disk,) = world.kernel.dm, await world.make_legs(1, LEG_SIZE)
    name, whole = extent_dm_name(EXTENT), (LinearTarget(disk, 0, LEG_SIZE),)
    extent = await dm.ensure_linear(name, extent_dm_uuid(EXTENT), whole, public=False)
    adapters._ensure(AdapterName(sysfs.device_number(extent)), uncached=False)
    await dm.remove(name)
    assert not parts()


@pytest.mark.parametrize("is_split", [False, True])
async def test_a_leg_of_an_earlier_release_gets_an_adapter_online(
    world: LabWorld, is_split: bool
) -> None:
    stack, dm = Stack(world), world.kernel.dm
    name, split = stack.name(0), SplitName(EXTENT, 1, 0, 1)
    (disk,) = await world.make_legs(1, LEG_SIZE)
    path = disk
    if is_split:
        table = tables.split(*[sysfs.device_number(disk)] * 2, LEG_SIZE)
        path = active_table.ensure(split.dm_name(), split.dm_uuid(), table, ioctl.INTERNAL)
    table = tables.leg((sysfs.device_number(path),), LEG_SIZE)
    leg = active_table.ensure(name.dm_name(), name.dm_uuid(), table, ioctl.INTERNAL)
    await world.write(leg, 0, BLOCK)
    assert (await dm.leg_status(name)).lacks_adapter
    async with world.opened(leg):
        assert await dm.ensure_leg(name, (path,), LEG_SIZE) == leg
    status = await dm.leg_status(name)
    assert (status.lacks_adapter, status.paths[0][0]) == (False, Path(path).name)
    assert await world.read(leg, 0, len(BLOCK)) == BLOCK
    await world.refuse_writes(disk, MIB)
    write = asyncio.ensure_future(world.write(leg, MIB, BLOCK))
    assert await held(write)
    await world.mend_path(disk)
    await dm.retry_leg(name)
    await asyncio.wait_for(write, 20)


async def test_adapters_start_concurrently(world: LabWorld) -> None:
    stack, paths = Stack(world), await world.make_legs(8, MIB)
    starts = (world.kernel.dm.ensure_leg(stack.name(n), (p,), MIB) for n, p in enumerate(paths))
    for leg in await asyncio.gather(*starts):
        await world.write(leg, 0, BLOCK)
    assert len(arrays()) == len(paths)

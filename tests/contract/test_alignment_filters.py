"""Tests the alignment filters, on a kernel that needs them."""

import asyncio
import errno
import mmap
import os
from pathlib import Path

import pytest
import pytest_asyncio

from tests.contract.lab_world import aside
from vastskyd.kernel import sysfs
from vastskyd.kernel.md import mdadm
from vastskyd.model.device_names import ChangeName, LinkName, UseName
from vastskyd.model.errors import BusyError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import LinearTarget, PathCondition

VOLUME = VolumeId("0123456789abcdef01234567")
LINK, UUID, TOP = LinkName(VOLUME, 1), UseName(VOLUME, 1).dm_uuid(), "vastsky-volume-data"
BLOCK = bytes(range(256)) * 16


def arrays():
    found = (path for path in Path("/sys/block").glob("md*") if mdadm.is_filter(path.name))
    return [path for path in found if sysfs.names(path / "slaves")]


def filter_parts():
    uuids = Path("/sys/block").glob("dm-*/dm/uuid")
    return [path for path in uuids if "FILTER" in path.read_text()] + arrays()


async def map_over(world, below, size_bytes=7 * MIB):
    targets = (LinearTarget(below, MIB, size_bytes),)
    return await world.kernel.dm.ensure_linear(TOP, UUID, targets, public=True)


async def make_stack(world):
    (disk,) = await world.make_legs(1, 16 * MIB)
    link = await world.kernel.dm.ensure_leg(LINK, (disk,), 8 * MIB)
    top = await map_over(world, link)
    await world.settle_udev()
    return disk, link, top


@pytest_asyncio.fixture
async def stack(world):
    assert await world.kernel.dm.protect_alignment()
    assert world.kernel.dm.uses_filters, "this kernel needs no filters"
    assert not filter_parts()
    return await make_stack(world)


def check_refusals(device):
    memory = memoryview(mmap.mmap(-1, 16384))
    vectors = [memory[1:513]], [memory[1:4097]], [memory[:100], memory[4096:4508]]
    fd = os.open(device, os.O_RDWR | os.O_DIRECT)
    try:
        for call in (os.preadv, os.pwritev):
            for vector in vectors:
                with pytest.raises(OSError, match=rf"Errno {errno.EINVAL}\]"):
                    call(fd, vector, 0)
    finally:
        os.close(fd)


async def test_only_aligned_requests_reach_a_link_also_after_growth(world, stack):
    disk, link, top = stack
    dm = world.kernel.dm
    async with world.opened(top):
        await dm.ensure_leg(LINK, (disk,), 16 * MIB)
        await map_over(world, link, 15 * MIB)
    await dm.stop_queueing(LINK)
    check_refusals(top)
    assert [state for _, state in (await dm.leg_status(LINK)).paths] == [PathCondition.ACTIVE]
    for offset in (0, 15 * MIB - len(BLOCK)):
        await world.write(top, offset, BLOCK)
        assert await world.read(disk, MIB + offset, len(BLOCK)) == BLOCK
        assert await world.read(top, offset, len(BLOCK)) == BLOCK
    assert (await aside(f"blockdev --getalignoff {top}")).strip() == "0"
    await aside(f"blkdiscard -f {top}")


async def test_a_copy_gets_a_filter_while_the_volume_is_open(world, stack):
    _, link, top = stack
    dm, name = world.kernel.dm, ChangeName(VOLUME, 0, 1)
    await dm.ensure_copy(name, link, *await world.make_legs(1, 8 * MIB), 8 * MIB)
    async with world.opened(top):
        await map_over(world, (await dm.copy_status(name)).device)
        check_refusals(top)
        assert not (await dm.copy_status(name)).failed
        await map_over(world, link)
    await dm.remove(name.dm_name())
    assert len(arrays()) == 1


async def test_flushes_and_errors_pass_and_the_filter_recovers(world, stack):
    disk, _, top = stack
    dm, before = world.kernel.dm, await world.flushes(disk)
    await world.flush(top)
    assert await world.flushes(disk) == before + 1
    await dm.stop_queueing(LINK)
    await world.fail_flushes(disk)
    with pytest.raises(OSError, match="Input/output"):
        await world.flush(top)
    # Asynchronous, or a flush would follow the FUA write.
    fua = f"fio --name=fua --filename={top} --ioengine=libaio --direct=1 --sync=dsync"
    fua += " --rw=write --size=4k"
    await dm.retry_leg(LINK)
    with pytest.raises(AssertionError, match="Input/output"):
        await aside(fua)
    await world.mend_path(disk)
    await dm.retry_leg(LINK)
    await aside(fua)
    assert await dm.flush(TOP)


async def test_queued_writes_wait_but_scans_of_the_array_do_not(world, stack):
    _, _, top = stack
    dm, (array,) = world.kernel.dm, arrays()
    await dm.hold_leg(LINK)
    await dm.suspend_leg(LINK)
    write = asyncio.ensure_future(world.write(top, 0, BLOCK))
    assert not await aside(f"wipefs /dev/{array.name}")
    assert "VASTSKY_INTERNAL=1" in await aside(f"udevadm info /dev/{array.name}")
    assert not write.done()
    await dm.retry_leg(LINK)
    await write


async def test_a_filter_is_hidden_and_is_removed_only_with_its_unused_device(world, stack):
    _, link, top = stack
    dm = world.kernel.dm
    shown = {each.name: each.slaves for each in await dm.devices()}
    assert (len(shown), shown[TOP]) == (2, (Path(link).name,))
    assert not await world.kernel.md.arrays()
    await world.kernel.md.discard_incomplete()
    with pytest.raises(BusyError):
        await dm.remove(LINK.dm_name())
    await world.write(top, 0, BLOCK)
    await dm.replace_with_error(TOP)
    await dm.remove(LINK.dm_name())
    assert not filter_parts()


@pytest.mark.parametrize("state", ["inactive", "clear"])
async def test_an_interrupted_start_is_repeated(world, stack, state):
    _, link, _ = stack
    await world.kernel.dm.remove(TOP)
    await world.settle_udev()
    (arrays()[0] / "md/array_state").write_text(state)
    await world.settle_udev()
    top = await map_over(world, link)
    await world.write(top, 0, BLOCK)
    check_refusals(top)


async def test_a_volume_that_was_attached_without_a_filter_is_noticed(world):
    _, link, _ = await make_stack(world)
    assert not await world.kernel.dm.protect_alignment()
    await map_over(world, link)
    assert await world.kernel.dm.protect_alignment()


async def test_a_kernel_without_raid0_stays_unprotected(world):
    rule = "/run/modprobe.d/contract.conf"
    await aside(f"mkdir -p /run/modprobe.d; echo 'install raid0 /bin/false' >{rule}")
    try:
        await aside("modprobe -r raid0")
        assert not await world.kernel.dm.protect_alignment()
    finally:
        await aside(f"rm {rule}")
    await make_stack(world)
    assert not filter_parts()

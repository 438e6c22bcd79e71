"""Tests the gates above md arrays. Only real kernels have their devices, and FUA."""

import asyncio
import mmap
import os
from pathlib import Path

import pytest

from tests.contract.dm_fixtures import device_of, eventually, held
from tests.contract.lab_world import LabWorld, aside
from tests.contract.md_fixtures import BLOCK, LEG_SIZE, MIB, OTHER, SIZE, VOLUME, Stack
from tests.contract.udev_fixtures import assert_left_alone
from vastskyd.kernel import direct_io, modules, sysfs
from vastskyd.kernel.devicemapper import active_table, gates, ioctl, loops, tables
from vastskyd.model.device_names import (
    GATE_FILE,
    BaseName,
    ChangeName,
    GateName,
    PoolName,
    UseName,
    VolumeDeviceName,
    volume_dm_name,
)
from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.thin_pools import PoolTable

NAME, UUID = volume_dm_name("gated"), VolumeDeviceName(VOLUME, 1).dm_uuid()
POOL = PoolName(VOLUME, 1)
MOUNT_POINT = "/run/contract-gated"


def gate_loops() -> list[str]:
    return list(loops.of_gates().values())


def parts() -> list[str]:
    internal = filter(loops.is_internal, sysfs.names(sysfs.BLOCK))
    return [*(name for name, _ in ioctl.list_devices(["VASTSKY-GATE-"])), *internal]


async def array(world: LabWorld, segment: int = 5) -> Stack:
    stack = Stack(world, segment)
    await stack.create(2, 2)
    await world.kernel.md.make_writable(stack.array)
    await world.settle_udev()  # on a slow guest, a volume's link would be late
    return stack


async def volume(*stacks: Stack) -> str:
    whole = tuple(LinearTarget(each.array, 0, SIZE) for each in stacks)
    return await stacks[0].world.kernel.dm.ensure_linear(NAME, UUID, whole, public=True)


def pool_table(stack: Stack) -> PoolTable:
    return PoolTable(
        (LinearTarget(stack.array, 0, 4 * MIB),), (LinearTarget(stack.array, 4 * MIB, 12 * MIB),)
    )


async def thin_volume(stack: Stack) -> str:
    pools, table = stack.world.kernel.pools, pool_table(stack)
    await pools.write_metadata(POOL, table, 8 * MIB)
    await pools.ensure_pool(POOL, table, new=False)
    return await pools.ensure_thin(NAME, UUID, POOL, 0, 8 * MIB, writable=True)


async def file_on_volume(stack: Stack) -> str:
    device = await volume(stack)
    await aside(
        f"mke2fs -q -b 4096 -t ext4 {device} && mount --mkdir {device} {MOUNT_POINT}"
        f" && head -c 1M /dev/zero >{MOUNT_POINT}/file && sync -f {MOUNT_POINT}"
    )
    return f"{MOUNT_POINT}/file"


def write_durably(path: str, flags: int) -> None:
    """With O_DSYNC, Linux sends a FUA write instead of a flush."""
    descriptor = os.open(path, os.O_WRONLY | os.O_DIRECT | flags)
    try:
        buffer = mmap.mmap(-1, len(OTHER))
        buffer[:] = OTHER
        os.pwrite(descriptor, buffer, 0)
        if not flags:
            os.fdatasync(descriptor)
    finally:
        os.close(descriptor)


async def write_that_one_leg_lacks(stack: Stack, path: str, flags: int) -> "asyncio.Future[None]":
    await asyncio.to_thread(write_durably, path, flags)  # md marks its bitmap only for the first
    await stack.world.kernel.dm.hold_leg(stack.name(1))
    write = asyncio.ensure_future(asyncio.to_thread(write_durably, path, flags))
    assert await held(write)
    return write


@pytest.mark.parametrize("flags", [0, os.O_DSYNC], ids=["flush", "fua"])
@pytest.mark.parametrize("user", [volume, thin_volume, file_on_volume])
@pytest.mark.parametrize("is_closed", [True, False], ids=["closed", "open"])
async def test_only_an_open_gate_acknowledges_a_write_that_one_leg_lacks(
    world: LabWorld, user, flags: int, is_closed: bool
) -> None:
    stack, dm = await array(world), world.kernel.dm
    write = await write_that_one_leg_lacks(stack, await user(stack), flags)
    try:
        if is_closed:
            await dm.close_gates((stack.array,))
            await dm.close_gates((stack.array,))
        await dm.stop_queueing(stack.name(1))
        (result,) = await asyncio.wait_for(asyncio.gather(write, return_exceptions=True), 20)
    finally:
        await aside(f"umount --quiet {MOUNT_POINT} || true")
    assert isinstance(result, OSError) == is_closed


async def test_a_held_leg_does_not_delay_a_new_gate(world: LabWorld) -> None:
    stack, dm, base = await array(world), world.kernel.dm, BaseName(VOLUME, 1)
    await dm.hold_leg(stack.name(1))
    whole = (LinearTarget(stack.array, 0, SIZE),)
    await dm.ensure_linear(base.dm_name(), base.dm_uuid(), whole, public=False)
    assert gate_loops()


async def test_a_copy_device_has_a_gate(world: LabWorld) -> None:
    stack, dm, copy = await array(world), world.kernel.dm, ChangeName(VOLUME, 5, 1)
    await dm.ensure_copy(copy, stack.array, "", SIZE)
    below = (await dm.copy_status(copy)).device
    device = await dm.ensure_linear(NAME, UUID, (LinearTarget(below, 0, SIZE),), public=True)
    write = await write_that_one_leg_lacks(stack, device, os.O_DSYNC)
    await dm.close_gates((below,))
    await dm.stop_queueing(stack.name(1))
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 20)
    await dm.remove(NAME)
    await eventually(lambda: not gate_loops())
    await dm.remove(copy.dm_name())
    await eventually(lambda: not parts())


def write_from_two_pages(device: str) -> None:
    """The kernel would merge the pieces if their pages were adjacent in physical memory."""
    buffer = mmap.mmap(-1, 64 * len(OTHER))
    for page in (*range(0, 64, 2), *range(1, 64, 2)):
        buffer[page * len(OTHER) : (page + 1) * len(OTHER)] = OTHER
    with direct_io.opened(device, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC) as descriptor:
        os.pwrite(descriptor, memoryview(buffer)[512 : 512 + 32 * len(OTHER)], 0)


async def test_large_sectors_need_no_larger_alignment_of_buffers(world: LabWorld) -> None:
    stack, kernel = Stack(world), world.kernel
    create = f"truncate -s {LEG_SIZE} /run/large && losetup -f --show -b 4096 /run/large"
    stack.paths, stack.legs = [(await aside(f"{create}; rm /run/large")).strip()], [""]
    await stack.map_leg(0)
    stack.array = await kernel.md.create(stack.uuid, "v-5", tuple(stack.legs), 1, SIZE)
    await kernel.md.make_writable(stack.array)
    await world.settle_udev()
    device = await volume(stack)
    assert await aside(f"blockdev --getss {device}") == "4096\n"
    await asyncio.to_thread(write_from_two_pages, device)
    assert await world.read(device, 0, len(OTHER)) == OTHER
    await kernel.dm.close_gates((stack.array,))
    with pytest.raises(DeviceError):
        await asyncio.to_thread(write_from_two_pages, device)


async def test_a_flush_fails_if_any_segment_has_a_closed_gate(world: LabWorld) -> None:
    first, second = await array(world), await array(world, 6)
    device = await volume(first, second)
    await world.kernel.dm.close_gates((second.array,))
    with pytest.raises(OSError):
        await world.flush(device)
    await volume(first, second)
    with pytest.raises(OSError):
        await world.flush(device)


async def test_data_and_flushes_reach_the_legs(world: LabWorld) -> None:
    first, second = await array(world), await array(world, 6)
    device = await volume(first)
    await world.write(device, SIZE - len(BLOCK), BLOCK)
    kept = gate_loops()
    assert await volume(first, second) == device
    assert set(kept) < set(gate_loops())
    assert sum(loops.has_file(each, GATE_FILE) for each in sysfs.names(sysfs.BLOCK)) == 1
    await world.write(device, SIZE - 512, OTHER)
    assert await world.read(first.array, SIZE - len(BLOCK), len(BLOCK)) == BLOCK[512:] + OTHER[:512]
    assert await world.read(second.array, 0, len(OTHER) - 512) == OTHER[512:]
    before = await world.flushes(second.paths[0])
    await world.flush(device)
    assert await world.flushes(second.paths[0]) > before


async def test_the_ports_and_udev_show_no_part_and_none_outlives_its_array(world: LabWorld) -> None:
    stack, kernel = await array(world), world.kernel
    await volume(stack)
    assert len(parts()) == 5
    shown = await device_of(world, NAME)
    assert (shown.slaves, shown.lacks_gate) == ((Path(stack.array).name,), False)
    assert len(await kernel.dm.devices()) == 3
    await world.settle_udev()
    await assert_left_alone(f"/dev/{gate_loops()[0]}")
    with pytest.raises(BusyError):
        await kernel.md.stop(stack.array)
    await kernel.dm.remove(NAME)
    await kernel.md.stop(stack.array)
    await eventually(lambda: not parts())


async def test_a_scan_of_the_gate_meets_no_error_that_would_close_it(world: LabWorld) -> None:
    stack = await array(world)
    device = await volume(stack)
    await world.write(device, SIZE - len(BLOCK), BLOCK)
    gate = GateName(sysfs.device_number(stack.array)).dm_name("gate")
    await world.settle_udev()
    assert not any(await world.read(f"/dev/mapper/{gate}", 0, SIZE))
    await aside("cat /dev/mapper/vastsky-link-gate-* >/dev/null")  # with read-ahead
    await world.flush(device)


async def test_a_loop_device_on_a_namesake_is_not_taken_for_a_gates(world: LabWorld) -> None:
    stack = await array(world)
    await volume(stack)
    name = GateName(sysfs.device_number(stack.array))
    file = f"/run/dm-{ioctl.call(ioctl.Command.DEV_STATUS, name.dm_name('backing')).minor}"
    foreign = await aside(f"truncate -s {SIZE} {file} && losetup --find --show {file}")
    with loops.held(Path(foreign.strip()).name, name) as number:
        assert not number
    await aside(f"losetup --detach {foreign.strip()}; rm {file}")


async def test_detaching_all_loop_devices_is_harmless(world: LabWorld) -> None:
    device = await volume(await array(world))
    await aside("losetup --detach-all")
    await world.write(device, 0, BLOCK)
    await world.flush(device)
    assert await world.read(device, 0, len(BLOCK)) == BLOCK


async def test_a_volume_of_the_previous_release_gets_its_gate_online(world: LabWorld) -> None:
    stack = await array(world)
    table = tables.linear(((sysfs.device_number(stack.array), 0, SIZE),))
    device = await asyncio.to_thread(active_table.ensure, NAME, UUID, table, ioctl.INTERNAL)
    await world.write(device, 0, BLOCK)
    with gates.gated(table) as rows:  # as after an interrupted call
        ioctl.call(ioctl.Command.TABLE_LOAD, NAME, table=rows)
    assert (await device_of(world, NAME)).lacks_gate
    async with world.opened(device, to_write=True):
        assert await volume(stack) == device
    assert not (await device_of(world, NAME)).lacks_gate
    assert await world.read(device, 0, len(BLOCK)) == BLOCK
    await world.kernel.dm.close_gates((stack.array,))
    with pytest.raises(OSError):
        await world.flush(device)


async def test_a_pool_of_the_previous_release_gets_its_gates_online(world: LabWorld) -> None:
    stack, pools = await array(world), world.kernel.pools
    device = await thin_volume(stack)
    await world.write(device, 0, BLOCK)
    number = sysfs.device_number(stack.array)
    for part, (offset, length) in {"map": (0, 4 * MIB), "space": (4 * MIB, 12 * MIB)}.items():
        table = tables.linear(((number, offset, length),))
        await asyncio.to_thread(active_table.swap, POOL.dm_name(part), table, ioctl.INTERNAL)
    await eventually(lambda: not gate_loops())
    assert (await pools.pool_status(POOL)).lacks_gate
    await pools.ensure_pool(POOL, pool_table(stack), new=False)
    assert not (await pools.pool_status(POOL)).lacks_gate
    assert len(gate_loops()) == 1
    await asyncio.to_thread(write_durably, device, os.O_DSYNC)
    await world.kernel.dm.close_gates((stack.array,))
    with pytest.raises(OSError):
        await asyncio.to_thread(write_durably, device, os.O_DSYNC)


async def test_flushes_fail_on_a_failed_base_link_and_pool(world: LabWorld) -> None:
    stack, kernel = await array(world), world.kernel
    base, link = BaseName(VOLUME, 1), UseName(VOLUME, 7).link()
    whole = (LinearTarget((await array(world, 6)).array, 0, SIZE),)
    below = await kernel.dm.ensure_linear(base.dm_name(), base.dm_uuid(), whole, public=True)
    above = await kernel.dm.ensure_leg(link, (below,), SIZE)
    thin = await thin_volume(stack)
    await kernel.dm.replace_with_error(link.dm_name())
    await kernel.dm.replace_with_error(base.dm_name())
    await kernel.pools.fail_pool(POOL)
    for device in (below, thin, *([above] if modules.kernel_version() >= (6, 11) else [])):
        with pytest.raises(OSError):
            await world.flush(device)
    await eventually(lambda: not gate_loops())

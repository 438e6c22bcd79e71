"""Tests what only a real host has: the unit that advances a parity array's sync, and the replay."""

import asyncio
import os
import signal
import time

import pytest

from tests.contract.lab_world import LabWorld, aside
from tests.contract.md_fixtures import ALL_S
from tests.contract.parity_fixtures import PAUSE_S, assert_stays_paused, started
from tests.contract.parity_stack import (
    IN_SYNC,
    JOURNAL_UUID,
    RAID6,
    UUID,
    Leg,
    ParityStack,
    is_settled,
)
from tests.contract.udev_fixtures import assert_left_alone
from tests.contract.world import World
from tests.waiting import process_state
from vastskyd.kernel import sysfs
from vastskyd.kernel.md import arrays, attributes, mdadm, windows
from vastskyd.model.errors import LateError
from vastskyd.model.units import KIB, MIB, SECTOR_BYTES
from vastskyd.ports.md import ParityGeometry

LARGE = ParityGeometry(level=5, slots=3, leg_bytes=16 * MIB)
SLOW_KIB_S = 512
FAST_KIB_S = 1_000_000
STALL_S = 5.0


def number(stack: ParityStack, name: str) -> int:
    directory = attributes.directory(os.path.basename(stack.array))
    return sysfs.first_number(sysfs.attribute(directory / name))


def held(stack: ParityStack) -> range:
    """Returns the bytes of the array whose writes are held."""
    low, high = number(stack, "suspend_lo"), number(stack, "suspend_hi")
    return range(low * SECTOR_BYTES, high * SECTOR_BYTES)


def is_moving(stack: ParityStack) -> bool:
    return windows.is_moving(os.path.basename(stack.array))


async def stop_in_a_window(stack: ParityStack) -> int:
    """Stops the program while it holds writes, and returns its process ID. Between two windows it
    holds none, and a signal takes effect only after its write to sysfs."""
    unit = windows.unit_name(os.path.basename(stack.array))
    pid = int(await aside(f"systemctl show --property=MainPID --value {unit}"))
    async with asyncio.timeout(ALL_S):
        while True:
            await stack.until(lambda _: bool(held(stack)))
            os.kill(pid, signal.SIGSTOP)
            await stack.until(lambda _: process_state(pid) == "T")
            if held(stack):
                return pid
            os.kill(pid, signal.SIGCONT)


async def rebuilding(world: World, geometry: ParityGeometry = LARGE) -> tuple[ParityStack, Leg]:
    """Returns an array in the middle of a slow rebuild, and the new leg."""
    stack = await started(world, geometry)
    await stack.md.set_sync_rate(stack.array, SLOW_KIB_S, SLOW_KIB_S)
    await stack.drop(stack.legs[0])
    (new,) = await stack.new_legs(1)
    await stack.md.add(stack.array, new.device, fresh=True)
    await stack.md.resume_sync(stack.array)
    array = await stack.until(lambda array: array.sync_done_bytes > 0 and bool(held(stack)))
    assert not (array.paused)
    assert not (array.writes_held)
    return stack, new


async def test_a_rebuild_stays_in_its_windows_and_writes_wait_briefly(world: World) -> None:
    stack, _ = await rebuilding(world)
    await stack.md.set_sync_rate(stack.array, 4 * SLOW_KIB_S, 4 * SLOW_KIB_S)
    waits_s, began_s = [], time.monotonic()
    while not is_settled(await stack.shown()):
        # In this order, since all four only grow.
        low, done = number(stack, "suspend_lo"), number(stack, "sync_completed")
        limit, high = number(stack, "sync_max"), number(stack, "suspend_hi")
        if done and high:
            assert low <= 2 * done <= 2 * limit <= high or not limit
        if window := held(stack):
            before_s = time.monotonic()
            await stack.write(window.stop - 4096)
            waits_s.append(time.monotonic() - before_s)
            assert window.stop - 4096 not in held(stack)
    print(f"waits: {sorted(waits_s)}")
    assert min(waits_s) < 2, "a busy lab doubles the usual half second"
    assert time.monotonic() - began_s > 0.7 * LARGE.leg_bytes / KIB / (4 * SLOW_KIB_S)
    await stack.until(lambda _: not is_moving(stack))
    assert not (held(stack))
    assert not (number(stack, "sync_max"))
    await stack.drop(stack.legs[1])
    assert await stack.is_intact()


async def test_killing_the_program_resumes_writes_and_pauses_the_sync(world: World) -> None:
    stack, _ = await rebuilding(world)
    pid = await stop_in_a_window(stack)
    write = asyncio.ensure_future(stack.write(held(stack).stop - 4096))
    done, _ = await asyncio.wait([write], timeout=PAUSE_S)
    assert not done
    os.kill(pid, signal.SIGKILL)
    await asyncio.wait_for(write, ALL_S)
    paused = await stack.until(lambda array: array.paused)
    await asyncio.sleep(PAUSE_S)
    assert (await stack.shown()).sync_done_bytes == paused.sync_done_bytes
    assert not held(stack)
    await stack.md.set_sync_rate(stack.array, FAST_KIB_S, FAST_KIB_S)
    await stack.finish_sync()
    await stack.drop(stack.legs[1])
    assert await stack.is_intact()


async def test_a_lower_rate_does_not_prolong_a_window(world: World) -> None:
    stack, _ = await rebuilding(world)
    await stack.md.set_sync_rate(stack.array, 1, 1)
    await stack.until(lambda _: not held(stack))
    assert (await stack.shown()).sync_action == "recover"


async def test_the_window_ends_with_its_leg(world: World) -> None:
    stack, new = await rebuilding(world)
    await stack.drop(new)
    await stack.until(lambda _: not is_moving(stack))
    assert not (held(stack))
    assert not (number(stack, "sync_max"))
    assert not (await stack.shown()).paused


async def test_an_array_loses_its_power_during_a_window(world: World) -> None:
    stack, _ = await rebuilding(world)
    await stack.cut_power()
    async with asyncio.timeout(ALL_S):
        while is_moving(stack):  # noqa: ASYNC110 - a directory is polled
            await asyncio.sleep(0.05)
    await stack.assemble(stack.legs)
    assert await stack.states() == [None, IN_SYNC, IN_SYNC, None]
    assert await stack.is_intact()


async def test_a_second_leg_restarts_the_rebuild_paused(world: World) -> None:
    """md would rebuild it after the first, without a limit."""
    geometry = ParityGeometry(RAID6.level, RAID6.slots, LARGE.leg_bytes)
    stack, _ = await rebuilding(world, geometry)
    await stack.drop(stack.legs[1])
    await stack.md.add(stack.array, stack.legs[1].device, fresh=True)
    await assert_stays_paused(stack, "recover")
    assert not held(stack)
    await stack.md.set_sync_rate(stack.array, FAST_KIB_S, FAST_KIB_S)
    await stack.finish_sync()
    for leg in stack.legs[2:4]:
        await stack.drop(leg)
    assert await stack.is_intact()


async def test_a_check_of_another_program_is_paused(world: World) -> None:
    """mdadm's mdcheck timer starts one on all arrays of a host."""
    stack = await started(world)
    await stack.check()
    await stack.until(lambda _: not is_moving(stack))
    assert (await stack.md.check_status(stack.array)).complete
    await aside(f"echo check > /sys/block/{os.path.basename(stack.array)}/md/sync_action")
    await assert_stays_paused(stack, "check")


async def with_slow_replay(world: LabWorld, monkeypatch: pytest.MonkeyPatch) -> ParityStack:
    """Returns a stopped array whose replay writes 256 blocks to its first leg, one at a time."""
    stack = ParityStack(world)
    await stack.new_journal(32 * MIB)  # md empties it when a quarter is used
    await stack.start()
    await stack.cut_power()
    await world.slow_down_writes(stack.legs[0].path, 50)
    monkeypatch.setattr(arrays, "REPLAY_STALL_S", STALL_S)
    return stack


async def test_a_replay_may_outlast_its_timeout(
    world: LabWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    stack = await with_slow_replay(world, monkeypatch)
    began_s = time.monotonic()
    await stack.assemble(stack.legs)
    assert time.monotonic() - began_s > 2 * STALL_S
    assert await stack.is_intact()


async def test_a_stalled_replay_is_reported_and_ends_later(
    world: LabWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    stack = await with_slow_replay(world, monkeypatch)
    assembly = asyncio.ensure_future(stack.assemble(stack.legs))
    leg = await replaying(stack)
    await leg.hold()
    with pytest.raises(LateError):
        await assembly
    array = await stack.shown()
    assert (array.uuid, array.running) == (UUID, False)
    await world.kernel.dm.retry_leg(leg.name)
    await stack.until(lambda array: array.running)
    assert await stack.is_intact()


async def replaying(stack: ParityStack) -> Leg:
    """Waits until md has read all superblocks, and returns a leg."""
    leg = stack.legs[0]
    async with asyncio.timeout(ALL_S):
        while True:
            array = attributes.array_of(os.path.basename(leg.device))
            if array and sysfs.attribute(attributes.directory(array) / "level"):
                stack.array = f"/dev/{array}"
                return leg
            await asyncio.sleep(0.05)


async def test_udev_and_mdadm_see_ordinary_arrays(world: World) -> None:
    stack = await started(world)
    for action in ("add", "change"):
        await aside(f"udevadm trigger --settle --action={action} --subsystem-match=block")
    for device in (stack.array, stack.journal):
        await assert_left_alone(device)
    with mdadm.name_of(stack.journal) as journal:
        for member in (stack.legs[0].device, journal):
            examined = await aside(f"mdadm --examine {member}")
            assert "- correct" in examined
            assert "left-symmetric" in examined
            assert "Bad Block Log" not in examined
    await stack.stop(stack.array)
    await aside("udevadm trigger --settle --action=change --subsystem-match=block")
    assert [one.uuid for one in await stack.md.arrays()] == [JOURNAL_UUID]

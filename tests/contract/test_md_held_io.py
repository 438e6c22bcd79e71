"""Counts what raid1 spends on the held I/O of a released leg, on real kernels."""

import asyncio
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.contract.lab_world import aside
from tests.contract.md_fixtures import BLOCK, MIB, OTHER, SIZE, Stack
from tests.contract.world import World
from tests.waiting import until
from vastskyd.head.planning.actions import StopQueueing
from vastskyd.kernel import sysfs
from vastskyd.kernel.md import attributes

WRITES, READS = 400, 64
READ_BYTES = 16 * len(BLOCK)
UPDATES_MAX = 20


def counters(device: str, name: str) -> list[int]:
    return [int(word) for word in (sysfs.BLOCK / Path(device).name / name).read_text().split()]


def attribute(stack: Stack, name: str) -> Path:
    return attributes.directory(Path(stack.array).name) / name


def tune(stack: Stack, name: str, value: str) -> None:
    sysfs.write_attribute(attribute(stack, name), value)


def scatter(device: str, content: bytes) -> None:
    with open(device, "r+b", buffering=0) as file:
        for number in range(WRITES):
            os.pwrite(file.fileno(), content, number * 2 * len(content))
        os.fsync(file.fileno())


async def start(world: World, legs: int) -> Stack:
    """Returns an array that writes no metadata for another `scatter`, however slow the guest is."""
    stack, md = Stack(world), world.kernel.md
    await stack.create(legs, legs)
    await md.make_writable(stack.array)
    await md.stop(stack.array)  # clears the new bitmap
    await stack.assemble(*range(legs))
    await md.make_writable(stack.array)
    await md.set_bitmap_delay(stack.array, 600)
    tune(stack, "safe_mode_delay", "0")
    await asyncio.to_thread(scatter, stack.array, BLOCK)
    await world.settle_udev()
    return stack


async def events(stack: Stack) -> int:
    found = await stack.world.kernel.md.superblock(stack.legs[1])
    assert found is not None
    return found.events


async def release(stack: Stack, held: list[asyncio.Future]) -> float:
    """Releases the first leg as a head does, and returns the seconds until the I/O has ended."""
    began_s = time.monotonic()
    action = StopQueueing(stack.name(0), stack.array, stack.legs[0], stale=len(stack.legs) == 2)
    await action.run(stack.world.kernel)
    await asyncio.gather(*held)
    return time.monotonic() - began_s


@pytest.mark.parametrize("metadata", ["none", "bitmap", "superblock"])
@pytest.mark.parametrize("legs", [2, 3])
async def test_held_writes_take_few_superblock_updates(world: World, legs, metadata, capsys):
    """The leg may also hold a write of md's metadata; that of a superblock keeps md's lock."""
    stack = await start(world, legs)
    if metadata == "superblock":
        await world.leave_frozen(stack.array)
    before = await events(stack)
    await world.fail_path(stack.paths[0])
    written = counters(stack.legs[1], "stat")[4] + WRITES
    held = [asyncio.create_task(asyncio.to_thread(scatter, stack.array, OTHER))]
    await until(lambda: counters(stack.legs[1], "stat")[4] >= written)
    await world.kernel.dm.suspend_leg(stack.name(0))
    if metadata == "bitmap":
        held.append(asyncio.create_task(world.write(stack.array, SIZE - MIB, OTHER)))
    elif metadata == "superblock":
        tune(stack, "resync_start", "none")  # md's own thread stores it
    await until(lambda: metadata == "none" or counters(stack.legs[1], "stat")[4] > written)
    took_s = await release(stack, held)
    updates = await events(stack) - before
    with capsys.disabled():
        print(f"{updates} updates in {took_s:.2f} s ", end="")
    assert updates <= UPDATES_MAX
    assert not (await stack.shown()).bad_blocks
    assert "bad count" not in await aside("dmesg")  # sysfs has shown a full log

    await world.kernel.md.thaw(stack.array)
    await world.mend_path(stack.paths[0])
    await stack.map_leg(0)
    await world.kernel.md.add(stack.array, stack.legs[0], fresh=False)
    assert not (await stack.whole()).bad_blocks
    assert sysfs.attribute(attribute(stack, f"dev-{Path(stack.legs[0]).name}/state")) == "in_sync"
    (data,) = set(await stack.data_of_legs())
    assert data.startswith((OTHER + bytes(len(OTHER))) * WRITES)


@pytest.mark.parametrize("legs", [2, 3])
async def test_held_reads_are_not_retried_by_pages(world: World, legs, capsys):
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(READS))
    stack = await start(world, legs)
    for leg in stack.legs[1:]:
        await world.kernel.md.set_write_mostly(stack.array, leg, on=True)
    await world.fail_path(stack.paths[0])
    held = [asyncio.create_task(world.read(stack.array, 0, READ_BYTES)) for _ in range(READS)]
    await until(lambda: counters(stack.array, "inflight")[0] >= READS)
    before = sum(counters(leg, "stat")[0] for leg in stack.legs[1:])
    took_s = await release(stack, held)
    reads = sum(counters(leg, "stat")[0] for leg in stack.legs[1:]) - before
    with capsys.disabled():
        print(f"{reads} reads in {took_s:.2f} s ", end="")
    assert READS <= reads <= 4 * READS  # by pages, each takes 17
    assert {each.result() for each in held} == {(BLOCK + bytes(len(BLOCK))) * 8}

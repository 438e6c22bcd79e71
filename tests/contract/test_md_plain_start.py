"""Compares arrays that start through sysfs with those of mdadm. Only real kernels have both."""

import asyncio
import os
from unittest.mock import AsyncMock, patch

import pytest
from msgspec.structs import replace

from tests.contract.lab_world import ARRAYS_FROM, aside
from tests.contract.md_fixtures import BLOCK, Stack
from vastskyd.kernel.md import array_calls, mdadm, superblock
from vastskyd.kernel.md.plain_start import PlainStarts
from vastskyd.ports.md import MemberState

ATTRIBUTES = (
    "../size ../ro array_state level raid_disks degraded resync_start metadata_version uuid"
    " max_read_errors consistency_policy bitmap/location bitmap/chunksize"
    " dev-*/state dev-*/slot dev-*/offset dev-*/size"
)


def is_plain(stack):
    return int(stack.array.removeprefix("/dev/md")) >= ARRAYS_FROM + mdadm.PLAIN_OFFSET


async def assemble_with_mdadm(stack, *legs):
    with patch.object(PlainStarts, "attempt", AsyncMock(return_value=None)):
        await stack.assemble(*legs)
    assert not is_plain(stack)


async def description(stack):
    """/proc/mdstat lists the members in the order in which md looks for a bitmap."""
    name = os.path.basename(stack.array)
    members = await aside(f"sed -n 's/^{name} : //p' /proc/mdstat")
    assert "raid1" in members
    return members + await aside(f"cd /sys/block/{name}/md && grep -H . {ATTRIBUTES}")


async def change_state(world, leg, change):
    block = await world.read(leg, superblock.OFFSET_BYTES, superblock.READ_BYTES)
    changed = superblock.with_state(block, change(superblock.state(block)))
    await world.write(leg, superblock.OFFSET_BYTES, changed)


@pytest.mark.parametrize("is_dirty", [False, True])
async def test_array_is_the_one_that_mdadm_would_start(world, is_dirty):
    stack, md = Stack(world), world.kernel.md
    await stack.create(3, 3)
    await md.make_writable(stack.array)
    await md.set_write_mostly(stack.array, stack.legs[1], on=True)
    await world.write(stack.array, 0, BLOCK)
    await md.stop(stack.array)
    for leg in stack.legs if is_dirty else ():
        await change_state(world, leg, lambda state: replace(state, resync_from=0))
    for legs in ((2, 0, 1), (1, 2), (2,)):
        await stack.assemble(*legs)
        assert is_plain(stack)
        plain = await description(stack)
        # A single leg needs no resync (raid1_run in drivers/md/raid1.c).
        assert ("resync_start:none" not in plain) == (is_dirty and len(legs) > 1)
        assert ("write_mostly" in plain) == (1 in legs)
        await world.settle_udev()
        await md.stop(stack.array)
        await assemble_with_mdadm(stack, *legs)
        assert await description(stack) == plain
        await world.settle_udev()
        await md.stop(stack.array)


async def test_rebuilt_leg_is_plain(world):
    """vastskyd writes its superblock, and md its bitmap."""
    stack, md = Stack(world), world.kernel.md
    await stack.create(1, 2)
    await md.make_writable(stack.array)
    await world.write(stack.array, 0, BLOCK)
    await stack.add_legs(1)
    await md.add(stack.array, stack.legs[1], fresh=True)
    await stack.whole()
    await md.stop(stack.array)
    await stack.assemble(0, 1)
    assert is_plain(stack)


@pytest.mark.parametrize(
    "change",
    [lambda s: replace(s, events=s.events - 1), lambda s: replace(s, resync_from=0)],
    ids=["behind", "dirty"],
)
async def test_legs_that_disagree_are_left_to_mdadm(world, change):
    stack = Stack(world)
    await stack.leave_stopped(2)
    await change_state(world, stack.legs[1], change)
    await stack.assemble(0, 1)
    assert not is_plain(stack)
    assert await stack.states() == [MemberState.IN_SYNC] * 2


async def test_number_in_the_map_file_is_not_reused(world):
    """mdadm would take the other array for the first, and refuse to assemble that."""
    first, other = Stack(world), Stack(world, 6)
    await first.leave_stopped(1)
    await other.leave_stopped(1)
    await first.assemble(0)
    assert is_plain(first)
    await aside(f"mdadm --incremental --rebuild-map {mdadm.config()}")
    assert os.path.basename(first.array) in (await aside(f"cat {mdadm.MAP}")).split()
    await world.settle_udev()
    await world.kernel.md.stop(first.array)
    await other.assemble(0)
    assert is_plain(other)
    assert other.array != first.array
    await assemble_with_mdadm(first, 0)
    assert await world.read(first.array, 0, len(BLOCK)) == BLOCK


async def test_array_of_a_start_that_was_killed_before_its_first_leg_is_discarded(world):
    name = f"md{mdadm.free_number(mdadm.PLAIN_OFFSET)}"
    await asyncio.to_thread(array_calls.allocate, name, "1.2")
    await world.settle_udev()
    shown = await aside(f"cd /sys/block/{name}/md && cat array_state metadata_version")
    assert shown.split() == ["clear", "1.2"]
    await world.kernel.md.discard_incomplete()
    await aside(f"timeout 30 sh -c 'while test -e /sys/block/{name}; do sleep 0.05; done'")

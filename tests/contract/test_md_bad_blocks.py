"""Tests arrays with a bad block log, as older releases made them. Only real kernels have one."""

import asyncio
import os
from pathlib import Path

import pytest

from tests.contract.lab_world import aside
from tests.contract.md_fixtures import BLOCK, FAR, LEG_SIZE, MIB, NAME, OTHER, SIZE, UUID, Stack
from tests.contract.world import World
from vastskyd.kernel.md import mdadm
from vastskyd.model.units import KIB, MD_DATA_OFFSET_BYTES
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.md import MemberState

WHOLE = [MemberState.IN_SYNC] * 2


@pytest.fixture
def stack(world: World) -> Stack:
    return Stack(world)


async def make_old(stack: Stack) -> None:
    """As of release 0.2.0: with mdadm's own configuration, which asks for a log, and number 511."""
    await stack.add_legs(2)
    await aside(
        "mdadm --create /dev/md511 --config=none --metadata=1.2 --level=1 --raid-devices=2"
        f" --uuid={mdadm.uuid(UUID)} --name=v-5 --homehost=any --size={SIZE // KIB}K"
        f" --data-offset={MD_DATA_OFFSET_BYTES // KIB}K --bitmap=internal --bitmap-chunk=1M"
        f" --assume-clean --readonly --run --quiet {' '.join(stack.legs)}"
    )
    stack.array = "/dev/md511"
    assert await logs(stack) == [True, True]
    await stack.world.kernel.md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)


async def logs(stack: Stack) -> list[bool]:
    """By leg, whether its superblock has one."""
    return ["Bad Block Log" in await aside(f"mdadm --examine {leg}") for leg in stack.legs]


async def lose_a_block(stack: Stack) -> None:
    """md goes on with the second leg, which lacks what is written here."""
    await stack.world.refuse_writes(stack.paths[1], MD_DATA_OFFSET_BYTES + FAR)
    await asyncio.wait_for(stack.world.write(stack.array, FAR, BLOCK), 20)
    await stack.world.mend_path(stack.paths[1])
    member = Path(stack.legs[1]).name
    assert "in_sync" in await aside(f"cat /sys/block/md511/md/dev-{member}/state")


async def assert_refused_is_out(stack: Stack) -> None:
    await stack.world.refuse_writes(stack.paths[1], MD_DATA_OFFSET_BYTES + FAR)
    await asyncio.wait_for(stack.world.write(stack.array, FAR, BLOCK), 20)
    assert (await stack.states())[1] in (None, MemberState.FAULTY)
    assert (await stack.states())[0] is MemberState.IN_SYNC


async def test_new_array_has_no_bad_block_log(stack: Stack) -> None:
    await stack.create(2, 2)
    assert await logs(stack) == [False, False]
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await md.fail(stack.array, stack.legs[1])
    await md.remove(stack.array, stack.legs[1])
    await md.add(stack.array, stack.legs[1], fresh=True)
    await stack.whole()
    assert await logs(stack) == [False, False]


async def test_log_is_removed_on_assembly(stack: Stack) -> None:
    await make_old(stack)
    await stack.world.kernel.md.stop(stack.array)
    await stack.assemble(0, 1)
    assert await stack.states() == WHOLE
    assert await logs(stack) == [False, False]
    await stack.world.kernel.md.make_writable(stack.array)
    await assert_refused_is_out(stack)


async def test_log_is_removed_when_a_leg_returns(stack: Stack) -> None:
    await make_old(stack)
    md = stack.world.kernel.md
    await md.fail(stack.array, stack.legs[1])
    await md.remove(stack.array, stack.legs[1])
    await md.add(stack.array, stack.legs[1], fresh=False)
    await stack.whole()
    assert await logs(stack) == [True, False]


async def test_log_is_disabled_on_a_running_array(stack: Stack) -> None:
    await make_old(stack)
    md = stack.world.kernel.md
    await md.end_bad_block_logs(stack.array)
    await md.end_bad_block_logs(stack.array)
    assert await stack.states() == WHOLE
    await stack.world.write(stack.array, MIB, OTHER)
    await md.stop(stack.array)
    await stack.assemble(0, 1)
    assert await stack.states() == WHOLE, "what it was filled with is nobody's data"
    assert await logs(stack) == [False, False]
    assert await stack.world.read(stack.array, MIB, 4096) == OTHER


async def test_write_error_after_the_log_is_disabled(stack: Stack) -> None:
    await make_old(stack)
    await stack.world.kernel.md.end_bad_block_logs(stack.array)
    await assert_refused_is_out(stack)


async def test_leg_with_a_bad_block_leaves_a_running_array(stack: Stack) -> None:
    await make_old(stack)
    md = stack.world.kernel.md
    await lose_a_block(stack)
    assert await stack.states() == [MemberState.IN_SYNC, MemberState.FAULTY]
    await md.end_bad_block_logs(stack.array)
    assert await stack.states() == [MemberState.IN_SYNC, MemberState.FAULTY]
    await md.remove(stack.array, stack.legs[1])
    assert await stack.states() == [MemberState.IN_SYNC, None]
    await md.add(stack.array, stack.legs[1], fresh=False)
    await stack.whole()
    first, second = await stack.data_of_legs()
    assert first == second
    assert second[FAR : FAR + 4096] == BLOCK


async def test_leg_with_a_bad_block_is_omitted_and_fully_rebuilt(stack: Stack) -> None:
    await make_old(stack)
    md = stack.world.kernel.md
    await lose_a_block(stack)
    await md.stop(stack.array)
    await stack.assemble(0, 1)
    assert await stack.states() == [MemberState.IN_SYNC, None]
    await md.make_writable(stack.array)
    await md.add(stack.array, stack.legs[1], fresh=False)
    await stack.whole()
    first, second = await stack.data_of_legs()
    assert first == second
    assert second[FAR : FAR + 4096] == BLOCK
    assert await logs(stack) == [False, False]


async def test_leg_with_a_bad_block_is_used_if_the_other_is_older(
    stack: Stack,
) -> None:
    await make_old(stack)
    md = stack.world.kernel.md
    await lose_a_block(stack)
    # md itself takes the second leg for whole, and goes on with it.
    await aside(f"mdadm --manage /dev/md511 --fail {stack.legs[0]}")
    await aside(f"mdadm --manage /dev/md511 --remove {stack.legs[0]}")
    await stack.world.write(stack.array, MIB, OTHER)
    await md.stop(stack.array)
    await stack.assemble(0, 1)
    assert await stack.states() == [None, MemberState.IN_SYNC]
    assert await stack.world.read(stack.array, MIB, 4096) == OTHER


async def test_an_unreadable_source_breaks_the_array_only_if_it_says_so(stack: Stack) -> None:
    """Since Linux 7.0, the rebuild breaks the array and fails the new leg."""
    world, md, name = stack.world, stack.world.kernel.md, stack.name(9)
    good, bad = await world.make_legs(2, LEG_SIZE)
    start = MD_DATA_OFFSET_BYTES + FAR
    end = start + len(BLOCK)
    parts = (
        LinearTarget(good, 0, start),
        LinearTarget(bad, 0, len(BLOCK)),
        LinearTarget(good, end, LEG_SIZE - end),
    )
    source = await world.kernel.dm.ensure_linear(
        name.dm_name(), name.dm_uuid(), parts, public=False
    )
    stack.array = await md.create(UUID, NAME, (source,), 2, SIZE)
    await md.make_writable(stack.array)
    await stack.add_legs(1)
    await world.fail_path(bad)
    count = "dmesg | grep -c 'unrecoverable I/O read error' || true"
    before = await aside(count)
    await md.add(stack.array, stack.legs[0], fresh=True)
    async with asyncio.timeout(60):
        while await aside(count) == before:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        try:
            await world.write(stack.array, 0, BLOCK)
        except OSError:
            is_broken = True
        else:
            is_broken = False
        while not (shown := await stack.shown()) or shown.refuses_writes != is_broken:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    assert not is_broken or await stack.states() == [MemberState.FAULTY]
    assert is_broken or not os.uname().release.startswith("7.3.")

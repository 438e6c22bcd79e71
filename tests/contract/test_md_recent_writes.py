"""How md's bitmap repairs a leg that has lost its recent writes."""

import asyncio

import pytest

from tests.contract.md_fixtures import BLOCK, FAR, MIB, OTHER, PAUSE_S, UUID, Stack
from tests.contract.world import World
from vastskyd.model.units import MD_DATA_OFFSET_BYTES

KEEPING_S = 86_400


async def start(world: World, copies: int, delay_s: int) -> Stack:
    stack = Stack(world)
    await stack.create(copies, copies)
    await world.kernel.md.set_bitmap_delay(stack.array, delay_s)
    await world.kernel.md.make_writable(stack.array)
    return stack


async def spoil(stack: Stack, index: int, *offsets: int) -> None:
    for offset_bytes in offsets:
        await stack.world.write(stack.legs[index], MD_DATA_OFFSET_BYTES + offset_bytes, OTHER)


async def block_of(stack: Stack, index: int, offset_bytes: int) -> bytes:
    return await stack.world.read(stack.legs[index], MD_DATA_OFFSET_BYTES + offset_bytes, 4096)


async def return_without(stack: Stack, *offsets: int) -> None:
    """Drops the first leg, and adds it again after it has lost these blocks."""
    md, leg = stack.world.kernel.md, stack.legs[0]
    await md.fail(stack.array, leg)
    assert await md.adopt_bitmap(stack.array, stack.legs[1])
    await md.remove(stack.array, leg)
    await spoil(stack, 0, *offsets)
    await md.add(stack.array, leg, fresh=False)
    await stack.whole()


@pytest.mark.parametrize("copies", [2, 3])
async def test_returning_leg_gets_only_the_recent_writes(world: World, copies: int) -> None:
    stack = await start(world, copies, 60)
    await world.write(stack.array, MIB, BLOCK)
    await return_without(stack, MIB, FAR)
    assert [await block_of(stack, 0, at) for at in (MIB, FAR)] == [BLOCK, OTHER]


@pytest.mark.parametrize(("delay_s", "found"), [(1, OTHER), (KEEPING_S, BLOCK)], ids=["1s", "day"])
async def test_region_is_forgotten_while_others_are_written(
    world: World, delay_s: int, found: bytes
) -> None:
    stack = await start(world, 2, 1)
    await world.write(stack.array, MIB, BLOCK)
    await world.kernel.md.set_bitmap_delay(stack.array, delay_s)
    for _ in range(14):
        await world.write(stack.array, FAR, BLOCK)
        await asyncio.sleep(0.5)
    await world.kernel.md.set_bitmap_delay(stack.array, KEEPING_S)
    await return_without(stack, MIB, FAR)
    assert [await block_of(stack, 0, at) for at in (MIB, FAR)] == [found, BLOCK]


@pytest.mark.parametrize(("copies", "idle_s"), [(2, PAUSE_S), (3, 0)])
async def test_doubtful_leg_is_neither_read_nor_copied(
    world: World, copies: int, idle_s: float
) -> None:
    stack, md = await start(world, copies, 60), world.kernel.md
    await world.write(stack.array, MIB, BLOCK)
    await asyncio.sleep(idle_s)
    await stack.end_without_stop()
    await spoil(stack, 0, MIB, FAR)
    legs = tuple(stack.legs)
    assert await md.merge_bitmaps(UUID, legs, legs[:1]) == legs
    await stack.assemble(*range(copies))
    assert {await world.read(stack.array, MIB, 4096) for _ in range(4)} == {BLOCK}
    await md.make_writable(stack.array)
    await stack.whole()
    assert {await block_of(stack, index, MIB) for index in range(copies)} == {BLOCK}
    assert await block_of(stack, 0, FAR) == OTHER


@pytest.mark.parametrize("moves", [0, 1])
async def test_leg_that_was_absent_after_a_crash_gets_the_recent_writes(
    world: World, moves: int
) -> None:
    stack, md = await start(world, 2, 60), world.kernel.md
    await world.write(stack.array, MIB, BLOCK)
    await asyncio.sleep(PAUSE_S)
    await stack.end_without_stop()
    await spoil(stack, 0, MIB, FAR)
    for move in range(1 + moves):
        if move:
            await md.stop(stack.array)
        await md.merge_bitmaps(UUID, (stack.legs[1],))
        await stack.assemble(1)
        await md.make_writable(stack.array)
    await md.add(stack.array, stack.legs[0], fresh=False)
    await stack.whole()
    assert [await block_of(stack, 0, at) for at in (MIB, FAR)] == [BLOCK, OTHER]


async def test_array_that_was_stopped_is_not_resynced(world: World) -> None:
    stack, md = Stack(world), world.kernel.md
    await stack.leave_stopped(2)
    await spoil(stack, 0, 0)
    await md.merge_bitmaps(UUID, tuple(stack.legs), (stack.legs[0],), crashed=True)
    await stack.assemble(0, 1)
    await md.make_writable(stack.array)
    await stack.whole()
    assert [await block_of(stack, index, 0) for index in (0, 1)] == [OTHER, BLOCK]

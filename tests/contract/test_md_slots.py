"""Rewrites the slots in real superblocks, of legs that were reverted with their metadata."""

import pytest

from tests.contract.md_fixtures import BLOCK, MIB, OTHER, UUID, Stack
from tests.contract.world import World
from vastskyd.kernel.md import superblock
from vastskyd.model.units import MD_DATA_OFFSET_BYTES
from vastskyd.ports.md import MemberState

SUPERBLOCK = superblock.OFFSET_BYTES, superblock.READ_BYTES


async def crash_and_revert(world: World, copies: int) -> Stack:
    """Leaves a first leg that knows nothing of the last write."""
    stack, md = Stack(world), world.kernel.md
    await stack.create(copies, copies)
    await md.set_bitmap_delay(stack.array, 60)
    await md.make_writable(stack.array)
    await world.write(stack.array, 0, OTHER)
    metadata = await world.read(stack.legs[0], 0, 16 * 4096)
    await world.write(stack.array, MIB, BLOCK)
    await stack.end_without_stop()
    await world.write(stack.legs[0], 0, metadata)
    await world.write(stack.legs[0], MD_DATA_OFFSET_BYTES + MIB, bytes(4096))
    return stack


@pytest.mark.parametrize(
    ("copies", "unwritten", "present"),
    [
        (2, (), (0, 1)),
        (2, (0,), (0, 1)),
        (2, (1,), (0, 1)),
        (2, (1,), (1,)),
        (3, (1, 2), (0, 1, 2)),
        (3, (2,), (1, 2)),
        (3, (0,), (0, 1)),
    ],
    ids=str,
)
async def test_interrupted_rewrite_is_repeated_with_any_legs(
    world: World, copies: int, unwritten: tuple[int, ...], present: tuple[int, ...]
) -> None:
    stack, md = await crash_and_revert(world, copies), world.kernel.md
    before = {index: await world.read(stack.legs[index], *SUPERBLOCK) for index in unwritten}
    await md.merge_bitmaps(UUID, tuple(stack.legs), (stack.legs[0],))
    for index, block in before.items():
        await world.write(stack.legs[index], superblock.OFFSET_BYTES, block)
    legs = tuple(stack.legs[index] for index in present)
    assert await md.merge_bitmaps(UUID, legs, legs[:1] if 0 in present else ()) == legs
    await stack.assemble(*present)
    states = await stack.states()
    assert {states[index] for index in present} == {MemberState.IN_SYNC}
    assert await world.read(stack.array, MIB, 4096) == BLOCK
    await md.make_writable(stack.array)
    for leg in sorted(set(stack.legs) - set(legs)):
        await md.add(stack.array, leg, fresh=False)
    await stack.whole()
    for leg in stack.legs:
        assert await world.read(leg, MD_DATA_OFFSET_BYTES + MIB, 4096) == BLOCK

"""Tests the assembly of arrays whose legs agree, which needs no mdadm."""

import asyncio

import pytest

from tests.contract.md_fixtures import BLOCK, FAR, LEG_SIZE, OTHER, Stack
from tests.contract.world import World
from vastskyd.model.device_names import extent_dm_name, extent_dm_uuid
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import ExtentId
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.md import MemberState

HOLDER = ExtentId("f" * 16)


async def test_concurrent_assemblies_get_their_own_legs(world: World) -> None:
    stacks = [Stack(world, segment) for segment in range(5, 9)]
    for stack in stacks:
        await stack.leave_stopped(2, bytes([stack.segment]) * len(BLOCK))
    discarding = world.kernel.md.discard_incomplete()
    await asyncio.gather(*(stack.assemble(1, 0) for stack in stacks), discarding)
    assert len(await world.kernel.md.arrays()) == len(stacks)
    for stack in stacks:
        array = await stack.shown()
        assert array is not None
        assert (array.uuid, array.read_only, array.logs_bad_blocks) == (stack.uuid, True, True)
        assert await stack.states() == [MemberState.IN_SYNC] * 2
        assert await world.read(stack.array, 0, len(BLOCK)) == bytes([stack.segment]) * len(BLOCK)


@pytest.mark.parametrize("refused", [0, 1])
async def test_refused_leg_fails_the_assembly_and_is_left_out_of_the_next(
    world: World, refused: int
) -> None:
    stack = Stack(world)
    await stack.leave_stopped(2)
    holder = (LinearTarget(stack.legs[refused], 0, LEG_SIZE),)
    names = extent_dm_name(HOLDER), extent_dm_uuid(HOLDER)
    await world.kernel.dm.ensure_linear(*names, holder, public=False)
    with pytest.raises(DeviceError):
        await stack.assemble(0, 1)
    assert await world.kernel.md.arrays() == ()
    await stack.assemble(0, 1)
    states = await stack.states()
    assert (states[refused], states[1 - refused]) == (None, MemberState.IN_SYNC)
    assert await world.read(stack.array, 0, len(BLOCK)) == BLOCK


async def test_absent_leg_returns_by_the_bitmap(world: World, caplog) -> None:
    stack, md = Stack(world), world.kernel.md
    await stack.leave_stopped(2)
    await stack.assemble(1)
    await md.make_writable(stack.array)
    await world.write(stack.array, FAR, OTHER)
    await md.add(stack.array, stack.legs[0], fresh=False)
    await stack.whole()
    assert "needs a full resync" not in caplog.text
    one, other = await stack.data_of_legs()
    assert one == other
    assert one[FAR : FAR + len(OTHER)] == OTHER


async def test_bitmap_of_an_assembled_array_is_renewed(world: World) -> None:
    stack, md = Stack(world), world.kernel.md
    await stack.leave_stopped(2)
    await stack.assemble(0, 1)
    await md.make_writable(stack.array)
    await world.write(stack.array, 0, OTHER)
    await stack.whole()
    await world.leave_without_bitmap(stack.array)
    await md.renew_bitmap(stack.array)
    assert not (await stack.whole()).slow_bitmap

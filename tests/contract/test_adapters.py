"""A leg holds the errors of its disk that dm-multipath would pass on."""

import asyncio
from pathlib import Path

from tests.contract.dm_fixtures import device_of, held
from tests.contract.md_fixtures import BLOCK, FAR, LEG_SIZE, MIB, OTHER, Stack
from tests.contract.world import World
from vastskyd.model.device_names import MASK_PARTS, MaskName
from vastskyd.model.units import MD_DATA_OFFSET_BYTES
from vastskyd.ports.devicemapper import PathCondition
from vastskyd.ports.md import MemberState

PLACE = MD_DATA_OFFSET_BYTES + FAR


async def refused(world: World, stack: Stack, device: str, at: int) -> "asyncio.Future[None]":
    """Returns a write that the last leg's disk has refused."""
    await world.refuse_writes(stack.paths[-1], PLACE)
    write = asyncio.ensure_future(world.write(device, at, OTHER))
    assert await held(write)
    name = stack.name(len(stack.legs) - 1)
    async with asyncio.timeout(20):
        while not await world.kernel.dm.is_drained(name):  # noqa: ASYNC110 - it raises no event
            await asyncio.sleep(0.05)
    status = await world.kernel.dm.leg_status(name)
    assert status.paths == ((Path(stack.paths[-1]).name, PathCondition.FAILED),)
    return write


async def mirror(world: World) -> Stack:
    stack = Stack(world)
    await stack.create(2, 2)
    await world.kernel.md.make_writable(stack.array)
    await world.write(stack.array, 0, BLOCK)
    return stack


async def test_a_refused_write_waits_and_completes_when_the_error_has_ended(world: World) -> None:
    stack = await mirror(world)
    write = await refused(world, stack, stack.array, FAR)
    assert await stack.states() == [MemberState.IN_SYNC] * 2
    for _ in range(2):
        await world.kernel.dm.retry_leg(stack.name(1))
        assert await held(write)
    await world.mend_path(stack.paths[1])
    await world.kernel.dm.retry_leg(stack.name(1))
    await asyncio.wait_for(write, 20)
    assert await stack.states() == [MemberState.IN_SYNC] * 2
    assert [await world.read(path, PLACE, len(OTHER)) for path in stack.paths] == [OTHER] * 2


async def test_a_released_leg_works_again_on_the_same_path(world: World) -> None:
    stack, dm, md = await mirror(world), world.kernel.dm, world.kernel.md
    write = await refused(world, stack, stack.array, FAR)
    await dm.stop_queueing(stack.name(1))
    await asyncio.wait_for(write, 20)
    assert await world.read(stack.array, FAR, len(OTHER)) == OTHER
    await md.fail(stack.array, stack.legs[1])
    await md.remove(stack.array, stack.legs[1])
    await world.mend_path(stack.paths[1])
    await stack.map_leg(1)
    await md.add(stack.array, stack.legs[1], fresh=False)
    await stack.whole()
    assert await world.read(stack.paths[1], PLACE, len(OTHER)) == OTHER


async def test_a_write_beside_a_mask_is_held_and_retried(world: World) -> None:
    stack, dm = Stack(world), world.kernel.dm
    await stack.add_legs(1)
    name, mask = stack.name(0), MaskName.of(stack.name(0))
    write = await refused(world, stack, stack.legs[0], PLACE)
    path = await dm.ensure_mask(mask, stack.paths[0], ((MIB, 2 * MIB),), LEG_SIZE)
    await dm.ensure_leg(name, (path,), LEG_SIZE)
    assert await held(write)
    assert Path(stack.paths[0]).name in (await device_of(world, mask.dm_name())).slaves
    await world.mend_path(stack.paths[0])
    await dm.retry_leg(name)
    await asyncio.wait_for(write, 20)
    await stack.map_leg(0)
    for part in MASK_PARTS:
        await dm.remove(mask.dm_name(part))
    assert await world.read(stack.legs[0], PLACE, len(OTHER)) == OTHER


async def test_the_ports_show_only_the_leg_and_its_path(world: World) -> None:
    stack, dm = Stack(world), world.kernel.dm
    await stack.add_legs(1)
    (leg,) = await dm.devices()
    assert leg.slaves == (Path(stack.paths[0]).name,)
    assert await world.kernel.md.arrays() == ()
    for uncached in (True, False):
        await dm.ensure_leg(stack.name(0), (stack.paths[0],), LEG_SIZE, uncached)
        status = await dm.leg_status(stack.name(0))
        assert (status.lacks_adapter, status.ignores_flush_errors) == (False, uncached)
        before = await world.flushes(stack.paths[0])
        await world.write(leg.device, 0, BLOCK)
        await world.flush(leg.device)
        assert await world.flushes(stack.paths[0]) > before

"""Starts parity arrays and checks their synchronization."""

import asyncio

from tests.contract.parity_stack import RAID5, ParityStack
from tests.contract.world import World
from vastskyd.ports.md import ParityGeometry

# Longer than any sync of these arrays takes.
PAUSE_S = 2.0


async def started(world: World, geometry: ParityGeometry = RAID5) -> ParityStack:
    stack = ParityStack(world, geometry)
    await stack.start()
    return stack


async def assert_stays_paused(stack: ParityStack, action: str) -> None:
    await asyncio.sleep(PAUSE_S)
    array = await stack.shown()
    assert (array.paused, array.sync_action, array.sync_done_bytes) == (True, action, 0)

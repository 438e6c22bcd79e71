"""Suspends the users of a simulated array for a rewrite, as kernel/md/rewrites.py does."""

from contextlib import AsyncExitStack

from vastskyd.ports.md import Part
from vastskyd.simulator.kernel.blocks import IoError
from vastskyd.simulator.kernel.devicemapper.device import DmBlock
from vastskyd.simulator.kernel.raid1 import Raid1Array


async def suspend_users(array: Raid1Array) -> None:
    async with array.kernel.locks[array]:
        for user in _users(array):
            await user.suspend()


async def rewrite(array: Raid1Array, parts: tuple[Part, ...]) -> None:
    async with array.kernel.locks[array]:
        if not all(user.suspended for user in _users(array)):
            raise IoError(f"the users of {array.name} are not suspended")
        await array.rewrite(parts)


async def resume_users(array: Raid1Array) -> None:
    for user in _users(array):
        async with AsyncExitStack() as locks:
            for below in sorted(user.below(), key=lambda each: each.name):
                await locks.enter_async_context(array.kernel.locks[below])
            user.resume()


def _users(array: Raid1Array) -> list[DmBlock]:
    blocks = array.kernel.blocks.values()
    return [each for each in blocks if isinstance(each, DmBlock) and array in each.below()]

"""Names and checks for device-mapper devices."""

import asyncio
from collections.abc import Callable

from tests.contract.world import World
from vastskyd.model.ids import VolumeId
from vastskyd.ports.devicemapper import DmDevice

MIB = 1024 * 1024
SIZE = 8 * MIB
VOLUME = VolumeId("0123456789abcdef01234567")
BLOCK = bytes(range(256)) * 16
# Longer than the kernel takes to try a path, shorter than anything it gives up by itself.
HELD_S = 1.5


async def eventually(so: Callable[[], bool]) -> None:
    async with asyncio.timeout(10):
        while not so():  # noqa: ASYNC110 - a process's end, nobody tells
            await asyncio.sleep(0.05)


async def device_of(world: World, name: str) -> DmDevice | None:
    return next((d for d in await world.kernel.dm.devices() if d.name == name), None)


async def held(io: "asyncio.Future[None]") -> bool:
    done, _ = await asyncio.wait([io], timeout=HELD_S)
    return not done


async def told(world: World, timeout_s: float) -> bool:
    """Returns whether wait_change returned well before its time limit."""
    loop = asyncio.get_running_loop()
    start_s = loop.time()
    await world.kernel.wait_change(timeout_s)
    return loop.time() - start_s < timeout_s * 0.9

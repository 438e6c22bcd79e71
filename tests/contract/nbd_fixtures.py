"""Exports extents and connects to them over NBD."""

import asyncio

from tests.contract.world import Served, World
from vastskyd.model.device_names import LegName, PathName
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.ports.transport import Export

MIB = 1024 * 1024
EXTENT = ExtentId("00000000000000e1")
PATH = PathName(EXTENT, 3, 0)
LEG = LegName(VolumeId("0123456789abcdef01234567"), 0, EXTENT, 3)
# A dead link is known after 3 s of a waiting request, or 2 s of silence; then a second more.
DEAD_S = 15.0
HEAD1, HEAD2 = NodeId("head1"), NodeId("head-2")
EXTENT1, EXTENT2 = ExtentId("1" * 16), ExtentId("2" * 16)


async def connect(world: World, served: Served, path: PathName = PATH) -> str:
    return await world.kernel.initiator.connect(
        path,
        served.endpoint,
        served.export_name,
        served.encryption,
        served.server,
        served.source_address,
    )


async def until_dead(world: World, device: str) -> None:
    async with asyncio.timeout(DEAD_S):
        while await alive(world, device):
            await world.kernel.wait_change(1.0)


async def alive(world: World, device: str) -> bool:
    (found,) = [d for d in await world.kernel.initiator.paths() if d.device == device]
    return found.alive


def export(
    head: NodeId = HEAD1, extent: ExtentId = EXTENT1, epoch: int = 1, key: str = "a"
) -> Export:
    return Export(head, extent, epoch, f"{extent}-{key * 32}")

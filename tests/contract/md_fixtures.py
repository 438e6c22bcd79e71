"""Builds md arrays for contract tests."""

import asyncio

from tests.contract.world import World
from vastskyd.model import device_names
from vastskyd.model.device_names import LegName
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.units import MD_DATA_OFFSET_BYTES
from vastskyd.ports.md import MdArray, MemberState

MIB = 1024 * 1024
SIZE = 16 * MIB
LEG_SIZE = SIZE + MD_DATA_OFFSET_BYTES
VOLUME = VolumeId("0123456789abcdef01234567")
UUID = device_names.array_uuid(VOLUME, 5)
NAME = "v-5"
BLOCK = bytes(range(256)) * 16
OTHER = BLOCK[::-1]
FAR = 8 * MIB
ALL_S = 60.0
# Until md has marked an array clean that nobody writes to: twice its safe_mode_delay at most
# (md_write_end in drivers/md/md.c rounds up).
PAUSE_S = 11.5


class Stack:
    """Legs over devices of the world, with an array over them."""

    def __init__(self, world: World, segment: int = 5) -> None:
        self.world = world
        self.segment = segment
        self.uuid = device_names.array_uuid(VOLUME, segment)
        self.paths: list[str] = []
        self.legs: list[str] = []
        self.array = ""

    async def add_legs(self, count: int) -> None:
        for path in await self.world.make_legs(count, LEG_SIZE):
            self.paths.append(path)
            self.legs.append("")
            await self.map_leg(len(self.legs) - 1)

    def name(self, index: int) -> LegName:
        return LegName(VOLUME, self.segment, ExtentId(f"{self.segment - 5:08x}{index:08x}"), 1)

    async def map_leg(self, index: int) -> None:
        name = self.name(index)
        leg = await self.world.kernel.dm.ensure_leg(name, (self.paths[index],), LEG_SIZE)
        self.legs[index] = leg

    async def create(self, count: int, copies: int) -> None:
        await self.add_legs(count)
        md = self.world.kernel.md
        self.array = await md.create(self.uuid, NAME, tuple(self.legs), copies, SIZE)

    async def assemble(self, *indexes: int) -> None:
        legs = tuple(self.legs[index] for index in indexes)
        self.array = await self.world.kernel.md.assemble(self.uuid, NAME, legs)

    async def leave_stopped(self, count: int, content: bytes = BLOCK) -> None:
        """Leaves `count` equal legs of a stopped array that begins with `content`."""
        await self.create(count, count)
        await self.world.kernel.md.make_writable(self.array)
        await self.world.write(self.array, 0, content)
        await self.world.kernel.md.stop(self.array)

    async def shown(self) -> MdArray | None:
        arrays = await self.world.kernel.md.arrays()
        return next((one for one in arrays if one.device == self.array), None)

    async def states(self) -> list[MemberState | None]:
        """Returns the state of each leg, None if it is no member."""
        array = await self.shown()
        assert array is not None
        by_device = {f"/dev/{name}": state for name, state in array.members.items()}
        return [by_device.get(leg) for leg in self.legs]

    async def whole(self) -> MdArray:
        """Waits until nothing is being copied and every leg is in sync."""
        async with asyncio.timeout(ALL_S):
            while True:
                array = await self.shown()
                assert array is not None
                states = list(array.members.values())
                done = array.sync_action == "idle" and len(states) == array.raid_devices
                if done and set(states) == {MemberState.IN_SYNC}:
                    return array
                await asyncio.sleep(0.05)

    async def end_without_stop(self) -> None:
        """Leaves the legs as a head does that loses its power: md writes to none of them any more.
        All paths fail before any leg does, so md cannot record the loss of one leg on another."""
        for path in self.paths:
            await self.world.fail_path(path)
        for index in range(len(self.legs)):
            await self.world.kernel.dm.replace_with_error(self.name(index).dm_name())
        await self.world.kernel.md.stop(self.array)
        for index, path in enumerate(self.paths):
            await self.world.kernel.dm.remove(self.name(index).dm_name())
            await self.world.mend_path(path)
            await self.map_leg(index)

    async def data_of_legs(self) -> list[bytes]:
        return [await self.world.read(leg, MD_DATA_OFFSET_BYTES, SIZE) for leg in self.legs]

"""Builds a parity array and its mirrored journal over devices of a world."""

import asyncio
import contextlib
import random
from collections.abc import Callable

from tests.contract.md_fixtures import ALL_S, VOLUME
from tests.contract.world import World
from vastskyd.model import device_names
from vastskyd.model.cluster.parity import JOURNAL_INDEXES, Parity, array_number
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import BusyError
from vastskyd.model.ids import ExtentId
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB
from vastskyd.ports.md import CheckStatus, MdArray, MemberState, ParityGeometry

SEGMENT = 5
JOURNAL = JOURNAL_INDEXES[3]
NUMBER = array_number(SEGMENT, Parity(data_legs=2, parity_legs=1, journal=JOURNAL))
UUID = device_names.array_uuid(VOLUME, NUMBER)
JOURNAL_UUID = device_names.array_uuid(VOLUME, JOURNAL)
JOURNAL_BYTES = 8 * MIB
NAME = "v-p5003"
RAID5 = ParityGeometry(level=5, slots=3, leg_bytes=2 * MIB)
RAID6 = ParityGeometry(level=6, slots=5, leg_bytes=2 * MIB)
IN_SYNC = MemberState.IN_SYNC


class Leg:
    def __init__(self, world: World, name: LegName, path: str, size_bytes: int) -> None:
        self.world, self.name, self.path, self.size_bytes = world, name, path, size_bytes
        self.device = ""

    async def map(self) -> None:
        """Also restores a leg whose I/O was held or failed."""
        dm = self.world.kernel.dm
        if self.device:
            await dm.remove(self.name.dm_name())
        self.device = await dm.ensure_leg(self.name, (self.path,), self.size_bytes)

    async def hold(self) -> None:
        await self.world.kernel.dm.hold_leg(self.name)

    async def refuse(self) -> None:
        """Fails all I/O at once, like a disk of the head itself."""
        await self.world.kernel.dm.replace_with_error(self.name.dm_name())

    async def data(self) -> bytes:
        length_bytes = self.size_bytes - MD_DATA_OFFSET_BYTES
        return await self.world.read(self.path, MD_DATA_OFFSET_BYTES, length_bytes)

    async def put(self, data: bytes) -> None:
        await self.world.write(self.path, MD_DATA_OFFSET_BYTES, data)


class ParityStack:
    """`content` is what the array must contain."""

    def __init__(self, world: World, geometry: ParityGeometry = RAID5) -> None:
        self.world, self.md, self.geometry = world, world.kernel.md, geometry
        self.parity_legs = geometry.level - 4
        self.content = bytearray(geometry.leg_bytes * (geometry.slots - self.parity_legs))
        self.legs: list[Leg] = []
        self.journal_legs: list[Leg] = []
        self.array = self.journal = ""
        self._extents = 0
        self._random = random.Random(1)

    async def _new_legs(self, segment: int, count: int, data_bytes: int) -> list[Leg]:
        size_bytes, legs = MD_DATA_OFFSET_BYTES + data_bytes, []
        for path in await self.world.make_legs(count, size_bytes):
            self._extents += 1
            name = LegName(VOLUME, segment, ExtentId(f"{self._extents:016x}"), 1)
            legs.append(Leg(self.world, name, path, size_bytes))
            await legs[-1].map()
        return legs

    async def new_legs(self, count: int) -> list[Leg]:
        legs = await self._new_legs(SEGMENT, count, self.geometry.leg_bytes)
        self.legs += legs
        return legs

    async def new_journal(self, size_bytes: int = JOURNAL_BYTES) -> None:
        self.journal_legs = await self._new_legs(JOURNAL, 2, size_bytes)
        legs = devices(self.journal_legs)
        self.journal = await self.md.create(JOURNAL_UUID, "v-5003", legs, 2, size_bytes)
        await self.md.make_writable(self.journal)

    async def create(self, *, zeroed: bool = True) -> None:
        """Creates the array on the legs that exist, and leaves it read-only."""
        if not self.journal:
            await self.new_journal()
        self.array = await self.md.create_parity(
            UUID, NAME, devices(self.legs), self.journal, self.geometry, zeroed=zeroed
        )

    async def start(self) -> None:
        """Creates a writable array with all its legs, and writes to its beginning."""
        await self.new_legs(self.geometry.slots)
        await self.create()
        await self.md.make_writable(self.array)
        await self.write(0, 2 * MIB)

    async def assemble(self, legs: list[Leg], *, force: bool = False) -> None:
        self.array = await self.md.assemble_parity(
            UUID, NAME, devices(legs), self.journal, force=force
        )

    async def write(self, offset_bytes: int, length_bytes: int = 4096) -> None:
        content = self._random.randbytes(length_bytes)
        await self.world.write(self.array, offset_bytes, content)
        self.content[offset_bytes : offset_bytes + length_bytes] = content

    async def is_intact(self) -> bool:
        return await self.world.read(self.array, 0, len(self.content)) == self.content

    async def drop(self, leg: Leg) -> None:
        await self.md.fail(self.array, leg.device)
        await self.md.remove(self.array, leg.device)

    async def stop(self, array: str) -> None:
        """Repeats the request like a head: on a busy host, udev has an array open for a while."""
        async with asyncio.timeout(ALL_S):
            while True:
                with contextlib.suppress(BusyError):
                    return await self.md.stop(array)

    async def cut_power(self) -> None:
        """Stops both arrays without another write, and starts the journal's again."""
        legs = (*self.legs, *self.journal_legs)
        for step in (Leg.hold, Leg.refuse):
            for leg in legs:
                await step(leg)
        # As a head does. Linux 7 would repeat a read of udev forever, and keep the array open.
        if any(one.device == self.array for one in await self.md.arrays()):
            await self.md.fail_all(self.array)
        await self.restart_journal()

    async def restart_journal(self) -> None:
        await self.stop(self.array)
        await self.stop(self.journal)
        for leg in (*self.legs, *self.journal_legs):
            await leg.map()
        self.journal = await self.md.assemble(JOURNAL_UUID, "v-5003", devices(self.journal_legs))
        await self.md.make_writable(self.journal)

    async def shown(self) -> MdArray:
        return next(one for one in await self.md.arrays() if one.device == self.array)

    async def states(self) -> list[MemberState | None]:
        members = (await self.shown()).members
        return [members.get(leg.device.removeprefix("/dev/")) for leg in self.legs]

    async def until(self, condition: Callable[[MdArray], bool]) -> MdArray:
        async with asyncio.timeout(ALL_S):
            while not condition(array := await self.shown()):  # noqa: ASYNC110 - sysfs is polled
                await asyncio.sleep(0.05)
        return array

    async def finish_sync(self) -> None:
        """Resumes a paused sync once, and waits for its end."""
        await self.until(lambda array: array.paused)
        await self.md.resume_sync(self.array)
        await self.until(is_settled)

    async def check(self) -> CheckStatus:
        await self.md.start_check(self.array)
        await self.finish_sync()
        status = await self.md.check_status(self.array)
        assert status.complete
        return status


def is_settled(array: MdArray) -> bool:
    return array.sync_action == "idle" and set(array.members.values()) == {IN_SYNC}


def devices(legs: list[Leg]) -> tuple[str, ...]:
    return tuple(leg.device for leg in legs)

"""Simulates the mirror operations of kernel/devicemapper/mirrors.py.

The steps are the same, and between any two of them the daemon may crash or the power may fail.
"""

from dataclasses import dataclass

from vastskyd.model.device_names import MirrorName
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.devicemapper import MirrorStatus, MirrorTable
from vastskyd.simulator.kernel.array import DATA_GRAIN
from vastskyd.simulator.kernel.blocks import CALL_TIMEOUT_S, Bio, Block, Op
from vastskyd.simulator.kernel.devicemapper.device import DmBlock, ErrorTable, Table
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm
from vastskyd.simulator.kernel.devicemapper.mirror import FakeMirror, MirrorLeg, Sync

MARK_GRAIN = 1


@dataclass(frozen=True)
class Mark:
    number: int = 0
    logged: bool = False


FILLING = Mark(0, logged=True)


class FakeMirrorDm(FakeDm):
    async def ensure_mirror(self, name: MirrorName, table: MirrorTable) -> None:
        async with self._door.step("dm.ensure_mirror"):
            await self._ensure_mirror(name, table)

    async def mirror_status(self, name: MirrorName) -> MirrorStatus:
        async with self._door.step("dm.mirror_status"):
            return self._status(name)

    async def newest_legs(self, legs: tuple[str, ...]) -> tuple[str, ...]:
        async with self._door.step("dm.newest_legs"):
            numbers = [(await self._read_mark(leg)).number for leg in legs]
            return tuple(
                leg for leg, number in zip(legs, numbers, strict=True) if number == max(numbers)
            )

    async def fail_mirror(self, name: MirrorName) -> None:
        async with self._door.step("dm.fail_mirror"):
            copies = self._own(name.copies_dm_name(), name.copies_dm_uuid())
            if copies is None:
                raise NotFoundError(f"there is no {name.dm_name()}")
            for block in (copies, self._own(name.dm_name(), name.dm_uuid())):
                if block is not None:
                    await self._local_io_done(block)
                    block.load(ErrorTable(), block.size_bytes)

    async def remove_mirror(self, name: MirrorName) -> None:
        await self.remove(name.dm_name())
        await self.remove(name.copies_dm_name())

    async def _ensure_mirror(self, name: MirrorName, table: MirrorTable) -> None:
        names = [*table.legs, *([table.filled] if table.filled else [])]
        for leg in names:
            if self._kernel.find(leg).size_bytes < DATA_GRAIN * GRAIN_BYTES + table.size_bytes:
                raise DeviceError(f"{name.dm_name()}: {leg} is too small")
        legs = {self._kernel.find(leg).name for leg in table.legs}
        copies = self._copies(name)
        if copies is None:
            await self._start(name, table)
        elif copies.unlogged or {block.name for block in copies.blocks()} != legs:
            await self._change(name, table)
        if table.writable:
            await self._set_up_mirror(name, table)

    def _status(self, name: MirrorName) -> MirrorStatus:
        if self._own(name.copies_dm_name(), name.copies_dm_uuid()) is None:
            raise NotFoundError(f"there is no {name.dm_name()}")
        block = self._own(name.dm_name(), name.dm_uuid())
        device = "" if block is None else block.path
        copies, mirror = self._copies(name), self._table(name.dm_name(), name.dm_uuid())
        if copies is None:
            return MirrorStatus(device, (), "", frozenset(), 0, 0)
        legs, failed, equal, filled = copies.blocks(), [*copies.failed], copies.in_sync, ""
        if mirror is not None and len(mirror.legs) > 1:
            filled, equal = mirror.legs[1].block.name, mirror.in_sync
            if mirror.failed:
                failed.append(filled if filled in mirror.failed else legs[0].name)
        return MirrorStatus(
            device, tuple(leg.name for leg in legs), filled, frozenset(failed),
            equal.bit_count() * GRAIN_BYTES, copies.grain_count * GRAIN_BYTES, copies.unlogged,
        )  # fmt: skip

    # --- steps ----------------------------------------------------------------------------------

    async def _start(self, name: MirrorName, table: MirrorTable) -> None:
        marks = [await self._read_mark(leg) for leg in table.legs]
        if all(mark == FILLING for mark in marks):
            raise DeviceError(f"{name.dm_name()}: the rebuild of its only leg was not completed")
        logged = marks[table.legs.index(table.log)]
        known = logged.logged and all(mark.number == logged.number for mark in marks)
        if len(marks) > 1 and not table.writable:
            await self._write_mark(table.log, Mark(logged.number))
        await self._load_copies(name, table, "nosync" if table.new else "" if known else "sync")

    async def _change(self, name: MirrorName, table: MirrorTable) -> None:
        copies, mirror = self._copies(name), self._own(name.dm_name(), name.dm_uuid())
        assert copies is not None
        resyncs = copies.in_sync != copies.everything and (mirror is None or not mirror.users)
        await self._raise_marks(table, logged=False)
        if len(table.legs) > 1 and not resyncs:
            await self._load_copies(name, table, "nosync", logged=False)
        await self._load_copies(name, table, "sync" if resyncs else "nosync")
        if len(table.legs) > 1:
            number = (await self._read_mark(table.log)).number
            await self._write_mark(table.log, Mark(number, logged=True))

    async def _load_copies(
        self, name: MirrorName, table: MirrorTable, sync: Sync, *, logged: bool = True
    ) -> None:
        legs = tuple(MirrorLeg(self._kernel.find(leg), DATA_GRAIN) for leg in table.legs)
        log = self._kernel.find(table.log) if logged else None
        mirror = FakeMirror(self._kernel, legs, table.size_bytes // GRAIN_BYTES, sync, log)
        await self._replace_table(name.copies_dm_name(), name.copies_dm_uuid(), mirror)

    async def _set_up_mirror(self, name: MirrorName, table: MirrorTable) -> None:
        before = self._table(name.dm_name(), name.dm_uuid())
        if before is None:
            await self._raise_marks(table, logged=True)
        copies = self._own(name.copies_dm_name(), name.copies_dm_uuid())
        assert copies is not None
        legs = [MirrorLeg(copies, 0)]
        if table.filled:
            legs.append(MirrorLeg(self._kernel.find(table.filled), DATA_GRAIN))
        if before is None or before.legs != tuple(legs):
            if table.filled:
                await self._write_mark(table.filled, FILLING)
            grains = table.size_bytes // GRAIN_BYTES
            mirror = FakeMirror(self._kernel, tuple(legs), grains, "sync")
            await self._replace_table(name.dm_name(), name.dm_uuid(), mirror)

    async def _replace_table(self, dm_name: str, uuid: str, table: FakeMirror) -> None:
        """Replaces a table with one ioctl, which the kernel completes even if the daemon dies."""
        await self._door.point("dm.ensure_mirror.table")
        what = f"set up {dm_name}"
        work = self._load(dm_name, uuid, table)
        await self._kernel.call(what, work, CALL_TIMEOUT_S, exclusive_key=f"dm:{dm_name}")

    async def _load(self, dm_name: str, uuid: str, table: FakeMirror) -> None:
        block = self._own(dm_name, uuid)
        if block is None:
            block = DmBlock(self._kernel, self._kernel.free_name("dm-"), dm_name, uuid)
            self._kernel.blocks[block.name] = block
        await block.quiesce()
        await table.resume()
        if self._kernel.blocks.get(block.name) is block:  # it may have been removed meanwhile
            block.load(table, table.grain_count * GRAIN_BYTES)

    # --- queries --------------------------------------------------------------------------------

    def _table(self, dm_name: str, uuid: str) -> FakeMirror | None:
        block = self._own(dm_name, uuid)
        table: Table | None = None if block is None else block.table
        return table if isinstance(table, FakeMirror) else None

    def _copies(self, name: MirrorName) -> FakeMirror | None:
        return self._table(name.copies_dm_name(), name.copies_dm_uuid())

    # --- marks ----------------------------------------------------------------------------------

    async def _raise_marks(self, table: MirrorTable, *, logged: bool) -> None:
        number = max([(await self._read_mark(leg)).number for leg in table.legs]) + 1
        for leg in table.legs:
            await self._write_mark(leg, Mark(number, logged=logged and leg == table.log))

    async def _read_mark(self, leg: str) -> Mark:
        found = await self._io(self._kernel.find(leg), Bio(Op.READ_META, MARK_GRAIN))
        return found if isinstance(found, Mark) else Mark()

    async def _write_mark(self, leg: str, mark: Mark) -> None:
        await self._door.point("dm.ensure_mirror.mark")
        await self._io(self._kernel.find(leg), Bio(Op.WRITE_META, MARK_GRAIN, mark))

    async def _io(self, leg: Block, bio: Bio) -> object:
        what = f"mark of {leg.name}"
        return await self._kernel.call(what, leg.submit(bio), CALL_TIMEOUT_S)

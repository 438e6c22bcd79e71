"""Simulates a running md raid5 or raid6 array with a write-through journal.

It follows drivers/md/raid5.c and raid5-cache.c. The chunks of a row are written to their legs
independently, so a power cut can leave any of them behind. Only the journal repairs that: md calls
an array with a journal clean at all times (super_1_sync, MD_JOURNAL_CLEAN).
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Iterable, Sequence

from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.md import MemberState, ParityGeometry
from vastskyd.simulator.kernel.array import DATA_GRAIN, FakeArray
from vastskyd.simulator.kernel.array_members import LegSuper, Member
from vastskyd.simulator.kernel.blocks import Bio, IoError, KernelState, Op, Patch
from vastskyd.simulator.kernel.journal import Journal, JournalSuper
from vastskyd.simulator.kernel.stripes import Stripes

PARITY_LEGS = {5: 1, 6: 2}


class ParityArray(FakeArray):
    """`window` has the array's grains whose writes are suspended for a rebuild or check. A
    recovering member has the rows below `sync_done`."""

    def __init__(
        self, kernel: KernelState, name: str, uuid: str, geometry: ParityGeometry, journal: Journal
    ) -> None:
        self.level = geometry.level
        self.data_legs = geometry.slots - PARITY_LEGS[geometry.level]
        super().__init__(kernel, name, uuid, geometry.leg_bytes * self.data_legs, geometry.slots)
        self.leg_bytes = geometry.leg_bytes
        self.stripes = Stripes(self.data_legs, PARITY_LEGS[geometry.level])
        self.journal = journal
        self.window = range(0)
        self._syncing_row: int | None = None
        self._rebuilding: list[Member] = []

    # --- devices --------------------------------------------------------------------------------

    def devices(self) -> list[Member]:
        return [*self.members, self.journal.member]

    async def initialise(self) -> None:
        self.journal.open(self.label)
        await self._send([self.journal.member], self.journal.restart())
        await super().initialise()

    def abandon(self) -> None:
        self.journal.close(self.label)
        super().abandon()

    @property
    def failed(self) -> bool:
        return self.broken or self.journal.failed

    def fault(self, member: Member) -> bool:
        """Fails any member, even one too many, and records that on the others and on the journal
        (raid5_error)."""
        if member.state is MemberState.IN_SYNC and member is not self.journal.member:
            self.broken |= len(self.in_sync()) <= self.data_legs
        self.need_resync = 0
        super().fault(member)
        self.journal.changed.fire()
        self._pace_changed.fire()
        return True

    async def write_supers(self) -> None:
        tail = self.journal.tail
        await super().write_supers()
        self.journal.tail_stored(tail)

    def _super(self, member: Member, roles: tuple[tuple[int, int], ...]) -> LegSuper:
        return dataclasses.replace(
            super()._super(member, roles),
            clean=not self.need_resync,
            journal_failed=self.journal.failed,
        )

    def _super_write(self, member: Member, content: LegSuper) -> Bio:
        if member is self.journal.member:
            return JournalSuper(content, self.journal.tail).write()
        return super()._super_write(member, content)

    async def start(self) -> None:
        """Replays the journal with the array's lock held, even if the array is read-only. Errors of
        the legs are ignored (r5l_recovery_replay_one_stripe)."""
        async with self._lock:
            async for record in self.journal.records():
                for column, value in record.chunks.items():
                    if (member := self._member(record.row, column)) is not None:
                        await self._try(member, Bio(Op.WRITE, DATA_GRAIN + record.row, value))
            await self._try(self.journal.member, self.journal.restart())
            self.running = True
            self.kernel.notify()

    async def stop(self) -> None:
        await self.locked(self.journal.reclaim)
        await super().stop()

    async def _close_devices(self) -> None:
        self.journal.close(self.label)
        await super()._close_devices()

    # --- reads and writes -----------------------------------------------------------------------

    def _member(self, row: int, column: int) -> Member | None:
        slot = self.stripes.slot(row, column)
        return next((m for m in self.members if m.slot == slot), None)

    def _source(self, row: int, column: int) -> Member | None:
        """Returns the member that holds the chunk, if it is up to date."""
        member = self._member(row, column)
        if member is None or member.state is MemberState.IN_SYNC:
            return member
        return member if member in self._rebuilding and row * GRAIN_BYTES < self.sync_done else None

    def busy_rows(self) -> set[int]:
        return {row for row, lock in self._grain_locks.items() if lock.locked()}

    async def _read(self, grain: int) -> object:
        """Reads a grain. Only a complete array bypasses the stripe cache (chunk_aligned_read)."""
        row, column = divmod(grain, self.data_legs)
        if not self.degraded() and (value := await self._read_chunk(row, column)) is not None:
            return value
        async with self._grain_lock(row):
            return (await self._read_row(row, [column]))[column]

    async def _read_chunk(self, row: int, column: int) -> int | None:
        if (member := self._source(row, column)) is None:
            return None
        member.pending += 1
        try:
            value = await member.block.submit(Bio(Op.READ, DATA_GRAIN + row))
        except IoError:
            return None
        finally:
            member.pending -= 1
        assert isinstance(value, int)
        return value

    async def _read_chunks(self, row: int, columns: Sequence[int]) -> dict[int, int | None]:
        """Reads the available ones of the columns. None is a read error, which fails the leg if
        there is no redundancy left (raid5_end_read_request)."""
        sources = {at: member for at in columns if (member := self._source(row, at)) is not None}
        tasks = [self.kernel.spawn(self._read_chunk(row, at)) for at in sources]
        found = dict(zip(sources, await asyncio.gather(*tasks), strict=True))
        for at, value in found.items():
            if value is None and len(self.in_sync()) <= self.data_legs:
                self.fault(sources[at])
        return found

    async def _read_row(self, row: int, wanted: Sequence[int]) -> dict[int, int]:
        """Returns at least the `wanted` columns. Missing ones are computed, and unreadable ones are
        rewritten too (handle_stripe, R5_ReWrite). The caller holds the row's lock."""
        self._check_not_failed()
        found = await self._read_chunks(row, wanted)
        if any(found.get(at) is None for at in wanted):
            others = [at for at in self.stripes.columns if at not in found]
            found |= await self._read_chunks(row, others)
        known = {at: value for at, value in found.items() if value is not None}
        if all(at in known for at in wanted):
            return known
        self._check_not_failed()
        if len(known) < self.data_legs:
            raise IoError(f"{self.name}: too few chunks of row {row} can be read")
        whole = self.stripes.restored(known)
        if self.writable:
            await self._write_chunks(row, {at: whole[at] for at in found if at not in known})
            for at in (at for at in found if at not in known):
                member = self._source(row, at)
                if member is not None and await self._read_chunk(row, at) is None:
                    self.fault(member)
        return whole

    def _check_not_failed(self) -> None:
        """Fails a request as handle_failed_stripe does."""
        if self.failed:
            raise IoError(f"{self.name}: {'broken' if self.broken else 'the journal has failed'}")

    async def _write_chunks(self, row: int, chunks: dict[int, int]) -> None:
        """Writes to the legs that exist, including those that are being rebuilt."""
        bios = {
            member.number: Bio(Op.WRITE, DATA_GRAIN + row, value)
            for column, value in chunks.items()
            if (member := self._member(row, column)) is not None
        }
        await self._to_all([m for m in self.members if m.number in bios], lambda m: bios[m.number])

    async def _write(self, bio: Bio) -> None:
        """Writes a grain. A syncing row bypasses the journal (r5l_write_stripe, STRIPE_SYNCING)."""
        row, column = divmod(bio.grain, self.data_legs)
        is_logged = row != self._syncing_row
        if self.clean:
            self._now_clean(False)
        await self.flush_supers()
        async with self._grain_lock(row):
            chunks = await self._new_chunks(row, column, bio.value)
            async with self._logged(row, chunks) if is_logged else contextlib.nullcontext():
                await self.flush_supers()
                # A row continues even if its journal write has failed (r5l_log_endio).
                if self.broken or not is_logged:
                    self._check_not_failed()
                await self._write_chunks(row, chunks)
        await self.flush_supers()
        if self.broken:
            raise IoError(f"{self.name}: broken")

    async def _new_chunks(self, row: int, column: int, content: object) -> dict[int, int]:
        """Returns the written chunk and the new parity. md updates the old parity if that takes
        fewer reads than computing it from the row (handle_stripe_dirtying)."""
        updated = [column, *self.stripes.parity_columns]
        others = [at for at in self.stripes.data_columns if at != column]

        def cost(columns: Iterable[int]) -> int:
            return sum(1 if self._source(row, at) else 2 * self.copies for at in columns)

        updates = cost(updated) < cost(others) and not self.need_resync
        is_partial = isinstance(content, Patch)
        old = await self._read_row(row, updated if updates else others + [column] * is_partial)
        value = content.apply(old[column]) if isinstance(content, Patch) else content
        assert isinstance(value, int)
        if updates:
            return {column: value} | self.stripes.updated_parity(old, column, value)
        data = {at: old[at] for at in others} | {column: value}
        return {column: value} | self.stripes.parity(data)

    @contextlib.asynccontextmanager
    async def _logged(self, row: int, chunks: dict[int, int]) -> AsyncIterator[None]:
        """Makes the row durable in the journal, after all earlier ones (r5l_flush_stripe_to_raid),
        and keeps its record while the legs are written."""
        journal = self.journal
        async with journal.order:
            while journal.full and not self.failed:
                await journal.changed.wait()
            self._check_not_failed()
            number, record = journal.append(row, chunks)
            await self._send([journal.member], record)
        try:
            yield
        finally:
            if journal.finish(number) and not self.kernel.dead:
                self._schedule_super_write()

    async def _flush(self) -> None:
        """Does nothing, since the journal has every completed write (r5l_handle_flush_request)."""

    async def _hole(self, grain: int, count: int) -> int:
        row, column = divmod(grain, self.data_legs)
        rows = await self._leg_hole(row, -(-(column + count) // self.data_legs))
        return 0 if self.broken else max(0, min(count, rows * self.data_legs - column))

    # --- rebuilds and checks --------------------------------------------------------------------

    def resume_sync(self) -> None:
        self.paused = False
        self._pace_changed.fire()
        self.kernel.notify()

    def _begin(self, action: str) -> None:
        super()._begin(action)
        self.paused = True

    def stop_check(self) -> None:
        if self.checking:
            self.paused = False
        super().stop_check()

    async def _until_resumed(self, targets: Sequence[Member] = ()) -> None:
        while self.paused and not self._is_interrupted(targets):
            await self._pace_changed.wait()

    def _is_interrupted(self, targets: Sequence[Member]) -> bool:
        lost = any(member.state is not MemberState.RECOVERING for member in targets)
        return lost or self.frozen or self.failed

    @contextlib.asynccontextmanager
    async def _in_window(self, row: int) -> AsyncIterator[None]:
        """Suspends writes to the row, and syncs it once those in flight have completed."""
        self.window = window = range(row * self.data_legs, (row + 1) * self.data_legs)
        try:
            await self._drain(self.window)
            self._syncing_row = row
            async with self._grain_lock(row):
                yield
        finally:
            if self.window is window:
                self.window, self._syncing_row = range(0), None
            self._held_changed.fire()

    def _is_suspended(self, grain: int) -> bool:
        return grain in self.window or super()._is_suspended(grain)

    async def _sync(self) -> None:
        """Recomputes the parity, or rebuilds the recovering members. After an interruption it
        begins again, paused."""
        if self.need_resync:
            await self._resync()
            self._begin("recover")
        while (targets := self._recovering()) and not self._is_interrupted(targets):
            self._rebuilding = targets
            self.kernel.notify()
            try:
                is_complete = await self._rebuild(targets)
            finally:
                self._rebuilding = []
            for member in targets if is_complete else ():
                member.state, member.todo = MemberState.IN_SYNC, 0
            self._begin("recover")
            self.supers_changed()
        self.sync_action, self.paused = "idle", False
        self.kernel.notify()
        self._poke()

    async def _resync(self) -> None:
        while self.paused and self.need_resync and not self.frozen:
            await self._pace_changed.wait()
        async for row in self._walk(self.all_bits()):
            if self.frozen or not self.need_resync:
                return
            await self._differs(row)
            await self._pace()
        self.need_resync = 0
        self.supers_changed()

    async def _rebuild(self, targets: list[Member]) -> bool:
        await self._until_resumed(targets)
        if self._is_interrupted(targets):
            return False
        async for row in self._walk(self.all_bits()):
            if self._is_interrupted(targets):
                return False
            columns = [at for at in self.stripes.columns if self._member(row, at) in targets]
            async with self._in_window(row):
                try:
                    whole = await self._read_row(row, columns)
                except IoError:
                    for member in targets:  # handle_failed_sync
                        self.fault(member)
                    return False
                await self._write_chunks(row, {at: whole[at] for at in columns})
            await self.flush_supers()
            await self._pace()
        return not self._is_interrupted(targets)

    async def _check(self) -> None:
        await self._until_resumed()
        await super()._check()

    async def _differs(self, grain: int) -> bool:
        """Returns whether the parity is wrong. A repair rewrites it (handle_parity_checks5, 6)."""
        async with self._in_window(grain):
            try:
                found = await self._read_row(grain, self.stripes.columns)
            except IoError:
                self.stop_check()
                return False
            parity = self.stripes.parity({at: found[at] for at in self.stripes.data_columns})
            wrong = {at: value for at, value in parity.items() if found[at] != value}
            if self.sync_action != "check":
                await self._write_chunks(grain, wrong)
            return bool(wrong)

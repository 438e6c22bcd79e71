"""Simulates a running md raid1 array: its bitmap, and copying between legs.

Writes have the kernel's order. The bit in the bitmap and the "not clean" flag reach all legs before
the data does.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress

from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.device_names import parse_array_uuid
from vastskyd.model.ondisk.sector_digests import Digests, digests_of, within
from vastskyd.model.ranges import Range, merged
from vastskyd.model.units import GRAIN_BYTES, SECTOR_BYTES
from vastskyd.ports.md import LOST_MARKER, MemberState, Part
from vastskyd.simulator.kernel.array import DATA_GRAIN, FakeArray
from vastskyd.simulator.kernel.array_members import LegBitmap, LegSuper, Member
from vastskyd.simulator.kernel.blocks import (
    Bio,
    Block,
    IoError,
    KernelState,
    MediumError,
    Op,
    pieces,
)

BITMAP_GRAIN = 1
_MARKER = LOST_MARKER.ljust(SECTOR_BYTES, b"\xff")
_GARBAGE = (1 << 62) - 2
_LOG_MAX = 512
_MARKED_MAX = 16


def bad_ranges(member: Member) -> tuple[Range, ...]:
    starts = ((DATA_GRAIN + grain) * GRAIN_BYTES for grain in member.bad)
    return merged((start, start + GRAIN_BYTES) for start in starts)


def _marker(kernel: KernelState) -> int:
    return kernel.contents.number(_MARKER * (GRAIN_BYTES // SECTOR_BYTES))


def _listed(kernel: KernelState, leg: LegSuper | Member) -> dict[int, bytes]:
    marker = digests_of(kernel.contents.of(_marker(kernel))) if leg.marked else b""
    found = dict.fromkeys(leg.marked, marker) | dict(leg.listed)
    return {grain: found[grain] for grain in sorted(leg.bad.intersection(found))}


def listed_bad_blocks(member: Member) -> Digests:
    found = _listed(member.block.kernel, member).items()
    return tuple(((DATA_GRAIN + grain) * GRAIN_BYTES, digests) for grain, digests in found)


async def overwritten(legs: list[tuple[Block, LegSuper]]) -> frozenset[int]:
    """Returns the grains that kernel/md/bad_blocks.py removes from the logs."""
    found = set()
    for leg, its_super in legs:
        for grain, digests in _listed(leg.kernel, its_super).items():
            read = Bio(Op.READ, DATA_GRAIN + grain)
            with suppress(IoError):
                value = await leg.submit(read)
                assert isinstance(value, int)
                is_changed = digests_of(leg.kernel.contents.of(value)) != digests
                is_changed &= value != _marker(leg.kernel)
                if is_changed and {await block.submit(read) for block, _ in legs} == {value}:
                    found.add(grain)
    return frozenset(found)


async def reread(block: Block, ranges: tuple[Range, ...]) -> None:
    for start, end in ranges:
        for grain in range(start // GRAIN_BYTES, -(-end // GRAIN_BYTES)):
            with suppress(IoError):
                await block.submit(Bio(Op.READ, grain))


class Raid1Array(FakeArray):
    def __init__(
        self, kernel: KernelState, name: str, uuid: str, size_bytes: int, copies: int
    ) -> None:
        super().__init__(kernel, name, uuid, size_bytes, copies)
        self.bits = 0
        # What a returning leg gets: only writes that ended while the array was degraded
        # (drivers/md/md-bitmap.c, bitmap_endwrite), and the rest of a resync.
        self.needed = 0
        self.events_cleared = 0
        self._bitmap_lock = asyncio.Lock()
        # The grains that were unused at the last sweep of the bitmap, and not written since.
        self._unused = 0
        self._swept_s = -math.inf
        self._sweeps: asyncio.Task[None] | None = None
        self._turn = 0
        self.has_log = kernel.logs_bad_blocks and not is_journal(parse_array_uuid(uuid)[1])

    @property
    def has_usable_log(self) -> bool:
        return self.has_log and all(len(bad_ranges(m)) < _LOG_MAX for m in self.members if m.bad)

    def _log(self, members: list[Member], grain: int) -> bool:
        """Returns whether the members' logs have taken the grain."""
        if not self.has_log or any(len(member.bad) >= _LOG_MAX for member in members):
            return False
        for member in members:
            member.bad |= {grain}
        self.log_events += 1
        self.supers_changed()
        return True

    def _having(self, grain: int) -> list[Member]:
        return [member for member in self.in_sync() if grain not in member.bad]

    async def _put(self, members: list[Member], bio: Bio) -> list[Member]:
        """Writes data. Like md, it clears log entries without storing the logs, and cannot split
        an entry of a full log (block/badblocks.c, _badblocks_clear)."""
        written = await self._send(members, bio)
        for member in (each for each in written if each.bad):
            grain = bio.grain - DATA_GRAIN
            splits = {grain - 1, grain + 1} <= member.bad
            if not (splits and len(bad_ranges(member)) >= _LOG_MAX):
                member.bad -= {grain}
        return written

    def _write_failed(self, member: Member, bio: Bio, error: IoError) -> None:
        """Logs the block, and keeps the leg (drivers/md/raid1.c, narrow_write_error). After other
        errors, md could not write the leg's superblock either."""
        is_used = member.state is not MemberState.FAULTY
        if is_used and self.has_log and bio.op is Op.WRITE and isinstance(error, MediumError):
            member.protected = member.refused = True
            grain = bio.grain - DATA_GRAIN
            repeats_entries = self.kernel.read_error_breaks_raid1  # Linux 6.12 does not
            if (grain not in member.bad or repeats_entries) and self._log([member], grain):
                return
        self.fault(member)

    async def rewrite(self, parts: tuple[Part, ...]) -> None:
        """Does what kernel/md/rewrites.py does. A part of a grain cannot clear its entry."""
        writes = [
            Bio(Op.WRITE, grain, self.kernel.contents.number(content[first : first + length]))
            for at, content in parts
            for grain, _, length in pieces(at, len(content))
            for first in [grain * GRAIN_BYTES - at]
            if length == GRAIN_BYTES
        ]
        takers = [each for each in self.in_sync() if await self._accepts(each, writes)]
        if not takers:
            raise IoError(f"no leg of {self.name} accepts the write")
        refused = [each for each in takers if each.refused]
        for member in refused:
            member.protected = False
        try:
            for bio in writes:
                await self.submit(bio.at(bio.grain - DATA_GRAIN))
            await self._flush()
        finally:
            for member in refused:
                member.protected = member.refused = bool(member.bad)
        self.supers_changed()
        await self.flush_supers()

    async def _accepts(self, member: Member, writes: list[Bio]) -> bool:
        for bio in (*writes, Bio(Op.FLUSH, 0)):
            if not await self._try(member, bio):
                member.protected = member.refused = True
                return False
        return True

    async def mark(self, member: Member, start: int) -> int | None:
        left = sorted(each for each in member.bad if (DATA_GRAIN + each) * GRAIN_BYTES >= start)
        member.repairs += 1
        try:
            for grain in left[:_MARKED_MAX]:
                await member.block.submit(Bio(Op.WRITE, DATA_GRAIN + grain, _marker(self.kernel)))
        finally:
            member.repairs -= 1
        if not start:
            member.marked = frozenset(left[:_MARKED_MAX])
            self.supers_changed()
            await self.flush_supers()
        return next(((DATA_GRAIN + each) * GRAIN_BYTES for each in left[_MARKED_MAX:]), None)

    async def write_list(self, member: Member, listed: Digests) -> None:
        """The simulation keeps the list in the superblock, but must not wait for other legs."""
        await member.block.submit(Bio(Op.FLUSH, 0))
        starts = {grain: (DATA_GRAIN + grain) * GRAIN_BYTES for grain in sorted(member.bad)}
        member.listed = tuple(
            (grain, digests)
            for grain, at in starts.items()
            for _, digests in within(listed, [(at, at + GRAIN_BYTES)])
        )
        self.supers_changed()

    async def _leg_hole(self, grain: int, count: int) -> int:
        ahead = (bad - grain for member in self.members for bad in member.bad if bad >= grain)
        return await super()._leg_hole(grain, min([count, *ahead]))

    def fault(self, member: Member) -> bool:
        """Returns whether the member was failed. md keeps the last member in sync, but then accepts
        no more writes (drivers/md/raid1.c, raid1_error)."""
        if self.in_sync() == [member]:
            self.broken = True
            return False
        self.needed |= self.need_resync
        return super().fault(member)

    async def initialise(self) -> None:
        await self.write_bitmap(self.working())
        await super().initialise()

    def resize(self, copies: int) -> bool:
        """Changes the number of slots. Like raid1_reshape it closes gaps when there are fewer."""
        copying = self.sync_action != "idle" or bool(self.need_resync)
        placed = [m for m in self.members if m.slot is not None]
        if copying or not self.writable or len(placed) > copies:
            return copies == self.copies
        if copies < self.copies:
            for slot, member in enumerate(sorted(placed, key=lambda m: m.slot or 0)):
                member.slot = slot
        self.copies = copies
        self._promote_spare()
        self.supers_changed()
        return True

    def _count_event(self) -> None:
        """See bitmap_update_sb in drivers/md/md-bitmap.c."""
        super()._count_event()
        self.events_cleared = min(self.events_cleared, self.events)

    async def write_bitmap(self, members: list[Member]) -> None:
        bio = Bio(Op.WRITE_META, BITMAP_GRAIN, LegBitmap(self.bits, self.events_cleared))
        await self._send(members, bio)

    async def _write(self, bio: Bio) -> None:
        self._unused &= ~(1 << bio.grain)
        async with self._grain_lock(bio.grain):
            await self._write_legs(bio)
        if bio.fua:
            await self._flush()

    async def _write_legs(self, bio: Bio) -> None:
        if self.clean:
            self._now_clean(False)
        await self._set_bit(bio.grain)
        await self.flush_supers()
        down = bio.at(DATA_GRAIN + bio.grain)
        targets = [m for m in self.working() if m.state is not MemberState.SPARE]
        whole = self.in_sync()
        takers = [m for m in targets if not (m.protected and bio.grain in m.bad)]
        written = await self._put(takers, down)
        await self.flush_supers()
        if not any(member in whole for member in written):
            raise IoError(f"{self.name}: no leg took the write")
        for member in self._recovering():
            if member not in targets:  # it was added meanwhile
                member.todo |= 1 << bio.grain
        if self.degraded():
            self.needed |= 1 << bio.grain
        else:
            self.events_cleared = max(self.events_cleared, self.events)

    async def _flush(self) -> None:
        """Ignores errors, and fails no leg (drivers/md/md.c, md_end_flush)."""
        targets = [m for m in self.working() if m.state is not MemberState.SPARE]
        flush = Bio(Op.FLUSH, 0)
        await asyncio.gather(*(self.kernel.spawn(self._try(member, flush)) for member in targets))

    async def set_bits(self, bits: int) -> None:
        """Marks grains as dirty, like a write to bitmap_set_bits, which also starts a resync."""
        async with self._lock, self._bitmap_lock:
            self.bits |= bits
            self.needed |= bits
            self._unused &= ~bits
            await self.write_bitmap(self.working())
        if self._sync_task is None or self._sync_task.done():
            self.need_resync |= self.needed
            self.start_sync()

    async def _set_bit(self, grain: int) -> None:
        if self.bits >> grain & 1:
            return
        async with self._bitmap_lock:
            if self.bits >> grain & 1:
                return
            wanted = self.bits | 1 << grain
            value = LegBitmap(wanted, self.events_cleared)
            await self._send(self.working(), Bio(Op.WRITE_META, BITMAP_GRAIN, value))
            self.bits = wanted  # only now: the bit must be on disk before anything relies on it

    async def _read(self, grain: int) -> object:
        while True:
            if not (whole := self._having(grain)):
                raise IoError(f"{self.name}: grain {grain} is a bad block")
            self._turn += 1
            pending = self.need_resync >> grain & 1
            first = [m for m in whole if not m.write_mostly] or whole
            member = whole[0] if pending else first[self._turn % len(first)]
            try:
                return await self._ask(member, Bio(Op.READ, DATA_GRAIN + grain))
            except IoError as error:
                if isinstance(error, MediumError) and len(self.in_sync()) > 1:
                    async with self._grain_lock(grain):
                        if (value := await self._correct(member, grain)) is not None:
                            return value
                        if await self._try(member, Bio(Op.READ, DATA_GRAIN + grain)):
                            continue  # it was overwritten meanwhile
                        if self._log([member], grain):
                            continue
                if not self.fault_but_last(member):
                    raise

    async def _correct(self, member: Member, grain: int) -> object:
        """Returns another leg's copy, if any is readable, after writing it to the member and
        reading it back (drivers/md/raid1.c, fix_read_error)."""
        read = Bio(Op.READ, DATA_GRAIN + grain)
        for other in (each for each in self._having(grain) if each is not member):
            try:
                value = await self._ask(other, read)
            except IoError:
                continue
            write = Bio(Op.WRITE, read.grain, value)
            is_written = self.writable and await self._send([member], write)
            if is_written and not await self._try(member, read) and not self._log([member], grain):
                self.fault_but_last(member)
            member.corrected += bool(is_written) and grain not in member.bad
            return value
        return None

    async def _hole(self, grain: int, count: int) -> int:
        return await self._leg_hole(grain, count)

    def _poke(self) -> None:
        super()._poke()
        if self._sweeps is None or self._sweeps.done():
            self._sweeps = self.kernel.spawn(self._sweep())

    def _clearable(self) -> int:
        writing = sum(1 << grain for grain, count in self._writing.items() if count)
        return self.bits & ~(writing | self.need_resync | self.needed * self.degraded())

    async def _sweep(self) -> None:
        """Clears each grain's bit at the second sweep after its last write (drivers/md/md-bitmap.c,
        bitmap_daemon_work). md may store that up to a period later."""
        loop = asyncio.get_running_loop()
        while self.running and self.writable and self._clearable():
            if (left_s := self._swept_s + self.bitmap_delay_s - loop.time()) > 1e-6:
                await self._delay_changed.wait_for(left_s)
                continue
            await self.flush_supers()
            async with self._bitmap_lock:
                cleared = self._unused & self._clearable()
                self._swept_s, self._unused = loop.time(), self._clearable() & ~cleared
                await self._clear(cleared)

    async def _clear(self, bits: int) -> None:
        if bits:
            self.bits &= ~bits
            self.needed &= ~bits
            if not self.degraded():
                self.events_cleared = self.events
            await self.write_bitmap(self.working())

    async def _clear_bits(self) -> None:
        async with self._bitmap_lock:
            await self._clear(self._clearable())

    async def stop(self) -> None:
        if self._sweeps is not None and not self._sweeps.done():
            self._sweeps.cancel()
            await asyncio.wait((self._sweeps,))
        await super().stop()

    async def renew_bitmap(self) -> None:
        """Creates a new bitmap with all bits set, as mdadm does.

        A leg that left earlier needs a full resync.
        """
        async with self._lock, self._bitmap_lock:
            self.bits = self.all_bits()
            self.events_cleared = self.events
            await self.write_bitmap(self.working())
            self.slow_bitmap = False
        self._poke()

    def set_write_mostly(self, member: Member, on: bool) -> None:
        member.write_mostly = on
        self.supers_changed()

    async def _sync(self) -> None:
        while not self.frozen:
            if self.need_resync:
                if not await self._copy("resync", self.need_resync, self._resync_targets):
                    break
                self.need_resync = 0
            elif recovering := self._recovering():
                await self._await_earlier_writes()
                todo = 0
                for member in recovering:
                    todo |= member.todo
                copied = await self._copy("recover", todo, lambda: recovering)
                for member in recovering if copied else ():
                    if member.state is MemberState.RECOVERING:
                        member.state = MemberState.IN_SYNC
                        member.todo = 0
            else:
                break
            self.supers_changed()
        if not self.degraded():
            self.needed = 0
        self.sync_action = "idle"
        self.kernel.notify()
        self._poke()

    async def _await_earlier_writes(self) -> None:
        """Waits for the writes in flight, which may add to the bitmap (drivers/md/md.c,
        md_sync_position)."""
        for grain in [grain for grain, count in self._writing.items() if count]:
            async with self._grain_lock(grain):
                pass

    async def _differs(self, grain: int) -> bool:
        """Rewrites unreadable copies, and counts them as mismatches (process_checks)."""
        found, unreadable = [], []
        async with self._grain_lock(grain):
            having = self._having(grain)
            for member in having if len(having) > 1 else ():
                try:
                    found.append(await self._ask(member, Bio(Op.READ, DATA_GRAIN + grain)))
                except MediumError:
                    unreadable.append(member)
                except IoError:
                    self.fault_but_last(member)
            if unreadable and found:
                await self._send(unreadable, Bio(Op.WRITE, DATA_GRAIN + grain, found[0]))
            elif unreadable:
                self.stop_check()
        return len(set(found)) > 1 or bool(unreadable)

    def _resync_targets(self) -> list[Member]:
        return [m for m in self.in_sync() if m is not self.source()]

    def source(self) -> Member:
        """Returns the leg to copy from: the first one that is not write-mostly. Reads ahead of a
        resync ignore that flag (drivers/md/raid1.c: raid1_sync_request, choose_first_rdev)."""
        return min(self.in_sync(), key=lambda m: m.write_mostly)

    async def _copy(self, action: str, mask: int, targets: Callable[[], list[Member]]) -> bool:
        """Copies the grains whose bits are in `mask`. Returns False if no member is left to read
        from."""
        self._begin(action)
        self.kernel.notify()
        skipped = None
        async for grain in self._walk(mask):
            if grain == skipped:
                continue
            receivers = [m for m in targets() if m.state is not MemberState.FAULTY]
            if not receivers:
                return True
            async with self._grain_lock(grain):
                try:
                    value = await self._read_first(grain)
                except IoError:
                    is_new = bool(self._having(grain))
                    if is_new and action == "recover" and self._having(grain) != self.in_sync():
                        skipped = grain + 1  # Linux 6.12 abandons the request
                    if not self.broken and self._log(self.working(), grain):
                        garbage = Bio(Op.WRITE, DATA_GRAIN + grain, _GARBAGE)
                        await self._send(receivers if is_new else [], garbage)
                        await self.flush_supers()
                        continue
                    resumes = action == "recover" and not self.broken
                    self.broken |= self.kernel.read_error_breaks_raid1  # since Linux 7.0
                    if resumes:  # beyond the block, which only the targets can log (md_do_sync)
                        for member in receivers:
                            member.bad |= {grain}
                        self.supers_changed()
                        continue
                    if action == "recover":
                        for member in receivers:
                            self.fault(member)
                    return False
                bio = Bio(Op.WRITE, DATA_GRAIN + grain, value)
                if action == "resync" and grain in self.source().bad:
                    receivers = self.in_sync()
                await self._put(receivers, bio)
                await self.flush_supers()
                if action == "resync":
                    self.need_resync &= ~(1 << grain)
            await self._pace()
            if self.frozen:
                return False
        return True

    async def _read_first(self, grain: int) -> object:
        while True:
            source = min(self._having(grain), key=lambda m: m.write_mostly, default=None)
            if source is None:
                raise IoError(f"{self.name}: grain {grain} is a bad block")
            try:
                return await self._ask(source, Bio(Op.READ, DATA_GRAIN + grain))
            except IoError as error:
                is_medium = isinstance(error, MediumError)
                if is_medium and (value := await self._correct(source, grain)) is not None:
                    return value
                if (is_medium and self.has_log) or not self.fault_but_last(source):
                    raise

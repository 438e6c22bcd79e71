"""Reads bad blocks again, and returns the readable ones to use.

md never reads a logged block, and only a write through the array clears its entry. That write must
not overtake a newer one, so the devices above the array are suspended meanwhile.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

import msgspec

from vastskyd.head.bad_blocks.extent_reader import ExtentReader
from vastskyd.head.legs.masks import Masks
from vastskyd.head.planning.actions import DeviceAction
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.holders import VolumeHolders, advance, logs_of
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.head.planning.recovery import (
    ZEROS,
    BadBlocks,
    Group,
    Piece,
    Schedule,
    agreed,
    ranges_of,
)
from vastskyd.head.planning.refused_writes import is_current
from vastskyd.model.device_names import MaskName
from vastskyd.model.errors import BusyError, DeviceError, VastskyError
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.protocol.peer_requests import READ_MAX_BYTES, ExtentData
from vastskyd.model.ranges import Range, intersection, merged, total_bytes, without_ranges
from vastskyd.model.state.desired_state import HeadDesiredState, VolumeSpec
from vastskyd.model.state.reported_state import VolumeStatus
from vastskyd.model.units import MIB
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.md import Md, Part
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# An attempt ends once its failed reads have taken this long. Each counts at least _FAILURE_MIN_S.
_EFFORT_S, _SCRUB_EFFORT_S, _FAILURE_MIN_S = 1.0, 300.0, 0.005
# A disk that fails as a whole after this time has stalled.
_SLOW_S = 5.0
# One suspension rewrites about this much. It starts no read after _PAUSE_S, and waits no longer
# than _PAUSE_MAX_S for them.
_BATCH_BYTES, _BATCH_RANGES = 4 * MIB, 16
_PAUSE_S, _PAUSE_MAX_S = 0.25, 3.0
_TURN_TIMEOUT_S = 30.0
_RESUME_AGAIN_S = 1.0
_ATTEMPTS_MAX = 4

Fetch = Callable[[int, int], Awaitable[ExtentData]]
_SALVAGED: Group = ()


class _Rewrite(DeviceAction, frozen=True):
    """Runs a rewrite as the volume's batch, so that no other action resumes its devices."""

    act: Callable[[], Awaitable[None]]

    async def run(self, kernel: Kernel) -> None:
        await self.act()


@dataclass
class _Segment:
    """The next attempt begins at `cursor`. `turn` waits to become the volume's batch. The sectors
    of the `confirmed` legs have stayed bad although their disks work."""

    blocks: BadBlocks
    schedule: Schedule = field(default_factory=Schedule)
    cursor: int = 0
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    task: asyncio.Task[None] | None = None
    turn: _Rewrite | None = None
    confirmed: set[ExtentId] = field(default_factory=set)


class _Attempt:
    """Goes once over a segment's bad blocks. `fetch` supplies lost ones that no holder can read."""

    def __init__(self, owner: "BlockRecovery", segment: _Segment, fetch: Fetch | None) -> None:
        self._owner = owner
        self._segment = segment
        self._fetch = fetch
        self._now = owner.clock.monotonic_s
        self._readable: dict[Group, tuple[Range, ...]] = {}
        self._unavailable: set[ExtentId] = set()
        self._failing_s = 0.0
        self.was_slow = False
        self.recovered_bytes = 0

    async def run(self, at: int, effort_s: float) -> None:
        segment = self._segment
        while (piece := segment.blocks.piece_from(at)) and self._failing_s < effort_s:
            segment.cursor = at = await self._examine(piece)
            found = sum(self._readable.values(), ())
            if total_bytes(found) >= _BATCH_BYTES or len(found) >= _BATCH_RANGES:
                await self._rewrite_readable()
        segment.cursor = at if piece else 0
        await self._rewrite_readable()

    async def _examine(self, piece: Piece) -> int:
        """Notes from where the piece can be read, and returns how far it was examined."""
        start, end = piece.start, piece.end
        for extent in piece.masked:
            found = await self._read(extent, start, end)
            end = found.end
            if found.parts:
                self._owner.masks.lift(MaskName(extent, self._segment.blocks.volume.epoch))
        wanted: tuple[Range, ...] = ((start, end),)
        for extent in piece.lacking:  # a sector that stays bad would be logged again
            found = await self._read(extent, start, end)
            wanted, end = intersection(wanted, ranges_of(found.parts)), found.end
        examined = end
        for group in piece.groups:
            if wanted:
                found = await self._read_group(group, start, end)
                wanted, examined = self._note(group, found, wanted), min(examined, found.end)
        if wanted and piece.lost and self._fetch:
            found = await self._read_group(_SALVAGED, start, examined)
            wanted, examined = self._note(_SALVAGED, found, wanted), found.end
        return examined if wanted else end

    def _note(
        self, group: Group, found: ExtentData, wanted: tuple[Range, ...]
    ) -> tuple[Range, ...]:
        """Remembers what the group supplies, and returns the rest."""
        if ranges := intersection(wanted, ranges_of(found.parts)):
            self._readable[group] = merged((*self._readable.get(group, ()), *ranges))
        return without_ranges(wanted, ranges)

    async def _read_group(self, group: Group, start: int, end: int) -> ExtentData:
        if group == ZEROS:
            return ExtentData(parts=((start, bytes(end - start)),), end=end)
        if group == _SALVAGED and self._fetch:
            return agreed([await self._fetch(start, end)])
        return agreed([await self._read(extent, start, end) for extent in group])

    async def _read(self, extent: ExtentId, start: int, end: int) -> ExtentData:
        blocks, found = self._segment.blocks, ExtentData(parts=(), end=end)
        source = next((each for each in blocks.segment.sources if each.extent == extent), None)
        if source is None or extent in self._unavailable:
            return found
        began_s = self._now()
        try:
            found = await self._owner.reader.read(blocks.volume, source, start, end)
        except VastskyError as error:
            log.debug("cannot read the bad blocks of leg %s: %s", extent, error.message)
            self._unavailable.add(extent)
            self.was_slow |= isinstance(error, DeviceError) and self._now() - began_s >= _SLOW_S
            return found
        if ranges_of(found.parts) != ((start, found.end),):
            self._segment.confirmed.add(extent)
            self._failing_s += max(_FAILURE_MIN_S, self._now() - began_s)
            self.was_slow |= found.is_slow
        return found

    async def _rewrite_readable(self) -> None:
        while self._readable and self._segment.blocks.ranges:
            began_s = self._now()
            await self._owner.in_turn(self._segment, self._rewrite)
            # The volume's users get at least half of the time.
            await self._owner.clock.sleep(min(_PAUSE_MAX_S, self._now() - began_s))

    async def _rewrite(self) -> None:
        md, array = self._owner.md, self._segment.blocks.array
        if array is None:
            raise BusyError("its array has stopped")
        try:
            await md.suspend_users(array.device)
            blocks = await self._observe_again(array.device)
            if parts := await self._read_again(blocks):
                await md.rewrite(array.device, parts)
                self.recovered_bytes += total_bytes(intersection(ranges_of(parts), blocks.lost))
        finally:
            await md.resume_users(array.device)

    async def _observe_again(self, device: str) -> BadBlocks:
        blocks = self._segment.blocks
        arrays = await self._owner.md.arrays([blocks.volume.id])
        array = next((each for each in arrays if each.device == device), None)
        if array is None or blocks.holders is None:
            return replace(blocks, array=None, holders=None)
        now = logs_of(blocks.volume, blocks.segment, array, blocks.observed)
        blocks = replace(blocks, array=array, holders=advance(blocks.holders, now))
        if not blocks.may_write:
            raise BusyError("its array has changed")
        return blocks

    async def _read_again(self, blocks: BadBlocks) -> tuple[Part, ...]:
        """Reads what is still logged. It may have been overwritten and lost again meanwhile."""
        group, ranges = self._readable.popitem()
        valid = intersection(blocks.rewritable, blocks.held.get(group, ()))
        valid = blocks.lost if group == _SALVAGED else valid
        ranges, parts, began_s = intersection(ranges, valid), list[Part](), self._now()
        try:
            async with asyncio.timeout(_PAUSE_MAX_S):
                while ranges and self._now() - began_s < _PAUSE_S:
                    start, end = ranges[0][0], min(ranges[0][1], ranges[0][0] + READ_MAX_BYTES)
                    parts += (await self._read_group(group, start, end)).parts
                    ranges = without_ranges(ranges, [(start, end)])
        except TimeoutError:
            self.was_slow = True
            raise DeviceError(f"its disk did not answer within {_PAUSE_MAX_S:g} s") from None
        if ranges:
            self._readable[group] = ranges
        return tuple(parts)


class BlockRecovery:
    """`start` runs work in the background. `changed` requests a pass for a volume."""

    def __init__(
        self,
        md: Md,
        reader: ExtentReader,
        clock: Clock,
        masks: Masks,
        start: Callable[[str, Callable[[], Awaitable[None]]], None],
        changed: Callable[[str], None],
    ) -> None:
        self.md = md
        self.reader = reader
        self.clock = clock
        self.masks = masks
        self._start = start
        self._changed = changed
        self._holders: dict[VolumeId, VolumeHolders] = {}
        self._segments: dict[VolumeId, dict[int, _Segment]] = {}
        self._attempts = asyncio.Semaphore(_ATTEMPTS_MAX)
        self._suspending: set[VolumeId] = set()
        self._resumed: set[VolumeId] = set()

    async def stop(self) -> None:
        await cancel_all(*(s.task for of in self._segments.values() for s in of.values() if s.task))

    def forget(self, volume: VolumeId) -> None:
        self._holders.pop(volume, None)
        for segment in self._segments.pop(volume, {}).values():
            _end(segment)

    def next_s(self, now_s: float) -> float:
        times = (each.schedule.due_s for of in self._segments.values() for each in of.values())
        return min((due_s for due_s in times if due_s > now_s), default=math.inf)

    def take_suspended(self) -> set[VolumeId]:
        """Returns the volumes that were suspended at any time since the last call."""
        resumed, self._resumed = self._resumed, set()
        return self._suspending | resumed

    def confirmed(self, volume: VolumeId) -> set[ExtentId]:
        """Returns the legs whose sectors have stayed bad although their disks work."""
        return {leg for each in self._segments.get(volume, {}).values() for leg in each.confirmed}

    def resume_abandoned(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        """Resumes the devices of a rewrite that has timed out, or whose vastskyd was killed."""
        for spec in (each for each in desired.volumes if each.id in observed.suspended_above):
            array = observed.suspended_above[spec.id]
            is_ours = spec.holders or spec.id in observed.with_bad_blocks
            if is_ours and spec.id not in self._suspending:
                self._start(f"users of {array}", partial(self._resume, array))

    async def _resume(self, array: str) -> None:
        await self.md.resume_users(array)
        await self.clock.sleep(_RESUME_AGAIN_S)  # a change of its table may keep it suspended

    def look(self, spec: VolumeSpec, observed: ObservedDevices) -> None:
        """Follows the volume's holders, and starts the attempts that are due."""
        if (holders := self._holders.get(spec.id)) is None:
            holders = self._holders[spec.id] = VolumeHolders(spec)
        holders.follow(spec, observed)
        before = self._segments.pop(spec.id, {})
        if spec.id in observed.with_bad_blocks and is_current(spec, observed):
            for each in spec.segments:
                known = holders.segments.get(each.index)
                array = observed.array(spec.id, each) if known else None
                if (blocks := BadBlocks(spec, each, observed, array, known)).ranges:
                    self._follow(before.pop(each.index, _Segment(blocks)), blocks)
        for segment in before.values():
            _end(segment)

    def _follow(self, segment: _Segment, blocks: BadBlocks) -> None:
        self._segments.setdefault(blocks.volume.id, {})[blocks.segment.index] = segment
        segment.blocks, now_s = blocks, self.clock.monotonic_s()
        segment.schedule.follow(blocks.ranges, now_s)
        is_possible = blocks.segment.sources and (blocks.may_write or blocks.masks)
        is_running = segment.lock.locked() or (segment.task and not segment.task.done())
        if is_possible and not is_running and now_s >= segment.schedule.due_s:
            segment.task = asyncio.create_task(self._retry(segment))

    def with_holders(self, status: VolumeStatus) -> VolumeStatus:
        if not (holders := self._holders[status.id]).segments:
            return status
        return msgspec.structs.replace(status, holders=tuple(holders.report()))

    def amend(self, volume: VolumeId, plan: Plan) -> Plan:
        """Returns the plan with a waiting rewrite as its batch."""
        for each in self._segments.get(volume, {}).values():
            if each.turn and each.blocks.may_write and not plan.releases:
                others = (a for a in plan.actions if not isinstance(a, DeviceAction))
                return msgspec.structs.replace(plan, actions=(each.turn, *others))
        return plan

    async def in_turn(self, segment: _Segment, act: Callable[[], Awaitable[None]]) -> None:
        volume, began, ended = segment.blocks.volume.id, asyncio.Event(), asyncio.Event()
        errors: list[Exception] = []

        async def run() -> None:
            if segment.turn is not turn:
                return
            segment.turn = None
            began.set()
            self._suspending.add(volume)
            try:
                await act()
            except Exception as error:  # noqa: BLE001  # raised below, so it fails no volume
                errors.append(error)
            finally:
                self._suspending.discard(volume)
                self._resumed.add(volume)
                ended.set()

        segment.turn = turn = _Rewrite(run)
        self._changed(volume)
        try:
            with suppress(TimeoutError):
                await asyncio.wait_for(began.wait(), _TURN_TIMEOUT_S)
        finally:
            segment.turn = None
        if not began.is_set():
            raise BusyError("its array accepts no writes now")
        await ended.wait()
        if errors:
            raise errors[0]

    async def _attempt(
        self, segment: _Segment, at: int, effort_s: float, fetch: Fetch | None = None
    ) -> int:
        async with segment.lock:
            attempt = _Attempt(self, segment, fetch)
            try:
                await attempt.run(at, effort_s)
                if at and attempt.recovered_bytes and not segment.cursor:
                    await attempt.run(0, effort_s)  # the earlier errors have probably ended too
            finally:
                segment.schedule.tried(self.clock.monotonic_s(), was_slow=attempt.was_slow)
                self._changed(segment.blocks.volume.id)
            return attempt.recovered_bytes

    async def _try(self, segment: _Segment, at: int, effort_s: float) -> None:
        what = f"recover the bad blocks of volume {segment.blocks.volume.name}"
        try:
            await self._attempt(segment, at, effort_s)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.info("cannot %s yet: %s", what, as_vastsky_error(what, raised).message)

    async def _retry(self, segment: _Segment) -> None:
        async with self._attempts:
            await self.masks.spare_log()
            await self._try(segment, segment.cursor, _EFFORT_S)

    async def retry_all(self, volume: VolumeId, index: int) -> None:
        """Reads the segment's bad blocks now, for a scrub."""
        if segment := self._segments.get(volume, {}).get(index):
            await self._try(segment, 0, _SCRUB_EFFORT_S)

    async def salvage(self, volume: VolumeId, index: int, fetch: Fetch) -> int:
        """Rewrites the segment's lost blocks, from `fetch` unless a holder can read them. Returns
        their number of bytes. `fetch` is called twice for each, the second time while the volume's
        I/O waits."""
        segment = self._segments.get(volume, {}).get(index)
        return 0 if segment is None else await self._attempt(segment, 0, math.inf, fetch)


def _end(segment: _Segment) -> None:
    """Ends the attempts of a segment that has no bad blocks any more, or is detached."""
    segment.blocks = replace(segment.blocks, observed=ObservedDevices(), array=None, holders=None)
    if segment.task is not None:
        segment.task.cancel()

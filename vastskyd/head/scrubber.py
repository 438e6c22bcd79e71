"""Compares the copies of segments, and repairs blocks that differ from the majority.

md only detects that copies differ; this module finds where, and which copy is right. It also holds
the writes that wait for the manager, because md can suspend only one range of an array.

A parity mismatch does not show which leg is wrong, so it is only counted, unless the user has
asked for the parity to be rewritten.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

import msgspec

from vastskyd.head.planning import refused_writes
from vastskyd.head.planning.block_compare import BLOCK_BYTES, Difference, differences, patches
from vastskyd.head.planning.layouts.contract import ComparableSegment
from vastskyd.head.planning.layouts.table import SEGMENT_LAYOUTS
from vastskyd.head.planning.lost_blocks import gaps
from vastskyd.head.planning.observed import ObservedDevices, kernel_name
from vastskyd.head.planning.refused_writes import is_current, reaches
from vastskyd.head.pool_scrub import MappedSpace, Scope
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.model.ranges import Range, difference, merged, shifted, without_ranges
from vastskyd.model.segment_layout import GUARD_BYTES, guarded_length
from vastskyd.model.state.desired_state import HeadDesiredState, SegmentSpec, VolumeSpec
from vastskyd.model.state.reported_state import ScrubState, ScrubStatus, VolumeStatus
from vastskyd.model.units import KIB, MD_DATA_OFFSET_BYTES, MIB, align_down, align_up, format_size
from vastskyd.ports.host import Clock
from vastskyd.ports.md import Md, MdArray, MemberState
from vastskyd.ports.thin_pools import ThinPools
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

REGION_BYTES = MIB
# The volume's writes wait at most this long, so that users do not consider the device dead.
_HOLD_MAX_S = 10.0
_LOOK_S = 1.0
_READ_TRIES = 8
_CHECK_REQUEST_BYTES = 64 * KIB

_Key = tuple[VolumeId, int]
_Run = tuple[PoolName, int]


@dataclass
class _Scrub:
    status: ScrubStatus
    segment: ComparableSegment
    scope: Scope
    rewrite_parity: bool
    keep: int | None = None
    vote: bool = True
    gaps: tuple[Range, ...] = ()
    task: asyncio.Task[None] | None = None

    def update(self, **what: object) -> None:
        self.status = msgspec.structs.replace(self.status, **what)


class Scrubber:
    """Runs the scrubs that the manager requests.

    After a daemon restart they start again, except for an md check that is still running. `changed`
    is called when a scrub has ended. `recover` reads a segment's known bad blocks again.
    """

    def __init__(
        self,
        md: Md,
        pools: ThinPools,
        clock: Clock,
        recover: Callable[[VolumeId, int], Awaitable[None]],
        changed: Callable[[], None],
    ) -> None:
        self._recover = recover
        self._md = md
        self._pools = pools
        self._clock = clock
        self._changed = changed
        self._scrubs: dict[_Key, _Scrub] = {}
        self._spaces: dict[_Run, MappedSpace] = {}
        self.ending: dict[str, asyncio.Task[None]] = {}
        # Copies are compared in memory, so only one segment is compared at a time.
        self._comparing = asyncio.Semaphore(1)
        self._rate_kib_s = 0

    @property
    def busy(self) -> bool:
        return bool(self.ending) or any(
            scrub.status.state is ScrubState.RUNNING for scrub in self._scrubs.values()
        )

    async def stop(self) -> None:
        """Stops all scrubs and releases the writes that they hold.

        An md check continues. Writes that cannot be released in time are released after the next
        start.
        """
        tasks = {scrub.task for scrub in self._scrubs.values() if scrub.task is not None}
        tasks |= set(self.ending.values())
        for _ in range(2):
            for task in tasks:
                task.cancel()
            if tasks:
                _, tasks = await asyncio.wait(tasks, timeout=_HOLD_MAX_S)

    def look(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        """Starts newly requested scrubs and stops cancelled ones.

        Holds writes that have to wait for the manager, and releases writes that an earlier vastskyd
        held.
        """
        self.ending = {what: task for what, task in self.ending.items() if not task.done()}
        # A head cannot see how busy the disks are, so it takes the lower rate.
        self._rate_kib_s = max(1, min(desired.sync_rate_min_kib_s, desired.sync_rate_max_kib_s))
        orders = {
            (volume.id, segment.index): (volume, segment)
            for volume in desired.volumes
            if volume.attached
            for segment in volume.segments
            if segment.scrub
        }
        for key, scrub in list(self._scrubs.items()):
            if key not in orders or orders[key][1].scrub != scrub.status.order:
                self._withdraw(self._scrubs.pop(key))
        runs = {_run_of(*order) for order in orders.values()}
        self._spaces = {run: space for run, space in self._spaces.items() if run in runs}
        for key, (volume, segment) in orders.items():
            layout = SEGMENT_LAYOUTS[volume.layout_of(segment)]
            found = layout.comparable(volume, segment, observed)
            found = None if _is_leaving_write_back(segment, observed) else found
            pool = observed.pools.get(volume.id)
            if volume.pool and volume.pool.mapped and not (pool and pool.made):
                continue
            if key not in self._scrubs and found is not None and found.array not in self.ending:
                self._begin(volume, segment, found)
            if key in self._scrubs:
                self._scrubs[key].gaps = sum(gaps(volume, segment, observed).values(), ())
        self._hold(desired, observed)

    def _hold(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        if not observed.arrays:
            return
        waiting = refused_writes.waiting(desired, observed)
        ours = {volume.id for volume in desired.volumes if is_current(volume, observed)}
        for key, array in observed.arrays.items():
            if key in waiting:
                if not array.writes_held:
                    log.warning("%s: writes wait until its lost leg is recorded", array.device)
                    length = guarded_length(waiting[key].length_bytes)
                    self._end(array.device, partial(self._md.hold_writes, array.device, 0, length))
            # A running scrub releases its own writes. Writes to an array that is being removed must
            # fail before they are released, so that they are not acknowledged.
            elif (
                array.writes_held
                and not self._is_running(key)
                and (key[0] in ours or not reaches(array, observed))
            ):
                self._end(array.device, partial(self._md.release_writes, array.device))

    def add_progress(self, status: VolumeStatus) -> VolumeStatus:
        if not any(volume == status.id for volume, _ in self._scrubs):
            return status
        segments = tuple(
            msgspec.structs.replace(segment, scrub=scrub.status)
            if (scrub := self._scrubs.get((status.id, segment.index))) is not None
            else segment
            for segment in status.segments
        )
        return msgspec.structs.replace(status, segments=segments)

    def _is_running(self, key: _Key) -> bool:
        scrub = self._scrubs.get(key)
        return scrub is not None and scrub.task is not None and not scrub.task.done()

    def _begin(self, volume: VolumeSpec, spec: SegmentSpec, segment: ComparableSegment) -> None:
        key, run = (volume.id, spec.index), _run_of(volume, spec)
        scope = Scope(volume, spec, self._spaces.setdefault(run, MappedSpace(self._pools, run[0])))
        status = ScrubStatus(order=spec.scrub, state=ScrubState.RUNNING)
        scrub = _Scrub(status, segment, scope, spec.rewrite_parity and segment.parity is not None)
        scrub.keep = next((n for n, leg in enumerate(segment.legs) if leg[0] == spec.keep), None)
        scrub.vote = not spec.undecided
        scrub.task = asyncio.create_task(self._run(key, scrub), name=f"scrub {key[0]}")
        self._scrubs[key] = scrub

    def _withdraw(self, scrub: _Scrub) -> None:
        task, array = scrub.task, scrub.segment.array
        if task is None or task.done():
            return

        async def ended() -> None:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
            await self._md.stop_check(array)

        self._end(array, ended)

    def run_alone(self, array: str, act: Callable[[], Awaitable[None]]) -> None:
        """Starts `act` unless other work uses the array. Its held writes are released later."""
        if not any(
            self._is_running(k) and s.segment.array == array for k, s in self._scrubs.items()
        ):
            self._end(array, act)

    def _end(self, array: str, act: Callable[[], Awaitable[None]]) -> None:
        if array not in self.ending:
            self.ending[array] = asyncio.create_task(self._tried(array, act), name=f"end {array}")

    async def _tried(self, what: str, act: Callable[[], Awaitable[None]]) -> None:
        try:
            await act()
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"scrub of {what}", raised)
            log.warning("%s: %s", what, error.message)
        self._changed()

    async def _run(self, key: _Key, scrub: _Scrub) -> None:
        where = f"scrub of volume {key[0]}, segment {key[1]}"
        try:
            await self._recover(*key)
            mismatch_bytes = await self._check_past_gaps(scrub)
            if scrub.segment.parity is not None:
                await self._require_in_sync(scrub.segment)  # md needs all legs to compare a row
                counter = "repaired_bytes" if scrub.rewrite_parity else "undecided_bytes"
                scrub.update(**{counter: mismatch_bytes})
            elif mismatch_bytes:
                if not scrub.scope.is_partial:
                    log.warning("%s: its copies differ; searching for the differences", where)
                async with self._comparing:
                    await self._compare(scrub)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(where, raised)
            log.warning("%s: %s", where, error.message)
            scrub.update(
                state=ScrubState.FAILED,
                message=error.message,
                error_code=error.code,
                hint=error.hint,
            )
        else:
            scrub.update(state=ScrubState.DONE, done_bytes=scrub.segment.length_bytes, message="")
        self._changed()

    async def _check_past_gaps(self, scrub: _Scrub) -> int:
        """md ends a check where all legs fail, and logs nothing (drivers/md/raid1.c,
        sync_request_write). After a read of that area, the next check gets past it."""
        known: tuple[Range, ...] = ()
        for _ in range(_READ_TRIES):
            if (mismatch_bytes := await self._check(scrub)) is not None:
                return mismatch_bytes
            if scrub.segment.parity or not (new := without_ranges(scrub.gaps, known)):
                break
            await self._require_in_sync(scrub.segment)
            known, step = (*known, *new), _CHECK_REQUEST_BYTES
            areas = merged((align_down(a, step) - step, align_up(b, step) + step) for a, b in new)
            await self._clock.sleep(2 * _LOOK_S)  # until `holders` knows that the check has ended
            await self._md.reread(scrub.segment.array, shifted(areas, GUARD_BYTES))
        raise DeviceError("md's check of the array was interrupted")

    async def _check(self, scrub: _Scrub) -> int | None:
        """Lets md compare all legs. Returns about how many bytes differ, unless it stops early."""
        array, parity = scrub.segment.array, scrub.segment.parity
        start = self._md.start_repair if scrub.rewrite_parity else self._md.start_check
        while True:
            try:
                await start(array)
                break
            except BusyError as error:
                scrub.update(message=error.message)
                await self._clock.sleep(_LOOK_S)
        while (status := await self._md.check_status(array)).running:
            done_bytes = status.done_bytes * (1 if parity is None else parity.data_legs)
            scrub.update(done_bytes=min(done_bytes, scrub.segment.length_bytes), message="")
            await self._clock.sleep(_LOOK_S)
        return status.mismatch_bytes if status.complete else None

    # --- finding and repairing differences ------------------------------------------------

    async def _compare(self, scrub: _Scrub) -> None:
        segment, offset = scrub.segment, 0
        whole = format_size(segment.length_bytes)
        doing = "comparing the blocks in use" if scrub.scope.is_partial else "its copies differ"
        while (offset := await self._next_region(scrub, offset)) < segment.length_bytes:
            scrub.update(
                done_bytes=segment.length_bytes,
                message=f"{doing}: {format_size(offset)} of {whole} searched",
            )
            length = min(REGION_BYTES, segment.length_bytes - offset)
            suspects = await self._suspects(scrub, offset, length)
            if suspects:
                first = suspects[0].offset_bytes
                end = suspects[-1].offset_bytes + BLOCK_BYTES
                await self._compare_held(scrub, offset + first, end - first)
            await self._clock.sleep(length / KIB / self._rate_kib_s)
            offset += length

    async def _next_region(self, scrub: _Scrub, offset: int) -> int:
        while True:
            try:
                return align_down(await scrub.scope.first(offset), REGION_BYTES)
            except BusyError as error:
                scrub.update(message=error.message)
                await self._clock.sleep(_LOOK_S)

    async def _suspects(self, scrub: _Scrub, offset: int, length: int) -> tuple[Difference, ...]:
        """Tries again if a read error has become one of the known gaps."""
        for _ in range(_READ_TRIES):
            known = scrub.gaps
            try:
                return await self._differences(scrub, offset, length)
            except DeviceError:
                await self._clock.sleep(2 * _LOOK_S)
                if scrub.gaps == known:
                    raise
        raise DeviceError("its legs have too many bad sectors")

    async def _read(self, leg: str, area: Range, holes: list[Range]) -> bytes:
        content = bytearray(area[1] - area[0])
        for start, end in difference(area, [area], holes):
            part = await self._md.read_leg(leg, GUARD_BYTES + start, end - start)
            content[start - area[0] : end - area[0]] = part
        return bytes(content)

    async def _differences(self, scrub: _Scrub, offset: int, length: int) -> tuple[Difference, ...]:
        """Skips the blocks that any leg lacks."""
        holes = [(align_down(a, BLOCK_BYTES), align_up(b, BLOCK_BYTES)) for a, b in scrub.gaps]
        area = (offset, offset + length)
        copies = await asyncio.gather(
            *(self._read(leg, area, holes) for _, leg in scrub.segment.legs)
        )
        found = differences(copies, scrub.keep, vote=scrub.vote)
        return tuple(each for each in found if scrub.scope.has(offset + each.offset_bytes))

    async def _compare_held(self, scrub: _Scrub, offset: int, length: int) -> None:
        """Compares a range again while writes to it are held, and repairs it.

        The difference may have been a write in flight.
        """
        try:
            async with asyncio.timeout(_HOLD_MAX_S):
                await self._md.hold_writes(scrub.segment.array, GUARD_BYTES + offset, length)
                found = await self._differences(scrub, offset, length)
                array = await self._require_in_sync(scrub.segment)
                found = _without_logged(found, offset, array)
                await self._repair(scrub.segment, offset, found)
        except TimeoutError as error:
            raise DeviceError(f"not compared within {_HOLD_MAX_S:g} s") from error
        finally:
            await self._release_writes(scrub.segment.array)
        _count(scrub, offset, found)

    async def _require_in_sync(self, segment: ComparableSegment) -> MdArray:
        """Raises DeviceError if a leg has left the array. Its content is out of date, and two such
        legs would outvote the right one."""
        arrays = {array.device: array for array in await self._md.arrays()}
        array = arrays.get(segment.array)
        states = {array and array.members.get(kernel_name(leg)) for _, leg in segment.legs}
        if array is None or states != {MemberState.IN_SYNC}:
            raise DeviceError("a leg was lost during the scrub")
        return array

    async def _repair(
        self, segment: ComparableSegment, offset: int, found: tuple[Difference, ...]
    ) -> None:
        for patch in patches(found):
            _, leg = segment.legs[patch.copy]
            at = GUARD_BYTES + offset + patch.offset_bytes
            await self._md.write_leg(leg, at, patch.content)

    async def _release_writes(self, array: str) -> None:
        """Releases held writes, however long it takes.

        A repair write in flight must complete first.
        """
        while True:
            try:
                return await self._md.release_writes(array)
            except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                error = as_vastsky_error(f"release writes to {array}", raised)
                log.warning("%s: writes to a part of it are still held: %s", array, error.message)
            await self._clock.sleep(_LOOK_S)


def _is_leaving_write_back(segment: SegmentSpec, observed: ObservedDevices) -> bool:
    """Returns whether a leg that should be write-through still has a write-back path."""
    legs = (observed.legs.get(leg.extent) for leg in segment.legs if not leg.wants_write_back)
    return any(leg is not None and observed.is_cached(leg) for leg in legs)


def _run_of(volume: VolumeSpec, segment: SegmentSpec) -> _Run:
    """Identifies the scrub of a whole volume, which requests its segments with consecutive numbers.
    A repeated request counts as another scrub."""
    return PoolName(volume.id, volume.epoch), segment.scrub - segment.index


def _without_logged(
    found: tuple[Difference, ...], offset: int, array: MdArray
) -> tuple[Difference, ...]:
    """Leaves out blocks that md has logged meanwhile. They are readable, but hold no data."""
    if array.bad_blocks and not array.logs_bad_blocks:
        raise DeviceError("its legs have too many bad blocks to be compared")
    logged = sum(array.bad_blocks.values(), ())
    logged = shifted(logged, -MD_DATA_OFFSET_BYTES - GUARD_BYTES - offset)
    return tuple(
        each
        for each in found
        if not difference((each.offset_bytes, each.offset_bytes + BLOCK_BYTES), logged, ())
    )


def _count(scrub: _Scrub, offset: int, found: tuple[Difference, ...]) -> None:
    status = scrub.status
    undecided = [difference for difference in found if difference.right is None]
    wrong = {copy for difference in found for copy in difference.wrong}
    first = status.first_undecided_bytes
    if undecided and not status.undecided_bytes:
        first = offset + undecided[0].offset_bytes
    scrub.update(
        repaired_bytes=status.repaired_bytes + (len(found) - len(undecided)) * BLOCK_BYTES,
        undecided_bytes=status.undecided_bytes + len(undecided) * BLOCK_BYTES,
        first_undecided_bytes=first,
        wrong=tuple(
            extent
            for index, (extent, _) in enumerate(scrub.segment.legs)
            if index in wrong or extent in status.wrong
        ),
    )

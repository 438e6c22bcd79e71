"""Records the content of a joining leg's logged blocks, so that an overwrite can be recognized.

A rebuilt leg first gets markers there. A returning leg gets none, because it may have the last
copy. Either is reported as recovering until it has its list of digests.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from vastskyd.head.bad_blocks.extent_reader import ExtentReader
from vastskyd.head.planning.observed import ObservedDevices, kernel_name
from vastskyd.head.planning.recovery import ranges_of
from vastskyd.head.planning.salvage import pieces
from vastskyd.model.cluster.records import LegState
from vastskyd.model.errors import BusyError, NotFoundError, VastskyError
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.ondisk.sector_digests import Digests, digests_of, listed_ranges
from vastskyd.model.ranges import Range, without_ranges
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.model.state.reported_state import LegCondition, LegStatus, SegmentStatus, VolumeStatus
from vastskyd.ports.host import Clock
from vastskyd.ports.md import Md
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# The pauses between the attempts at each stage. The first may only lack the grant to read the leg.
_PAUSES_S = (1.0, 10.0)
_TURN_TIMEOUT_S = 15.0
# Reading ends once failed reads have taken this long. Each counts at least _FAILURE_MIN_S.
_EFFORT_S, _FAILURE_MIN_S = 1.0, 0.005

_Starter = Callable[[str, Callable[[], Awaitable[None]]], None]


@dataclass(frozen=True)
class _Leg:
    """A joining leg in the head's latest pass."""

    volume: VolumeSpec
    segment: SegmentSpec
    extent: ExtentId
    array: str
    device: str
    logged: tuple[Range, ...]
    is_rebuilt: bool


class Joins:
    """`run_alone` is that of the Scrubber, and `confirmed` that of BlockRecovery. `changed`
    requests a pass for a volume."""

    def __init__(
        self,
        md: Md,
        reader: ExtentReader,
        clock: Clock,
        run_alone: _Starter,
        confirmed: Callable[[VolumeId], set[ExtentId]],
        changed: Callable[[str], None],
    ) -> None:
        self.md = md
        self.reader = reader
        self.clock = clock
        self.changed = changed
        self._run_alone = run_alone
        self._confirmed = confirmed
        self._joins: dict[VolumeId, dict[ExtentId, _Join]] = {}
        self._interrupted: dict[VolumeId, set[ExtentId]] = {}

    async def stop(self) -> None:
        await cancel_all(*(join.task for of in self._joins.values() for join in of.values()))

    def forget(self, volume: VolumeId) -> None:
        self._interrupted.pop(volume, None)
        for join in self._joins.pop(volume, {}).values():
            join.task.cancel()

    def look(self, spec: VolumeSpec, status: VolumeStatus, seen: ObservedDevices) -> VolumeStatus:
        """Advances the volume's joins, and returns its status with the legs that must wait."""
        before = self._joins.pop(spec.id, {})
        if spec.id in seen.with_bad_blocks:
            specs = {segment.index: segment for segment in spec.active_segments()}
            segments = (
                self._segment(spec, specs[s.index], s, seen, before) for s in status.segments
            )
            status = replace(status, segments=tuple(segments))
        for extent, join in before.items():
            if join.task.cancel() and join.is_reading:
                self._interrupted.setdefault(spec.id, set()).add(extent)
        return status

    def _segment(
        self,
        volume: VolumeSpec,
        spec: SegmentSpec,
        status: SegmentStatus,
        observed: ObservedDevices,
        before: dict[ExtentId, "_Join"],
    ) -> SegmentStatus:
        array = observed.array(volume.id, spec)
        if array is None or array.read_only or not array.running:
            return status
        legs = {leg.extent: leg for leg in status.legs}
        for each in spec.legs:
            extent, is_rebuilt = each.extent, each.state is LegState.REBUILDING
            is_outside = is_rebuilt or each.state is LegState.BEHIND
            if not (is_outside and legs[extent].condition is LegCondition.ACTIVE):
                continue
            device = observed.legs[extent].device
            if logged := array.bad_blocks.get(kernel_name(device)):
                leg = _Leg(volume, spec, extent, array.device, device, logged, is_rebuilt)
                # A disk that retries its bad sectors stalls the volume, and its leg may drop out.
                stalling = (*self._confirmed(volume.id), *self._interrupted.get(volume.id, ()))
                may_read = is_rebuilt or extent not in stalling
                join = before.pop(extent, None) or _Join(self, leg, may_read=may_read)
                join.leg, self._joins.setdefault(volume.id, {})[extent] = leg, join
                if join.turn is not None:
                    self._run_alone(array.device, join.turn)
                legs[extent] = join.shown(legs[extent])
        return replace(status, legs=tuple(legs.values()))


class _Join:
    """`turn` waits until the array has no other work. `task` returns why the leg cannot join."""

    def __init__(self, owner: Joins, leg: _Leg, *, may_read: bool) -> None:
        self._owner = owner
        self.leg = leg
        self.turn: Callable[[], Awaitable[None]] | None = None
        self._unmarked: int | None = 0
        self._listed: Digests = ()
        self._failing_s = 0.0
        self.is_reading = False
        self.task = asyncio.create_task(self._run(may_read=may_read), name=f"join {leg.extent}")
        self.task.add_done_callback(lambda _: owner.changed(leg.volume.id))

    def shown(self, status: LegStatus) -> LegStatus:
        failure = self.task.result() if self.task.done() else ""
        if self.task.done() and not failure:
            return status
        length = guarded_length(self.leg.segment.length_bytes)
        return replace(
            status,
            condition=LegCondition.RECOVERING,
            done_bytes=length,
            total_bytes=length,
            broken=bool(failure),
            message=failure,
        )

    async def _run(self, *, may_read: bool) -> str:
        """Only the last stage must succeed. The others can fail for reasons beyond the leg, such as
        a hung source, which it may have to replace."""
        if self.leg.is_rebuilt:
            await self._tried("mark", self._mark)
        if may_read:
            self.is_reading = True
            await self._tried("read", self._read)
            self.is_reading = False
        return await self._tried("list", self._list)

    async def _tried(self, verb: str, stage: Callable[[], Awaitable[None]]) -> str:
        """Returns the last error if all attempts fail."""
        what, failure = f"{verb} the bad blocks of leg {self.leg.extent}", ""
        for pause_s in (0, *_PAUSES_S):
            if pause_s:
                await self._owner.clock.sleep(pause_s)
            try:
                await stage()
            except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                failure = f"cannot {what}: {as_vastsky_error(what, raised).message}"
            else:
                return ""
        log.warning("%s", failure)
        return failure

    async def _mark(self) -> None:
        """The volume's writes continue between the steps."""
        while self._unmarked is not None:
            step: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()
            self.turn = partial(self._step, step, self._unmarked)
            self._owner.changed(self.leg.volume.id)
            try:
                self._unmarked = await asyncio.wait_for(step, _TURN_TIMEOUT_S)
            except TimeoutError:
                raise BusyError("its array is busy") from None
            finally:
                self.turn = None

    async def _step(self, result: asyncio.Future[int | None], start: int) -> None:
        md, leg, self.turn = self._owner.md, self.leg, None
        with suppress(asyncio.InvalidStateError):  # nobody waits any more
            try:
                await md.hold_writes(leg.array, 0, guarded_length(leg.segment.length_bytes))
                result.set_result(await md.mark_bad_blocks(leg.array, leg.device, start))
            except VastskyError as error:
                result.set_exception(error)

    async def _read(self) -> None:
        """Reads from the leg's disk, because an error on its connection would hold the volume's
        I/O. No write has to wait either: one that interferes clears its entry."""
        owner, leg = self._owner, self.leg
        source = next((each for each in leg.segment.sources if each.extent == leg.extent), None)
        if source is None:
            raise NotFoundError("the manager has not allowed that yet")
        if not leg.segment.lists_blocks:
            return
        for start, end in pieces(without_ranges(leg.logged, listed_ranges(self._listed))):
            at = start
            while at < end and self._failing_s < _EFFORT_S:
                began_s, is_whole = owner.clock.monotonic_s(), False
                try:
                    found = await owner.reader.read(leg.volume, source, at, end)
                    is_whole = ranges_of(found.parts) == ((at, found.end),)
                finally:
                    took_s = max(_FAILURE_MIN_S, owner.clock.monotonic_s() - began_s)
                    self._failing_s += 0 if is_whole else took_s
                self._listed += tuple((first, digests_of(part)) for first, part in found.parts)
                at = found.end

    async def _list(self) -> None:
        await self._owner.md.list_bad_blocks(self.leg.array, self.leg.device, self._listed)

"""Keeps the bad block logs of running arrays durable, and reports what legs and volumes lack."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from vastskyd.head.planning.lost_blocks import common, gaps, lost_ranges, needlessly_protected
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.cluster.lost_ranges import IN_POOL, IN_VOLUME, LOST_RANGES_MAX, Located
from vastskyd.model.cluster.records import Layout
from vastskyd.model.device_names import PoolName
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.ranges import Range
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.model.state.reported_state import SegmentStatus, VolumeStatus
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.md import MdArray
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# md gets this long to rewrite a block that another leg has.
DAMAGED_AFTER_S = 30.0
# Discards and writes change a pool's mappings. Reading them may take a small share of the time.
_LOCATE_AGAIN_S, _LOCATE_PAUSE_FACTOR = 30.0, 50

_Starter = Callable[[str, Callable[[], Awaitable[None]]], None]


@dataclass
class _Known:
    """A volume's `stored` logs by array, and since when its legs are `lacking` blocks. `located`
    answers `asked` until `expires_s`, and is None before that."""

    stored: dict[str, Mapping[str, tuple[Range, ...]]] = field(default_factory=dict)
    lacking: dict[ExtentId, float] = field(default_factory=dict)
    asked: object = None
    located: tuple[Located, ...] | None = None
    expires_s: float = 0.0
    task: asyncio.Task[None] | None = None


class LostBlocks:
    """`start` runs work in the background. `confirmed` is that of BlockRecovery."""

    def __init__(
        self,
        kernel: Kernel,
        clock: Clock,
        start: _Starter,
        confirmed: Callable[[VolumeId], set[ExtentId]],
        changed: Callable[[str], None],
    ) -> None:
        self._kernel = kernel
        self._clock = clock
        self._start = start
        self._confirmed = confirmed
        self._changed = changed
        self._known: dict[VolumeId, _Known] = {}

    async def stop(self) -> None:
        await cancel_all(*(each.task for each in self._known.values() if each.task))

    def forget(self, volume: VolumeId) -> None:
        if (known := self._known.pop(volume, None)) and known.task:
            known.task.cancel()

    def look(self, spec: VolumeSpec, status: VolumeStatus, seen: ObservedDevices) -> VolumeStatus:
        """Starts the work that the volume's logs need, and returns its completed status."""
        if spec.id not in self._known and spec.id not in seen.with_bad_blocks:
            return status
        known = self._known.setdefault(spec.id, _Known())
        specs = {segment.index: segment for segment in spec.active_segments()}
        segments = (self._segment(known, spec, specs[s.index], s, seen) for s in status.segments)
        return replace(status, segments=tuple(segments), lost=self._lost(known, spec, seen))

    def _segment(
        self,
        known: _Known,
        volume: VolumeSpec,
        spec: SegmentSpec,
        status: SegmentStatus,
        observed: ObservedDevices,
    ) -> SegmentStatus:
        if volume.layout_of(spec) is Layout.MIRROR:
            return replace(status, has_gaps=bool(common(gaps(volume, spec, observed))))
        array = observed.array(volume.id, spec)
        if array is None or array.read_only or not array.running:
            return status
        release = needlessly_protected(spec, array, observed)
        if known.stored.get(array.uuid, {}) != array.bad_blocks or release:
            self._start(f"logs of {array.device}", partial(self._store, known, array, release))
        found, now_s = gaps(volume, spec, observed), self._clock.monotonic_s()
        lost, legs = common(found), {leg.extent: leg for leg in status.legs}
        # md rewrites no logged block. A leg with a mask or without a path may yet get the entry.
        is_final = all(observed.works(leg) and not leg.masked for leg in observed.members(array))
        final = self._confirmed(volume.id) if is_final else set()
        for leg in spec.legs:
            extent = leg.extent
            if found.get(extent, lost) == lost:
                known.lacking.pop(extent, None)
            elif (
                now_s - known.lacking.setdefault(extent, now_s) >= DAMAGED_AFTER_S
                or extent in final
            ):
                legs[extent] = replace(legs[extent], damaged=True)
        return replace(status, legs=tuple(legs.values()), has_gaps=bool(lost))

    async def _store(self, known: _Known, array: MdArray, release: tuple[str, ...]) -> None:
        known.stored[array.uuid] = array.bad_blocks  # one attempt: md stores them later anyway
        await self._kernel.md.store_bad_blocks(array.device, release)

    def _lost(
        self, known: _Known, spec: VolumeSpec, observed: ObservedDevices
    ) -> tuple[Located, ...] | None:
        found, pool = tuple(lost_ranges(spec, observed)), observed.pools.get(spec.id)
        if not (found and spec.pool and spec.attached and pool and pool.made):
            known.asked = None
            return found[:LOST_RANGES_MAX]
        asked = (found, spec.pool.device, pool.status.step)
        is_due = asked != known.asked or self._clock.monotonic_s() >= known.expires_s
        if is_due and (known.task is None or known.task.done()):
            if asked != known.asked:
                known.asked, known.located = asked, None
            known.task = asyncio.create_task(
                self._locate(known, pool.name, spec.pool.device, found)
            )
        return known.located if asked == known.asked else None

    async def _locate(
        self, known: _Known, pool: PoolName, own: int, found: tuple[Located, ...]
    ) -> None:
        began_s = self._clock.monotonic_s()
        try:
            ranges = tuple((start, end) for place, start, end in found if place == IN_POOL)
            users = await self._kernel.pools.locate(pool, ranges) if ranges else ()
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            what = f"locate the lost blocks of {pool.dm_name()}"
            log.warning("%s: %s", what, as_vastsky_error(what, raised).message)
            known.located = known.located or found[:LOST_RANGES_MAX]
        else:
            located = [each for each in found if each[0] != IN_POOL]
            located += [(IN_VOLUME if of == own else of, start, end) for of, start, end in users]
            known.located = tuple(sorted(located)[:LOST_RANGES_MAX])
        now_s = self._clock.monotonic_s()
        pause_s = _LOCATE_AGAIN_S + _LOCATE_PAUSE_FACTOR * (now_s - began_s)
        known.expires_s = now_s + pause_s if known.located else math.inf
        self._changed(pool.volume)

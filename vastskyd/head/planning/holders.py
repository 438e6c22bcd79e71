"""Deduces which legs hold the data of logged blocks, from successive observations of an array.

A leg has the current data of each block that it does not log, and keeps it until it misses an
acknowledged write. If it may have missed one, the data is on it or on a leg that may have taken
that write.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import reduce

from vastskyd.head.planning.lost_blocks import gaps
from vastskyd.head.planning.observed import ObservedDevices, kernel_name
from vastskyd.head.planning.refused_writes import is_current
from vastskyd.model.cluster.holders import Holding, SegmentHolders
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range, intersection, merged, without_ranges
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.ports.md import MdArray, MemberState

# Forgetting a holding is safe: its blocks only stay lost.
HOLDINGS_MAX, HOLDING_RANGES_MAX, REPORTED_RANGES_MAX = 16, 1024, 16384
_END = 1 << 52
_ALL: tuple[Range, ...] = ((0, _END),)

Ranges = tuple[Range, ...]
_Group = frozenset[ExtentId]


@dataclass(frozen=True)
class Logs:
    """An observation of an array. The first four members are as in SegmentHolders.

    The manager has `accepted` some legs as complete. If `is_cut`, each log may continue beyond its
    last entry. `was_clean`: the array is not writable yet, and md had stored all changes of its
    logs. A resync would read `sync_source`.
    """

    epoch: int
    logs: Mapping[ExtentId, Ranges]
    reliable: frozenset[ExtentId]
    syncing: bool
    accepted: frozenset[ExtentId]
    is_cut: bool = False
    was_clean: bool = False
    sync_source: ExtentId | None = None

    def perhaps_logged(self, extent: ExtentId) -> Ranges:
        log = self.logs[extent]
        return (*log[:-1], (log[-1][0], _END)) if log and self.is_cut else log


def logs_of(epoch: int, segment: SegmentSpec, array: MdArray, observed: ObservedDevices) -> Logs:
    writers = {
        name: leg.name.extent
        for leg in observed.members(array)
        for name in [kernel_name(leg.device)]
        if array.members[name] is MemberState.IN_SYNC or name in array.write_errors
    }
    return Logs(
        epoch=epoch,
        logs={extent: array.bad_blocks.get(name, ()) for name, extent in writers.items()},
        reliable=frozenset(writers[name] for name in writers if name not in array.write_errors),
        syncing=_is_syncing(array),
        accepted=frozenset(_accepted(segment)),
        is_cut=not array.logs_bad_blocks,
        was_clean=array.read_only and not array.needs_resync,
        sync_source=writers.get(array.sync_source),
    )


def _is_syncing(array: MdArray) -> bool:
    return array.read_only or array.needs_resync or array.sync_action not in ("idle", "recover")


def _accepted(segment: SegmentSpec) -> list[ExtentId]:
    return [leg.extent for leg in segment.legs if leg.state in (LegState.IN_SYNC, LegState.JOINING)]


def complete(index: int, epoch: int, legs: Iterable[ExtentId], *, syncing: bool) -> SegmentHolders:
    """Returns the holders of a segment whose legs have empty logs."""
    legs = tuple(sorted(legs))
    return SegmentHolders(
        index=index,
        epoch=epoch,
        holdings=tuple(Holding(extents=(leg,), ranges=_ALL) for leg in legs),
        logs=tuple((leg, ()) for leg in legs),
        reliable=legs,
        syncing=syncing,
    )


def advance(before: SegmentHolders, now: Logs) -> SegmentHolders:
    """Returns what holds after anything that md may have done between the two observations."""
    found: defaultdict[_Group, list[Range]] = defaultdict(list)
    overwritten, sources = _overwritten_by_resync(before, now)
    for holding in before.holdings:
        for group, ranges in _after_writes(holding, before, now):
            found[group] += without_ranges(ranges, overwritten)
            found[group | sources] += intersection(ranges, overwritten)
    for leg in now.accepted.intersection(now.logs):
        found[frozenset([leg])] += without_ranges(_ALL, now.perhaps_logged(leg))
    return SegmentHolders(
        index=before.index,
        epoch=now.epoch,
        holdings=tuple(_minimal(found))[:HOLDINGS_MAX],
        logs=tuple(sorted(now.logs.items())),
        reliable=tuple(sorted(now.reliable)),
        syncing=now.syncing,
    )


def _after_writes(
    holding: Holding, before: SegmentHolders, now: Logs
) -> list[tuple[_Group, Ranges]]:
    """Adds the legs that may have taken a write which the holders have missed."""
    group, earlier = frozenset(holding.extents), dict(before.logs)
    is_same_run = before.epoch == now.epoch  # md does not store its flag for write errors
    reliable = now.reliable.intersection(before.reliable if is_same_run else ())
    parts = [(group, holding.ranges)]
    if group <= reliable:
        return parts
    # A write clears an entry, but a crash can bring it back.
    trusts_logs = is_same_run or (now.was_clean and now.epoch == before.epoch + 1)
    unwritten = {
        leg: intersection(earlier.get(leg, ()), now.logs.get(leg, ())) if trusts_logs else ()
        for leg in sorted({*earlier, *now.logs})
    }
    unwritten_anywhere = merged(each for leg in reliable for each in unwritten[leg])
    for leg in (leg for leg in unwritten if leg not in group):
        kept = (*unwritten[leg], *unwritten_anywhere)
        same = [(legs, intersection(ranges, kept)) for legs, ranges in parts]
        wider = [(legs | {leg}, without_ranges(ranges, kept)) for legs, ranges in parts]
        parts = [(legs, ranges) for legs, ranges in (*same, *wider) if ranges]
    return parts


def _overwritten_by_resync(before: SegmentHolders, now: Logs) -> tuple[Ranges, _Group]:
    """Returns the ranges that a resync may have lost, and legs of which one was its source. It
    writes garbage there on all others (drivers/md/raid1.c, sync_request_write)."""
    if not (before.syncing or now.syncing):
        return (), frozenset()
    earlier = dict(before.logs)
    lost = reduce(intersection, map(now.perhaps_logged, now.logs), _ALL)
    lost_before = reduce(intersection, earlier.values(), _ALL)
    new = without_ranges(lost, lost_before)
    is_steady = before.epoch == now.epoch and {*earlier} == {*now.logs} == now.reliable
    source = now.sync_source if is_steady else None
    if source is None or intersection(new, earlier[source]):
        return new, frozenset((*earlier, *now.logs))
    return new, frozenset([source])


def _minimal(found: Mapping[_Group, list[Range]]) -> Iterator[Holding]:
    """Yields the holdings, the smallest group first, without those that smaller groups imply."""
    for group in sorted(found, key=lambda each: (len(each), sorted(each))):
        implied = (each for other in found if other < group for each in found[other])
        if ranges := without_ranges(found[group], implied)[:HOLDING_RANGES_MAX]:
            yield Holding(extents=tuple(sorted(group)), ranges=ranges)


class VolumeHolders:
    """Follows an attachment, beginning with the manager's record. `segments` omits those whose
    legs were complete at the last observation."""

    def __init__(self, spec: VolumeSpec) -> None:
        unknown = (SegmentHolders(index=each.index) for each in spec.segments)
        recorded = unknown if spec.holders is None else spec.holders
        self.segments = {each.index: each for each in recorded}
        self._not_syncing: set[int] = set()

    def follow(self, spec: VolumeSpec, observed: ObservedDevices) -> None:
        has_bad_blocks = spec.id in observed.with_bad_blocks
        if (has_bad_blocks or self.segments) and not is_current(spec, observed):
            return
        for segment in spec.segments:
            index = segment.index
            if spec.layout_of(segment) is not Layout.RAID1:
                self.segments.pop(index, None)
            elif (array := observed.array(spec.id, segment)) and array.running:
                if has_bad_blocks and any(gaps(spec, segment, observed).values()):
                    now = logs_of(spec.epoch, segment, array, observed)
                    self.segments[index] = advance(self._before(spec, segment, array), now)
                else:
                    self.segments.pop(index, None)
                if _is_syncing(array):
                    self._not_syncing.discard(index)
                else:
                    self._not_syncing.add(index)

    def _before(self, spec: VolumeSpec, segment: SegmentSpec, array: MdArray) -> SegmentHolders:
        if (index := segment.index) in self.segments:
            return self.segments[index]
        if array.read_only:  # the previous head has not reported these entries
            return SegmentHolders(index=index)
        syncing = index not in self._not_syncing
        return complete(index, spec.epoch, _accepted(segment), syncing=syncing)

    def report(self) -> Iterator[SegmentHolders]:
        count = 0
        for index, each in sorted(self.segments.items()):
            count += sum(len(holding.ranges) for holding in each.holdings)
            count += sum(len(ranges) for _, ranges in each.logs)
            yield each if count <= REPORTED_RANGES_MAX else SegmentHolders(index=index)

"""Deduces which legs hold the data of logged blocks, from successive observations of an array.

A leg has the current data of each block that it does not log, and keeps it until it misses an
acknowledged write. If it may have missed one, the data is on it or on a leg that may have taken
that write.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import reduce

import msgspec

from vastskyd.head.planning.observed import ObservedDevices, kernel_name, member_state
from vastskyd.head.planning.refused_writes import is_current
from vastskyd.model.cluster.lost_ranges import Holding, SegmentHolders
from vastskyd.model.cluster.records import Layout, LegState, Transport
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
    """An observation of an array. Members that SegmentHolders has are described there.

    The manager has `accepted` some legs as complete. If `is_cut`, each log may continue beyond its
    last entry. `was_clean`: the array is not writable yet, and md had stored all changes of its
    logs. A resync would read `sync_source`. `is_first`: this vastskyd has not seen it before.
    """

    epoch: int
    logs: Mapping[ExtentId, Ranges]
    reliable: frozenset[ExtentId]
    syncing: bool
    accepted: frozenset[ExtentId]
    is_cut: bool = False
    was_clean: bool = False
    sync_source: ExtentId | None = None
    assembly: str = ""
    queueing: frozenset[ExtentId] = frozenset()
    detaching: bool = False
    is_first: bool = False
    failed_sources: tuple[ExtentId, ...] = ()

    def perhaps_logged(self, extent: ExtentId) -> Ranges:
        log = self.logs[extent]
        return (*log[:-1], (log[-1][0], _END)) if log and self.is_cut else log


def logs_of(
    volume: VolumeSpec, segment: SegmentSpec, array: MdArray, observed: ObservedDevices
) -> Logs:
    writers = {
        name: leg.name.extent
        for leg in observed.members(array)
        for name in [kernel_name(leg.device)]
        if array.members[name] is MemberState.IN_SYNC or name in array.write_errors
    }
    return Logs(
        epoch=volume.epoch,
        assembly=array.assembly,
        queueing=frozenset(leg for leg in writers.values() if _queues_errors(leg, observed)),
        detaching=not volume.attached,
        logs={extent: array.bad_blocks.get(name, ()) for name, extent in writers.items()},
        reliable=frozenset(writers[name] for name in writers if name not in array.write_errors),
        syncing=_is_syncing(array),
        accepted=frozenset(_accepted(segment)),
        is_cut=not array.logs_bad_blocks,
        was_clean=array.read_only and not array.needs_resync,
        sync_source=writers.get(array.sync_source),
        failed_sources=_failed_sources(array, observed),
    )


def _failed_sources(array: MdArray, observed: ObservedDevices) -> tuple[ExtentId, ...]:
    legs = observed.members(array) if _is_syncing(array) else ()
    failed = (leg for leg in legs if member_state(array, leg) is MemberState.FAULTY)
    return tuple(sorted(leg.name.extent for leg in failed))


def _queues_errors(extent: ExtentId, observed: ObservedDevices) -> bool:
    leg = observed.legs[extent]
    is_remote = observed.works(leg) and not observed.is_local(leg)
    return is_remote and observed.transport(leg) is not Transport.NVME


def _has_bad_blocks(array: MdArray, observed: ObservedDevices) -> bool:
    """Ignores a leg that is being dropped, in whose log md records each failed write."""
    out = observed.members_without_io(array)
    return any(
        leg.masked or name in array.bad_blocks
        for leg in observed.members(array)
        for name in [kernel_name(leg.device)]
        if array.members[name] is MemberState.IN_SYNC and name not in out
    )


def _is_syncing(array: MdArray) -> bool:
    return array.read_only or array.needs_resync or array.sync_action not in ("idle", "recover")


def _accepted(segment: SegmentSpec) -> list[ExtentId]:
    return [leg.extent for leg in segment.legs if leg.state in (LegState.IN_SYNC, LegState.JOINING)]


def complete(
    index: int, assembly: str, legs: Iterable[ExtentId], *, syncing: bool
) -> SegmentHolders:
    """Returns the holders of a segment whose legs have empty logs."""
    legs = tuple(sorted(legs))
    return SegmentHolders(
        index=index,
        assembly=assembly,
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
        assembly=now.assembly,
        holdings=tuple(_minimal(found))[:HOLDINGS_MAX],
        logs=tuple(sorted(now.logs.items())),
        reliable=tuple(sorted(now.reliable)),
        queueing=tuple(sorted(now.reliable & now.queueing)),
        detaching=now.detaching,
        syncing=now.syncing,
        is_cut=now.is_cut,
        failed_sources=now.failed_sources,
    )


def _after_writes(
    holding: Holding, before: SegmentHolders, now: Logs
) -> list[tuple[_Group, Ranges]]:
    """Adds the legs that may have taken a write which the holders have missed."""
    group = frozenset(holding.extents)
    is_same_run = before.assembly == now.assembly  # md does not store its flag for write errors
    reliable = now.reliable.intersection(before.reliable if is_same_run else before.queueing)
    parts = [(group, holding.ranges)]
    if group <= reliable:
        return parts
    unwritten = _unwritten(before, now)
    unwritten_anywhere = merged(each for leg in reliable for each in unwritten[leg])
    for leg in (leg for leg in unwritten if leg not in group):
        kept = (*unwritten[leg], *unwritten_anywhere)
        same = [(legs, intersection(ranges, kept)) for legs, ranges in parts]
        wider = [(legs | {leg}, without_ranges(ranges, kept)) for legs, ranges in parts]
        parts = [(legs, ranges) for legs, ranges in (*same, *wider) if ranges]
    return parts


def _unwritten(before: SegmentHolders, now: Logs) -> dict[ExtentId, Ranges]:
    """Returns the ranges in which each leg has taken no write, which would have cleared its entry.
    A crash or another error can bring an entry back, and a full log keeps one that it cannot split
    (block/badblocks.c, _badblocks_clear)."""
    earlier = dict(before.logs)
    if earlier:  # a rebuilt leg begins with the entries that all others had
        earlier = dict.fromkeys(now.reliable, reduce(intersection, earlier.values())) | earlier
    was_detached = before.detaching and now.was_clean and now.epoch == before.epoch + 1
    was_watched = before.assembly == now.assembly and not now.is_first
    is_exact = (was_watched or was_detached) and not (before.is_cut or now.is_cut)
    has_failed = {*before.reliable} - now.reliable
    return {
        leg: intersection(earlier.get(leg, ()), now.logs.get(leg, ()))
        if is_exact and leg not in has_failed
        else ()
        for leg in sorted({*earlier, *now.logs})
    }


def _overwritten_by_resync(before: SegmentHolders, now: Logs) -> tuple[Ranges, _Group]:
    """Returns the ranges that a resync may have lost, and legs of which one was its source. It
    writes garbage there on all others (drivers/md/raid1.c, sync_request_write)."""
    if not (before.syncing or now.syncing):
        return (), frozenset()
    earlier = dict(before.logs)
    lost = reduce(intersection, map(now.perhaps_logged, now.logs), _ALL)
    lost_before = reduce(intersection, earlier.values(), _ALL)
    new = without_ranges(lost, lost_before)
    is_steady = before.assembly == now.assembly and {*earlier} == {*now.logs} == now.reliable
    failed = (*before.failed_sources, *now.failed_sources)
    source = now.sync_source if is_steady and not failed else None
    if source is None or intersection(new, earlier[source]):
        return new, frozenset((*earlier, *now.logs, *failed))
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
        self._syncing: dict[int, bool] = {}
        self._members: dict[int, list[ExtentId]] = {}  # while a segment is syncing

    def follow(self, spec: VolumeSpec, observed: ObservedDevices) -> None:
        has_bad_blocks = spec.id in observed.with_bad_blocks
        if (has_bad_blocks or self.segments) and not is_current(spec, observed):
            return
        for segment in spec.segments:
            index = segment.index
            if spec.layout_of(segment) is not Layout.RAID1:
                self.segments.pop(index, None)
            elif (array := observed.array(spec.id, segment)) and array.running:
                # The record also shows a restarted vastskyd that a suspension is its own.
                is_rewritten = index in self.segments and spec.id in observed.suspended_above
                if is_rewritten or (has_bad_blocks and _has_bad_blocks(array, observed)):
                    now = logs_of(spec, segment, array, observed)
                    now = replace(now, is_first=index not in self._syncing)
                    self.segments[index] = advance(self._before(segment, array), now)
                else:
                    self.segments.pop(index, None)
                self._syncing[index] = _is_syncing(array)
                legs = observed.members(array) if self._syncing[index] else ()
                self._members[index] = [leg.name.extent for leg in legs]

    def _before(self, segment: SegmentSpec, array: MdArray) -> SegmentHolders:
        index, legs = segment.index, _accepted(segment)
        if index in self.segments:
            return self.segments[index]
        if not array.read_only:
            found = complete(index, array.assembly, legs, syncing=self._syncing.get(index, True))
            dropped = tuple(leg for leg in self._members.get(index, ()) if leg not in legs)
            return msgspec.structs.replace(found, failed_sources=dropped)
        # The previous head has not reported these entries. A forced attach may have left any leg.
        if segment.in_doubt or len(legs) == 1:
            return SegmentHolders(index=index)
        return complete(index, "earlier", legs, syncing=True)

    def report(self) -> Iterator[SegmentHolders]:
        count = 0
        for index, each in sorted(self.segments.items()):
            count += sum(len(holding.ranges) for holding in each.holdings)
            count += sum(len(ranges) for _, ranges in each.logs)
            yield each if count <= REPORTED_RANGES_MAX else SegmentHolders(index=index)

"""Deduces which legs hold the data of logged blocks, from successive observations of an array.

A leg has the current data of each block that it does not log, and keeps it until it misses an
acknowledged write. If it may have missed one, the data is on it or on a leg that may have taken
that write.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import reduce

import msgspec

from vastskyd.head.planning.observed import ObservedDevices, ObservedLeg, kernel_name, member_state
from vastskyd.head.planning.refused_writes import is_current
from vastskyd.model.cluster.lost_ranges import Holding, SegmentHolders
from vastskyd.model.cluster.records import Layout, LegState, Transport
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range, intersection, without_ranges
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
    last entry. A resync would read `sync_source`, and `resyncs` if one is running.
    """

    epoch: int
    logs: Mapping[ExtentId, Ranges]
    reliable: frozenset[ExtentId]
    syncing: bool
    accepted: frozenset[ExtentId]
    is_cut: bool = False
    sync_source: ExtentId | None = None
    resyncs: bool = False
    assembly: str = ""
    queueing: frozenset[ExtentId] = frozenset()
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
        logs={extent: array.bad_blocks.get(name, ()) for name, extent in writers.items()},
        reliable=frozenset(writers[name] for name in writers if name not in array.write_errors),
        syncing=_is_syncing(array),
        accepted=frozenset(_accepted(segment)),
        is_cut=not array.logs_bad_blocks,
        sync_source=writers.get(array.sync_source),
        resyncs=array.needs_resync and not array.read_only,
        failed_sources=_failed_sources(array, observed),
    )


def _resynced(array: MdArray, observed: ObservedDevices) -> Iterable[ObservedLeg]:
    return observed.members(array) if array.needs_resync or array.sync_action == "resync" else ()


def _failed_sources(array: MdArray, observed: ObservedDevices) -> tuple[ExtentId, ...]:
    legs = _resynced(array, observed)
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
        group = _after_writes(holding, before, now)
        found[group] += without_ranges(holding.ranges, overwritten)
        found[group | sources] += intersection(holding.ranges, overwritten)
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
        syncing=now.syncing,
        is_cut=now.is_cut,
        failed_sources=now.failed_sources,
    )


def _after_writes(holding: Holding, before: SegmentHolders, now: Logs) -> _Group:
    """Adds the legs that may have taken a write which the holders have missed.

    An entry that has stayed does not rule that out. A crash or another error can bring it back,
    and a full log keeps one that it cannot split (block/badblocks.c, _badblocks_clear).
    """
    group = frozenset(holding.extents)
    is_same_run = before.assembly == now.assembly  # md does not store its flag for write errors
    reliable = now.reliable.intersection(before.reliable if is_same_run else before.queueing)
    return group if group <= reliable else group.union(dict(before.logs), now.logs)


def _overwritten_by_resync(before: SegmentHolders, now: Logs) -> tuple[Ranges, _Group]:
    """Returns the ranges that a resync may have lost, and legs of which one was its source. It
    writes garbage there on all others (drivers/md/raid1.c, sync_request_write)."""
    if not (before.syncing or now.syncing):
        return (), frozenset()
    earlier = dict(before.logs)
    lost = reduce(intersection, map(now.perhaps_logged, now.logs), _ALL)
    lost_before = reduce(intersection, earlier.values(), _ALL)
    new = without_ranges(lost, lost_before)
    exposed = lost if now.resyncs else new  # a write may clear an entry ahead of the resync
    is_steady = before.assembly == now.assembly and {*earlier} == {*now.logs} == now.reliable
    failed = (*before.failed_sources, *now.failed_sources)
    source = now.sync_source if is_steady and not failed else None
    if source is None or intersection(new, earlier[source]):
        return exposed, frozenset((*earlier, *now.logs, *failed))
    return exposed, frozenset([source])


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
        self._members: dict[int, list[ExtentId]] = {}  # during a resync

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
                    self.segments[index] = advance(self._before(segment, array), now)
                else:
                    self.segments.pop(index, None)
                self._syncing[index] = _is_syncing(array)
                self._members[index] = [leg.name.extent for leg in _resynced(array, observed)]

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

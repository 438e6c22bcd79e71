"""Counts how many more storage hosts may fail before a volume loses data, and how many managers
before they lose their majority.
"""

from collections import Counter
from collections.abc import Iterable
from itertools import islice

from vastskyd.manager.state.clones import is_on_source, source_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import (
    active_legs,
    is_outdated,
    leg_statuses,
    required_segments,
)
from vastskyd.manager.state.space.geometry import full_copies
from vastskyd.manager.state.space.placement import PlacedSegment
from vastskyd.model.cluster.disks import SERVING
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Segment, Volume
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.reported_state import LegCondition, LegStatus

_NOT_CURRENT = (LegCondition.OUT, LegCondition.HELD, LegCondition.RECOVERING)
_NAMED_MAX = 5


def failures_on(hosts: Iterable[NodeId | None], needed: int) -> int:
    """Returns how many hosts may fail while `needed` legs remain, given the host of each leg. The
    hosts with the most legs fail first.

    >>> failures_on("abcd", 3), failures_on("aab", 1), failures_on("aabc", 3)
    (1, 1, 0)
    """
    legs = sorted(Counter(hosts).values())
    failures = 0
    while sum(legs[: -1 - failures]) >= needed:
        failures += 1
    return failures


def tolerated_failures(context: PlanningContext, volume: Volume) -> int:
    """Returns the number for the weakest segment or journal. A clone that is still being copied
    also depends on its source."""
    statuses = leg_statuses(context, volume)
    stale = {extent for extent, status in statuses.items() if status.condition in _NOT_CURRENT}
    connected = _connected_legs(context, volume, statuses.values())
    found = [
        _of_segment(context, segment, stale, connected)
        for segment in required_segments(volume)
        if not any(is_on_source(context, leg) for leg in segment.legs)
    ]
    if (source := source_of(context, volume)) is not None:
        found.append(tolerated_failures(context, source))
    return min(found, default=0)


def _connected_legs(
    context: PlanningContext, volume: Volume, statuses: Iterable[LegStatus]
) -> set[ExtentId]:
    """Returns the legs that the head still writes to. They need no vastskyd on their hosts."""
    head = volume.attachment and context.node_status[volume.attachment.head]
    if not (head and head.online and head.fresh):
        return set()
    return active_legs(each for each in statuses if not each.away)


def _of_segment(
    context: PlanningContext, segment: Segment, stale: set[ExtentId], connected: set[ExtentId]
) -> int:
    legs = (each for each in segment.in_sync() if each not in stale)
    current = (each for each in legs if _is_up(context, each, connected))
    return failures_on(map(context.node_of, current), needed_legs(segment))


def _is_up(context: PlanningContext, extent: ExtentId, connected: set[ExtentId]) -> bool:
    """Returns whether the extent's disk works, and any host reaches the extent or its host."""
    disk = context.records.disk_of(extent)
    if disk is None or disk.state not in SERVING or is_outdated(context, extent):
        return False
    return extent in connected or not context.node_status[disk.node].is_unreachable


def needed_legs(segment: Segment) -> int:
    """Returns how many legs hold all of the segment's data."""
    return 1 if segment.parity is None else segment.parity.data_legs


def placed_tolerance(
    context: PlanningContext, placed: Iterable[PlacedSegment], data_legs: int
) -> int | None:
    """Returns the number for a planned volume, or None if it has no segments."""
    disks = context.records.disks
    found = (
        failures_on((disks[extent.disk].node for extent in part.extents), needed)
        for segment in placed
        for part, needed in ((segment, data_legs), (segment.journal, 1))
        if part is not None
    )
    return min(found, default=None)


def cluster_tolerance(context: PlanningContext) -> int | None:
    """Returns the number for the weakest volume with redundancy, or None if there is none."""
    shapes = context.records.indexes.shapes
    least = min((full_copies(*shape) - 1 for shape in shapes if shape[1] > 1), default=None)
    for volume in context.volumes_to_show():  # all others have healthy legs on different hosts
        if least and volume.copies > 1:
            least = min(least, tolerated_failures(context, volume))
    return least


def managers_down(context: PlanningContext) -> tuple[NodeId, ...]:
    """Returns the managers that are unreachable, or whose etcd member has failed. The member of a
    manager that is leaving stops before the records show that."""
    cluster = context.records.the_cluster()
    staying = cluster.new_managers or cluster.managers
    return tuple(
        node
        for node in cluster.managers
        if not (status := context.node_status[node]).online
        or (node in staying and status.member and status.member.has_failed)
    )


def spare_host_notes(context: PlanningContext) -> tuple[str, ...]:
    """Returns a note if volumes with parity have no host on which to rebuild a lost host's legs."""
    records = context.records
    shapes = [shape for shape in records.indexes.shapes if LAYOUTS[shape[0]].parity_legs]
    if not shapes:
        return ()
    hosts = sum(
        not disks.isdisjoint(records.indexes.online) and not records.nodes[node].lost
        for node, disks in records.indexes.disks_of.items()
    )
    wide = {shape for shape in shapes if shape[1] >= hosts}
    count = sum(records.indexes.shapes[shape] for shape in wide)
    if not count:
        return ()
    found = (each.name for each in records.volumes.values() if (each.layout, each.copies) in wide)
    names = ", ".join(sorted(islice(found, min(count, _NAMED_MAX))))
    more = f" and {count - _NAMED_MAX} more" if count > _NAMED_MAX else ""
    return (
        f"no spare host for volume{'s' * (count > 1)} {names}{more}: the legs of a lost host cannot"
        " be rebuilt until it returns or is replaced; keep more storage hosts than legs",
    )

"""Looks up the state of a volume and its legs in the records and the nodes' reports."""

from collections.abc import Iterable

from vastskyd.manager.state.caches import is_cached
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.disks import SERVING, DiskState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Attachment, AttachmentState, Segment, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.quorum import recovery_set, spare_legs
from vastskyd.model.state.reported_state import (
    ExtentCondition,
    ExtentStatus,
    LegCondition,
    LegStatus,
    VolumeStatus,
)


def required_segments(volume: Volume) -> tuple[Segment, ...]:
    """Returns the segments without which the volume cannot be used: the data segments and the
    journals of their arrays, but not the journal of a layout change's second set."""
    if not volume.journals:
        return volume.segments
    used = {each.parity.journal for each in volume.segments if each.parity is not None}
    return (*volume.segments, *(each for each in volume.journals if each.index in used))


def is_attached(volume: Volume) -> bool:
    attachment = volume.attachment
    return attachment is not None and attachment.state is AttachmentState.ATTACHED


def leg_statuses(context: PlanningContext, volume: Volume) -> dict[ExtentId, LegStatus]:
    """Returns the volume's legs as its head reports them for the current attachment."""
    status = volume_status(context, volume)
    if status is None:
        return {}
    return {leg.extent: leg for s in status.segments for leg in (*s.legs, *s.change)}


def active_legs(statuses: Iterable[LegStatus]) -> set[ExtentId]:
    return {leg.extent for leg in statuses if leg.condition is LegCondition.ACTIVE}


def volume_status(context: PlanningContext, volume: Volume) -> VolumeStatus | None:
    """Returns the head's report of the volume, or None without one for the current attachment."""
    attachment = volume.attachment
    if attachment is None:
        return None
    status = context.node_status[attachment.head].volumes.get(volume.id)
    return status if status is not None and status.epoch == attachment.epoch else None


def assembly_progress(status: VolumeStatus | None) -> tuple[int, int, int]:
    """Returns a value that changes while a head makes progress with assembling a volume: it starts
    further segments, resyncs a mirror before the first write, or reports other work (`passed`)."""
    segments = () if status is None else status.segments
    in_sync = (leg for s in segments for leg in s.legs if leg.condition is LegCondition.ACTIVE)
    passed = 0 if status is None else status.passed
    return sum(each.created for each in segments), sum(leg.done_bytes for leg in in_sync), passed


def reachable(context: PlanningContext, extent: ExtentId) -> bool:
    disk = context.records.disk_of(extent)
    if disk is None or disk.state not in SERVING:
        return False
    host = context.node_status[disk.node]
    return host.online and not (extent in host.extents and host.extents[extent].outdated)


def is_outdated(context: PlanningContext, extent: ExtentId) -> bool:
    """Returns whether the extent's disk was reverted to older contents."""
    status = extent_status(context, extent) if context.records.indexes.reverted else None
    return status is not None and status.outdated


def extent_status(context: PlanningContext, extent: ExtentId) -> ExtentStatus | None:
    node = context.node_of(extent)
    return None if node is None else context.node_status.extent(node, extent)


def is_ready(context: PlanningContext, extent: ExtentId) -> bool:
    """Returns whether the extent is reachable, and its host reports it as ready."""
    status = extent_status(context, extent)
    ready = status is not None and status.condition is ExtentCondition.READY
    return ready and reachable(context, extent)


def needs_migration(context: PlanningContext, extent: ExtentId) -> bool:
    disk = context.records.disk_of(extent)
    found = context.records.extents.get(extent)
    return disk is not None and (context.is_evacuating(disk) or bool(found and found.damaged))


def reachable_spare_legs(
    context: PlanningContext, segment: Segment, *, reported_only: bool = False
) -> int:
    """Returns how many more reachable in-sync legs the segment has than its data needs.
    `reported_only` leaves out the legs that their hosts have not reported."""
    legs = (leg for leg in segment.in_sync() if not reported_only or extent_status(context, leg))
    return spare_legs(segment, sum(reachable(context, leg) for leg in legs))


def is_readable(context: PlanningContext, segment: Segment) -> bool:
    return reachable_spare_legs(context, segment) >= 0


def recorded_legs(context: PlanningContext, segment: Segment) -> set[ExtentId]:
    """Returns the legs whose disks have stored the segment's current revision.

    An idle disk can be dead unnoticed. These disks have completed a durable write since the
    revision was raised, so other legs may be given up in their favour.
    """
    return {
        leg.extent
        for leg in segment.all_legs()
        if (status := extent_status(context, leg.extent)) is not None
        and status.set_revision >= segment.revision
    }


def may_be_outdated(records: ClusterState, volume: Volume) -> bool:
    """Returns whether a disk that the database rebuild has not seen may have a newer record of the
    volume. No rule deletes any of its data then."""
    # A head whose writes are blocked still reports complete arrays, which ends the doubt.
    for segment in volume.active_segments() if volume.forked else ():
        found = filter(None, map(records.disk_of, recovery_set(segment)))
        if any(disk.state is DiskState.UNSEEN for disk in found):
            return True
    doubtful = [segment for segment in volume.active_segments() if segment.in_doubt]
    disks = (records.disk_of(extent) for each in doubtful for extent in recovery_set(each))
    is_unseen = any(disk is None or disk.state is DiskState.UNSEEN for disk in disks)
    return is_unseen or not all(segment.legs for segment in doubtful)


def fork_revision(records: ClusterState, volume: Volume, segment: Segment) -> int | None:
    """Returns the segment's revision in `Volume.forked` while it waits for an in-sync leg."""
    for disk in map(records.disk_of, recovery_set(segment)) if volume.forked else ():
        if disk.state is DiskState.UNSEEN if disk else segment.in_doubt:
            return dict(volume.forked).get(segment.index)
    return None


def lacks_legs(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the head has not started a segment that has an unreachable in-sync leg,
    or has refused the legs or the journal of a parity segment."""
    status = volume_status(context, volume)
    waiting = set() if status is None else {s.index for s in status.segments if not s.created}
    is_refused = status is not None and status.error_code == ConflictError.code
    if is_refused and any(s.parity and s.index in waiting for s in volume.segments):
        return True
    legs = (
        extent for s in required_segments(volume) if s.index in waiting for extent in s.in_sync()
    )
    return not all(reachable(context, extent) for extent in legs)


def has_rebooted(context: PlanningContext, attachment: Attachment) -> bool:
    """Returns whether the head has rebooted since it began to attach or detach the volume."""
    report = context.node_status[attachment.head].report
    return report is not None and attachment.boot_id not in ("", report.boot_id)


def head_drops_legs(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    """Returns whether the head may drop a leg of the in-sync set without the manager. It stops
    doing so when it learns that the segment is cached."""
    drops_legs = LAYOUTS[volume.layout_of(segment)].drops_legs
    on = volume.attachment
    if on is None or not is_cached(volume, segment) or not context.node_status[on.head].current:
        return drops_legs
    status = volume_status(context, volume)
    return status is None or not any(s.cached and s.index == segment.index for s in status.segments)


def may_have_suspects(volume: Volume, segment: Segment) -> bool:
    """Returns whether a head can drop a leg without a trace on a recovery quorum."""
    return LAYOUTS[volume.layout_of(segment)].drops_legs and segment.parity is None


def suspect_legs(
    context: PlanningContext, volume: Volume, segment: Segment
) -> dict[ExtentId, NodeId]:
    """Returns the in-sync legs that a head may have dropped unnoticed, with their hosts
    (quorum.has_all_writes)."""
    if not volume.unclean_heads or not may_have_suspects(volume, segment):
        return {}
    nodes = {extent: context.node_of(extent) for extent in segment.in_sync()}
    return {extent: node for extent, node in nodes.items() if node in volume.unclean_heads and node}

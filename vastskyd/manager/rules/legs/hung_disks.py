"""Looks up disks that complete no requests, and the volumes that wait for them.

A head has no timeout for a leg on its own disk, so only another head can continue without it.
"""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import (
    is_attached,
    is_ready,
    leg_statuses,
    required_segments,
    suspect_legs,
)
from vastskyd.model.cluster.disks import Disk
from vastskyd.model.cluster.records import Segment, Volume
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.quorum import recovery_quorum
from vastskyd.model.state.reported_state import LegCondition

# The NVMe and SCSI drivers get time to recover a disk after their own timeout of 30 s.
GIVE_UP_S = 60.0


def hung_s(context: PlanningContext, disk: Disk | None) -> float:
    """Returns for how long the disk has completed no request; 0 unless it is known to hang now."""
    if disk is None or not disk.hung:
        return 0.0
    host = context.node_status[disk.node]
    status = host.disks.get(disk.id)
    return status.stalled_s if status and host.online and host.fresh else 0.0


def blocking_legs(context: PlanningContext, volume: Volume) -> dict[ExtentId, Disk]:
    """Returns the legs that the volume's head uses on hung disks of its own."""
    if not context.records.indexes.hung or volume.attachment is None:
        return {}
    return {
        extent: disk
        for extent, status in leg_statuses(context, volume).items()
        if status.condition not in (LegCondition.ABSENT, LegCondition.OUT)
        if (disk := context.records.disk_of(extent)) and disk.node == volume.attachment.head
        if hung_s(context, disk)
    }


def can_leave_head(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether another head could start the volume without its current head's disks."""
    if volume.attachment is None or not is_attached(volume):
        return False
    head = volume.attachment.head
    return all(_has_quorum(context, volume, each, head) for each in required_segments(volume))


def _has_quorum(context: PlanningContext, volume: Volume, segment: Segment, head: NodeId) -> bool:
    suspect = suspect_legs(context, volume, segment)
    ready = (e for e in segment.in_sync() if e not in suspect and is_ready(context, e))
    disks = filter(None, map(context.records.disk_of, ready))
    needed = recovery_quorum(len(segment.in_sync()), segment.parity, in_doubt=segment.in_doubt)
    return sum(disk.node != head and not disk.hung for disk in disks) >= needed


def must_leave_head(context: PlanningContext, volume: Volume) -> bool:
    disks = blocking_legs(context, volume).values()
    is_overdue = any(hung_s(context, disk) >= GIVE_UP_S for disk in disks)
    return is_overdue and can_leave_head(context, volume)

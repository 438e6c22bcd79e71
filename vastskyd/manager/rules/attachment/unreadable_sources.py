"""Handles `raid1` rebuilds whose only source has an unreadable sector, and no usable log.

Since Linux 7.0, md then refuses all writes until the array is assembled again (drivers/md/md.c,
rdev_set_badblocks). Another rebuild would repeat that, so only an administrator starts it.
"""

import msgspec

from vastskyd.manager.rules.attachment.attach import attach_again, begin_attachment
from vastskyd.manager.state.context import PlanningContext, disk_name, segment_name
from vastskyd.manager.state.leg_status import leg_statuses, volume_status
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import AttachmentState, Segment, Volume
from vastskyd.model.errors import DeviceError
from vastskyd.model.state.reported_state import VolumeCause


def suspend_failed_rebuilds(context: PlanningContext) -> None:
    """Suspends the rebuilds of such a segment, and attaches its volume again if necessary."""
    for volume in context.volumes():
        on = volume.attachment
        if on is None or on.state not in (AttachmentState.ATTACHING, AttachmentState.ATTACHED):
            continue
        head = context.node_status[on.head]
        if not (head.online and head.fresh and (status := volume_status(context, volume))):
            continue
        statuses = leg_statuses(context, volume)
        failed = {extent for extent, leg in statuses.items() if leg.source_unreadable}
        if not (failed or any(segment.unreadable for segment in volume.active_segments())):
            continue
        for segment in volume.active_segments():
            if not segment.unreadable and any(leg.extent in failed for leg in segment.legs):
                _suspend(context, context.records.volumes[volume.id], segment)
        if on.mending and failed:
            begin_attachment(context, context.records.volumes[volume.id], on.head, mending=True)
        elif not on.mending and status.has_cause(VolumeCause.REFUSES_WRITES):
            message = f"volume {volume.name}: writes have failed after a read error, so its writers"
            message += " are killed and it is attached again"
            context.event(Severity.ERROR, "source-unreadable", volume.id, message)
            attach_again(context, context.records.volumes[volume.id], on.head)


def _suspend(context: PlanningContext, volume: Volume, segment: Segment) -> None:
    context.put_segment(volume, msgspec.structs.replace(segment, unreadable=True))
    message = f"volume {volume.name}, {suspension_note(context, volume, segment)}"
    for job in context.running_jobs(JobKind.REBUILD, JobKind.CHANGE, subject=volume.id):
        if job.kind is JobKind.CHANGE or job.segment == segment.index:
            context.fail_job(job, DeviceError(message))
    context.event(Severity.ERROR, "source-unreadable", volume.id, message)


def suspension_note(context: PlanningContext, volume: Volume, segment: Segment) -> str:
    disks = ", ".join(map(disk_name, filter(None, map(context.records.disk_of, segment.in_sync()))))
    return (
        f"{segment_name(volume, segment)}: its rebuild is suspended, because the only copy, on"
        f" {disks}, has an unreadable sector; if it stays so, try `vastskyctl volume salvage"
        f" {volume.name}`, or overwrite the"
        " sector (or reattach a volume that a release before 0.7.0 has attached) and run"
        f" `vastskyctl volume set {volume.name} --layout {volume.layout}`"
    )


def resume_rebuilds(context: PlanningContext, volume: Volume) -> Volume:
    for segment in volume.active_segments():
        if segment.unreadable:
            volume = context.put_segment(volume, msgspec.structs.replace(segment, unreadable=False))
    return volume

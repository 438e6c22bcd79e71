"""Lets volumes grow: new segments belong to a volume when all of their extents are ready.

Until then nothing of the volume depends on them, so it can fail over and be repaired as ever. Its
head then sets them up like those of a new volume, and makes the volume's device longer.
"""

import msgspec

from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.pools import is_being_mapped
from vastskyd.model.errors import ConflictError, DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.model.jobs import JobKind, JobState
from vastskyd.model.records import (
    SERVING,
    AttachmentState,
    DiskState,
    ExtentState,
    Severity,
    Volume,
)
from vastskyd.model.units import format_unrounded

_MAY_RETURN = SERVING | {DiskState.MISSING}


def grow_volumes(context: PlanningContext) -> None:
    for volume in context.volumes():
        if volume.growing:
            _follow(context, volume)
    for job in list(context.records.jobs.values()):
        if job.kind is not JobKind.GROW or job.state is not JobState.RUNNING:
            continue
        grown = context.records.volumes.get(VolumeId(job.subject))
        if grown is None:
            context.fail_job(job, ConflictError(f"volume {job.about} was deleted"))
        elif not grown.growing and _is_seen(context, grown):
            message = f"volume {grown.name} has {format_unrounded(grown.size_bytes)} now"
            context.end_job(job, message)


def give_up_growth(context: PlanningContext, volume: Volume) -> None:
    for segment in volume.growing:
        for leg in segment.legs:
            context.release_extent(leg.extent)
    pool = volume.pool if any(segment.map_bytes for segment in volume.segments) else None
    context.records.put(msgspec.structs.replace(volume, growing=(), growing_to_bytes=0, pool=pool))


def _follow(context: PlanningContext, volume: Volume) -> None:
    """Adds the new segments to the volume once they are ready. Without one of their disks the
    volume stays as it is."""
    extents = [
        context.records.extents.get(leg.extent) for part in volume.growing for leg in part.legs
    ]
    disks = [None if each is None else context.records.disks.get(each.disk) for each in extents]
    lost = [disk for disk in disks if disk is None or disk.state not in _MAY_RETURN]
    if lost:
        give_up_growth(context, volume)
        where = "a disk" if lost[0] is None else disk_name(lost[0])
        why = f"volume {volume.name} got no more room: {where} was lost before it was ready"
        for job in context.running_jobs(*_kinds(volume), subject=volume.id):
            context.fail_job(job, DeviceError(why, hint="try again: other disks are taken then"))
        context.event(Severity.WARNING, "growth-failed", volume.id, why)
    elif volume.growing_to_bytes > volume.size_bytes and is_being_mapped(volume):
        return
    elif all(each is not None and each.state is ExtentState.READY for each in extents):
        size_bytes = volume.growing_to_bytes or (
            volume.size_bytes + sum(part.length_bytes for part in volume.growing)
        )
        grown = msgspec.structs.replace(
            volume,
            segments=volume.all_segments(),
            growing=(),
            growing_to_bytes=0,
            size_bytes=size_bytes,
        )
        context.records.put(grown)
        if size_bytes > volume.size_bytes:
            message = f"volume {volume.name} has {format_unrounded(size_bytes)} now"
            context.event(Severity.INFO, "volume-grown", volume.id, message)


def _kinds(volume: Volume) -> tuple[JobKind, ...]:
    """Returns the jobs that wait for the new segments."""
    if volume.growing_to_bytes != volume.size_bytes:
        return (JobKind.GROW,)
    has_room = any(segment.map_bytes for segment in volume.segments)
    return () if has_room else (JobKind.SNAPSHOT,)


def _is_seen(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume's device has the new size, if it has one."""
    attachment = volume.user_attachment()
    if attachment is None or attachment.state is not AttachmentState.ATTACHED:
        return attachment is None
    status = volume_status(context, volume)
    return status is not None and status.size_bytes >= volume.size_bytes

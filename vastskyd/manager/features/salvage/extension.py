"""Follows the jobs that copy lost blocks from other replicas."""

from msgspec.structs import replace

from vastskyd.manager.derived.job_progress import of_volume
from vastskyd.manager.features.salvage.command import BACKUP_HINT, salvage_volume
from vastskyd.manager.state.context import PlanningContext, disk_argument, disk_name
from vastskyd.manager.state.extension import CANCELLED, Extension, JobType, Phase, Progress
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.waits import Obstacle, Waiting
from vastskyd.model.api import requests
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.lost_ranges import Salvage, SalvageStatus
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import CancelledError, ConflictError, DeviceError, from_code
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.model.units import format_size


def _status(context: PlanningContext, volume: Volume, job: Job) -> SalvageStatus | None:
    status = volume_status(context, volume)
    return status.salvage if status and status.salvage and status.salvage.job == job.id else None


def _follow_salvages(context: PlanningContext) -> None:
    for volume in context.volumes():
        if (salvage := volume.salvage) is None:
            continue
        if not (jobs := context.running_jobs(JobKind.SALVAGE, subject=volume.id)):
            _withdraw(context, volume, salvage)
        elif status := _status(context, volume, jobs[0]):
            if status.began_s != salvage.began_s:
                salvage = replace(
                    salvage, began_s=status.began_s, earlier_bytes=salvage.copied_bytes
                )
            salvage = replace(salvage, copied_bytes=salvage.earlier_bytes + status.copied_bytes)
            if status.ended:
                _end(context, _withdraw(context, volume, salvage), jobs[0], salvage, status)
            elif salvage != volume.salvage:
                context.records.update(volume, salvage=salvage)


def _withdraw(context: PlanningContext, volume: Volume, salvage: Salvage) -> Volume:
    if salvage.copied_bytes:
        context.event(Severity.WARNING, "data-salvaged", volume.id, _copied(volume, salvage))
    return context.put_with_changed_data(replace(volume, salvage=None))


def _copied(volume: Volume, salvage: Salvage) -> str:
    if not salvage.copied_bytes:
        return f"volume {volume.name}: nothing was copied"
    return f"volume {volume.name}: copied {format_size(salvage.copied_bytes)}, which may be stale"


def _end(
    context: PlanningContext, volume: Volume, job: Job, salvage: Salvage, status: SalvageStatus
) -> None:
    lost = [str(each) for each in volume.lost_ranges[:3]]
    if more := len(volume.lost_ranges) - len(lost):
        lost.append(f"{more} more in `vastskyctl volume show {volume.name}`")
    if status.unreadable_bytes:
        lost.append(f"{format_size(status.unreadable_bytes)} of the only in-sync replica")
    elif not status.error_code:
        volume = _resume_rebuilds(context, volume, salvage)
        lost += [f"a sector of segment {each.index}" for each in volume.segments if each.unreadable]
    text = _copied(volume, salvage) + (f"; still lost: {', '.join(lost)}" if lost else "")
    if status.error_code:
        context.fail_job(
            job, from_code(status.error_code, f"{text}; {status.message}", status.hint)
        )
    elif lost:
        context.fail_job(job, DeviceError(text, hint=_hint(context, status)))
    else:
        context.end_job(job, f"{text}; no block is known to be lost")


def _resume_rebuilds(context: PlanningContext, volume: Volume, salvage: Salvage) -> Volume:
    """Leaves out the segments that had no source, because a failed rebuild can kill writers."""
    for extent in filter(None, map(context.records.extents.get, salvage.order.sources)):
        segment = volume.segments[extent.segment]
        if segment.unreadable and extent.id not in segment.in_sync():
            volume = context.put_segment(volume, replace(segment, unreadable=False))
    return volume


def _hint(context: PlanningContext, status: SalvageStatus) -> str:
    if status.doubtful and (disk := context.records.disk_of(status.doubtful)):
        return (
            "a kept replica lists lost blocks as bad too, so they may hold arbitrary data there;"
            f" `--from {disk_argument(context, disk)}` copies them anyway"
        )
    hint = f"try another replica with `--from NODE:DISK`, or {BACKUP_HINT}"
    if status.blank and (disk := context.records.disk_of(status.blank)):
        return f"the replica on {disk_name(disk)} was rebuilt without lost blocks; {hint}"
    return hint


def _check_order(context: PlanningContext, job: Job) -> None:
    if context.job_volume(job).salvage is None:
        raise ConflictError(f"the salvage of volume {job.about} was interrupted", hint="repeat it")


def _cancel(context: PlanningContext, job: Job) -> None:
    volume = context.job_volume(job)
    if volume.salvage is not None:
        _withdraw(context, volume, volume.salvage)
    context.fail_job(job, CancelledError(CANCELLED))


def _progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    on, status = volume.attachment, _status(context, volume, job)
    if on is None:
        return 0, Obstacle("waits for a free head, and for the hosts of all in-sync replicas")
    if not context.node_status[on.head].online:
        return 0, Obstacle(f"waits: its head {on.head} is unreachable")
    if status is None:
        return 0, Waiting(f"waits for {on.head} to assemble the volume")
    return status.done_bytes, f"{format_size(status.copied_bytes)} copied"


def _volume_spec(_context: PlanningContext, volume: Volume, spec: VolumeSpec) -> VolumeSpec:
    return spec if volume.salvage is None else replace(spec, salvage=volume.salvage.order)


SALVAGE = Extension[PlanningContext](
    commands={requests.SalvageVolume: salvage_volume},
    jobs={JobKind.SALVAGE: JobType(of_volume(_progress), _cancel, _check_order)},
    rules={Phase.JOBS: (_follow_salvages,)},
    has_work=lambda _, volume: volume.salvage is not None,
    volume_spec=_volume_spec,
)

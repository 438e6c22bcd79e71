"""Cancels jobs. The rules for deleting, detaching and so on undo their work."""

import msgspec

from vastskyd.manager.commands.maintenance import resume_node
from vastskyd.manager.commands.managers import cancel_change
from vastskyd.manager.commands.uses import cancel_shared_attach
from vastskyd.manager.features.backups.results import fail_task
from vastskyd.manager.features.objects.commands import stop_drain
from vastskyd.manager.features.objects.guards import belongs_to
from vastskyd.manager.features.objects.state import store_of
from vastskyd.manager.rules.attachment import begin_detach
from vastskyd.manager.rules.balance import MOVING_JOBS, cancel_moves
from vastskyd.manager.rules.deletion import drop_volume
from vastskyd.manager.rules.disk_retirement import cancel_retirement
from vastskyd.manager.rules.growth import give_up_growth
from vastskyd.manager.rules.scrub import cancel_scrub
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pools import is_growing
from vastskyd.manager.state.uses import has_devices
from vastskyd.model.api.requests import CancelJob, ResumeNode
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import AttachmentState, Severity, Volume
from vastskyd.model.errors import CancelledError, ConflictError, NotFoundError
from vastskyd.model.ids import NodeId, VolumeId

_CANCELLED = "it was cancelled"
_CANCELLABLE = (AttachmentState.FENCING, AttachmentState.ATTACHING)
_WHY_NOT = {
    JobKind.REBUILD: "a rebuild cannot be cancelled: it would start again while a leg is missing",
    JobKind.DETACH: "a detach cannot be cancelled: its head may have started; attach it again",
    JobKind.ENROL: "an enrolment cannot be cancelled: its host may have started writing",
    JobKind.SNAPSHOT: "a snapshot cannot be cancelled, but it can be deleted",
    JobKind.CLONE: "copying a clone cannot be cancelled; delete the clone instead",
    JobKind.SHARE: "the share's settings are stored already; change or delete the share instead",
    JobKind.STORE: "the store's settings are stored already; revert the change instead",
    JobKind.REVOKE: "the store's settings are stored already; revert the change instead",
    JobKind.DELETE: "a deletion cannot be cancelled",
    JobKind.CHANGE: "a change cannot be cancelled; to revert it, set the previous"
    " layout and number of copies or legs again",
}


def cancel_job(context: PlanningContext, request: CancelJob) -> None:
    """Cancels the job, which then fails with the code Cancelled, or raises ConflictError."""
    job = context.records.jobs.get(request.job)
    if job is None:
        raise NotFoundError(
            f"there is no job {request.job}", hint="`vastskyctl job list` shows the recent jobs"
        )
    if job.state is not JobState.RUNNING:
        raise ConflictError(
            f"job {job.id} has ended already: it is {job.state}",
            hint=f"`vastskyctl job show {job.id}` shows its result",
        )
    if (task := context.records.backup_tasks.get(job.id)) is not None:
        fail_task(context, task, CancelledError(_CANCELLED))
    elif job.kind is JobKind.MAINTAIN:
        resume_node(context, ResumeNode(node=NodeId(job.subject)))
    elif job.kind is JobKind.MANAGE:
        cancel_change(context, job)
    elif job.kind is JobKind.RETIRE:
        cancel_retirement(context, job, _CANCELLED)
    elif job.kind in MOVING_JOBS:
        cancel_moves(context, job, _CANCELLED)
    else:
        _cancel_volume_job(context, job)


def _cancel_volume_job(context: PlanningContext, job: Job) -> None:
    volume = context.records.volumes.get(VolumeId(job.subject))
    if volume is None or job.kind in _WHY_NOT:
        raise ConflictError(_WHY_NOT.get(job.kind, f"job {job.id} cannot be cancelled now"))
    if (store := store_of(context.records, volume)) is not None:
        if job.kind is JobKind.CREATE:
            raise belongs_to(store, volume)
        if job.kind is JobKind.DRAIN and (old := store.set_on(volume.id)) is not None:
            stop_drain(context, store, old)
            return
    if job.kind is JobKind.CREATE:
        _cancel_create(context, volume)
    elif job.kind is JobKind.GROW:
        _cancel_growth(context, volume, job)
    elif job.kind is JobKind.ATTACH and (job.node or has_devices(volume)):
        cancel_shared_attach(context, volume, job)
    elif job.kind is JobKind.ATTACH:
        _cancel_attach(context, volume, job)
    elif job.kind is JobKind.SCRUB and volume.scrub is not None and volume.scrub.job == job.id:
        cancel_scrub(context, volume, volume.scrub, _CANCELLED)
        return
    else:
        raise ConflictError(f"job {job.id} cannot be cancelled now")
    context.fail_job(job, CancelledError(_CANCELLED))


def _cancel_create(context: PlanningContext, volume: Volume) -> None:
    drop_volume(context, volume)
    message = f"creating volume {volume.name} was cancelled; its extents are being wiped"
    context.event(Severity.INFO, "volume-deleted", volume.id, message)


def _cancel_growth(context: PlanningContext, volume: Volume, job: Job) -> None:
    if volume.queued_bytes:
        context.records.put(msgspec.structs.replace(volume, queued_bytes=0))
        return
    if not is_growing(volume):
        raise ConflictError(f"job {job.id} cannot be cancelled now: the volume has grown already")
    give_up_growth(context, volume)


def _cancel_attach(context: PlanningContext, volume: Volume, job: Job) -> None:
    current, user_attachment = volume.attachment, volume.user_attachment()
    if current is None or user_attachment is None or user_attachment.state not in _CANCELLABLE:
        raise ConflictError(
            f"job {job.id} cannot be cancelled now: the attach is almost complete",
            hint=f"detach it: `vastskyctl volume detach {volume.name}`",
        )
    begin_detach(context, volume, current)
    message = f"attaching volume {volume.name} on {user_attachment.head} was cancelled"
    context.event(Severity.INFO, "attach-cancelled", volume.id, message)

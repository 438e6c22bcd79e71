"""Cancels jobs. The rules for deleting, detaching and so on undo their work."""

from vastskyd.manager.commands.maintenance import resume_node
from vastskyd.manager.commands.moves import undo_move
from vastskyd.manager.commands.uses import cancel_shared_attach
from vastskyd.manager.rules.attachment.attach import begin_detach
from vastskyd.manager.rules.deletion import drop_volume
from vastskyd.manager.rules.legs.scrub import cancel_scrub
from vastskyd.manager.rules.pools.growth import give_up_growth
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import CANCELLED
from vastskyd.manager.state.pools import is_growing
from vastskyd.manager.state.uses import has_devices
from vastskyd.model.api.requests import CancelJob, ResumeNode
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import KINDS, Job, JobState
from vastskyd.model.cluster.records import AttachmentState, Volume
from vastskyd.model.errors import CancelledError, ConflictError
from vastskyd.model.ids import NodeId, VolumeId

_CANCELLABLE = (AttachmentState.FENCING, AttachmentState.ATTACHING)


def cancel_job(context: PlanningContext, request: CancelJob) -> None:
    """Cancels the job, which then fails with the code Cancelled, or raises ConflictError."""
    job = context.records.job(request.job)
    if job.state is not JobState.RUNNING:
        raise ConflictError(
            f"job {job.id} has ended already: it is {job.state}",
            hint=f"`vastskyctl job show {job.id}` shows its result",
        )
    cancel = context.job_types[job.kind].cancel
    if cancel is None:
        raise ConflictError(KINDS[job.kind].refusal)
    cancel(context, job)


def not_now(job: Job) -> ConflictError:
    return ConflictError(f"job {job.id} cannot be cancelled now")


def volume_of(context: PlanningContext, job: Job) -> Volume:
    """Returns the job's volume, or refuses the cancellation if it has been deleted."""
    volume = context.records.volumes.get(VolumeId(job.subject))
    if volume is None:
        raise not_now(job)
    return volume


def cancel_maintenance(context: PlanningContext, job: Job) -> None:
    resume_node(context, ResumeNode(node=NodeId(job.subject)))


def cancel_scrubbing(context: PlanningContext, job: Job) -> None:
    volume = volume_of(context, job)
    if volume.scrub is None or volume.scrub.job != job.id:
        raise not_now(job)
    cancel_scrub(context, volume, volume.scrub, CANCELLED)


def cancel_create(context: PlanningContext, job: Job) -> None:
    volume = volume_of(context, job)
    drop_volume(context, volume)
    message = f"creating volume {volume.name} was cancelled; its extents are being wiped"
    context.event(Severity.INFO, "volume-deleted", volume.id, message)
    context.fail_job(job, CancelledError(CANCELLED))


def cancel_growth(context: PlanningContext, job: Job) -> None:
    volume = volume_of(context, job)
    if volume.queued_bytes:
        context.records.update(volume, queued_bytes=0)
    elif is_growing(volume):
        give_up_growth(context, volume)
    else:
        raise ConflictError(f"job {job.id} cannot be cancelled now: the volume has grown already")
    context.fail_job(job, CancelledError(CANCELLED))


def cancel_attach(context: PlanningContext, job: Job) -> None:
    volume = volume_of(context, job)
    if job.node or has_devices(volume):
        cancel_shared_attach(context, volume, job)
    elif not undo_move(context, volume):
        _undo_attach(context, volume, job)
    context.fail_job(job, CancelledError(CANCELLED))


def _undo_attach(context: PlanningContext, volume: Volume, job: Job) -> None:
    current, user_attachment = volume.attachment, volume.user_attachment()
    if current is None or user_attachment is None or user_attachment.state not in _CANCELLABLE:
        raise ConflictError(
            f"job {job.id} cannot be cancelled now: the attach is almost complete",
            hint=f"detach it: `vastskyctl volume detach {volume.name}`",
        )
    begin_detach(context, volume, current)
    message = f"attaching volume {volume.name} on {user_attachment.head} was cancelled"
    context.event(Severity.INFO, "attach-cancelled", volume.id, message)

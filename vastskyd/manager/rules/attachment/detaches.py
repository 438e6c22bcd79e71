"""Ends attachments that their heads have released, or keeps those that are in use."""

import msgspec

from vastskyd.manager.rules.attachment.attach import (
    set_state,
    with_unclean_head,
)
from vastskyd.manager.rules.attachment.detached_repair import finish_detach
from vastskyd.manager.rules.attachment.fencing import (
    missing_quorum,
)
from vastskyd.manager.rules.attachment.followers import (
    detach_remaining_followers,
    leaving_main,
    release_followers,
    return_main_volume,
)
from vastskyd.manager.rules.attachment.mounts import send_mounts_ahead
from vastskyd.manager.rules.attachment.moves import continue_move, refuse_move
from vastskyd.manager.rules.hosts.maintenance import keep_on
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import describe_group
from vastskyd.manager.state.lost_legs import (
    blocked_io_hint,
)
from vastskyd.manager.state.node_status import volume_error
from vastskyd.manager.state.uses import knows_refusals
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Attachment, AttachmentState, Volume
from vastskyd.model.errors import (
    TEXT_LENGTH_MAX,
    BusyError,
    ConflictError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.reported_state import VolumeCondition, VolumeStatus

# In these states the head keeps the volume.
_KEPT = (AttachmentState.ATTACHING, AttachmentState.ATTACHED)


def follow_detach(context: PlanningContext, volume: Volume, attachment: Attachment) -> None:
    """Ends the attachment once the head has removed the volume's devices, or keeps it if the volume
    is in use.
    """
    node_status = context.node_status[attachment.head]
    status: VolumeStatus | None = node_status.volumes.get(volume.id)
    jobs = context.running_jobs(JobKind.DETACH, subject=volume.id)
    main = None if attachment.mending else leaving_main(context, volume)
    if not node_status.current:
        _fail_late_detach(context, volume, attachment, jobs)
    elif status is None and attachment.mending:
        finish_detach(context, volume, attachment)
    elif status is None and not main and release_followers(context, volume, attachment):
        if send_mounts_ahead(context, volume, attachment):
            _detached(context, volume, attachment)
    elif status and _is_refusing(context, main or volume, status):
        users = "; ".join(status.users) or "it is open"
        keeping = msgspec.structs.replace(attachment, then=None)
        set_state(context, volume, keeping, AttachmentState.ATTACHED)
        if main and main.attachment:
            return_main_volume(context, main, main.attachment)
            _record_refusal(context, main, main.attachment, f"volume {volume.name}: {users}")
            keep_on(context, attachment.head, volume, users)
        else:
            _record_refusal(context, volume, attachment, users)
    else:
        _fail_late_detach(context, volume, attachment, jobs)


def _is_refusing(context: PlanningContext, volume: Volume, status: VolumeStatus) -> bool:
    """Without a job or a move, the head detaches the volume whenever its users have closed it.
    `status` may be that of a follower."""
    on = volume.attachment
    if on is None or status.condition is not VolumeCondition.IN_USE:
        return False
    jobs = context.running_jobs(JobKind.DETACH, subject=volume.id)
    return bool(jobs or on.move_target or on.is_restarting)


def _record_refusal(context: PlanningContext, volume: Volume, on: Attachment, users: str) -> None:
    if on.move_target or on.is_restarting:
        refuse_move(context, volume, on, users)
    if not (jobs := context.running_jobs(JobKind.DETACH, subject=volume.id)):
        keep_on(context, on.head, volume, users)
    for job in jobs:
        why = f"volume {volume.name} is in use: {users}"[:TEXT_LENGTH_MAX]
        context.records.update(job, message=why)


def _refusal_of(detach: Job) -> str:
    """Returns who keeps the volume open; empty unless a head has refused the detach. A running
    detach job stores no other message."""
    return detach.message


def refuse_detach(context: PlanningContext, job: Job) -> None:
    """Fails the detach job of a volume in use, once its head knows that the volume stays attached.
    Before that, the head would remove the volume as soon as its users closed it."""
    volume, refusal = context.records.volumes.get(VolumeId(job.subject)), _refusal_of(job)
    attachment = None if volume is None else volume.attachment
    if not refusal or volume is None or attachment is None or attachment.state not in _KEPT:
        return
    node_status = context.node_status[attachment.head]
    status = node_status.volumes.get(volume.id)
    is_active = status is not None and status.condition is VolumeCondition.ACTIVE
    is_known = (node_status.current and is_active) or not node_status.online
    if (is_known and knows_refusals(context, volume)) or context.job_waited_s(
        job, "refusal"
    ) >= context.policy.attach_timeout_s:
        raise BusyError(refusal, hint=blocked_io_hint(context, volume))


def _detached(context: PlanningContext, volume: Volume, attachment: Attachment) -> None:
    if volume.shared and attachment.then is not None:
        continue_move(context, volume, attachment)
        return
    context.records.update(with_unclean_head(context, volume), attachment=None)
    for job in context.running_jobs(JobKind.REBUILD, subject=volume.id):
        context.fail_job(job, ConflictError(f"it continues when volume {volume.name} is attached"))
    for job in context.running_jobs(JobKind.DETACH, subject=volume.id):
        what = describe_group(context.records, volume)
        context.end_job(job, f"{what} detached from {attachment.head}")
    message = f"volume {volume.name} is detached from {attachment.head}"
    context.event(Severity.INFO, "volume-detached", volume.id, message)
    if attachment.then is not None:
        continue_move(context, volume, attachment)
    else:
        detach_remaining_followers(context, volume)


def follow_unfenced(context: PlanningContext, volume: Volume, attachment: Attachment) -> None:
    """Detaches the volume when its last head no longer has it, or is fenced."""
    node_status = context.node_status[attachment.head]
    is_down = node_status.current and volume.id not in node_status.volumes
    if is_down or not missing_quorum(context, volume, attachment):
        _detached(context, volume, attachment)
    else:
        jobs = context.running_jobs(JobKind.DETACH, subject=volume.id)
        _fail_late_detach(context, volume, attachment, jobs)


def _fail_late_detach(
    context: PlanningContext, volume: Volume, attachment: Attachment, jobs: list[Job]
) -> None:
    """Fails the detach job if it has waited too long. The head still detaches when it can."""
    node_status = context.node_status[attachment.head]
    status = node_status.volumes.get(volume.id)
    message = f"volume {volume.name} is not detached: "
    error: VastskyError
    if not node_status.online:
        message += f"its head {attachment.head} is unreachable and detaches it when it returns"
        error = UnreachableError(
            message,
            hint=f"wait for {attachment.head}; an attach on another head fences it:"
            f" `vastskyctl volume attach {volume.name} HEAD`",
        )
    else:
        message += (status and status.message) or "its head has not removed its devices yet"
        error = volume_error(volume, attachment, status, message)
    for job in jobs:
        if context.job_waited_s(job, "detach") >= context.policy.attach_timeout_s:
            context.fail_job(job, error)

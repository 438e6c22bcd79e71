"""Attaches volumes to heads. Each attachment gets a new epoch, which fences the previous head."""

import msgspec

from vastskyd.manager.rules.attachment.homes import has_home, history_after_move, with_new_home
from vastskyd.manager.rules.attachment.move_state import ATTEMPTS_MAX, failed_attempt
from vastskyd.manager.rules.readiness import group_obstacles
from vastskyd.manager.state.clones import has_readers
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import absence_limit_s
from vastskyd.manager.state.groups.heads import with_followers
from vastskyd.manager.state.leg_status import has_rebooted, volume_status
from vastskyd.manager.state.services import service_report
from vastskyd.manager.state.uses import after_fencing, staying_users
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Attachment, AttachmentState, Transport, Volume
from vastskyd.model.cluster.transitions import HEAD_HAS_VOLUME
from vastskyd.model.errors import ConflictError
from vastskyd.model.export_names import LONG_EXPORT_KEY_DIGITS
from vastskyd.model.ids import NodeId
from vastskyd.model.move_history import FailedAttempt
from vastskyd.model.state.reported_state import VolumeCondition

_EXPORT_KEY_DIGITS = 32
ERROR_LENGTH_MAX = 300


def attach_on(
    context: PlanningContext,
    volume: Volume,
    head: NodeId,
    why: str = "",
    *,
    forced: bool = False,
    after: Attachment | None = None,
) -> Job:
    """Starts attaching the volume on `head` and returns the job.

    If another head has the volume, that head is fenced, also for the volume's followers, and `why`
    is the reason given in the event. `after` is the attachment that this one continues, if that
    has ended or is on the same head.
    """
    old = volume.user_attachment()
    if old is not None and old.head != head:
        message = f"volume {volume.name} moves from {old.head}, {why}, to {head}"
        context.fail_jobs(volume.id, ConflictError(message), JobKind.ATTACH, JobKind.DETACH)
        context.event(Severity.WARNING, "head-fenced", volume.id, message)
        after = old
        _fence_followers(context, volume, old.head, head)
    begin_attachment(context, volume, head, forced=forced, after=after)
    # A job may have been started while another head repaired the volume.
    return context.ensure_job(JobKind.ATTACH, volume.id, volume.name)


def _fence_followers(context: PlanningContext, main: Volume, old: NodeId, head: NodeId) -> None:
    for each in with_followers(context.records, main)[1:]:
        on, is_wanted = each.attachment, not each.shared or staying_users(each)
        if on and on.head == old and not on.mending and is_wanted:
            attach_on(context, each, head, f"together with {main.name}")


def attach_again(context: PlanningContext, volume: Volume, head: NodeId) -> None:
    """Restarts a failed volume on its head. Nobody has asked for a detach, so the head keeps trying
    after the attach timeout."""
    attach_on(context, volume, head, after=volume.attachment)


def begin_attachment(
    context: PlanningContext,
    volume: Volume,
    head: NodeId,
    *,
    forced: bool = False,
    mending: bool = False,
    after: Attachment | None = None,
) -> None:
    """Gives the volume a new epoch and the state `fencing`.

    `head` assembles the volume once the storage hosts have recorded the epoch. With `mending`, the
    attachment is for repair only.
    """
    epoch = volume.next_epoch
    last = head_with_access(volume.attachment)
    is_moving = after is not None and (after.head != head or after.then not in (None, head))
    due_s = after.due_s if after and is_moving else None
    if not mending and (last is not None or is_moving):
        due_s = (
            context.wall_s if last else due_s or context.wall_s + context.policy.attach_timeout_s
        )
    attachment = Attachment(
        head=head,
        epoch=epoch,
        state=AttachmentState.FENCING,
        export_key=context.new_token(_key_digits(volume)),
        since_s=context.wall_s,
        forced=forced,
        mending=mending,
        fences=last,
        due_s=due_s,
    )
    if after is not None:
        history = after.history
        if after.head != head:
            history = history_after_move(context, volume, after, head)
        history = msgspec.structs.replace(
            history, refused_s=None, refused_by="", fault="", cause=""
        )
        origin = after.origin if is_moving and after.is_in_transit else after.head
        attachment = msgspec.structs.replace(attachment, origin=origin, history=history)
    if not is_moving:
        volume = msgspec.structs.replace(volume, moved_from=None)
    volume = with_unclean_head(context, volume)
    if last is not None:
        volume = _lost_by(volume, last)
    if volume.shared and (old := volume.attachment) and last and old.state in HEAD_HAS_VOLUME:
        volume = after_fencing(volume, last, head)
    context.records.update(volume, epoch=epoch, attachment=attachment)


def _key_digits(volume: Volume) -> int:
    uses_nqn = volume.transport is Transport.NVME
    return LONG_EXPORT_KEY_DIGITS if uses_nqn else _EXPORT_KEY_DIGITS


def _lost_by(volume: Volume, head: NodeId) -> Volume:
    """Returns the volume with the record that the head lost it without an orderly detach."""
    heads = tuple(sorted({*volume.unclean_heads, head}))
    return msgspec.structs.replace(volume, unclean=True, unclean_heads=heads)


def with_unclean_head(context: PlanningContext, volume: Volume) -> Volume:
    """Returns the volume whose attachment ends now, with its head in `unclean_heads` unless that
    has detached it or never acknowledged a write. Writes to a clone go to its source's pool."""
    on = volume.attachment
    if on is None or on.state not in HEAD_HAS_VOLUME or (on.mending and not has_readers(volume)):
        return volume
    status = context.node_status[on.head]
    is_gone = on.state is AttachmentState.DETACHING and volume.id not in status.volumes
    if is_gone and status.current and not has_rebooted(context, on):
        return volume
    return msgspec.structs.replace(volume, unclean_heads=_lost_by(volume, on.head).unclean_heads)


def set_state(
    context: PlanningContext, volume: Volume, attachment: Attachment, state: AttachmentState
) -> None:
    changed = msgspec.structs.replace(attachment, state=state, since_s=context.wall_s)
    context.records.update(volume, attachment=changed)


def with_boot_id(context: PlanningContext, attachment: Attachment) -> Attachment:
    report = context.node_status[attachment.head].report
    return msgspec.structs.replace(attachment, boot_id="" if report is None else report.boot_id)


def is_interrupted(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the head of an attached volume is not known to run it, as after a reboot."""
    on, status = volume.attachment, volume_status(context, volume)
    if on is None or on.mending or on.state is not AttachmentState.ATTACHED:
        return False
    runs = status is not None and status.condition is not VolumeCondition.ASSEMBLING
    return not (runs and context.node_status[on.head].online)


def head_with_access(old: Attachment | None) -> NodeId | None:
    """Returns the head that may still write. A head in state `fencing` cannot write yet."""
    if old is None or old.mending:
        return None
    return old.fences if old.state is AttachmentState.FENCING else old.head


def detach(context: PlanningContext, volume: Volume) -> Job:
    """Starts detaching the volume and returns the job. If the volume is being repaired, the repair
    continues and only the pending attach is dropped."""
    cancel_attach(context, volume)
    for job in context.running_jobs(JobKind.DETACH, subject=volume.id):
        return job
    job = context.start_job(JobKind.DETACH, volume.id, volume.name)
    if volume.attachment is not None and volume.attachment.mending:
        repair_only = msgspec.structs.replace(volume.attachment, then=None)
        context.records.update(volume, attachment=repair_only)
    if volume.user_attachment() is None or volume.attachment is None or volume.attachment.mending:
        context.end_job(job, f"volume {volume.name} is not attached")
        return context.records.jobs[job.id]
    if volume.attachment.state is not AttachmentState.DETACHING or volume.attachment.then:
        begin_detach(context, volume, volume.attachment)
    return job


def cancel_attach(context: PlanningContext, volume: Volume) -> None:
    for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
        why = f"volume {volume.name}: cancelled by a detach request"
        context.fail_job(job, ConflictError(why))


def begin_detach(
    context: PlanningContext, volume: Volume, attachment: Attachment, then: NodeId | None = None
) -> None:
    """Detaches the volume from its head. If an earlier head is not fenced yet, the volume stays
    assigned to that head, since it may still acknowledge writes. `then` gets the volume next."""
    if attachment.state is AttachmentState.FENCING and attachment.fences is not None:
        changed = msgspec.structs.replace(
            attachment,
            head=attachment.fences,
            state=AttachmentState.UNFENCED,
            fences=None,
            forced=False,
        )
    elif attachment.state is AttachmentState.UNFENCED:
        return
    else:
        if is_interrupted(context, volume):
            volume = with_unclean_head(context, volume)
        elif attachment.state is AttachmentState.ATTACHED:
            attachment = with_boot_id(context, attachment)
        changed = msgspec.structs.replace(attachment, state=AttachmentState.DETACHING, then=then)
    changed = msgspec.structs.replace(changed, since_s=context.wall_s)
    context.records.update(volume, attachment=changed)


def with_cause(volume: Volume, cause: str, chosen: NodeId | None = None) -> Volume:
    """Returns a volume that is about to leave its head, with a clause that says why. `chosen` is
    the target if it is to become the home."""
    if (on := volume.attachment) is None:
        return volume
    history = msgspec.structs.replace(on.history, cause=cause[:ERROR_LENGTH_MAX], chosen=chosen)
    return msgspec.structs.replace(volume, attachment=msgspec.structs.replace(on, history=history))


def begin_move(context: PlanningContext, volume: Volume, head: NodeId) -> None:
    """Starts a planned move of a volume from `with_cause`. It returns if `head` fails, unless it
    does not run here."""
    on = volume.attachment
    if on is None:
        return
    report, attempt = service_report(context, volume), failed_attempt(on)
    problem = report.problem if report and not report.idle else ""
    problem = attempt.error if attempt and on.is_in_transit else problem
    volume = forget_failures(context, volume)
    volume = with_failure(context, volume, problem) if problem else volume
    leaving = volume.attachment or on
    source = on.head
    if on.is_in_transit:  # this move replaces an unfinished one, whose source may still wait for it
        source = (None if attempt else volume.moved_from) or on.head
        leaving = msgspec.structs.replace(leaving, origin=source)
    planned = msgspec.structs.replace(volume, move_to=None, moved_from=source)
    begin_detach(context, planned, leaving, then=head)


def settle(context: PlanningContext, volume: Volume, head: NodeId) -> None:
    """Makes the head that the volume is on, or is moving to, its home."""
    if (on := volume.attachment) is None or on.mending or not has_home(context, volume):
        return
    history = msgspec.structs.replace(on.history, chosen=head)
    if on.head == head and not on.move_target:
        history = with_new_home(history)
    if history != on.history:
        context.records.update(volume, attachment=msgspec.structs.replace(on, history=history))


def update_history(context: PlanningContext, volume: Volume, **members: object) -> Volume:
    if (on := volume.attachment) is None:
        return volume
    history = msgspec.structs.replace(on.history, **members)
    return context.records.update(volume, attachment=msgspec.structs.replace(on, history=history))


def forget_failures(context: PlanningContext, volume: Volume) -> Volume:
    return update_history(context, volume, attempts=(), fault="", has_left=False, has_stayed=False)


def with_failure(context: PlanningContext, volume: Volume, error: str) -> Volume:
    """Stores and returns the volume with the record that its head has failed to run it."""
    if (on := volume.attachment) is None:
        return volume
    attempts = {each.head: each for each in on.history.attempts}
    earlier = attempts.get(on.head)
    attempts[on.head] = FailedAttempt(
        head=on.head,
        epoch=on.epoch,
        error=error[:ERROR_LENGTH_MAX],
        time_s=context.wall_s,
        count=earlier.count + 1 if earlier else 1,
        boot_id=with_boot_id(context, on).boot_id,
        was_unready=bool(group_obstacles(context, volume, on.head)),
        had_device=on.state is AttachmentState.ATTACHED,
        was_listed=on.head in volume.standby,
        first_s=(earlier.first_s or earlier.time_s) if earlier else None,
    )
    if on.origin == on.head and attempts[on.head].count == 1:  # it had returned to this head
        attempts = {on.head: attempts[on.head]} | attempts
    first, *others = attempts.values()
    return update_history(context, volume, attempts=(first, *others[1 - ATTEMPTS_MAX :]))


def fence_dead_head(context: PlanningContext, volume: Volume) -> None:
    """Fences the volume's unreachable head. The volume is detached once fencing is complete."""
    attachment = volume.attachment
    if attachment is None:
        return
    if attachment.mending:
        changed: Attachment | None = msgspec.structs.replace(attachment, then=None)
    elif attachment.state is AttachmentState.FENCING:
        if attachment.fences is not None:
            begin_detach(context, volume, attachment)
            return
        changed = None  # the head could not write to the volume yet
    else:
        volume = msgspec.structs.replace(_lost_by(volume, attachment.head), epoch=volume.next_epoch)
        changed = msgspec.structs.replace(
            attachment,
            epoch=volume.epoch,
            state=AttachmentState.UNFENCED,
            since_s=context.wall_s,
            forced=False,
        )
    context.records.update(volume, attachment=changed)


def failover_delay_s(context: PlanningContext, head: NodeId) -> float:
    """Returns how long the head may be unreachable before its volumes move."""
    known = context.records.nodes.get(head)
    if known is not None and known.lost:
        return 0.0
    return absence_limit_s(context, head, context.policy.failover_delay_s)

"""Advances the uses of shared volumes according to the hosts' reports.

The volume has an ordinary attachment for as long as it has a use. A job that adds or removes one of
several users names its node; the others are the attachment's jobs.
"""

import msgspec

from vastskyd.manager.rules.attachment.attach import attach_on, begin_detach, is_interrupted
from vastskyd.manager.rules.attachment.head_choice import best_first, can_take_over, next_standby
from vastskyd.manager.rules.hosts.maintenance import keep_on
from vastskyd.manager.state.clones import is_on_source
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import (
    assembly_progress,
    reachable,
    recorded_legs,
    volume_status,
)
from vastskyd.manager.state.node_status import host_error
from vastskyd.manager.state.uses import (
    has_devices,
    is_ending,
    is_working,
    live_uses,
    revoked_users,
    staying_users,
    use_on,
    use_problem,
    use_status,
    with_first_use,
    with_state,
)
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import AttachmentState, Volume
from vastskyd.model.cluster.uses import Use, UseState
from vastskyd.model.errors import TEXT_LENGTH_MAX, ConflictError, UnreachableError, VastskyError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.state.use_state import UseCondition


def follow_uses(context: PlanningContext) -> None:
    for volume in context.volumes():
        if not volume.shared:
            continue
        for use in volume.uses:
            _follow_use(context, context.records.volumes[volume.id], use)
        _follow_attachment(context, context.records.volumes[volume.id])
    for job in list(context.records.jobs.values()):
        if job.node and job.state is JobState.RUNNING:
            _follow_job(context, job)


def _follow_use(context: PlanningContext, volume: Volume, use: Use) -> None:
    status = use_status(context, volume, use)
    condition = None if status is None else status.condition
    if use.state is UseState.REVOKED:
        if _is_cut_off(context, volume, use):
            context.records.put(with_state(volume, use, None))
    elif use.node not in context.records.nodes or _is_left_behind(context, volume, use):
        end_use(context, volume, use)
    elif use.state is UseState.PENDING:
        if not revoked_users(volume):
            context.records.put(with_state(volume, use, UseState.ATTACHING))
    elif use.state is UseState.ATTACHING:
        _follow_attach(context, volume, use)
    elif use.state is UseState.DETACHING:
        if condition is UseCondition.GONE and context.node_status[use.node].current:
            end_use(context, volume, use)
        else:
            _follow_detach(context, volume, use)


def _is_left_behind(context: PlanningContext, volume: Volume, use: Use) -> bool:
    """Returns whether the volume continues without a user that a recovery has missed. That may be
    using another history, and must not be switched to this one under its programs."""
    records, on = context.records, volume.user_attachment()
    if not (records.nodes[use.node].unseen and records.the_cluster().history.number):
        return False
    is_served = on is not None and on.state is not AttachmentState.FENCING
    return is_served and on is not None and context.node_status[on.head].online


def _is_cut_off(context: PlanningContext, volume: Volume, use: Use) -> bool:
    """Returns whether the head has ended the revoked use's requests, and the disks have recorded
    the revocation. A rebuild of the database would otherwise bring the use back."""
    status, first = volume_status(context, volume), volume.segments[0]
    own = (leg.extent for leg in first.legs if not is_on_source(context, leg))
    disks = {extent for extent in own if extent in first.in_sync() and reachable(context, extent)}
    is_ended = status is not None and use.number in status.revoked
    return is_ended and disks <= recorded_legs(context, first)


def _follow_attach(context: PlanningContext, volume: Volume, use: Use) -> None:
    status = use_status(context, volume, use)
    if status is not None and status.condition in (UseCondition.ACTIVE, UseCondition.WAITING):
        context.records.put(with_state(volume, use, UseState.ATTACHED))
        if len(live_uses(volume)) > 1:
            message = f"volume {volume.name} is also attached on {use.node}"
            context.event(Severity.INFO, "volume-attached", volume.id, message)


def _follow_detach(context: PlanningContext, volume: Volume, use: Use) -> None:
    """Keeps a use whose device is open. `refuse_detach` then fails the jobs with a message."""
    status = use_status(context, volume, use)
    jobs = [
        job
        for node in ("", use.node)
        for job in context.running_jobs(JobKind.DETACH, subject=volume.id, node=node)
    ]
    if jobs and status is not None and status.condition is UseCondition.IN_USE:
        context.records.put(with_state(volume, use, UseState.ATTACHED))
        keep_on(context, use.node, volume, "; ".join(status.users) or "it is open")
        why = f"volume {volume.name} is in use on {use.node}: {'; '.join(status.users)}"
        for job in jobs:
            context.records.update(job, message=why[:TEXT_LENGTH_MAX])
        return
    for job in jobs:
        if context.job_waited_s(job, "use") >= context.policy.attach_timeout_s:
            context.fail_job(job, use_error(context, volume, use, "is not detached"))


def end_use(context: PlanningContext, volume: Volume, use: Use) -> None:
    """Ends a use whose devices are gone. The head follows the remaining users, and without any the
    volume is detached."""
    on = volume.user_attachment()
    may_be_served = use.has_access and on is not None and on.head != use.node
    volume = with_state(volume, use, UseState.REVOKED if may_be_served else None)
    if on is not None and use.node == (volume.move_to or on.then or on.head):
        staying = best_first(context, volume, staying_users(volume))
        users = (*staying, *(each.node for each in live_uses(volume)))
        heirs = (node for node in users if can_take_over(context, volume, node))
        volume = msgspec.structs.replace(volume, move_to=next(heirs, None))
    context.records.put(volume)
    if not live_uses(volume):
        _detach_unused(context, volume, use.node)
    else:
        message = f"volume {volume.name} is detached from {use.node}"
        context.event(Severity.INFO, "volume-detached", volume.id, message)


def _detach_unused(context: PlanningContext, volume: Volume, last: NodeId) -> None:
    """Detaches the volume. The last user's job waits for that, so that a deletion can follow."""
    for job in context.running_jobs(JobKind.DETACH, subject=volume.id, node=last):
        context.records.update(job, node="")
    for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
        context.fail_job(job, ConflictError(f"volume {volume.name}: cancelled by a detach request"))
    on = volume.attachment
    if on is not None and on.mending:
        repair_only = msgspec.structs.replace(on, then=None)
        context.records.update(volume, attachment=repair_only)
    elif on is not None and (on.state is not AttachmentState.DETACHING or on.then is not None):
        begin_detach(context, volume, on)


def _follow_attachment(context: PlanningContext, volume: Volume) -> None:
    """Ensures that a volume has a head if and only if it has users."""
    on = volume.user_attachment()
    if on is None and has_devices(volume):  # its head was removed, or the database was rebuilt
        attach_on(context, volume, next_standby(context, volume) or live_uses(volume)[0].node)
    elif on is None:
        for job in context.running_jobs(JobKind.DETACH, subject=volume.id):
            context.end_job(job, f"volume {volume.name} is not attached")
        if volume.uses or volume.move_to or volume.moved_from:
            context.records.update(volume, uses=(), move_to=None, moved_from=None)
    elif is_ending(on):
        for use in volume.uses:  # the attach has failed, or was cancelled
            if use.state in (UseState.PENDING, UseState.ATTACHING):
                context.records.put(volume := with_state(volume, use, None))
    elif not live_uses(volume):
        context.records.put(with_first_use(volume))


# --- the jobs of single users -------------------------------------------------------------


def _follow_job(context: PlanningContext, job: Job) -> None:
    volume, node = context.records.volumes.get(VolumeId(job.subject)), NodeId(job.node)
    use = None if volume is None else use_on(volume, node)
    if job.kind is JobKind.DETACH:
        if use is None:
            context.end_job(job, f"volume {job.about} detached from {node}")
    elif volume is None or use is None or use.state is UseState.DETACHING:
        context.fail_job(job, ConflictError(f"volume {job.about} was detached from {node}"))
    elif is_working(context, volume, use) and not revoked_users(volume):
        context.end_job(job, f"volume {volume.name} attached on {node}")
    else:
        fail_late_use(context, volume, use, job)


def fail_late_use(context: PlanningContext, volume: Volume, use: Use, job: Job) -> None:
    """Fails an attach job that has waited too long for the use, and withdraws a new use."""
    progress = f"use {volume.epoch} {assembly_progress(volume_status(context, volume))}"
    if context.job_waited_s(job, progress) >= context.policy.attach_timeout_s:
        context.fail_job(job, use_error(context, volume, use, f"is not available on {use.node}"))
        if use.state in (UseState.PENDING, UseState.ATTACHING):
            withdraw_use(context, volume, use)


def withdraw_use(context: PlanningContext, volume: Volume, use: Use) -> None:
    """Starts detaching the volume from one host."""
    if use.state is UseState.PENDING:
        end_use(context, volume, use)
    else:
        context.records.put(with_state(volume, use, UseState.DETACHING))


def use_error(context: PlanningContext, volume: Volume, use: Use, what: str) -> VastskyError:
    status = use_status(context, volume, use)
    message = f"volume {volume.name} {what}: {use_problem(context, volume, use)}"
    if status is not None and status.error_code and status.hint:
        return host_error(use.node, status, message)
    if use.state is UseState.DETACHING and not context.node_status[use.node].online:
        hint = (
            f"{use.node} detaches it when it returns; an attach without --also revokes its access:"
            f" `vastskyctl volume attach {volume.name} HEAD`"
        )
        return UnreachableError(message, hint=hint)
    return UnreachableError(message, hint=f"see `vastskyctl volume show {volume.name}`")


def follow_shared_attach_jobs(context: PlanningContext) -> None:
    for volume in context.volumes():
        if volume.shared:
            end_attach_jobs(context, volume)


def end_attach_jobs(context: PlanningContext, volume: Volume) -> None:
    """Ends the job of an attach, a hand-over or a failover when the users' I/O reaches the head."""
    on = volume.attachment
    if on is None or on.mending or on.state is not AttachmentState.ATTACHED:
        return
    if volume.move_to is not None or is_interrupted(context, volume):
        return
    for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
        if (use := awaited_use(context, volume)) is None:
            context.end_job(job, f"volume {volume.name} attached on {on.head}")
        else:
            fail_late_use(context, volume, use, job)


def awaited_use(context: PlanningContext, volume: Volume) -> Use | None:
    """Returns a use without which the volume's attachment is not complete."""
    on = volume.user_attachment()
    for use in live_uses(volume):
        is_own = on is not None and use.node == on.head and use.state is not UseState.DETACHING
        is_open = use.state is UseState.ATTACHED and context.node_status[use.node].online
        if (is_own or is_open) and not is_working(context, volume, use):
            return use
    return None

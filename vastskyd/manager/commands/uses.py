"""Executes the requests that concern shared volumes."""

import msgspec

from vastskyd.manager.rules.attachment.head_choice import can_take_over
from vastskyd.manager.rules.attachment.uses import withdraw_use
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.uses import live_uses, revoked_users, use_on, with_state, with_use
from vastskyd.model.api.requests import AttachVolume
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Attachment, AttachmentState, Volume
from vastskyd.model.cluster.uses import USERS_MAX, UseState
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId


def check_not_shared_and_served(volume: Volume) -> None:
    if volume.shared and volume.serving is not None:
        raise ConflictError(
            f"volume {volume.name} cannot be both shared between hosts and served to clients",
            hint=f"`vastskyctl volume set {volume.name} --no-shared` and `vastskyctl volume serve"
            f" {volume.name} --stop` turn these off",
        )


def not_attached(volume: Volume) -> ConflictError:
    hint = f"attach it: `vastskyctl volume attach {volume.name} HEAD`"
    return ConflictError(f"volume {volume.name} is not attached", hint=hint)


def not_shared(volume: Volume) -> ConflictError:
    return ConflictError(
        f"volume {volume.name} is not shared",
        hint=f"detach it, and run `vastskyctl volume set {volume.name} --shared`",
    )


def add_user(
    context: PlanningContext, volume: Volume, on: Attachment, node: NodeId, request: AttachVolume
) -> Job | None:
    """Gives the host a use of a volume that has users. Returns None if the host is or becomes its
    head, so that the request continues as an ordinary attach."""
    own, also = use_on(volume, node), request.also
    if own is not None and own.state is UseState.DETACHING:
        raise BusyError(
            f"volume {volume.name} is detaching on {node}",
            hint="wait for it to finish: `vastskyctl job list --running` shows its job",
        )
    if request.revoke or not also:
        volume = _without_others(context, volume, node, also=also)
    if own is None and volume.unformatted and live_uses(volume):  # both would write a header
        raise BusyError(
            f"volume {volume.name} is encrypted, and its first attach has not completed",
            hint="wait for it to finish: `vastskyctl job list --running` shows its job",
        )
    if own is None and len(live_uses(volume)) >= USERS_MAX:
        raise ConflictError(
            f"volume {volume.name} is attached on {USERS_MAX} hosts, which is the limit",
            hint=f"detach it from one: `vastskyctl volume detach {volume.name} --from NODE`",
        )
    volume = volume if own is not None else with_use(volume, node)
    if on.head == node:
        is_revoking = own and on.state is AttachmentState.ATTACHED and revoked_users(volume)
        is_ordinary = on.state is not AttachmentState.DETACHING and not is_revoking
    else:
        is_ordinary = not (also or context.node_status[on.head].online)
    if not (also or own or is_ordinary) and can_take_over(context, volume, node):
        volume = msgspec.structs.replace(volume, move_to=node)
    context.records.put(volume)
    return None if is_ordinary else _job(context, JobKind.ATTACH, volume, node)


def _without_others(
    context: PlanningContext, volume: Volume, node: NodeId, *, also: bool
) -> Volume:
    """Revokes the uses of unreachable hosts. Without `also`, a reachable one raises BusyError."""
    others = [use for use in live_uses(volume) if use.node != node]
    online = [use.node for use in others if context.node_status[use.node].online]
    if online and not also:
        raise BusyError(
            f"volume {volume.name} is attached on {', '.join(online)}",
            hint=f"detach it there first: `vastskyctl volume detach {volume.name} --from"
            f" {online[0]}`; or add --also, if its programs coordinate their access",
        )
    for use in (each for each in others if each.node not in online):
        volume = with_state(volume, use, UseState.REVOKED)
        message = f"volume {volume.name}: {use.node} is unreachable, and loses it to {node}"
        context.event(Severity.WARNING, "use-revoked", volume.id, message)
    return volume


def remove_users(context: PlanningContext, volume: Volume, node: NodeId | None) -> Job:
    """Starts detaching a volume that has users from one host, or from all."""
    job = _job(context, JobKind.DETACH, volume, node)
    for use in live_uses(volume):
        if node in (None, use.node):
            withdraw_use(context, context.records.volumes[volume.id], use)
    if node is not None and use_on(volume, node) is None:
        context.end_job(job, f"volume {volume.name} is not attached on {node}")
    return context.records.jobs[job.id]


def _job(context: PlanningContext, kind: JobKind, volume: Volume, node: NodeId | None) -> Job:
    for job in context.running_jobs(kind, subject=volume.id, node=node or ""):
        return job
    return context.records.update(context.start_job(kind, volume.id, volume.name), node=node or "")


def cancel_shared_attach(context: PlanningContext, volume: Volume, job: Job) -> None:
    """Withdraws a use that has no device yet, or a hand-over that has not begun."""
    use = use_on(volume, NodeId(job.node))
    if use is not None and use.state in (UseState.PENDING, UseState.ATTACHING):
        withdraw_use(context, volume, use)
    elif not job.node and volume.move_to is not None:
        context.records.update(volume, move_to=None)
    else:
        raise ConflictError(f"job {job.id} cannot be cancelled now: the volume's users wait for it")

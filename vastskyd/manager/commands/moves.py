"""Starts and cancels the planned move of one volume."""

from msgspec.structs import replace

from vastskyd.manager.commands.uses import not_attached
from vastskyd.manager.commands.volumes import check_attachable
from vastskyd.manager.rules.attachment.attach import (
    attach_on,
    begin_detach,
    begin_move,
    settle,
    with_cause,
)
from vastskyd.manager.rules.attachment.hand_over_checks import quorum_obstacle
from vastskyd.manager.rules.attachment.head_choice import Vacancy, destination
from vastskyd.manager.rules.attachment.move_state import failed_attempt, has_arrived, move_of
from vastskyd.manager.rules.attachment.uses import end_attach_jobs
from vastskyd.manager.rules.hosts.maintenance import keep_on
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.services import check_not_paused
from vastskyd.manager.state.uses import is_ending, live_uses, with_first_use
from vastskyd.model.api.requests import MoveVolume
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Attachment, AttachmentState, Node, Volume
from vastskyd.model.errors import BusyError, ConflictError, UnreachableError
from vastskyd.model.move_history import MoveHistory


def move_volume(context: PlanningContext, request: MoveVolume) -> Job:
    """Returns the job that ends when the volume's services or users run on the new head."""
    volume = with_first_use(context.records.volume(request.volume))
    head, on = context.records.node(request.head), volume.user_attachment()
    check_attachable(context, head, volume)
    if on is None or (not live_uses(volume) if volume.shared else is_ending(on)):
        raise not_attached(volume)
    context.records.put(volume)
    if (volume.move_to or on.then or on.head) != head.id:
        _check_movable(context, volume, on, head)
        _begin(context, volume, on, head)
    elif volume.serving and not (move_of(volume) or has_arrived(context, volume)):
        raise ConflictError(
            f"volume {volume.name} is on {head.id} already, but its services do not run",
            hint=f"`vastskyctl volume show {volume.name}` shows their state",
        )
    else:
        settle(context, volume, head.id)
    job = context.ensure_job(JobKind.ATTACH, volume.id, volume.name)
    if volume.shared:
        end_attach_jobs(context, context.records.volumes[volume.id])
    return context.records.jobs[job.id]


def _check_movable(context: PlanningContext, volume: Volume, on: Attachment, head: Node) -> None:
    check_not_paused(context, volume)
    has_failed = failed_attempt(on) and not (volume.shared or on.then)
    is_settled = on.state is AttachmentState.ATTACHED or has_failed
    is_awaited = volume.shared and context.running_jobs(JobKind.ATTACH, subject=volume.id)
    if not is_settled or is_awaited:
        raise BusyError(
            f"the head of volume {volume.name} is changing already",
            hint="wait for it to finish: `vastskyctl job list --running` shows its job",
        )
    if head.maintenance is not None:
        raise ConflictError(
            f"node {head.id} is in maintenance", hint=f"`vastskyctl node resume {head.id}` ends it"
        )
    if not (volume.shared or context.node_status[on.head].online):
        raise UnreachableError(
            f"the head of volume {volume.name}, {on.head}, is unreachable",
            hint=f"fence it: `vastskyctl volume failover {volume.name} {head.id}`",
        )
    if not volume.shared and (why := quorum_obstacle(context, volume)):
        raise BusyError(
            f"volume {volume.name} stays on {on.head}: {why}",
            hint=f"`vastskyctl volume show {volume.name}` lists its legs",
        )


def _begin(context: PlanningContext, volume: Volume, on: Attachment, head: Node) -> None:
    if volume.shared:
        context.records.update(volume, move_to=head.id)
        return
    volume = with_cause(volume, f"an administrator moved it from {on.head}", chosen=head.id)
    if on.fences:  # a detach would leave it with the head that is being fenced
        attach_on(context, volume, head.id, "which has not attached it")
    else:
        begin_move(context, volume, head.id)
        message = f"volume {volume.name} moves from {on.head} to {head.id}"
        context.fail_jobs(volume.id, ConflictError(message), JobKind.ATTACH)
        context.event(Severity.INFO, "volume-moving", volume.id, message)


def undo_move(context: PlanningContext, volume: Volume) -> bool:
    """Returns an unshared volume to the source of its planned move, even if it has failed there.
    Returns False if there is no such move."""
    on, source = volume.attachment, volume.moved_from
    if on is None or source is None:
        return False
    is_leaving = on.head == source and on.then is not None
    untried = replace(volume, attachment=replace(on, history=MoveHistory()))
    if on.fences or not (is_leaving or destination(context, untried, Vacancy.UNUSABLE) == source):
        why = "is returning" if on.head == source else "cannot return"
        raise ConflictError(
            f"the move cannot be cancelled now: volume {volume.name} {why} to {source}",
            hint=f"wait for it, or detach it: `vastskyctl volume detach {volume.name}`",
        )
    keep_on(context, source, volume, "its move was cancelled")
    volume = with_cause(volume, f"its move to {on.head} was cancelled")
    begin_detach(context, volume, volume.attachment or on, then=source)
    return True

"""Moves the head of a shared volume under I/O: a detach and an attach, which its uses outlast."""

import msgspec

from vastskyd.manager.rules.attachment.attach import begin_move, with_cause
from vastskyd.manager.rules.attachment.hand_over_checks import hand_over_obstacle
from vastskyd.manager.rules.attachment.moves import fail_move
from vastskyd.manager.rules.hosts.maintenance import departure_cause
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.uses import staying_users
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import AttachmentState, Volume
from vastskyd.model.errors import BusyError
from vastskyd.model.ids import NodeId

_WAITING = "hand-over"


def begin_hand_overs(context: PlanningContext) -> None:
    """Starts the requested hand-overs that can complete now, and gives up on them after a while."""
    for volume in context.volumes():
        on, target = volume.attachment, volume.move_to
        if not volume.shared:
            continue
        if target is None:
            context.clear_timers(volume.id, _WAITING)
        if on is None or on.mending or on.state is not AttachmentState.ATTACHED:
            continue
        settled = msgspec.structs.replace(volume, move_to=None)
        if target is None or target == on.head:
            if settled != volume:
                context.records.put(settled)
        elif not (why := hand_over_obstacle(context, volume, target)):
            begin_move(context, with_cause(volume, _cause(context, volume, on.head)), target)
            message = f"volume {volume.name} moves from {on.head} to {target}"
            context.event(Severity.INFO, "volume-moving", volume.id, message)
        elif context.has_lasted(volume.id, _WAITING, context.policy.attach_timeout_s):
            context.records.put(settled)
            fail_move(context, volume, BusyError(f"volume {volume.name} stays on {on.head}: {why}"))


def _cause(context: PlanningContext, volume: Volume, head: NodeId) -> str:
    if plan := context.records.nodes[head].maintenance:
        return departure_cause(head, plan)
    if head in staying_users(volume) or context.running_jobs(JobKind.ATTACH, subject=volume.id):
        return "that was requested"
    return f"{head} no longer used it"

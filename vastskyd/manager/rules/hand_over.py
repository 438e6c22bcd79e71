"""Moves the head of a shared volume under I/O: a detach and an attach, which its uses outlast."""

import msgspec

from vastskyd.manager.rules.attachment import (
    attach_on,
    begin_detach,
    is_interrupted,
    next_standby,
    with_unclean_head,
)
from vastskyd.manager.rules.maintenance import keep_on
from vastskyd.manager.state.context import PlanningContext, segment_name
from vastskyd.manager.state.leg_status import leg_statuses, reachable, required_segments
from vastskyd.manager.state.pools import pool_report
from vastskyd.manager.state.uses import use_on
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.pools import PoolCondition
from vastskyd.model.cluster.records import Attachment, AttachmentState, Severity, Volume
from vastskyd.model.cluster.uses import UseState
from vastskyd.model.errors import BusyError, UnreachableError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.quorum import recovery_quorum, recovery_set
from vastskyd.model.state.reported_state import LegCondition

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
        settled = msgspec.structs.replace(volume, move_to=None, moved_from=None)
        if target is None or target == on.head:
            if settled != volume:
                context.records.put(settled)
        elif not (why := hand_over_obstacle(context, volume, target)):
            begin_detach(context, msgspec.structs.replace(settled, moved_from=on.head), on, target)
            message = f"volume {volume.name} moves from {on.head} to {target}"
            context.event(Severity.INFO, "volume-moving", volume.id, message)
        elif context.condition_lasted_s(volume.id, _WAITING) >= context.policy.attach_timeout_s:
            context.records.put(settled)
            _fail(context, volume, BusyError(f"volume {volume.name} stays on {on.head}: {why}"))


def can_take_over(context: PlanningContext, volume: Volume, head: NodeId) -> bool:
    node, status = context.records.nodes.get(head), context.node_status[head]
    return bool(node and node.maintenance is None and status.online and status.can_serve(volume))


def hand_over_obstacle(context: PlanningContext, volume: Volume, target: NodeId) -> str:
    """Returns why a hand-over would hold the users' I/O for long; empty if it can begin."""
    if not can_take_over(context, volume, target):
        return f"{target} is unreachable, is in maintenance, or cannot run the volume"
    if (use := use_on(volume, target)) is not None and use.state is UseState.DETACHING:
        return f"{target} is detaching it"
    if is_interrupted(context, volume):
        return "its head is unreachable, or has not assembled it"
    legs = leg_statuses(context, volume).values()
    if any(leg.away or leg.condition is LegCondition.HELD for leg in legs):
        return "its writes wait for a leg"
    if (pool := pool_report(context, volume)) is not None and pool.condition is PoolCondition.FULL:
        return "its writes wait for space in its pool"
    for segment in required_segments(volume):
        committed = recovery_set(segment)
        need = recovery_quorum(len(committed), segment.parity, in_doubt=segment.in_doubt)
        if sum(reachable(context, extent) for extent in committed) < need:
            return f"too few in-sync legs of {segment_name(volume, segment)} are reachable"
    return ""


def continue_hand_over(context: PlanningContext, volume: Volume, old: Attachment) -> None:
    """Attaches the volume on the next head, now that the `old` one has let go of it."""
    target = old.then or old.head
    if context.node_status[target].seen and not context.node_status[target].online:
        message = f"volume {volume.name} was not moved: {target} is unreachable"
        _fail(context, volume, UnreachableError(message))
        is_usable = context.node_status[old.head].online
        target = old.head if is_usable else next_standby(context, volume) or target
    free = msgspec.structs.replace(with_unclean_head(context, volume), attachment=None)
    attach_on(context, free, target)


def refuse_hand_over(context: PlanningContext, volume: Volume, users: str) -> None:
    """The head keeps the volume, because one of its snapshots is open there, or its writes wait."""
    head = volume.moved_from or "its head"
    message = f"volume {volume.name} stays on {head}, where it is in use: {users}"
    _fail(context, volume, BusyError(message))


def fall_back(context: PlanningContext, volume: Volume, failed: Attachment) -> None:
    """Returns a volume whose attach has failed to its previous head. Otherwise the attach is
    retried until it succeeds, since users wait for it."""
    old = volume.moved_from
    if old is not None and old != failed.head and context.node_status[old].online:
        begin_detach(context, msgspec.structs.replace(volume, moved_from=None), failed, then=old)
        keep_on(context, old, volume, f"it could not be attached on {failed.head}")


def _fail(context: PlanningContext, volume: Volume, error: VastskyError) -> None:
    for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
        context.fail_job(job, error)
    context.event(Severity.WARNING, "move-failed", volume.id, error.message)

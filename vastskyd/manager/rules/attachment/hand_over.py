"""Moves the head of a shared volume under I/O: a detach and an attach, which its uses outlast."""

import msgspec

from vastskyd.manager.rules.attachment.attach import attach_on, begin_detach, with_unclean_head
from vastskyd.manager.rules.attachment.hand_over_checks import hand_over_obstacle
from vastskyd.manager.rules.attachment.head_choice import next_standby
from vastskyd.manager.rules.hosts.maintenance import keep_on
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import Attachment, AttachmentState, Severity, Volume
from vastskyd.model.errors import BusyError, UnreachableError, VastskyError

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


def continue_hand_over(context: PlanningContext, volume: Volume, old: Attachment) -> None:
    """Attaches the volume on the next head, now that the `old` one has let go of it."""
    target = old.then or old.head
    if context.node_status[target].is_tracked and not context.node_status[target].online:
        message = f"volume {volume.name} was not moved: {target} is unreachable"
        _fail(context, volume, UnreachableError(message))
        is_usable = context.node_status[old.head].online
        target = old.head if is_usable else next_standby(context, volume) or target
    free = msgspec.structs.replace(with_unclean_head(context, volume), attachment=None)
    attach_on(context, free, target, origin=old.head)


def refuse_hand_over(context: PlanningContext, volume: Volume, users: str) -> None:
    """Fails the hand-over, because a snapshot is open on the head, or the volume's writes wait."""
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
    context.fail_jobs(volume.id, error, JobKind.ATTACH)
    context.event(Severity.WARNING, "move-failed", volume.id, error.message)

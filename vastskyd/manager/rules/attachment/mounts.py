"""Keeps a service with the mounts that it may need (companions.py), or notes that they are apart.

Neither holds the other on a head that fails. A mount leaves after its service has stopped, because
that may keep it open, and arrives before it.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.rules.attachment.attach import begin_detach, update_history, with_cause
from vastskyd.manager.rules.attachment.companions import (
    counterparts,
    is_mounting,
    may_need,
    other_services,
    portable_mounts,
)
from vastskyd.manager.rules.attachment.head_choice import can_take_over
from vastskyd.manager.rules.attachment.move_state import RETRY_PAUSES_S, failed_heads, move_of
from vastskyd.manager.rules.hosts.maintenance import keep_on
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import head_of
from vastskyd.manager.state.uses import is_ending
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.records import Attachment, Volume
from vastskyd.model.ids import NodeId
from vastskyd.model.times import has_passed

# How long a service waits for each step of another volume's move.
STEP_S = 10.0


def note_companions(context: PlanningContext, volume: Volume) -> Volume:
    """Stores and returns a volume that is about to leave its head because of a fault."""
    if not (found := counterparts(context, volume)):
        return volume
    ids = {each.id for each in (*found, *_noted(context, volume))}
    return update_history(context, volume, companions=tuple(sorted(ids)))


def _noted(context: PlanningContext, volume: Volume) -> Iterator[Volume]:
    """Yields the noted companions that no command has made independent since."""
    if (own := volume.attachment) is None:
        return
    for other in filter(None, map(context.records.volumes.get, own.history.companions)):
        on = other.user_attachment()
        if on is None or is_ending(on) or not (volume.standby and other.standby):
            continue
        is_pair = may_need(context, volume, other) or may_need(context, other, volume)
        if is_pair and {*volume.standby} ^ {*other.standby} <= {on.head, on.origin, own.origin}:
            yield other


def forget_companions(context: PlanningContext, volume: Volume) -> Volume:
    """Stores and returns the volume without the companions that run beside it again."""
    if volume.attachment is None or not volume.attachment.history.companions or move_of(volume):
        return volume
    ids = tuple(
        e.id for e in _noted(context, volume) if head_of(e) != head_of(volume) or move_of(e)
    )
    if ids == volume.attachment.history.companions:
        return volume
    return update_history(context, volume, companions=ids)


def separated_from(context: PlanningContext, volume: Volume) -> list[Volume]:
    """Returns the companions that run on another head. If both have noted the other, the service
    stands for the pair."""
    if move_of(volume):
        return []
    apart = (e for e in _noted(context, volume) if head_of(e) != head_of(volume) and not move_of(e))
    return [e for e in apart if may_need(context, volume, e) or not _has_noted(e, volume)]


def _has_noted(volume: Volume, other: Volume) -> bool:
    return volume.attachment is not None and other.id in volume.attachment.history.companions


def send_mounts_ahead(context: PlanningContext, volume: Volume, on: Attachment) -> bool:
    """Moves the mounts of a service that has been released after a fault. Returns whether the
    service can follow."""
    if not (on.then and on.history.fault) or _is_later_round(context, on):
        return True
    portable = portable_mounts(context, volume)
    if mounts := [each for each in portable if _can_go(context, volume, each, on.then)]:
        present = context.node_status[on.head].volumes
        if stopping := [each for each in other_services(context, volume) if each.id in present]:
            return not any(_is_recent(context, each, volume) for each in stopping)
        for each in mounts:
            _send(context, volume, each, on.then)
    noted = (each for each in _noted(context, volume) if may_need(context, volume, each))
    return not any(_is_ahead(context, each, on.then, volume) for each in noted)


def _is_later_round(context: PlanningContext, on: Attachment) -> bool:
    """A service that fails everywhere would otherwise interrupt healthy mounts in every round."""
    earlier = (each for each in on.history.attempts if each.head == on.then)
    return any(has_passed(RETRY_PAUSES_S[0], each.time_s, context.wall_s) for each in earlier)


def _can_go(context: PlanningContext, service: Volume, mount: Volume, head: NodeId) -> bool:
    is_open = head == service.moved_from or can_take_over(context, mount, head)
    return is_open and head not in failed_heads(context, mount)


def _is_recent(context: PlanningContext, volume: Volume, waiting: Volume) -> bool:
    on = volume.attachment
    return on is not None and not context.has_waited(waiting.id, STEP_S, on.since_s)


def _is_ahead(context: PlanningContext, mount: Volume, head: NodeId, waiting: Volume) -> bool:
    is_leaving = mount.attachment is not None and mount.attachment.move_target == head
    is_arriving = head_of(mount) == head and is_mounting(context, mount)
    return (is_leaving or is_arriving) and _is_recent(context, mount, waiting)


def _send(context: PlanningContext, service: Volume, mount: Volume, head: NodeId) -> None:
    cause = f"{service.name} may need it"
    mount = with_cause(mount, cause)
    on, own = mount.attachment, service.attachment
    if on is None or own is None:
        return
    if head == service.moved_from:
        keep_on(context, head, mount, cause)
        mount = replace(mount, moved_from=head)
    due_s = context.wall_s + context.policy.attach_timeout_s
    begin_detach(context, mount, replace(on, due_s=due_s, origin=own.origin), then=head)
    message = f"volume {mount.name} moves from {on.head} to {head}: {cause}"
    context.event(Severity.INFO, "volume-moving", mount.id, message)

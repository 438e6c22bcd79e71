"""Derives the home of a service: the head that an administrator has chosen last.

Only a volume that has left its home records it. So every attachment has one without a request, also
after an upgrade or a recovery.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.rules.attachment.companions import counterparts
from vastskyd.manager.rules.attachment.head_choice import can_take_over
from vastskyd.manager.rules.attachment.move_state import move_of
from vastskyd.manager.rules.readiness import group_obstacles
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import head_of, leader_of, with_followers
from vastskyd.manager.state.groups.members import main_of
from vastskyd.manager.state.services import is_stopped
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.model.cluster.maintenance import is_maintained
from vastskyd.model.cluster.records import Attachment, Volume
from vastskyd.model.ids import ANY_HEAD, NodeId
from vastskyd.model.move_history import Home, LastMove, MoveHistory
from vastskyd.model.times import has_passed

# A return has lasted if the service has stayed this long.
PROVEN_S = 86_400.0


def _left_home(volume: Volume, history: MoveHistory) -> Home | None:
    """A head that was deleted from the standby heads is no longer meant to run the volume."""
    home, heads = history.home, volume.standby
    is_dropped = home and home.was_listed and heads and {home.head, ANY_HEAD}.isdisjoint(heads)
    return None if is_dropped else home


def has_home(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether this is the main volume of a service."""
    members = with_followers(context.records, volume)
    return any(each.serving for each in members) and not main_of(context.records, volume)


def home_of(context: PlanningContext, volume: Volume) -> NodeId | None:
    """Returns None for a volume that is detached, or has no home."""
    on = volume.user_attachment()
    if on is None or is_stopped(volume) or not has_home(context, volume):
        return None
    home = _left_home(volume, on.history)
    return home.head if home else on.head


def away_volumes(context: PlanningContext) -> Iterator[tuple[Volume, NodeId]]:
    """Yields the main volume of each service that is not on its home, and that home."""
    for volume in map(context.records.volumes.__getitem__, context.records.indexes.away):
        if (home := home_of(context, volume)) and home != head_of(volume):
            yield volume, home


def history_after_move(
    context: PlanningContext, volume: Volume, old: Attachment, head: NodeId
) -> MoveHistory:
    """Returns the history for the volume's next attachment, which is on another `head`."""
    history, main = old.history, leader_of(context.records, volume)
    cause = f"it follows {main.name}" if main else history.cause or f"{old.head} was unavailable"
    move = LastMove(source=old.head, epoch=volume.next_epoch, cause=cause, time_s=context.wall_s)
    home = _left_home(volume, history) or Home(head=old.head, was_listed=old.head in volume.standby)
    is_away = home.head != head and has_home(context, volume)
    chosen = history.chosen if history.chosen == head else None
    failbacks = 0 if _has_proven_home(context, old) else history.failbacks
    return replace(
        history, last_move=move, home=home if is_away else None, chosen=chosen, failbacks=failbacks
    )


def _has_proven_home(context: PlanningContext, old: Attachment) -> bool:
    """Returns whether a volume leaves its home after a long stay, or for a planned maintenance."""
    history, node = old.history, context.records.nodes.get(old.head)
    if history.home or history.last_move is None or history.fault:
        return False
    is_planned = node is not None and is_maintained(node.maintenance)
    return is_planned or has_passed(PROVEN_S, history.last_move.time_s, context.wall_s)


def history_after_arrival(on: Attachment) -> MoveHistory:
    """An administrator's choice counts only now, so that a move that fails changes no home."""
    return with_new_home(on.history) if on.history.chosen == on.head else on.history


def with_new_home(history: MoveHistory) -> MoveHistory:
    """Returns the history of a volume whose present head becomes its home."""
    return replace(history, home=None, chosen=None, failbacks=0)


def replace_home(context: PlanningContext, old: NodeId, new: NodeId | None) -> None:
    """Gives volumes whose home leaves the cluster its successor, or else their present head."""
    for volume in [context.records.volumes[each] for each in context.records.indexes.away]:
        on = volume.attachment
        if on and on.history.home and on.history.home.head == old:
            home = Home(head=new, was_listed=new in volume.standby) if new else None
            history = replace(on.history, home=None if new == on.head else home)
            context.records.update(volume, attachment=replace(on, history=history))


def return_obstacle(context: PlanningContext, volume: Volume) -> str:
    """Returns why a service that is away cannot move to its home now; otherwise empty."""
    home = home_of(context, volume)
    if home is None or home == head_of(volume):
        return ""
    if volume.serving and volume.serving.paused:
        return "it is paused"
    node, status = context.records.nodes.get(home), context.node_status[home]
    if node is None or not (status.online and status.fresh):
        return f"{home} is offline"
    if node.maintenance:
        return f"{home} is in maintenance"
    if obstacles := group_obstacles(context, volume, home):
        return obstacles[0].message
    if not can_take_over(context, volume, home):
        return f"{home} cannot run it"
    if others := counterparts(context, volume):  # a unit would start without its mount
        names = list_names(each.name for each in others)
        return f"it may have to stay with {names}; declare that with `volume set --follow`"
    return ""


def home_notes(context: PlanningContext) -> Iterator[str]:
    """Names the services that are away from a home that is online."""
    names = []
    for volume, home in away_volumes(context):
        node = context.records.nodes.get(home)
        if node is None or node.maintenance or move_of(volume):
            continue
        if context.node_status[node.id].online:
            names.append(volume.name)
    if names:
        yield (
            f"services away from their home: {list_names(sorted(names))};"
            " `vastskyctl volume list --served` says why, and `vastskyctl volume move --home`"
            " returns them"
        )

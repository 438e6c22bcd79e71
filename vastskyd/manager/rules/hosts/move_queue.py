"""Orders the moves of the volumes that leave a host in maintenance.

Simultaneous moves slow each other down, so shares and object stores move one at a time. The other
volumes follow together, because one application may need several of them.
"""

from collections import defaultdict
from collections.abc import Iterator

from vastskyd.manager.rules.attachment.hand_over_checks import hand_over_obstacle, quorum_obstacle
from vastskyd.manager.rules.attachment.head_choice import has_standby
from vastskyd.manager.rules.attachment.move_state import Move, MovePhase, move_of
from vastskyd.manager.state.absences import waiting_for_disks
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import leader_of, led_followers
from vastskyd.manager.state.leg_status import (
    is_attached,
    leg_statuses,
    reachable,
    required_segments,
)
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.manager.state.waits import Lack, Obstacle
from vastskyd.model.cluster.disks import SERVING
from vastskyd.model.cluster.maintenance import Maintenance, is_departing
from vastskyd.model.cluster.records import AttachmentState, Node, Volume
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.quorum import recovery_set, spare_legs
from vastskyd.model.state.reported_state import LegCondition
from vastskyd.model.times import has_passed

# A service that stays in one state for longer no longer delays the other volumes.
TURN_S = 45.0


def queued_volumes(context: PlanningContext, node: Node, plan: Maintenance) -> list[Volume]:
    """Returns the volumes that can leave the host, and have not begun to."""
    ids = sorted(context.records.indexes.attached_on.get(node.id, ()))
    return [
        volume
        for volume in map(context.records.volumes.__getitem__, ids)
        if (on := volume.attachment) and on.state is AttachmentState.ATTACHED and not on.mending
        if not (volume.shared and (volume.move_to or plan.shutting_down))
        if not leader_of(context.records, volume)
        if volume.id not in plan.stays and has_standby(context, volume)
    ]


def due_volumes(context: PlanningContext, node: Node, plan: Maintenance) -> list[Volume]:
    """Returns the volumes that move now. In a shutdown, systemd stops all services at once."""
    queued = queued_volumes(context, node, plan)
    if not queued or _is_urgent(plan):
        return queued
    queued = [each for each in queued if not _is_arriving(each)]  # a start is not interrupted
    blocked = {_service_of(each) for each in queued if _move_obstacle(context, each, plan)}
    queued = [each for each in queued if each.shared or _service_of(each) not in blocked]
    moving = [
        volume
        for volume, move in moves_of(context, node)
        if move.source == node.id and move.phase in (MovePhase.LEAVING, MovePhase.ARRIVING)
        if (on := volume.attachment) and not has_passed(TURN_S, on.since_s, context.wall_s)
    ]
    turn = next(filter(None, map(_service_of, (*moving, *queued))), None)
    return [volume for volume in queued if _service_of(volume) == turn]


def _is_urgent(plan: Maintenance) -> bool:
    return plan.shutting_down or plan.forced or is_departing(plan)


def _move_obstacle(context: PlanningContext, volume: Volume, plan: Maintenance) -> str:
    """Returns why the next head could not attach a volume that still works where it is.
    The hand-over of a shared volume has its own checks."""
    if volume.shared or _is_urgent(plan) or not (why := quorum_obstacle(context, volume)):
        return ""
    members = volume, *led_followers(context.records, volume)
    if any(_has_lost_its_legs(context, each) for each in members):
        return ""
    segments = (segment for each in members for segment in required_segments(each))
    legs = [extent for each in segments for extent in recovery_set(each)]
    return "; ".join(filter(None, (why, waiting_for_disks(context, legs))))


def _has_lost_its_legs(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the current head lacks legs too. An idle one does not notice a lost disk."""
    statuses = leg_statuses(context, volume)

    def may_work(extent: ExtentId) -> bool:
        if extent in statuses and statuses[extent].condition is not LegCondition.ACTIVE:
            return reachable(context, extent)
        return (disk := context.records.disk_of(extent)) is not None and disk.state in SERVING

    segments = required_segments(volume)
    return any(spare_legs(each, sum(map(may_work, each.in_sync()))) < 0 for each in segments)


def _is_arriving(volume: Volume) -> bool:
    return (move := move_of(volume)) is not None and move.phase is MovePhase.ARRIVING


def _service_of(volume: Volume) -> VolumeId | None:
    """Returns the same id for all volumes of a share or an object store; None for others."""
    serving = volume.serving
    if serving and serving.store:
        return serving.store.store
    return volume.id if serving and serving.share else None


def moves_of(context: PlanningContext, node: Node) -> Iterator[tuple[Volume, Move]]:
    """Yields the moves that involve the host, including those that this pass has deferred. That
    of a main volume stands for its followers."""
    for volume in context.records.volumes.values():
        on = volume.attachment
        move = None if leader_of(context.records, volume) else move_of(volume)
        if on and move and node.id in (move.source, move.target, on.head):
            yield volume, move


def awaited_moves(context: PlanningContext, node: Node, plan: Maintenance) -> Iterator[str]:
    """Yields the moves for which the host must stay on. A new head may need its legs, and a volume
    may have to return."""
    moving, starting = defaultdict[NodeId, list[str]](list), defaultdict[NodeId, list[str]](list)
    requested: list[tuple[Volume, NodeId]] = []
    for volume, (_, target, phase, planned) in moves_of(context, node):
        if (
            phase is MovePhase.ARRIVING
            and is_attached(volume)
            and not planned
            and target != node.id
        ):
            continue
        if phase is MovePhase.REQUESTED and target != node.id:
            requested.append((volume, target))
        elif phase is MovePhase.LEAVING or (phase is MovePhase.ARRIVING and volume.shared):
            moving[target].append(volume.name)
        elif phase is MovePhase.ARRIVING and not (plan.forced or plan.shutting_down):
            starting[target].append(volume.name)
    yield from _describe_hand_overs(context, requested)
    for target, names in sorted(moving.items()):
        yield Obstacle(f"{_subject(names, 'is', 'are')} moving to {target}")
    for target, names in sorted(starting.items()):
        yield Obstacle(f"waiting for {list_names(names)} to start on {target}")
    yield from _describe_queue(context, node, plan)


def _subject(names: list[str], singular: str, plural: str) -> str:
    return f"volumes {list_names(names)} {plural}" if names[1:] else f"volume {names[0]} {singular}"


def _describe_hand_overs(
    context: PlanningContext, requested: list[tuple[Volume, NodeId]]
) -> Iterator[str]:
    names = defaultdict[tuple[NodeId, str], list[str]](list)
    for volume, target in requested:
        names[target, hand_over_obstacle(context, volume, target)].append(volume.name)
    for (target, why), waiting in sorted(names.items()):
        yield Lack(f"{_subject(waiting, 'waits', 'wait')} to move to {target}{why and ': '}{why}")


def _describe_queue(context: PlanningContext, node: Node, plan: Maintenance) -> Iterator[str]:
    """Names only the first obstacle, since one absent host can block a hundred volumes."""
    queued = queued_volumes(context, node, plan)
    if blocked := next((each for each in queued if _move_obstacle(context, each, plan)), None):
        why = _move_obstacle(context, blocked, plan)
        yield Lack(f"volume {blocked.name} waits to move: {why}")
    if others := [each.name for each in queued if each is not blocked]:
        yield f"next to move: {list_names(others)}"

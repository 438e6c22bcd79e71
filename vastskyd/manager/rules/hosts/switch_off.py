"""Decides whether a host in maintenance can be switched off, and describes the consequences."""

import math
from collections.abc import Iterable, Iterator

import msgspec

from vastskyd.manager.rules.attachment.head_choice import can_take_over, takes_any_head
from vastskyd.manager.rules.hosts.managers import managers_of
from vastskyd.manager.rules.hosts.move_queue import awaited_moves, moves_of
from vastskyd.manager.rules.legs.layout_changes import lacks_space_for_change
from vastskyd.manager.rules.legs.migration import (
    host_shortages,
    move_obstacles,
    volumes_without_space,
)
from vastskyd.manager.rules.legs.redundancy import rebuild_bytes
from vastskyd.manager.rules.legs.transport_changes import is_leaving_loopback, is_switching
from vastskyd.manager.state.absences import (
    absent_nodes,
    describe_absences,
    is_released,
    maintenance_left_s,
    stopped_nodes,
    waiting_for_disks,
    waiting_for_nodes,
    wiping_note,
)
from vastskyd.manager.state.alignment import copy_obstacle
from vastskyd.manager.state.caches import is_cached
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import awaited_hosts
from vastskyd.manager.state.groups.heads import head_of
from vastskyd.manager.state.kept_legs import last_copy_note
from vastskyd.manager.state.leg_status import is_attached, leg_statuses, reachable
from vastskyd.manager.state.lost_legs import lost_legs_hint
from vastskyd.manager.state.managers.pair import copy_condition
from vastskyd.manager.state.space.geometry import count_domains
from vastskyd.manager.state.space.reserve import evacuation_shortage
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.manager.state.uses import use_on
from vastskyd.manager.state.waits import Lack, Obstacle, Outage, Waiting, joined
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.maintenance import Maintenance
from vastskyd.model.cluster.pairs import TAKE_OVER
from vastskyd.model.cluster.records import (
    Leg,
    LegState,
    Node,
    Role,
    Segment,
    Volume,
)
from vastskyd.model.cluster.transitions import HEAD_HAS_VOLUME
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.pair_report import CopyCondition
from vastskyd.model.state.quorum import spare_legs, write_quorum
from vastskyd.model.state.reported_state import LegCondition
from vastskyd.model.times import format_duration
from vastskyd.model.units import format_size

_COMPLETE = (LegState.IN_SYNC, LegState.JOINING)


def legs_of(context: PlanningContext, node: Node) -> Iterator[tuple[Volume, Segment, Leg]]:
    for disk in context.records.disks_of(node.id):
        yield from context.records.legs_on(disk.id)


def _needed_legs(context: PlanningContext, node: Node) -> Iterator[tuple[Volume, Segment, Leg]]:
    """Yields the complete legs on the node, including those of clones in its volumes' pools, and
    new legs with parity that are being filled: they may take over at any time."""
    for disk in (*context.records.disks_of(node.id), *context.records.pools_on(node.id)):
        for volume, segment, leg in context.records.legs_on(disk.id):
            change = segment.change
            if leg.state in _COMPLETE or (change and change.parity and leg in change.legs):
                yield volume, segment, leg


def attached_to(context: PlanningContext, node: Node) -> list[Volume]:
    found = context.records.indexes.attached_on.get(node.id, frozenset[VolumeId]())
    return [context.records.volumes[volume] for volume in sorted(found)]


def used_on(context: PlanningContext, node: Node) -> list[Volume]:
    """Returns the shared volumes of which the node is a user."""
    found = sorted(context.records.indexes.used_on.get(node.id, ()))
    return [volume for each in found if use_on(volume := context.records.volumes[each], node.id)]


def is_running(volume: Volume) -> bool:
    return volume.attachment is not None and volume.attachment.state in HEAD_HAS_VOLUME


def remaining_volumes(context: PlanningContext, node: Node, plan: Maintenance) -> dict[str, str]:
    """Returns the names of the volumes that a stop or a replacement has yet to take from live
    hosts. Those that were found in use map to their users."""
    hosts = stopped_nodes(context) if plan.stopped else [node] if plan.replacing else []
    return {
        volume.name: host.maintenance.stays.get(volume.id, "")
        for host in hosts
        if host.maintenance and not context.is_dead(host.id)
        for volume in attached_to(context, host) + ([] if plan.stopped else used_on(context, host))
        if plan.replacing or is_running(volume)
    }


def has_returned_volumes(context: PlanningContext, node: Node) -> bool:
    """Returns whether a volume stays on the node because other heads have failed to run it."""
    stays = node.maintenance.stays if node.maintenance else {}
    kept = (each.attachment for each in attached_to(context, node) if each.id in stays)
    return any(on and on.origin == node.id for on in kept)


def only_copies(context: PlanningContext, node: Node) -> list[str]:
    """Returns the names of the volumes that have all legs of a segment on the node, including
    the legs to which it is being copied."""
    return sorted(
        {
            volume.name
            for volume, segment, _ in legs_of(context, node)
            if all(context.node_of(leg.extent) == node.id for leg in segment.all_legs())
            and not _awaits_copy(context, node, volume, segment)
        }
    )


def overloaded(context: PlanningContext, node: Node) -> list[str]:
    """Returns the names of the volumes that have more legs of a segment on the node than their
    parity can replace, and are not being copied elsewhere."""
    return sorted(
        {
            volume.name
            for volume, segment, _ in legs_of(context, node)
            if segment.parity is not None
            and sum(context.node_of(leg.extent) == node.id for leg in segment.legs)
            > segment.parity.parity_legs
            and not any(each.change for each in volume.segments)
        }
    )


def _awaits_copy(context: PlanningContext, node: Node, volume: Volume, segment: Segment) -> bool:
    """Returns whether the segment lacks a copy that the volume's other segments have elsewhere, as
    after its pool grew while a host was unavailable. Maintenance waits for that copy."""
    hosts = (context.node_of(leg.extent) for each in volume.segments for leg in each.legs)
    return len(segment.legs) < volume.copies_of(segment) and any(host != node.id for host in hosts)


def obstacles(context: PlanningContext, node: Node, plan: Maintenance) -> Iterator[str]:
    """Yields the reasons why the node cannot be switched off yet."""
    if awaited := awaited_hosts(context):
        yield Waiting(f"waiting for {list_names(awaited)} to report")
    if not all((left := remaining_volumes(context, node, plan)).values()):
        names = list_names(f"{name} (in use)" if why else name for name, why in left.items())
        moving = Obstacle(f"moving {names}, once a head is available")
        yield Waiting(f"detaching {names}") if plan.stopped else moving
    if plan.stopped:
        return
    if plan.manager and node.id in managers_of(context.records.the_cluster()):
        yield waiting_for_nodes(context, context.records.nodes) or "moving the manager role"
    yield from awaited_moves(context, node, plan)
    if plan.empty:
        yield from _remaining_data(context, node)
    if plan.replacing:
        yield from _first_volume_without_legs(context, node)
        yield from _last_copies(context, node)
    yield from _reconnecting_legs(context, node, plan)
    if plan.forced:
        return
    yield from _missing_copies(context, node, plan)
    cluster = context.records.the_cluster()
    involved = (*managers_of(cluster), *cluster.new_managers, *cluster.abandoned_managers)
    if cluster.new_managers and node.id in involved:
        yield Waiting("waiting for the change of managers to end")
        if unreachable := waiting_for_nodes(context, cluster.new_managers):
            yield Lack(f"that change is {unreachable}")
    elif missing := _missing_managers(context, node):
        down = [other for other in missing if context.node_status[other].is_member_down]
        why = "whose etcd member is down" if down else "which is unreachable or in maintenance"
        yield Lack(
            f"waiting for manager {', '.join(down or missing)}, {why}:"
            f" without {node.id} the managers would have no majority"
        )


def _first_volume_without_legs(context: PlanningContext, node: Node) -> Iterator[str]:
    """A volume leaves its head only after that has attached it."""
    for volume in attached_to(context, node):
        on = volume.user_attachment()
        if on and not is_attached(volume) and (hint := lost_legs_hint(context, volume, on)):
            yield Lack(f"volume {volume.name} cannot be attached: {hint}")
            return


def _last_copies(context: PlanningContext, node: Node) -> list[str]:
    """Names the node's first disk that may keep the last copy of a block."""
    notes = (last_copy_note(context, disk) for disk in context.records.disks_of(node.id))
    return [note for note in notes if note][:1]


def _reconnecting_legs(context: PlanningContext, node: Node, plan: Maintenance) -> Iterator[str]:
    """Yields a reason to wait while legs need the only manager to change their transport. If
    forced, the wait has a time limit."""
    if managers_of(context.records.the_cluster()) != (node.id,):
        return
    jobs = context.running_jobs(JobKind.MAINTAIN, subject=node.id) if plan.forced else []
    if any(context.job_waited_s(job, "legs") >= context.policy.attach_timeout_s for job in jobs):
        return
    if names := [
        volume.name
        for volume in context.records.volumes.values()
        if is_switching(context, volume) or is_leaving_loopback(context, volume)
    ]:
        yield Waiting(f"waiting for the legs of {list_names(names)} to reconnect")


def stuck_data(context: PlanningContext, node: Node) -> list[str]:
    """Returns the reasons why not all legs of a node that is being emptied can move."""
    obstacles = (each for each in _remaining_data(context, node) if isinstance(each, Obstacle))
    found = [str(each) for each in obstacles if not isinstance(each, Outage)]
    return found or list(filter(None, [evacuation_shortage(context, legs_of(context, node))]))


def _remaining_data(context: PlanningContext, node: Node) -> Iterator[str]:
    legs = list(legs_of(context, node))
    stuck = {v.name for v in volumes_without_space(context, *context.records.disks_of(node.id))}
    stuck |= {
        volume.name
        for volume, segment, _ in legs
        if is_unmirrored(volume, segment)
        and lacks_space_for_change(context, volume, to_copy(volume, segment))
    }
    moving = {volume.name for volume, _, _ in legs} - stuck
    if stuck and not count_domains(context, 1, now=False):
        yield Lack(f"no other host has disks for {list_names(stuck)}; enrol disks on another host")
        return
    too_many = {n for n in {v.copies for v, _, _ in legs} if _needs_every_host(context, n)}
    if wide := stuck & {volume.name for volume, _, _ in legs if volume.copies in too_many}:
        stuck -= wide
        yield Lack(
            f"no other host can take the legs of {list_names(wide)}, since all hosts with disks are"
            " needed; enrol disks on another host, or reduce the number of copies or legs"
        )
    absent = [each for each in absent_nodes(context) if each != node.id] if stuck else []
    cause = f" while {describe_absences(context, absent)}" if absent else ""
    for shortage, names in host_shortages(context, [e for e in legs if e[0].name in stuck]).items():
        stuck -= names
        yield Lack(f"{shortage} for {list_names(names)}{cause}")
    if stuck:
        advice = wiping_note(context) + (cause or "; enrol disks or delete volumes")
        yield Lack(f"no other host has space for {list_names(stuck)}{advice}")
    copied = (v for v, s, _ in legs if s.parity or is_unmirrored(v, s))
    yield from sorted({Lack(copy_obstacle(context, volume)) for volume in copied} - {""})
    if moving:
        yield f"moving the legs of {list_names(moving)} to other hosts"
        yield from move_obstacles(context, legs)


def _needs_every_host(context: PlanningContext, legs: int) -> bool:
    """Returns whether there are more legs than hosts that are not being emptied."""
    return legs > count_domains(context, legs, now=False)


def is_unmirrored(volume: Volume, segment: Segment) -> bool:
    """Returns whether the segment cannot take an additional leg, and is not being copied."""
    return segment.change is None and not LAYOUTS[volume.layout_of(segment)].redundant


def to_copy(volume: Volume, segment: Segment) -> Segment:
    """Returns the segment marked for a layout change, which copies it to new legs even if the
    layout stays the same."""
    return msgspec.structs.replace(segment, layout=volume.layout_of(segment))


def move_single_copies(
    context: PlanningContext, legs: Iterable[tuple[Volume, Segment, Leg]]
) -> None:
    """Starts copying the unmirrored ones of these segments elsewhere, one of a volume at a time.
    legs/migration.py moves the legs of mirrored segments."""
    for volume_id, segment in [(v.id, s) for v, s, _ in legs if is_unmirrored(v, s)]:
        volume = context.records.volumes[volume_id]
        is_idle = not any(each.layout or each.change for each in volume.segments)
        if is_idle and segment in volume.segments and not volume.lost_ranges:
            marked = to_copy(volume, segment)
            if not lacks_space_for_change(context, volume, marked):
                context.put_segment(volume, marked)


def _missing_copies(context: PlanningContext, node: Node, plan: Maintenance) -> Iterator[str]:
    released = _other_released(context, node)
    moving = set(only_copies(context, node) if plan.empty else ())
    exposed = [
        (volume.name, segment)
        for volume, segment, _ in _needed_legs(context, node)
        if volume.name not in moving
        and not _has_other_copy(context, node, volume, segment, released)
    ]
    if rebuilt := {v.name for v, s, _ in _needed_legs(context, node) if _is_rebuilding(context, s)}:
        yield Waiting(f"waiting for the rebuild of {list_names(rebuilt)} to end")
        exposed = [each for each in exposed if each[0] not in rebuilt]
    if not exposed:
        return
    if released:
        names = list_names({name for name, _ in exposed})
        yield Lack(
            f"a host in maintenance ({', '.join(sorted(released))}) has legs of {names}, too"
        )
        return
    lacks = []
    if mirrored := {name for name, segment in exposed if segment.parity is None}:
        lacks.append(f"no other complete copy of {list_names(mirrored)} is reachable yet")
    if striped := {name for name, segment in exposed if segment.parity is not None}:
        lacks.append(f"too few other legs of {list_names(striped)} are in sync and reachable")
    extents = [leg.extent for _, segment in exposed for leg in segment.all_legs()]
    cause = waiting_for_disks(context, extents)
    if not cause and any(e.damaged for e in map(context.records.extents.get, extents) if e):
        cause = Lack("a leg lacks blocks after bad sectors, and needs space for its move")
    yield joined(Waiting(", and ".join(lacks)), cause and ": ", cause)


def _has_other_copy(
    context: PlanningContext, node: Node, volume: Volume, segment: Segment, released: set[NodeId]
) -> bool:
    """Returns whether other hosts have all of its data, and no released host has a leg."""
    if not released.isdisjoint(context.node_of(leg.extent) for leg in segment.all_legs()):
        return False
    return _spare_legs_without(context, node, volume, segment) >= 0


def _spare_legs_without(
    context: PlanningContext, node: Node, volume: Volume, segment: Segment
) -> int:
    others = (e for e in _complete_legs(context, volume, segment) if context.node_of(e) != node.id)
    return spare_legs(segment, sum(reachable(context, extent) for extent in others))


def _complete_legs(
    context: PlanningContext, volume: Volume, segment: Segment
) -> Iterable[ExtentId]:
    """Returns the in-sync legs. A head drops a leg with parity before the manager knows, so those
    count only if the head uses them, or has detached the volume cleanly."""
    if segment.parity is None or not segment.initialised:
        extents = context.records.extents
        return (e for e in segment.in_sync() if not (e in extents and extents[e].damaged))
    if volume.attachment is None:
        return () if volume.unclean else segment.in_sync()
    statuses = leg_statuses(context, volume).values()
    used = {
        each.extent for each in statuses if each.condition is LegCondition.ACTIVE and not each.away
    }
    return used.intersection(segment.in_sync())


def _is_rebuilding(context: PlanningContext, segment: Segment) -> bool:
    """Returns whether a leg with parity is being rebuilt, or is about to be. That takes long, so
    hosts that reboot in turn would use up the redundancy of raid6."""
    stale = segment.in_state(LegState.BEHIND, LegState.REBUILDING, LegState.JOINING)
    return segment.parity is not None and any(reachable(context, extent) for extent in stale)


def _other_released(context: PlanningContext, node: Node) -> set[NodeId]:
    others = (other for other in context.records.nodes.values() if other.id != node.id)
    return {other.id for other in others if is_released(context, other)}


def _missing_managers(context: PlanningContext, node: Node) -> list[NodeId]:
    """Returns the other managers that are unavailable, if the rest are no majority without the
    node. During a change of managers, both the old and the new set need a majority."""
    cluster, released = context.records.the_cluster(), _other_released(context, node)
    for managers in (cluster.managers, cluster.new_managers):
        missing = [
            other
            for other in managers
            if other != node.id
            and (other in released or not context.node_status[other].counts_as_manager)
        ]
        if missing and node.id in managers and 2 * (len(missing) + 1) > len(managers):
            return missing
    return []


def ready_message(context: PlanningContext, node: Node, plan: Maintenance) -> str:
    """Reports that the node can be switched off, and what stops working then."""
    # Rounded up, so that an immediate answer repeats the requested duration.
    left = format_duration(math.ceil(maintenance_left_s(context, node.id, plan) / 60) * 60)
    message = f"{node.id} can be switched off; for {left} its legs are not rebuilt elsewhere"
    return ". ".join((message, *_consequences(context, node, plan)))


def _consequences(context: PlanningContext, node: Node, plan: Maintenance) -> Iterator[str]:
    own = [volume for volume in attached_to(context, node) if volume.user_attachment()]
    causes = {each.name: plan.stays.get(each.id) or _standby_note(context, each) for each in own}
    explained = [f"{name} ({why})" for name, why in causes.items() if why]
    others = [name for name, why in causes.items() if not why]
    others += [
        f"{volume.name} (through {volume.attachment.head})"
        for volume in used_on(context, node)
        if volume.attachment and volume.attachment.head != node.id
    ]
    if explained or others:
        lists = filter(None, (list_names(explained), list_names(others)))
        yield f"Still attached there: {', '.join(lists)}"
    for head, names in sorted(_moved_away(context, node.id, plan.began_s).items()):
        yield f"Moved to {head}: {list_names(sorted(names))}"
    if kept := [each.name for each in attached_to(context, node) if each.id in plan.stays]:
        step = "close it" if len(kept) == 1 else "close them"
        if has_returned_volumes(context, node):
            step = "remove the cause"
        yield f"To move {list_names(kept)}, {step} and repeat this command"
    if arriving := [each.name for each, move in moves_of(context, node) if move.target != node.id]:
        yield f"Not yet running on the new head: {list_names(arriving)}"
    if lost := unavailable_without(context, node):
        yield f"While it is off, {list_names(lost)} {'is' if len(lost) == 1 else 'are'} unavailable"
    yield from _rebuild_cost(context, node)
    if plan.empty:
        yield from (f"Disk {note}" for note in _last_copies(context, node))
    yield from _effects_on_managers(context, node, lost)


def _moved_away(context: PlanningContext, node: NodeId, since_s: float) -> dict[NodeId, list[str]]:
    """Returns the names of the volumes that have left the host since that time, by new head."""
    found: dict[NodeId, list[str]] = {}
    for volume in context.records.volumes.values():
        on = volume.user_attachment()
        move = on.history.last_move if on else None
        if on and move and move.source == node and move.time_s >= since_s:
            found.setdefault(on.head, []).append(volume.name)
    return found


def _standby_note(context: PlanningContext, volume: Volume) -> str:
    """Names the standby heads that cannot take the volume, whatever has happened to its move."""
    nodes = context.records.nodes
    listed = nodes if takes_any_head(context, volume) else filter(nodes.get, volume.standby)
    unable: dict[str, list[NodeId]] = {}
    for head in listed:
        if head == head_of(volume) or Role.HEAD not in nodes[head].roles:
            continue
        if not context.node_status[head].online:
            unable.setdefault("unreachable", []).append(head)
        elif not can_take_over(context, volume, head):
            state = "in maintenance" if nodes[head].maintenance else "not ready"
            unable.setdefault(state, []).append(head)
    return "; ".join(f"standby head {list_names(heads)} {state}" for state, heads in unable.items())


def _effects_on_managers(context: PlanningContext, node: Node, lost: set[str]) -> Iterator[str]:
    cluster = context.records.the_cluster()
    standby = cluster.standby_manager
    if node.id == standby:
        yield f"It is the standby manager: while it is off, no host can replace {cluster.manager}"
        if context.records.the_pair().is_fenced:
            yield f"Shut it down cleanly; otherwise {cluster.manager} switches it on again"
        return
    if standby and node.id == cluster.manager:
        if copy_condition(context) is CopyCondition.SYNCHRONIZED:
            yield _hand_over_note(context, standby)
            return
        cause = f"It is the manager, and {standby} lacks a current copy of its records"
    elif not cluster.managers and cluster.manager == node.id:
        cause = "It is the only manager"
    elif _missing_managers(context, node):
        cause = "Without it the managers have no majority"
    else:
        return
    blocked = _blocked_without(context, node) - lost
    effects = "cluster commands and failovers do not work"
    if blocked:  # during a shutdown, it can still tell the heads to drop its legs
        effects += f", and writes to {list_names(blocked)} block unless it is shut down cleanly"
    yield f"{cause}: while it is off, {effects}"


def _hand_over_note(context: PlanningContext, standby: NodeId) -> str:
    note = f"It is the manager: when it is shut down cleanly, {standby} takes over"
    if context.records.the_pair().is_fenced:
        return f"{note}; if you cut its power instead, {standby} switches it on again"
    return f"{note}; if you cut its power instead, run {TAKE_OVER} there"


def _rebuild_cost(context: PlanningContext, node: Node) -> Iterator[str]:
    """Describes the rebuilds after the node's return. An array with a journal has no bitmap."""
    legs = [
        (volume, segment, segment.parity)
        for volume, segment, leg in legs_of(context, node)
        if segment.parity is not None and leg in segment.legs and volume.user_attachment()
    ]
    if not legs:
        return
    written_bytes = sum(rebuild_bytes(segment) for _, segment, _ in legs)
    read_bytes = sum(rebuild_bytes(segment) * parity.data_legs for _, segment, parity in legs)
    cost = (
        f"When it returns, its legs of {list_names(v.name for v, _, _ in legs)} are rebuilt"
        f" in full, which reads {format_size(read_bytes)} and writes {format_size(written_bytes)}"
    )
    bare = {v.name for v, s, _ in legs if _spare_legs_without(context, node, v, s) <= 0}
    has = "has" if len(bare) == 1 else "have"
    yield cost + (f"; until then {list_names(bare)} {has} no redundancy" if bare else "")


def unavailable_without(context: PlanningContext, node: Node) -> set[str]:
    return {
        volume.name
        for volume, segment, _ in _needed_legs(context, node)
        if not _has_other_copy(context, node, volume, segment, set())
    }


def _blocked_without(context: PlanningContext, node: Node) -> set[str]:
    """Returns the volumes on other heads that cannot drop their legs on the node unless a manager
    commits a smaller in-sync set."""
    blocked = set()
    for volume, segment, leg in legs_of(context, node):
        attachment = volume.user_attachment()
        if attachment is None or attachment.head == node.id or leg.state not in _COMPLETE:
            continue
        if needs_manager(context, node, volume, segment):
            blocked.add(volume.name)
    return blocked


def needs_manager(context: PlanningContext, node: Node, volume: Volume, segment: Segment) -> bool:
    in_sync = segment.in_sync()
    left = sum(context.node_of(extent) != node.id for extent in in_sync)
    return (
        left < write_quorum(len(in_sync), segment.parity)
        or not LAYOUTS[volume.layout_of(segment)].drops_legs
        or is_cached(volume, segment)
    )

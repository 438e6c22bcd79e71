"""Moves marked legs to the disks that `Leg.moving_to` names. balance.py sets the marks.

A mirror gets an additional leg there, and migration.py drops the marked one once that is in sync.
A segment with parity is copied to new legs, which are on the same disks except for the marked ones.
Such a move is never urgent, so its mark is cleared when a repair or its target gets in the way.
"""

from collections.abc import Iterable

import msgspec

from vastskyd.manager.rules.legs.layout_changes import begin_change, drop_change
from vastskyd.manager.rules.legs.migration import all_legs_active, place_farther_apart
from vastskyd.manager.rules.legs.redundancy import add_leg, is_gone, remove_leg
from vastskyd.manager.state.absences import absent_nodes, describe_absences, is_down
from vastskyd.manager.state.alignment import copy_obstacle
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.kept_legs import has_lost_data
from vastskyd.manager.state.leg_status import is_attached, needs_migration
from vastskyd.manager.state.space.leg_placement import can_hold
from vastskyd.manager.state.space.marks import (
    Targets,
    copied_legs,
    keeps_spread,
    moving_segments,
    new_legs,
    take_each,
    targets_of,
)
from vastskyd.manager.state.space.new_segments import with_journals
from vastskyd.manager.state.space.placement import FreeSpace, PlacedExtent, PlacedSegment
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import (
    AttachmentState,
    Leg,
    LegState,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.ids import ExtentId, NodeId

ATTEMPTS_MAX = 3

_CURRENT = (LegState.IN_SYNC, LegState.JOINING)


def follow_marks(context: PlanningContext) -> None:
    """Begins the moves of marked legs, and abandons those that cannot continue."""
    for known, each in list(moving_segments(context.volumes())):
        volume = context.records.volumes[known.id]
        segment = next((s for s in volume.active_segments() if s.index == each.index), None)
        if segment is None or not targets_of(segment):
            continue
        if new := new_legs(context, segment):
            _follow(context, volume, segment, new)
        else:
            _begin(context, volume, segment)


def mark(context: PlanningContext, volume: Volume, segment: Segment, targets: Targets) -> None:
    """Marks exactly these legs of the segment."""
    legs = tuple(
        msgspec.structs.replace(leg, moving_to=targets.get(leg.extent)) for leg in segment.legs
    )
    context.put_segment(volume, msgspec.structs.replace(segment, legs=legs))


def abandon(context: PlanningContext, volume: Volume, segment: Segment) -> None:
    """Ends the segment's move, unless its copy is complete. migration.py removes a new leg."""
    new = new_legs(context, segment)
    if any(leg.state in _CURRENT for leg in new):
        return
    if new and segment.parity is not None:
        drop_change(context, volume, segment)
    _unmark(context, volume, segment)


def _unmark(context: PlanningContext, volume: Volume, segment: Segment) -> None:
    volume = context.records.volumes[volume.id]
    mark(context, volume, volume.segment(segment.index), {})


# --- obstacles ----------------------------------------------------------------------------


def why_unmovable(context: PlanningContext, volume: Volume, segment: Segment) -> str:
    """Returns why the segment stays where it is until somebody intervenes, or an empty string."""
    if not LAYOUTS[volume.layout].redundant:
        return "a single copy cannot be moved"
    if segment.undecided_bytes:  # a move could drop the only correct copy
        return "the last scrub found differences that it could not repair"
    if volume.lost_ranges and has_lost_data(context, volume, segment.index):
        return "it has lost blocks, so a moved leg would keep its space"
    if segment.in_doubt and not segment.initialised:
        return "it has not been attached since the database was rebuilt"
    attempts = context.balancing.attempts
    if any(len(attempts.get(leg.extent, ())) >= ATTEMPTS_MAX for leg in segment.legs):
        return f"a move has failed {ATTEMPTS_MAX} times"
    legs = [leg for each in with_journals(volume, [segment]) for leg in each.legs]
    lost = next((leg for leg in legs if _needs_replacement(context, leg)), None)
    if segment.change is None and lost is not None:
        node = context.node_of(lost.extent)
        return f"a leg{f' on {node}' if node else ''} has to be replaced first"
    return copy_obstacle(context, volume) if segment.parity else ""


def _needs_replacement(context: PlanningContext, leg: Leg) -> bool:
    is_lost = leg.state is LegState.FAILED or is_gone(context, leg.extent)
    return is_lost or needs_migration(context, leg.extent)


def why_not_now(context: PlanningContext, volume: Volume, segment: Segment) -> str:
    """Returns what has to end before the segment can move, or an empty string."""
    name, parts = f"volume {volume.name}", with_journals(volume, [segment])
    legs = [leg for each in parts for leg in each.legs]
    if volume.state is not VolumeState.AVAILABLE or volume.restoring or segment in volume.growing:
        return f"{name} is being allocated"
    if segment.change is not None or (segment.layout and not is_journal(segment.index)):
        return f"{name} is being copied to new legs"
    nodes = {node for leg in legs if (node := context.node_of(leg.extent))}
    if absent := [node for node in sorted(nodes) if _is_absent(context, node)]:
        return describe_absences(context, absent)
    if (on := volume.attachment) and (
        on.state is AttachmentState.UNFENCED or is_down(context, on.head)
    ):
        return f"{on.head}, the head of {name}, is unreachable"
    is_complete = all(len(each.legs) == volume.copies_of(each) for each in parts)
    if not is_complete and (absent := absent_nodes(context)):
        return f"{name} lacks legs while {describe_absences(context, absent)}"
    if not is_complete or any(leg.state is not LegState.IN_SYNC for leg in legs):
        return f"the legs of {name} are being rebuilt"
    if any(leg.extent in context.records.indexes.in_work for leg in legs):
        return f"the legs of {name} are being zeroed"
    return ""


def _is_absent(context: PlanningContext, node: NodeId) -> bool:
    """Returns whether the host is in maintenance, or offline for longer than a daemon restart."""
    return context.records.nodes[node].maintenance is not None or is_down(context, node)


def _is_usable(context: PlanningContext, disk: Disk | None) -> bool:
    return (
        disk is not None and disk.state is DiskState.ONLINE and not _is_absent(context, disk.node)
    )


def _usable_targets(context: PlanningContext, volume: Volume, segment: Segment) -> list[Disk]:
    """Returns the disks that the marks name, or none if one cannot take its leg any more."""
    disks = [context.records.disks.get(disk) for disk in targets_of(segment).values()]
    usable = [
        disk
        for disk in disks
        if disk and _is_usable(context, disk) and context.location(disk).is_in(volume.disk_class)
    ]
    return usable if len(usable) == len(disks) else []


# --- beginning ----------------------------------------------------------------------------


def _begin(context: PlanningContext, volume: Volume, segment: Segment) -> None:
    disks = _usable_targets(context, volume, segment)
    if (
        not disks
        or why_unmovable(context, volume, segment)
        or why_not_now(context, volume, segment)
    ):
        _unmark(context, volume, segment)
        return
    if not _is_ready(context, volume, segment, disks):
        return
    placed = _places(context, volume, segment)
    if not placed:
        _unmark(context, volume, segment)
    elif segment.parity is not None:
        journal = volume.segment(segment.parity.journal)
        count = len(segment.legs)
        new_journal = PlacedSegment(journal.length_bytes, tuple(placed[count:]))
        new = PlacedSegment(segment.length_bytes, tuple(placed[:count]), new_journal)
        begin_change(context, volume.id, segment.index, new)
    else:
        _begin_mirror(context, volume, segment, placed[0])


def _is_ready(
    context: PlanningContext, volume: Volume, segment: Segment, targets: list[Disk]
) -> bool:
    """Returns whether the move can begin. Only a head copies data; detached_repair.py finds one."""
    nodes = [context.node_of(leg.extent) for leg in segment.legs] + [disk.node for disk in targets]
    statuses = [context.node_status[node] for node in nodes if node is not None]
    if segment.in_doubt or not all(status.online and status.fresh for status in statuses):
        return False
    if volume.attachment is None:
        return not segment.initialised or segment.parity is not None
    return is_attached(volume) and segment.initialised and all_legs_active(context, volume, segment)


def _places(context: PlanningContext, volume: Volume, segment: Segment) -> list[PlacedExtent]:
    """Returns space for each of `copied_legs`, or none if they no longer fit as planned."""
    records, targets = context.records, targets_of(segment)

    def space_for(leg: Leg) -> FreeSpace:
        disk = leg.moving_to or records.extents[leg.extent].disk
        return context.space_on(records.disks[disk])

    legs = copied_legs(volume, segment, targets)
    placed = take_each((space_for(leg), records.extents[leg.extent].length_bytes) for leg in legs)
    before = context.locations(leg.extent for leg in segment.legs)
    is_allowed = keeps_spread(before, [space_for(leg).location for leg in segment.legs]) and all(
        can_hold(context, space_for(leg), volume) for leg in legs if leg.moving_to
    )
    return placed if is_allowed and len(placed) == len(legs) else []


def _begin_mirror(
    context: PlanningContext, volume: Volume, segment: Segment, placed: PlacedExtent
) -> None:
    (leaving,) = targets_of(segment)
    disks = context.records.disks
    source, target = disks[context.records.extents[leaving].disk], disks[placed.disk]
    text = f"its leg on {disk_name(source)} moves to {disk_name(target)}"
    unwritten = None if segment.initialised else leaving
    add_leg(context, volume, segment, placed, event="leg-moving", text=text, replaces=unwritten)


# --- following ----------------------------------------------------------------------------


def _follow(
    context: PlanningContext, volume: Volume, segment: Segment, new: tuple[Leg, ...]
) -> None:
    _count_attempt(context, targets_of(segment), new[0])
    is_mirror = segment.parity is None
    is_additional = len(segment.legs) > volume.copies_of(segment)
    if is_mirror and is_additional and _delays_repair(context, segment, new[0]):
        remove_leg(context, volume, segment.index, new[0].extent)
        _unmark(context, volume, segment)
    elif not _usable_targets(context, volume, segment) or not all(
        _is_usable(context, context.records.disk_of(leg.extent)) for leg in new
    ):
        abandon(context, volume, segment)
    elif is_mirror and not is_additional and len(segment.in_sync()) == len(segment.legs):
        # The new leg took the place of a lost one, and may share a host with the marked one.
        placed = place_farther_apart(context, volume, segment, context.free_spaces())
        targets = {} if placed is None else dict.fromkeys(targets_of(segment), placed.disk)
        mark(context, volume, segment, targets)


def _delays_repair(context: PlanningContext, segment: Segment, new: Leg) -> bool:
    """Returns whether a leg that should stay is in trouble, and the unfinished new leg is no
    substitute for it, because it is on the same host as the marked one."""
    staying = [leg for leg in segment.legs if leg is not new and not leg.moving_to]
    healthy = [leg.extent for leg in staying if _is_healthy(context, leg)]
    leaving = [leg for leg in segment.legs if leg.moving_to and _is_healthy(context, leg)]
    if new.state in _CURRENT or len(healthy) == len(staying) or not leaving:
        return False
    return context.node_of(new.extent) == context.node_of(leaving[0].extent)


def _is_healthy(context: PlanningContext, leg: Leg) -> bool:
    return leg.state in _CURRENT and _is_usable(context, context.records.disk_of(leg.extent))


def _count_attempt(context: PlanningContext, leaving: Iterable[ExtentId], new: Leg) -> None:
    """Records the new leg as an attempt, so that a move that always fails is given up."""
    attempts = context.balancing.attempts
    for extent in leaving:
        attempts.setdefault(extent, {}).setdefault(new.extent, context.monotonic_s)

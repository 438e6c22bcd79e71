"""Converts segments to the layout of their volume, and with parity to its number of legs.

Each layout stores different metadata on its legs, so the head copies the segment online to new
legs. A single commit then switches the segment to them. Before the commit, all writes also go to
the former legs, and only those count. After it, the former legs still receive all writes until the
disks of the new legs have recorded the commit. So if the manager's database is lost, the legs that
the disks list have all data.

A volume converts one segment at a time, and so needs space for one extra segment. New legs with
parity have their own journal, which is placed and released with them.
"""

import msgspec

from vastskyd.manager.rules.legs.copy_budget import CopyBudget, disks_of
from vastskyd.manager.rules.legs.redundancy import end_rebuilds, is_gone, note_dropout
from vastskyd.manager.state.alignment import copy_obstacle
from vastskyd.manager.state.clones import is_on_source
from vastskyd.manager.state.context import PlanningContext, disk_name, placement_policy
from vastskyd.manager.state.kept_legs import keep_last_copies
from vastskyd.manager.state.leg_status import needs_migration, recorded_legs, volume_status
from vastskyd.manager.state.space.fewer_copies import fewest_copies, find_reduction, is_absent
from vastskyd.manager.state.space.geometry import with_own_layout
from vastskyd.manager.state.space.leg_placement import class_choices, place_matching_leg
from vastskyd.manager.state.space.new_segments import (
    new_segment,
    policy_for,
    release_legs,
    suitable,
)
from vastskyd.manager.state.space.placement import (
    PlacedExtent,
    PlacedSegment,
    describe_legs,
    place_segment,
    separation,
)
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.layouts import SINGLE_COPY
from vastskyd.model.cluster.records import (
    AttachmentState,
    LayoutChange,
    Leg,
    LegState,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.reported_state import LegCondition, SegmentStatus


def state_of(change: LayoutChange) -> LegState:
    return change.legs[0].state


def is_copied(segment: Segment) -> bool:
    """Returns whether the segment is being copied to legs of another layout, or is about to be."""
    return segment.change is not None and state_of(segment.change) is not LegState.BEHIND


# --- following the head's reports ---------------------------------------------------------


def follow_layout_changes(context: PlanningContext) -> None:
    """Advances each layout change by one state, if the head's report allows."""
    for volume in context.volumes():
        for segment in volume.segments:
            if segment.change is not None and is_copied(segment):
                _follow(context, volume.id, segment, segment.change)


def _follow(
    context: PlanningContext, volume_id: VolumeId, segment: Segment, change: LayoutChange
) -> None:
    volume = context.records.volumes[volume_id]
    reported = _reported(context, volume, segment)
    if reported is None:
        return
    if broken := [leg.extent for leg in reported.change if leg.broken]:
        note_dropout(context, volume, segment, broken[0])
        drop_change(context, volume, segment)
        return
    active = {leg.extent for leg in reported.change if leg.condition is LegCondition.ACTIVE}
    complete = active.issuperset(leg.extent for leg in change.legs)
    if complete and state_of(change) is LegState.JOINING:
        new = {leg.extent for leg in change.legs}
        if recorded_legs(context, segment) >= new and _has_sound_journal(context, volume, change):
            _take_over(context, volume, segment, change)
    elif complete is not (state_of(change) is LegState.JOINING):
        after = LegState.JOINING if complete else LegState.REBUILDING
        revised = msgspec.structs.replace(segment, revision=segment.revision + 1)
        _put_change(context, volume, revised, _in_state(context, change, after))


def _journal_of(volume: Volume, change: LayoutChange) -> Segment | None:
    return None if change.parity is None else volume.segment(change.parity.journal)


def _has_sound_journal(context: PlanningContext, volume: Volume, change: LayoutChange) -> bool:
    """Returns whether all copies of the new legs' journal, if any, work and are recorded on their
    disks. The array cannot be assembled again without its journal."""
    journal = _journal_of(volume, change)
    if journal is None:
        return True
    reported = _reported(context, volume, journal)
    legs = () if reported is None else reported.legs
    active = {leg.extent for leg in legs if leg.condition is LegCondition.ACTIVE and not leg.away}
    proven = active & recorded_legs(context, journal) & set(journal.in_sync())
    return journal.initialised and len(proven) >= journal.copies


def _reported(context: PlanningContext, volume: Volume, segment: Segment) -> SegmentStatus | None:
    """Returns the head's report of the segment, if it reflects the latest desired state."""
    on, status = volume.attachment, volume_status(context, volume)
    if on is None or status is None or not context.node_status[on.head].current:
        return None
    if on.state not in (AttachmentState.ATTACHING, AttachmentState.ATTACHED):
        return None
    return next((each for each in status.segments if each.index == segment.index), None)


def _in_state(context: PlanningContext, change: LayoutChange, state: LegState) -> LayoutChange:
    legs = tuple(
        msgspec.structs.replace(leg, state=state, since_s=context.wall_s) for leg in change.legs
    )
    return msgspec.structs.replace(change, legs=legs)


def _put_change(
    context: PlanningContext, volume: Volume, segment: Segment, change: LayoutChange | None
) -> None:
    context.put_segment(volume, msgspec.structs.replace(segment, change=change))


def _take_over(
    context: PlanningContext, volume: Volume, segment: Segment, change: LayoutChange
) -> None:
    """Switches the segment to the new legs. All of them have every acknowledged write."""
    former = LayoutChange(
        layout=volume.layout_of(segment), legs=segment.legs, parity=segment.parity
    )
    after = msgspec.structs.replace(
        with_own_layout(volume, segment, change.layout, len(change.legs)),
        legs=_in_state(context, change, LegState.IN_SYNC).legs,
        parity=change.parity,
        change=_in_state(context, former, LegState.BEHIND),
        # The new parity fits even wrong data, and nobody may have asked for this copy.
        undecided_bytes=segment.undecided_bytes if segment.parity and change.parity else 0,
    )
    context.put_segment(volume, after)
    end_rebuilds(context, volume, (leg.extent for leg in segment.legs))
    message = f"volume {volume.name}, segment {segment.index}: it now has layout {_name(change)}"
    context.event(Severity.INFO, "layout-changed", volume.id, message)


def _name(change: LayoutChange) -> str:
    if change.parity is None:
        return change.layout
    return f"{change.layout} with {describe_legs(change.parity.legs, change.parity.parity_legs)}"


# --- beginning and ending -----------------------------------------------------------------


def change_layouts(context: PlanningContext) -> None:
    """Begins changes, and releases legs that are not needed any more."""
    for volume in context.volumes():
        for segment in volume.segments if volume.state is VolumeState.AVAILABLE else ():
            if segment.change is not None:
                _end(context, volume.id, segment.index, segment.change)
        # The next round begins the next change, after migration.py has had its turn.
        if volume.state is VolumeState.AVAILABLE and context.records.volumes[volume.id] is volume:
            for segment in volume.segments:
                waits = segment.change is None and segment.layout is not None
                if (
                    waits
                    and not begin_change(context, volume.id, segment.index)
                    and volume.journals
                ):
                    break


def _end(context: PlanningContext, volume_id: VolumeId, index: int, change: LayoutChange) -> None:
    volume = context.records.volumes[volume_id]
    segment = volume.segments[index]
    if state_of(change) is LegState.BEHIND:
        if is_recorded(context, segment):
            drop_change(context, volume, segment)
            if change.layout is volume.layout_of(segment) and change.parity is None:
                keep_last_copies(context, volume, segment, change.legs)
    elif (
        change.layout is not volume.layout
        or not _has_right_legs(context, volume, segment, change)
        # A single copy, such as a clone's source, is not safe there without the change either.
        or (copy_obstacle(context, volume) and volume.layout_of(segment) is not SINGLE_COPY)
        or any(
            is_gone(context, leg.extent) or needs_migration(context, leg.extent)
            for leg in _irreplaceable_legs(volume, change)
        )
    ):
        drop_change(context, volume, segment)


def _fewest_legs(context: PlanningContext, volume: Volume, segment: Segment) -> int:
    """A clone is a new volume, and does not wait for all hosts. Other segments have their own
    copies meanwhile."""
    is_clone = any(is_on_source(context, each) for each in segment.legs)
    return fewest_copies(volume) if is_clone else volume.copies


def _has_right_legs(
    context: PlanningContext, volume: Volume, segment: Segment, change: LayoutChange
) -> bool:
    """Returns False if the number of new legs is wrong, or a clone can do without absent ones."""
    fewest = _fewest_legs(context, volume, segment)
    if not fewest <= len(change.legs) <= volume.copies:
        return False
    absent = sum(is_absent(context, leg) for leg in change.legs) if fewest < volume.copies else 0
    return not absent or len(change.legs) - absent < fewest


def _irreplaceable_legs(volume: Volume, change: LayoutChange) -> tuple[Leg, ...]:
    """Returns the new legs. Once their journal exists, it is repaired like any mirror."""
    journal = _journal_of(volume, change)
    return change.legs if journal is None or journal.initialised else (*change.legs, *journal.legs)


def is_recorded(context: PlanningContext, segment: Segment) -> bool:
    """Returns whether the disks of all in-sync legs have recorded the segment's current legs.

    An unreachable leg soon leaves the set.
    """
    in_sync = segment.in_sync()
    return bool(in_sync) and recorded_legs(context, segment).issuperset(in_sync)


def drop_change(context: PlanningContext, volume: Volume, segment: Segment) -> None:
    """Releases the segment's second set of legs, with its journal."""
    if segment.change is not None:
        if journal := _journal_of(volume, segment.change):
            end_rebuilds(context, volume, (leg.extent for leg in journal.legs))
        volume = release_legs(context, volume, segment.change.legs, segment.change.parity)
    _put_change(context, volume, segment, None)


def begin_moves(context: PlanningContext, moves: list[tuple[VolumeId, int, bool]]) -> None:
    """Begins changes that move legs of segments with parity, whose arrays have no spare place.

    Each move names a volume and a segment, and whether it is only to spread the legs over more
    hosts or drives.
    """
    budget = _change_budget(context) if moves else None
    for volume_id, index, farther_apart in moves:
        volume = context.records.volumes[volume_id]
        segment = volume.segments[index]
        if segment.in_doubt or _is_busy(context, volume, segment, budget):
            continue
        placed = _places(context, volume, segment)
        if placed is None or (farther_apart and not _is_farther_apart(context, segment, placed)):
            continue
        begin_change(context, volume_id, index)
        budget = _change_budget(context)


def _is_farther_apart(context: PlanningContext, segment: Segment, placed: PlacedSegment) -> bool:
    new = [context.location(context.records.disks[each.disk]) for each in placed.extents]
    return separation(new) > separation(context.locations(leg.extent for leg in segment.legs))


def begin_change(
    context: PlanningContext, volume_id: VolumeId, index: int, placed: PlacedSegment | None = None
) -> bool:
    """Creates the legs to which the segment is copied, unless it has to wait for other segments.

    Returns False if there is no space for them.
    """
    volume = context.records.volumes[volume_id]
    segment = volume.segments[index]
    unwritten = volume.epoch == 0 or not segment.initialised
    is_unsettled = segment.in_doubt and not _is_unrecorded(context, segment)
    if is_unsettled or (unwritten and volume.attachment is not None):
        return True
    if not unwritten and _is_busy(context, volume, segment):
        return True
    placed = placed or _places(context, volume, segment)
    if placed is None:
        return False
    volume, new = new_segment(context, volume, index, placed)
    if unwritten:
        after = msgspec.structs.replace(new, revision=segment.revision, map_bytes=segment.map_bytes)
        context.put_segment(release_legs(context, volume, segment.legs, segment.parity), after)
        return True
    change = LayoutChange(layout=volume.layout, legs=new.legs, parity=new.parity)
    _put_change(context, volume, segment, _in_state(context, change, LegState.REBUILDING))
    where = ", ".join(disk_name(context.records.disks[each.disk]) for each in placed.extents)
    message = (
        f"volume {volume.name}, segment {index}: it is being copied to {where}, as {_name(change)}"
    )
    context.event(Severity.INFO, "layout-changing", volume.id, message)
    return True


def _is_unrecorded(context: PlanningContext, segment: Segment) -> bool:
    """Returns whether it is a clone's segment, which no disk records until it has new legs."""
    return segment.change is None and any(is_on_source(context, leg) for leg in segment.legs)


def _is_busy(
    context: PlanningContext, volume: Volume, segment: Segment, budget: CopyBudget | None = None
) -> bool:
    """Returns whether another segment of the volume is being copied, its head cannot copy, or the
    segment's disks are at their limit of copies. `budget` is a current `_change_budget`.
    """
    if _is_unrecorded(context, segment):
        return False
    if any(other.change is not None for other in volume.segments) or copy_obstacle(context, volume):
        return True
    return not (budget or _change_budget(context)).allows(disks_of(context, segment.in_sync()))


def _change_budget(context: PlanningContext) -> CopyBudget:
    changing = (s for volume in context.volumes() for s in volume.segments if s.change is not None)
    running = (disks_of(context, (leg.extent for leg in each.all_legs())) for each in changing)
    return CopyBudget(context, running)


def lacks_space_for_change(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    """Returns whether the segment is next to be converted, but its new legs do not fit."""
    waits = segment.layout is not None and not _is_busy(context, volume, segment)
    return waits and not new_legs_fit(context, volume, segment)


def new_legs_fit(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    return _places(context, volume, segment) is not None


def _places(context: PlanningContext, volume: Volume, segment: Segment) -> PlacedSegment | None:
    """Returns space for the segment's new legs and their journal, or None if not all fit. Another
    class is used only to leave a disk."""
    is_urgent = any(needs_migration(context, leg.extent) for leg in segment.legs)
    choices = class_choices(volume) if is_urgent else (volume,)
    return next(filter(None, (_places_in_class(context, each, segment) for each in choices)), None)


def _places_in_class(
    context: PlanningContext, volume: Volume, segment: Segment
) -> PlacedSegment | None:
    policy = placement_policy(context, volume.copies, volume.layout)
    if policy.parity_legs:
        journals = context.locations(leg.extent for each in volume.journals for leg in each.legs)
        spaces = suitable(context, volume, context.free_spaces())
        return place_segment(segment.length_bytes, spaces, policy, (each.disk for each in journals))
    length_bytes = policy.leg_bytes(segment.length_bytes)
    places: list[PlacedExtent] = []
    for _ in range(volume.copies):
        others = [context.location(context.records.disks[each.disk]) for each in places]
        placed = place_matching_leg(
            context, volume, length_bytes, context.free_spaces(), others, context.failure_domain
        )
        if placed is None:
            break
        places.append(placed)
    if len(places) < _fewest_legs(context, volume, segment):
        return None
    if len(places) < volume.copies:
        spaces = suitable(context, volume, context.free_spaces())
        if not find_reduction(context, policy_for(context, volume), spaces, inherited=True):
            return None
    return PlacedSegment(segment.length_bytes, tuple(places))

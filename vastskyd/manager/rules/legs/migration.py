"""Moves legs off disks that are failing or being retired, and away from hosts that hold two copies.

The segment first gets an additional leg. The old leg stays in the in-sync set until the new one is
in it, and only then the head drops it, by the quorum rule of the larger set. So the number of legs
in sync never falls, whatever else fails meanwhile.

An array with parity cannot take an additional leg, so its whole segment is copied to new legs.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import islice

from vastskyd.manager.rules.legs.bad_sectors import lost_advice
from vastskyd.manager.rules.legs.copy_budget import CopyBudget, disks_of
from vastskyd.manager.rules.legs.layout_changes import begin_moves, is_copied, new_legs_fit
from vastskyd.manager.rules.legs.redundancy import add_leg, may_be_needed, remove_leg
from vastskyd.manager.state.absences import waiting_for_disks, waiting_for_nodes, wiping_note
from vastskyd.manager.state.alignment import copy_obstacle
from vastskyd.manager.state.caches import is_cached
from vastskyd.manager.state.clones import is_on_source
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.kept_legs import kept_note
from vastskyd.manager.state.leg_status import (
    active_legs,
    is_attached,
    is_readable,
    leg_statuses,
    needs_migration,
    reachable,
    recorded_legs,
    required_segments,
)
from vastskyd.manager.state.space.leg_placement import (
    LegNeeds,
    can_replace,
    place_elsewhere,
    place_matching_leg,
    replacement_shortage,
)
from vastskyd.manager.state.space.placement import FreeSpace, Location, PlacedExtent, separation
from vastskyd.manager.state.space.sector_sizes import sector_size_note
from vastskyd.manager.state.waits import Obstacle, joined
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.layouts import LAYOUTS, SINGLE_COPY, leg_length
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import Leg, LegState, Segment, Volume
from vastskyd.model.ids import DiskId, ExtentId, VolumeId

READ_FAILED = "read-failed"


def migrate_legs(context: PlanningContext) -> None:
    """Removes legs that are no longer needed, and starts the next moves."""
    segments = [
        (volume.id, segment.index)
        for volume in context.volumes()
        for segment in required_segments(volume)
        if LAYOUTS[volume.layout_of(segment)].mirrored and not segment.in_doubt
    ]
    for volume_id, index in segments:
        _remove_surplus_legs(context, context.records.volumes[volume_id], index)
    moving = [part for part in segments if _can_start_move(context, *part)]
    if moving:
        budget = CopyBudget(context, _running_moves(context))
        for volume_id, index in moving:
            _start_move(context, context.records.volumes[volume_id], index, budget)
    begin_moves(context, [move for v in context.volumes() for move in _parity_moves(context, v)])


def _parity_moves(context: PlanningContext, volume: Volume) -> Iterator[tuple[VolumeId, int, bool]]:
    """Yields the segments with parity of which a leg should move, as `begin_moves` takes them."""
    if not volume.journals or any(segment.change for segment in volume.segments):
        return
    for segment in volume.segments:
        if segment.parity is None or segment.layout or not segment.initialised:
            continue
        if any(_can_be_evacuated(context, leg) for leg in segment.legs):
            if is_readable(context, segment):
                yield volume.id, segment.index, False
        elif (
            volume.user_attachment() is not None
            and shares_hardware(context, volume, segment)
            and all_legs_active(context, volume, segment)
        ):
            yield volume.id, segment.index, True


def _can_be_evacuated(context: PlanningContext, leg: Leg) -> bool:
    """Returns whether the leg is to leave a disk that works. A lost leg is replaced instead."""
    return needs_migration(context, leg.extent) and reachable(context, leg.extent)


def leg_to_drop(context: PlanningContext, volume: Volume, segment: Segment) -> ExtentId | None:
    """Returns the in-sync leg that the head may drop now, if enough others are active and their
    disks have proved to work.

    Returns None for layouts in which only the manager drops legs (copy_changes.py).
    """
    if len(segment.legs) <= volume.copies_of(segment):
        return None
    if not LAYOUTS[volume.layout_of(segment)].drops_legs or segment.in_doubt:
        return None
    if is_cached(volume, segment):
        return None
    in_sync = [leg for leg in segment.legs if leg.state is LegState.IN_SYNC]
    if len(in_sync) <= volume.copies_of(segment):
        return None
    at_work = active_legs(leg_statuses(context, volume).values())
    leaving = worst_leg(context, in_sync)
    rest = {leg.extent for leg in in_sync} - {leaving.extent}
    proven = rest & at_work & recorded_legs(context, segment)
    return leaving.extent if len(proven) >= volume.copies_of(segment) else None


def worst_leg(context: PlanningContext, legs: list[Leg]) -> Leg:
    """Returns the leg that should be removed first.

    Leaving the in-sync set can only raise a leg's rank. A dropped leg is therefore still the worst,
    and is removed instead of being resynced.
    """
    return max(legs, key=lambda leg: _rank(context, legs, leg))


def _rank(context: PlanningContext, legs: list[Leg], leg: Leg) -> tuple[int, ...]:
    """Returns the reasons to remove this leg rather than another, the strongest first."""
    rest = context.locations(each.extent for each in legs if each is not leg)
    disk, extent = context.records.disk_of(leg.extent), context.records.extents.get(leg.extent)
    home = None if extent is None else context.records.volumes[extent.volume].home
    is_evacuated, is_stale = needs_migration(context, leg.extent), leg.state is not LegState.IN_SYNC
    return (
        is_evacuated and is_stale,
        len({each.domain(context.failure_domain) for each in rest}),
        is_evacuated or leg.moving_to is not None,
        *separation(rest),
        is_evacuated,
        is_stale,
        disk is not None and disk.state is DiskState.FAILING,
        bool(in_maintenance(context, [leg])),
        len({each.rack for each in rest}),
        home is None or context.node_of(leg.extent) != home,
        legs.index(leg),
    )


def in_maintenance(context: PlanningContext, legs: Iterable[Leg]) -> set[str]:
    """Returns the legs' hosts that are in maintenance."""
    nodes, hosts = context.records.nodes, (context.node_of(leg.extent) for leg in legs)
    return {host for host in hosts if host in nodes and nodes[host].maintenance}


def legs_on(context: PlanningContext, disk: Disk) -> list[tuple[Volume, Segment, Leg]]:
    return list(context.records.legs_on(disk.id))


def host_shortages(
    context: PlanningContext, legs: Iterable[tuple[Volume, Segment, Leg]]
) -> dict[str, set[str]]:
    """Returns the names of the volumes whose legs could not even move to empty disks, by reason."""
    found: dict[str, set[str]] = {}
    needs, known = LegNeeds(context), dict[Hashable, str]()
    for volume, segment, leg in legs:
        kept = [each for each in segment.legs if each.extent != leg.extent]
        if (key := needs.of(volume, kept)) not in known:
            known[key] = replacement_shortage(context, volume, kept)
        if shortage := known[key]:
            found.setdefault(shortage, set()).add(volume.name)
    return found


def outlook(context: PlanningContext, disk: Disk) -> str:
    """Describes what happens to the legs on a disk that is failing or being retired."""
    legs = legs_on(context, disk)
    if not legs:
        return kept_note(context, disk) or "no volume uses it any more"
    copied = [(v, s, leg) for v, s, leg in legs if _is_moved(context, v, s, disk)]
    alone = [v for v, s, _ in legs if not _is_moved(context, v, s, disk)]
    stuck = volumes_without_space(context, disk)
    ids = {volume.id for volume in stuck}
    idle = [v for v, _, _ in copied if v.id not in ids and not is_attached(v)]
    shortages = host_shortages(context, (each for each in legs if each[0].id in ids))
    messages = [
        f"{shortage} for the legs of {', '.join(sorted(names))}, which continue to use it"
        f" until you enrol a new disk, for example on {disk.node}"
        for shortage, names in shortages.items()
    ]
    if full := [v for v in stuck if not any(v.name in names for names in shortages.values())]:
        sectors = "".join(sorted({sector_size_note(context, volume) for volume in full}))
        messages.append(
            f"no other disk has space for the legs of {listed(full)}{sectors}, which continue to "
            f"use it{wiping_note(context)}"
        )
    messages += sorted({copy_obstacle(context, v) for v, s, _ in legs if s.parity} - {""})
    if idle:
        messages.append(
            f"the legs of {listed(idle)} are moved off it as soon as a head is available"
        )
    if alone:
        another = f"`vastskyctl volume set {alone[0].name} --copies 2`"
        messages.append(f"the only copy of {listed(alone)} is on it: add another with {another}")
    moving = f"the legs of {listed(v for v, _, _ in legs)} are being moved off it"
    first = Obstacle("; ".join(messages)) or moving
    return joined(first, *move_obstacles(context, copied), by="; ")


def move_obstacles(
    context: PlanningContext, legs: Sequence[tuple[Volume, Segment, Leg]]
) -> Iterator[str]:
    """Yields the hosts, disks or lost blocks that the moves of these legs wait for."""
    heads = (volume.attachment.head for volume, _, _ in legs if volume.attachment)
    needed = (
        leg.extent
        for volume, segment, _ in legs
        for has_source in [is_attached(volume) and is_readable(context, segment)]
        for leg in segment.all_legs()
        if leg.state is not LegState.IN_SYNC or not has_source
    )
    if obstacle := waiting_for_nodes(context, heads) or waiting_for_disks(context, needed):
        yield obstacle
    copied = {v.id: v for v, s, _ in legs if not LAYOUTS[v.layout_of(s)].mirrored}
    yield from islice(filter(None, (read_obstacle(context, v) for v in copied.values())), 1)


def read_obstacle(context: PlanningContext, volume: Volume) -> str:
    """Returns why a layout change cannot read the volume. A single copy reports no lost ranges
    while it is being copied."""
    if volume.lost_ranges:
        return Obstacle(lost_advice(context, volume))
    if (volume.id, READ_FAILED) in context.condition_timers:
        return Obstacle(
            f"the only copy of {volume.name} has had a read error, and is read again; if its disk"
            " does not recover, copy it to a new volume with ddrescue"
        )
    return ""


def note_read_errors(context: PlanningContext) -> None:
    """Remembers a single copy's error until its segment is copied. Heads report it only briefly."""
    for volume in context.volumes():
        single = (s for s in volume.segments if is_copied(s) and volume.layout_of(s) is SINGLE_COPY)
        legs = {leg.extent for s in single for leg in s.legs if not is_on_source(context, leg)}
        if not legs:
            context.clear_timers(volume.id, READ_FAILED)
        elif any(s.broken and s.extent in legs for s in leg_statuses(context, volume).values()):
            context.condition_lasted_s(volume.id, READ_FAILED)


def volumes_without_space(context: PlanningContext, *disks: Disk) -> list[Volume]:
    needs, known = LegNeeds(context), dict[Hashable, bool]()

    def fits(volume: Volume, segment: Segment, leg: Leg) -> bool:
        key: Hashable
        is_single = not LAYOUTS[volume.layout_of(segment)].redundant
        if is_single or (segment.parity is not None and reachable(context, leg.extent)):
            if any(each.change for each in volume.segments):  # which frees its space again
                return True
            is_urgent = any(needs_migration(context, each.extent) for each in segment.legs)
            shape = volume.layout, volume.copies, segment.length_bytes
            if (key := (needs.of(volume, ()), shape, is_urgent)) not in known:
                known[key] = new_legs_fit(context, volume, segment)
            return known[key]
        if segment.parity is None and len(segment.legs) > volume.copies_of(segment):
            return True
        kept = (each for each in segment.legs if each.extent != leg.extent)
        if (key := (needs.of(volume, kept), leg_length(volume, segment))) not in known:
            known[key] = can_replace(context, volume, segment, leg.extent, context.free_spaces())
        return known[key]

    return [
        volume
        for disk in disks
        for volume, segment, leg in legs_on(context, disk)
        if _is_moved(context, volume, segment, disk) and not fits(volume, segment, leg)
    ]


def _is_moved(context: PlanningContext, volume: Volume, segment: Segment, disk: Disk) -> bool:
    """A single copy leaves its disk only on request."""
    is_redundant = LAYOUTS[volume.layout_of(segment)].redundant
    return is_redundant or any(context.running_jobs(JobKind.RETIRE, subject=disk.id))


def listed(volumes: Iterable[Volume]) -> str:
    return ", ".join(sorted({volume.name for volume in volumes}))


# --- removing surplus legs ---------------------------------------------------------------


def _remove_surplus_legs(context: PlanningContext, volume: Volume, index: int) -> None:
    """Removes legs outside the in-sync set when enough others are in it, unless the leg is being
    rebuilt to replace a worse one."""
    segment = volume.segment(index)
    in_sync = [leg for leg in segment.legs if leg.state is LegState.IN_SYNC]
    if len(in_sync) < volume.copies_of(segment):
        return
    for leg in segment.legs:
        if leg.state in (LegState.IN_SYNC, LegState.JOINING):
            continue
        if may_be_needed(context, volume, segment, leg):
            continue
        if leg.state is LegState.FAILED or worst_leg(context, [*in_sync, leg]) is leg:
            remove_leg(context, volume, segment.index, leg.extent)


def _is_farther_apart(there: list[Location], more: Location) -> bool:
    """Returns whether the legs are on more hosts or drives if `more` replaces one of them."""
    rests = ([*there[:index], *there[index + 1 :], more] for index in range(len(there)))
    return max((separation(rest) for rest in rests), default=(0, 0)) > separation(there)


# --- starting moves ----------------------------------------------------------------------


def _can_start_move(context: PlanningContext, volume_id: VolumeId, index: int) -> bool:
    """Returns whether a leg of the segment should move and no other change is in progress."""
    volume = context.records.volumes[volume_id]
    segment = volume.segment(index)
    if (
        not is_attached(volume)
        or not segment.initialised
        or len(segment.legs) > volume.copies_of(segment)
    ):
        return False
    if any(needs_migration(context, extent) for extent in segment.in_sync()):
        return all(_is_idle(context, leg) for leg in segment.legs)
    if volume.user_attachment() is None:  # it is attached for a repair only
        return False
    if segment.change is not None or (segment.layout and not is_journal(segment.index)):
        return False  # the layout change moves all legs
    if segment.undecided_bytes:  # the move could drop the only correct copy
        return False
    return shares_hardware(context, volume, segment) and all_legs_active(context, volume, segment)


def shares_hardware(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    if not LAYOUTS[volume.layout_of(segment)].redundant:
        return False
    there = context.locations(leg.extent for leg in segment.legs)
    return min(separation(there)) < len(there)


def all_legs_active(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    """Returns whether all legs are in sync and in use. A move that is not urgent waits for that."""
    at_work = active_legs(leg_statuses(context, volume).values())
    in_sync = segment.in_sync()
    return len(in_sync) >= volume.copies_of(segment) and all(
        extent in at_work and reachable(context, extent) for extent in in_sync
    )


def _start_move(context: PlanningContext, volume: Volume, index: int, budget: CopyBudget) -> None:
    """Adds a leg that will replace the worst evacuated one that fits, or one that shares a host."""
    segment = volume.segment(index)
    in_sync = [leg for leg in segment.legs if leg.state is LegState.IN_SYNC]
    failing = [leg for leg in in_sync if needs_migration(context, leg.extent)]
    failing.sort(key=lambda leg: _rank(context, in_sync, leg), reverse=True)
    for leaving in failing or in_sync[-1:]:
        disk = context.records.disk_of(leaving.extent)
        busy = disks_of(context, [leaving.extent] if failing else segment.in_sync())
        if disk is None or not budget.allows(busy):
            continue
        spaces = context.free_spaces()
        if len(in_sync) < len(segment.legs):  # the new leg may take a lost one's place instead
            spaces = [space for space in spaces if space.disk != disk.id]
        if failing:
            placed = place_elsewhere(context, volume, segment, leaving.extent, spaces)
        else:
            placed = place_farther_apart(context, volume, segment, spaces)
        if placed is None:
            continue
        budget.take(busy)
        to = context.records.disks[placed.disk]
        if failing:
            text = f"its leg on {disk_name(disk)} moves to {disk_name(to)}"
        else:
            text = f"a leg moves to {disk_name(to)}, so that its legs are further apart"
        add_leg(context, volume, segment, placed, event="leg-moving", text=text)
        return


def _is_idle(context: PlanningContext, leg: Leg) -> bool:
    """Returns whether the leg is neither being rebuilt nor ready to be rebuilt."""
    done = leg.state in (LegState.IN_SYNC, LegState.FAILED)
    return done or not reachable(context, leg.extent)


def _running_moves(context: PlanningContext) -> Iterator[set[DiskId]]:
    """Yields the source disks of each segment that has an additional leg."""
    for volume in context.volumes():
        for segment in required_segments(volume):
            if len(segment.legs) > volume.copies_of(segment):
                yield disks_of(context, segment.in_sync())


def place_farther_apart(
    context: PlanningContext, volume: Volume, segment: Segment, spaces: Sequence[FreeSpace]
) -> PlacedExtent | None:
    """Returns space that puts the segment's legs on more hosts or drives, or None."""
    there = context.locations(leg.extent for leg in segment.legs)
    better = [space for space in spaces if _is_farther_apart(there, space.location)]
    length_bytes = leg_length(volume, segment)
    return place_matching_leg(context, volume, length_bytes, better, there, FailureDomain.DISK)

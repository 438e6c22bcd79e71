"""Reads the marks with which legs are moved to other disks (rules/legs/moves.py)."""

from collections.abc import Iterable, Iterator, Mapping

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.placement import FreeSpace, Location, PlacedExtent, separation
from vastskyd.model.cluster.records import Leg, Segment, Volume
from vastskyd.model.ids import DiskId, ExtentId

Targets = Mapping[ExtentId, DiskId]
"""The disk to which each of some legs moves."""


def targets_of(segment: Segment) -> Targets:
    return {leg.extent: leg.moving_to for leg in segment.legs if leg.moving_to}


def has_marks(volume: Volume) -> bool:
    return any(leg.moving_to for segment in volume.active_segments() for leg in segment.legs)


def moving_segments(volumes: Iterable[Volume]) -> Iterator[tuple[Volume, Segment]]:
    """Yields the segments with a marked leg, even if it only waits to be released."""
    for volume in volumes:
        for segment in volume.active_segments():
            if any(leg.moving_to for leg in segment.all_legs()):
                yield volume, segment


def new_legs(context: PlanningContext, segment: Segment) -> tuple[Leg, ...]:
    """Returns the legs that replace the marked ones; none before the move has begun."""
    disks = set(targets_of(segment).values())
    if segment.parity is not None:
        change = segment.change if disks and segment.layout is None else None
        return () if change is None else change.legs
    found = ((leg, context.records.disk_of(leg.extent)) for leg in segment.legs)
    return tuple(leg for leg, disk in found if disk is not None and disk.id in disks)


def copied_legs(volume: Volume, segment: Segment, targets: Targets) -> tuple[Leg, ...]:
    """Returns the legs that need a new extent for a move. With parity, these are all legs and then
    those of the journal."""
    if segment.parity is None:
        return tuple(leg for leg in segment.legs if leg.extent in targets)
    return (*segment.legs, *volume.segment(segment.parity.journal).legs)


def take_each(wanted: Iterable[tuple[FreeSpace, int]]) -> list[PlacedExtent]:
    """Returns an extent of each length, up to the first that does not fit. The free spaces are not
    modified."""
    left: dict[DiskId, FreeSpace] = {}
    placed = []
    for space, length_bytes in wanted:
        if left.setdefault(space.disk, space.copy()).largest_bytes < length_bytes:
            break
        placed.append(left[space.disk].take(length_bytes))
    return placed


def keeps_spread(before: list[Location], after: list[Location]) -> bool:
    """Returns whether the legs are on at least as many hosts, drives and racks as before."""
    return all(new >= old for new, old in zip(_spread(after), _spread(before), strict=True))


def _spread(locations: list[Location]) -> tuple[int, int, int]:
    """Counts the hosts, drives and racks. A host without a rack counts as a rack of its own."""
    racks = {(each.rack, "" if each.rack else each.node) for each in locations}
    return (*separation(locations), len(racks))

"""Estimates whether all legs of a disk or host would fit on other disks."""

from collections.abc import Iterable

from vastskyd.manager.state.absences import wiping_note
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.placement import FreeSpace
from vastskyd.model.cluster.records import Leg, Segment, Volume
from vastskyd.model.units import format_size

_Legs = Iterable[tuple[Volume, Segment, Leg]]


def evacuation_shortage(context: PlanningContext, legs: _Legs) -> str:
    size_bytes = unplaced_bytes(context, legs, context.free_spaces())
    message = f"the other disks lack space for {format_size(size_bytes)} of legs"
    return message + wiping_note(context) if size_bytes else ""


def unplaced_bytes(context: PlanningContext, legs: _Legs, spaces: Iterable[FreeSpace]) -> int:
    """Returns how much of the legs lacks space. A leg is not counted if it is being moved, or if
    no disk could take it even when empty."""
    left, domain, missing_bytes = [each.copy() for each in spaces], context.failure_domain, 0
    for volume, segment, leg in sorted(legs, key=lambda each: -each[1].length_bytes):
        if len(segment.all_legs()) > volume.copies_of(segment):
            continue
        extent = context.records.extents[leg.extent]
        sector_bytes = context.location(context.records.disks[extent.disk]).sector_bytes
        others = context.locations(each.extent for each in segment.legs if each is not leg)
        allowed = (
            space
            for space in sorted(left, key=lambda space: -space.largest_bytes)
            if space.location.sector_bytes == sector_bytes
            and all(space.location.is_separate_from(other, domain) for other in others)
        )
        if (best := next(allowed, None)) and best.largest_bytes >= extent.length_bytes:
            best.take(extent.length_bytes)
        elif best:
            missing_bytes += extent.length_bytes
    return missing_bytes

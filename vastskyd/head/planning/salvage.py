"""Decides which blocks a salvage may read from a replica, and which it may overwrite on a disk."""

from collections.abc import Iterable, Iterator

from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.peer_requests import READ_MAX_BYTES, StoredLog
from vastskyd.model.ranges import Range
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.desired_state import SegmentSpec
from vastskyd.model.state.reported_state import LegCondition, SegmentStatus
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, align_down


def data_area(segment: SegmentSpec) -> Range:
    return MD_DATA_OFFSET_BYTES, MD_DATA_OFFSET_BYTES + guarded_length(segment.length_bytes)


def untrusted(
    segment: SegmentSpec, layout: Layout, source: ExtentId, log: StoredLog, *, is_chosen: bool
) -> tuple[Range, ...]:
    """Returns the ranges in which the source may hold something that the volume never contained.

    md writes garbage to the target of a rebuild when it logs a block. A marked leg was such a
    target. Another leg with the entry usually has data there, but nothing proves it.
    """
    if layout is not Layout.RAID1 or (is_chosen and not log.marked):
        return ()
    is_member = any(leg.extent == source for leg in segment.legs)  # its stored log may be outdated
    return (data_area(segment),) if is_member or log.ranges is None else log.ranges


def only_leg(segment: SegmentSpec) -> ExtentId | None:
    whole = [leg.extent for leg in segment.legs if leg.state is LegState.IN_SYNC]
    return whole[0] if len(whole) == 1 else None


def disk_sources(segment: SegmentSpec, sources: Iterable[ExtentId]) -> list[ExtentId]:
    """Returns the sources for a write to the in-sync leg's disk, which bypasses the bitmap. A leg
    that is only behind may have the current block, and would differ after its resync."""
    behind = {
        leg.extent for leg in segment.legs if leg.state in (LegState.BEHIND, LegState.JOINING)
    }
    return [each for each in sources if each in behind or not behind]


def unreplicated(segment: SegmentSpec, status: SegmentStatus, leg: ExtentId) -> Range:
    """Returns the area that no other leg has. Elsewhere, a write to this leg's disk would make the
    legs differ, and would hide the better copy."""
    start, end = data_area(segment)
    others = [each for each in status.legs if each.extent != leg]
    if only_leg(segment) != leg or any(each.condition is LegCondition.ACTIVE for each in others):
        return end, end
    done = (each.done_bytes for each in others if each.condition is LegCondition.RECOVERING)
    return min(end, start + align_down(max(done, default=0), 4096)), end


def pieces(ranges: Iterable[Range]) -> Iterator[Range]:
    """Splits the ranges so that each fits into a request."""
    for start, end in ranges:
        for at in range(align_down(start, READ_MAX_BYTES), end, READ_MAX_BYTES):
            yield max(start, at), min(end, at + READ_MAX_BYTES)

"""Decides which blocks a salvage may read from a replica, and which it may overwrite on a disk."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from vastskyd.head.planning.block_compare import BLOCK_BYTES
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.ondisk.sector_digests import Digests, overwritten
from vastskyd.model.protocol.peer_requests import READ_MAX_BYTES, ExtentData, StoredLog
from vastskyd.model.ranges import Range, merged
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.desired_state import SegmentSpec
from vastskyd.model.state.reported_state import LegCondition, SegmentStatus
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, SECTOR_BYTES, align_down
from vastskyd.ports.md import LOST_MARKER, Part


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


def with_overwrites(
    found: ExtentData, legs: Iterable[tuple[Digests, Iterable[Part]]]
) -> ExtentData:
    """Returns a source's data, but that of the in-sync `legs` where they show an overwrite.

    The write may also have covered the unchanged sectors of such a block, so these are copied only
    if the leg has the same there. Sectors with several candidates stay lost.
    """
    older, newer = _sectors(found.parts), defaultdict[int, set[bytes]](set)
    for listed, parts in legs:
        own = _sectors(parts := tuple(parts))
        changed = (each for part in parts for each in overwritten(listed, *part, LOST_MARKER))
        sectors = {at for start, end in changed for at in range(start, end, SECTOR_BYTES)}
        blocks = {align_down(at, BLOCK_BYTES) for at in sectors}
        for at, content in own.items():
            is_near = align_down(at, BLOCK_BYTES) in blocks and not content.startswith(LOST_MARKER)
            if at in sectors:
                newer[at].add(content)
            if (at in sectors or is_near) and older.get(at) != content:
                older.pop(at, None)
    chosen = older | {at: each.pop() for at, each in newer.items() if len(each) == 1}
    runs = merged((at, at + SECTOR_BYTES) for at in chosen)
    joined = ((at, b"".join(chosen[n] for n in range(at, end, SECTOR_BYTES))) for at, end in runs)
    return replace(found, parts=tuple(joined))


def _sectors(parts: Iterable[Part]) -> dict[int, bytes]:
    return {
        start + at: content[at : at + SECTOR_BYTES]
        for start, content in parts
        for at in range(0, len(content), SECTOR_BYTES)
    }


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

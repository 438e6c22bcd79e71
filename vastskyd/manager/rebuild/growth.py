"""Recognizes the segments of a growth that had not finished when the records were lost."""

from collections.abc import Mapping

from vastskyd.manager.rebuild.inventory_index import LocatedExtent
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.model.cluster.disks import ExtentState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Segment, Volume
from vastskyd.model.protocol.host_inventory import StackInventory
from vastskyd.model.state.quorum import recovery_set


def without_unfinished_growth(
    segments: tuple[Segment, ...],
    journals: Mapping[int, Segment],
    found: tuple[LocatedExtent, ...],
    stack: StackInventory | None,
    records: Transaction,
) -> tuple[Segment, ...]:
    """Omits the segments that the disks of segment 0 do not count, and releases their extents, if
    one of these extents does not exist yet. It never omits a segment that may have been written."""
    counts = [f.record.segments for f in found if f.record.segment == 0]
    count = max(counts, default=len(segments))
    # The disk that has counted an array may be missing, or have lost its extent since.
    used = {each.index for each in segments if _has_used_array(each)}
    count = max([count, *(index + 1 for index in used)])
    # The size that a written segment records includes the other segments that it counts.
    written = (f.record for f in found if f.record.segment < count and f.record.initialised)
    count = max([count, *(record.segments for record in written)])
    more, new_indexes = segments[count:], range(count, len(segments))
    theirs = [(each, journals[each.parity.journal]) for each in more if each.parity]
    parts = (*more, *(journal for _, journal in theirs))
    new = {leg.extent for segment in parts for leg in segment.legs}
    lacks_journal = any(not (journal.legs or each.initialised) for each, journal in theirs)
    if stack is not None:
        is_unused = all(each.index not in new_indexes for each in stack.segments)
    else:
        # A segment without legs may also be on missing hosts. But none is written before an in-sync
        # disk of segment 0 counts it (rules/legs/redundancy.py). An uncopied clone's first leg is
        # on no disk, and so is never found.
        has_first = {f.record.id for f in found}.issuperset(recovery_set(segments[0]))
        is_unused = has_first and not any(each.initialised and each.legs for each in more)
    has_gap = is_unused and not all(each.legs for each in more)
    if all(extent in records.extents for extent in new) and not (lacks_journal or has_gap):
        return segments
    for extent in sorted(records.extents.keys() & new):
        records.update(records.extents[extent], state=ExtentState.RELEASED)
    return segments[:count]


def _has_used_array(segment: Segment) -> bool:
    has_array = segment.layout is not None and LAYOUTS[segment.layout].has_array
    return has_array and segment.initialised and bool(segment.legs)


def has_more(volume: Volume, other: Volume) -> bool:
    """Returns whether the volume has segments, bytes or steps of its pool that `other` lacks."""
    if len(volume.segments) > len(other.segments) + len(other.growing):
        return True
    is_larger = volume.size_bytes > other.size_bytes and not other.growing
    return is_larger or _steps(volume) > _steps(other)


def _steps(volume: Volume) -> int:
    return volume.pool.last - volume.pool.skipped if volume.pool else 0

"""Finds the blocks that a leg lacks, and those that no leg of a segment has."""

from collections.abc import Callable, Iterator
from functools import reduce

from vastskyd.head.planning.observed import ObservedDevices, ObservedLeg, kernel_name, member_state
from vastskyd.model.cluster.lost_ranges import IN_METADATA, IN_POOL, IN_VOLUME, Located
from vastskyd.model.cluster.parity import CHUNK_BYTES, is_journal
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range, difference, intersection, merged, shifted, without_ranges
from vastskyd.model.segment_layout import GUARD_BYTES
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, align_down, align_up
from vastskyd.ports.md import MdArray, MemberState

Gaps = dict[ExtentId, tuple[Range, ...]]


def gaps(volume: VolumeSpec, segment: SegmentSpec, observed: ObservedDevices) -> Gaps:
    """Returns the logged and masked ranges of each complete leg, in bytes of the segment."""
    array, found = observed.array(volume.id, segment), {}
    for leg in segment.legs:
        if (seen := observed.leg(leg.extent, volume.epoch)) is None:
            continue
        if volume.layout_of(segment) is Layout.MIRROR:
            if leg.state is LegState.IN_SYNC:
                found[leg.extent] = shifted(seen.masked, -GUARD_BYTES - MD_DATA_OFFSET_BYTES)
        elif array is None:
            found[leg.extent] = shifted(seen.masked, -GUARD_BYTES)
        elif kernel_name(seen.device) in observed.members_without_io(array):
            continue
        elif member_state(array, seen) is MemberState.IN_SYNC:
            ranges = merged((*seen.masked, *array.bad_blocks.get(kernel_name(seen.device), ())))
            found[leg.extent] = shifted(ranges, -GUARD_BYTES - MD_DATA_OFFSET_BYTES)
    return {leg: difference((0, segment.length_bytes), found[leg], ()) for leg in found}


def has_skipped(leg: ObservedLeg, observed: ObservedDevices) -> bool:
    """Returns whether the target of a rebuild may lack more than its log lists.

    If any leg cannot log an unreadable block, md abandons the whole request, but stores a position
    beyond it (drivers/md/md.c, md_do_sync). It resumes there if the target is too busy to leave its
    slot (rdev_removeable), and then counts it as in sync. Only the target's own log shows that.
    """
    array = observed.array_with(leg)
    if array is None or array.logs_bad_blocks or not leg.queues_io:
        return False
    is_used = member_state(array, leg) is not MemberState.FAULTY
    return is_used and kernel_name(leg.device) in array.bad_blocks


def partly_logged(array: MdArray) -> tuple[Range, ...]:
    """Returns the ranges that only some in-sync legs log. If the others fail there in a rebuild,
    Linux 6.12 cannot log them again (block/badblocks.c, _badblocks_set); see `has_skipped`."""
    whole = (name for name, state in array.members.items() if state is MemberState.IN_SYNC)
    logs = [array.bad_blocks.get(name, ()) for name in whole] or [()]
    everywhere = reduce(intersection, logs)
    return without_ranges(sum(logs, ()), everywhere)


def needlessly_protected(
    segment: SegmentSpec, array: MdArray, observed: ObservedDevices
) -> tuple[str, ...]:
    """Returns the members whose entries writes may clear again. A target's entries are the only
    evidence of a skipped area, so they stay until its rebuild has been accepted."""
    whole = {
        leg.extent for leg in segment.legs if leg.state in (LegState.IN_SYNC, LegState.JOINING)
    }
    names = (kernel_name(leg.device) for leg in observed.members(array) if leg.name.extent in whole)
    return tuple(name for name in names if name in array.protected)


def common(found: Gaps) -> tuple[Range, ...]:
    return reduce(intersection, found.values()) if found else ()


def lost_ranges(volume: VolumeSpec, observed: ObservedDevices) -> Iterator[Located]:
    """Yields the ranges that no leg has, without consulting a pool's mappings."""
    return _located(volume, lambda segment: common(gaps(volume, segment, observed)))


def affected_by(volume: VolumeSpec, segment: SegmentSpec, bad: Range) -> tuple[Located, ...] | None:
    """Returns what depends on a range of an array's leg, as in BlockingSector. With parity, the
    blocks of missing legs are computed from it, so whole stripes count."""
    start, end = (each - MD_DATA_OFFSET_BYTES for each in bad)
    if start < 0 or is_journal(segment.index):
        return None
    if segment.parity is not None:
        start = align_down(start, CHUNK_BYTES) * segment.parity.data_legs
        end = align_up(end, CHUNK_BYTES) * segment.parity.data_legs
    ranges = shifted(((start, end),), -GUARD_BYTES)
    return tuple(_located(volume, lambda each: ranges if each.index == segment.index else ()))


def _located(
    volume: VolumeSpec, ranges_of: Callable[[SegmentSpec], tuple[Range, ...]]
) -> Iterator[Located]:
    place = IN_POOL if volume.pool is not None and volume.pool.mapped else IN_VOLUME
    data_at = map_at = 0
    for segment in volume.segments:
        lost, map_bytes = ranges_of(segment), segment.map_bytes
        for each in shifted(difference((0, map_bytes), lost, ()), map_at):
            yield IN_METADATA, *each
        data = difference((map_bytes, segment.length_bytes), lost, ())
        for each in shifted(data, data_at - map_bytes):
            yield place, *each
        data_at += segment.length_bytes - map_bytes
        map_at += map_bytes

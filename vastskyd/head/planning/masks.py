"""Decides when a leg may have a mask, with which md sees the read errors of bad sectors."""

from collections.abc import Container, Mapping

from vastskyd.head.planning.leg_paths import choose_path
from vastskyd.head.planning.observed import (
    ObservedDevices,
    ObservedLeg,
    kernel_name,
    member_state,
    needed_members,
)
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range, intersection, merged, without_ranges
from vastskyd.model.state.desired_state import LegSpec, SegmentSpec, VolumeSpec
from vastskyd.model.units import MD_DATA_OFFSET_BYTES
from vastskyd.ports.md import MdArray, MemberState
from vastskyd.ports.transport import LegPath


def path_to_search(
    volume: VolumeSpec, segment: SegmentSpec, leg: LegSpec, observed: ObservedDevices
) -> LegPath | None:
    """Returns the connection of a leg that does not work, if a bad sector may be the cause.

    Either a request has failed on that connection, or the leg returns after it was dropped. With
    write-back, the request may be a flush, which must not be repeated.
    """
    seen, path = observed.leg(leg.extent, volume.epoch), choose_path(volume, leg, observed)
    if path is None or path.name.is_cached or leg.condemned:
        return None
    if seen is not None and seen.queues_io:
        is_suspect = path in observed.paths_of(seen)
    else:
        is_suspect = path in observed.unused_paths and segment.parity is None
    return path if is_suspect and may_mask(volume, segment, leg.extent, (), observed) else None


def is_logged(leg: ObservedLeg, observed: ObservedDevices) -> bool:
    """Returns whether md reads none of the mask's ranges any more, so it only holds writes."""
    array = observed.array_with(leg)
    return not without_ranges(leg.masked, () if array is None else _log_of(leg, array))


def endangered(
    volume: VolumeSpec,
    segment: SegmentSpec,
    extent: ExtentId,
    masks: Mapping[ExtentId, tuple[Range, ...]],
    observed: ObservedDevices,
) -> list[ObservedLeg]:
    """Returns the targets of rebuilds that must take no I/O while this leg has its mask. `masks`
    has the present and imminent masks of the segment's legs.

    When md logs a block during a rebuild, it also writes garbage there (drivers/md/raid1.c,
    sync_request_write), over what may be a returning leg's last good copy. It skips a block that is
    logged already. But if only some sources have logged it, Linux 6.12 abandons the whole request
    (block/badblocks.c, _badblocks_set). Once md has met the mask, all of them have the entry.
    """
    if (array := observed.array(volume.id, segment)) is None:
        return []
    sources = {
        leg.name.extent: leg
        for leg in observed.members(array)
        if member_state(array, leg) is MemberState.IN_SYNC
    }
    if (own := sources.get(extent)) is None:
        return []
    unlogged = without_ranges(masks[extent], _log_of(own, array))
    others = {name: leg for name, leg in sources.items() if name != extent}
    lacking = merged(r for n in others for r in (*_log_of(others[n], array), *masks.get(n, ())))
    if segment.parity is None and intersection(unlogged, lacking):
        states = {LegState.BEHIND, LegState.REBUILDING}
        targets = [leg for leg in segment.legs if leg.state in states and leg.extent not in sources]
    elif own.queues_io and not any(leg.queues_io for leg in others.values()):
        targets = [e for e in segment.legs if e.state is LegState.BEHIND and e.extent != extent]
    else:
        return []
    found = (observed.leg(leg.extent, volume.epoch) for leg in targets)
    return [leg for leg in found if leg and (leg.queues_io or observed.works(leg))]


def _log_of(leg: ObservedLeg, array: MdArray) -> tuple[Range, ...]:
    return array.bad_blocks.get(kernel_name(leg.device), ())


def may_mask(
    volume: VolumeSpec,
    segment: SegmentSpec,
    extent: ExtentId,
    ranges: tuple[Range, ...],
    observed: ObservedDevices,
    failed: Container[ExtentId] = (),
) -> bool:
    """Returns whether read errors in these ranges of the leg cost no more than those blocks. If the
    other legs cannot supply a block, md needs its log, or fails legs or the whole array."""
    if volume.layout_of(segment) is Layout.LINEAR:
        return segment.change is None
    if ranges and ranges[0][0] < MD_DATA_OFFSET_BYTES:
        return False
    if volume.layout_of(segment) is Layout.MIRROR:
        return segment.change is None and _is_mirrors_only_leg(volume, segment, extent, observed)
    array = observed.array(volume.id, segment)
    if array is None or not array.running or array.read_only:
        return False
    if array.logs_bad_blocks:
        return True
    sources = sum(
        member_state(array, leg) is MemberState.IN_SYNC and not intersection(leg.masked, ranges)
        for leg in observed.members(array)
        if leg.queues_io and leg.name.extent != extent and leg.name.extent not in failed
    )
    return sources >= needed_members(array)


def _is_mirrors_only_leg(
    volume: VolumeSpec, segment: SegmentSpec, extent: ExtentId, observed: ObservedDevices
) -> bool:
    """Its table is then linear. dm-mirror would fail the whole leg at a read error, even as the
    source of a rebuild (recovery_complete in drivers/md/dm-raid1.c)."""
    mirror = observed.mirrors.get((volume.id, segment.index))
    seen = observed.leg(extent, volume.epoch)
    return mirror is not None and seen is not None and mirror.legs == (kernel_name(seen.device),)

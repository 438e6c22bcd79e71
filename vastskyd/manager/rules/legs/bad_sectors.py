"""Records the legs that lack blocks, and the ranges that a volume has lost on all legs."""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.kept_legs import has_lost_data, last_copy_disks, salvage_command
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.manager.state.upgrade import is_upgraded, require_this_release
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.keys import HEADER_BYTES
from vastskyd.model.cluster.lost_ranges import (
    IN_METADATA,
    IN_POOL,
    IN_VOLUME,
    Located,
    LostPlace,
    LostRange,
    SegmentHolders,
)
from vastskyd.model.cluster.records import Layout, Segment, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ranges import Range, difference, merged, total_bytes
from vastskyd.model.state.reported_state import (
    LegCondition,
    LegStatus,
    VolumeCondition,
    VolumeStatus,
)
from vastskyd.model.units import MIB

BAD_SECTORS_MAX = 64
_SHORT_LOG_RANGES, _SHORT_LOG_BYTES = 64, 16 * MIB
_OUTSIDE = {IN_METADATA: LostPlace.METADATA, IN_POOL: LostPlace.POOL}


def follow_bad_sectors(context: PlanningContext) -> None:
    for before in context.volumes():
        status = volume_status(context, before)
        if not (status and before.attachment):
            continue
        volume, is_complete = before, status.condition is VolumeCondition.ACTIVE
        if volume.holders != status.holders:
            volume = _record_holders(context, volume, status)
        if volume.lacks_blocks is not status.lacks_blocks and (is_complete or status.lacks_blocks):
            context.records.update(volume, lacks_blocks=status.lacks_blocks)
            volume = context.records.volumes[volume.id]
        if volume.lacks_blocks and is_upgraded(context):
            require_this_release(context)  # see previous_release.may_list_blocks
        is_first = bool(status.lost) and not volume.lost_ranges  # even if it is being detached
        if not (is_complete or is_first):
            continue
        _follow_legs(context, volume, status)
        if status.lost is None or not (status.lost or volume.lost_ranges):
            continue
        lost = tuple(found for each in status.lost for found in shown_ranges(volume, each))
        if lost == volume.lost_ranges:
            continue
        after = context.records.update(volume, lost_ranges=lost)
        if not volume.lost_ranges or lost_bytes(after) > lost_bytes(volume):
            context.event(Severity.ERROR, "data-lost", volume.id, lost_note(after))
        elif not lost:
            message = f"volume {volume.name} has no lost blocks any more"
            context.event(Severity.INFO, "data-recovered", volume.id, message)


def _record_holders(context: PlanningContext, volume: Volume, status: VolumeStatus) -> Volume:
    """A rebuild that a full log has suspended resumes when the log has become short again."""
    for segment in (each for each in volume.segments if each.unreadable):
        before, now = _logged(segment, volume.holders), _logged(segment, status.holders)
        is_short = len(now) <= _SHORT_LOG_RANGES and total_bytes(now) <= _SHORT_LOG_BYTES
        if is_short and total_bytes(now) < total_bytes(before):
            volume = context.put_segment(volume, replace(segment, unreadable=False))
    return context.records.update(volume, holders=status.holders)


def _logged(segment: Segment, holders: Iterable[SegmentHolders]) -> tuple[Range, ...]:
    logs = next((dict(each.logs) for each in holders if each.index == segment.index), {})
    return merged(each for leg in segment.in_sync() for each in logs.get(leg, ()))


def _count_sectors(context: PlanningContext, volume: Volume, leg: LegStatus) -> None:
    records = context.records
    extent = records.extents.get(leg.extent)
    if extent is None or (extent.bad_sectors, extent.repaired) == (leg.bad_sectors, leg.repaired):
        return
    records.update(extent, bad_sectors=leg.bad_sectors, repaired=leg.repaired)
    if (disk := records.disk_of(leg.extent)) is None:
        return
    if leg.repaired > extent.repaired:
        message = f"volume {volume.name}: a bad sector of its leg on {disk_name(disk)} is rewritten"
        context.event(Severity.WARNING, "sector-repaired", volume.id, message)
    total = disk.bad_sectors + max(0, leg.bad_sectors - extent.bad_sectors)
    if total > BAD_SECTORS_MAX and disk.state is DiskState.ONLINE:
        reason = f"it has had {total} bad sectors"
        records.update(disk, bad_sectors=0, state=DiskState.FAILING, reason=reason, reported=reason)
        message = f"{disk_name(disk)} is failing: {reason}"
        context.event(Severity.ERROR, "disk-failing", disk.id, message)
    else:
        records.update(disk, bad_sectors=total)


def _follow_legs(context: PlanningContext, volume: Volume, status: VolumeStatus) -> None:
    """A leg stays damaged during a move, so that the move drops that one."""
    for leg in (leg for segment in status.segments for leg in segment.legs):
        _count_sectors(context, volume, leg)
        extent = context.records.extents.get(leg.extent)
        if extent is None or extent.damaged is leg.damaged:
            continue
        is_moving = any(
            s.change or len(s.legs) > volume.copies_of(s) for s in volume.active_segments()
        )
        if leg.damaged or (leg.condition is LegCondition.ACTIVE and not is_moving):
            context.records.update(extent, damaged=leg.damaged)
        if leg.damaged and (disk := context.records.disk_of(leg.extent)):
            context.event(
                Severity.WARNING, "leg-damaged", volume.id, _note(volume, disk_name(disk))
            )


def shown_ranges(volume: Volume, located: Located) -> Iterator[LostRange]:
    """Leaves out the devices that only backups and clones use."""
    device, start, end = located
    header = HEADER_BYTES if volume.key_id else 0
    names = {each.device: each.name for each in (volume.pool.snapshots if volume.pool else ())}
    if device in _OUTSIDE:
        areas = [(_OUTSIDE[device], 0, end)]
    elif device == IN_VOLUME:
        areas = [(LostPlace.HEADER, 0, header), (LostPlace.VOLUME, header, volume.size_bytes)]
    else:
        areas = [(LostPlace.SNAPSHOT, header, end)] if device in names else []
    for place, base, limit in areas:
        for first, last in difference((base, limit), [(start, end)], ()):
            yield LostRange(
                place=place,
                snapshot=names.get(device, ""),
                offset_bytes=first - base,
                length_bytes=last - first,
            )


def lost_bytes(volume: Volume) -> int:
    return sum(each.length_bytes for each in volume.lost_ranges if not each.snapshot)


def lost_note(volume: Volume) -> str:
    first, *others = volume.lost_ranges
    more = f"; `vastskyctl volume show {volume.name}` lists {len(others)} more" if others else ""
    return f"volume {volume.name} has lost {first} to bad sectors{more}"


def lost_hint(context: PlanningContext, volume: Volume, last_resort: str = "") -> str:
    """Returns the remedies for lost blocks, those that preserve their data first."""
    attach = "" if volume.user_attachment() else ", after an attach"
    steps = ["the blocks return automatically if their disk can read them again"]
    if not (volume.deleting or volume.origin or volume.layout is Layout.MIRROR):  # no scrubs
        steps[0] += f" (`vastskyctl volume scrub {volume.name}` retries at once{attach})"
    if disks := sorted(map(disk_name, last_copy_disks(context, volume))):
        command = salvage_command(volume.name)
        steps.append(f"{command} copies them from the kept leg on {join_names(disks)}")
    elif disks := _returned_disks(context, volume):
        first, *others = disks
        steps.append(
            "a leg that has been resynchronized may still have them, or an older version: try"
            f" `vastskyctl volume salvage {volume.name} --from {first}`"
            + "".join(f" or `--from {each}`" for each in others)
        )
    if not last_resort and all(each.snapshot for each in volume.lost_ranges):
        last_resort = "delete the snapshots that have lost them"
    return "; ".join((*steps, f"as a last resort, {last_resort or 'overwrite them from a backup'}"))


def _returned_disks(context: PlanningContext, volume: Volume) -> list[str]:
    """Returns the disks of the legs that have ever fallen behind, among those in sync beside lost
    blocks. A resync leaves its copy of a block that the source cannot read, but md logs it on both,
    so the records do not show which leg was the source."""
    damaged = (s for s in volume.segments if has_lost_data(context, volume, s.index))
    legs = (leg for s in damaged if not s.parity and len(s.in_sync()) > 1 for leg in s.in_sync())
    returned = (each for each in map(context.records.extents.get, legs) if each and each.left_s)
    disks = (context.records.disks.get(each.disk) for each in returned)
    return sorted({disk_name(each) for each in disks if each})


def lost_advice(context: PlanningContext, volume: Volume) -> str:
    return f"{lost_note(volume)}; {lost_hint(context, volume)}"


def mirror_obstacle(context: PlanningContext, volume: Volume, segment: Segment) -> str:
    """Returns why a head does not rebuild this segment, whose copy would stall at a bad sector."""
    if volume.layout_of(segment) is not Layout.MIRROR:
        return ""
    status = volume_status(context, volume)
    if not (status and any(s.has_gaps and s.index == segment.index for s in status.segments)):
        return ""
    if volume.lost_ranges:
        return "it is not rebuilt until its lost blocks have returned or are overwritten"
    return "it is not rebuilt because of an unused bad sector; attach it again to locate that"


def check_readable(context: PlanningContext, volume: Volume, layout: Layout, copies: int) -> None:
    """Refuses to convert lost blocks, and to drop a leg while another lacks blocks."""
    if volume.lost_ranges and all(volume.layout_of(s) is not layout for s in volume.segments):
        raise ConflictError(lost_note(volume), hint=lost_hint(context, volume))
    if copies < volume.copies and (notes := list(damage_notes(context, volume))):
        raise ConflictError(notes[0], hint="wait for the move, or enrol a disk for it")


def damage_notes(context: PlanningContext, volume: Volume) -> Iterator[str]:
    for leg in (leg for segment in volume.active_segments() for leg in segment.legs):
        extent = context.records.extents.get(leg.extent)
        if extent and extent.damaged and (disk := context.records.disk_of(leg.extent)):
            yield _note(volume, disk_name(disk))


def _note(volume: Volume, disk: str) -> str:
    return (
        f"volume {volume.name}: its leg on {disk} lacks blocks that other legs have, and is moved"
        " as soon as another disk has space"
    )

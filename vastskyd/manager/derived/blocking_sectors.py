"""Describes the bad sectors for which a volume's I/O waits, and what can be done about them."""

from collections.abc import Iterator

from vastskyd.manager.derived.fault_tolerance import needed_legs
from vastskyd.manager.rules.legs.bad_sectors import shown_ranges
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.kept_legs import kept_extents, salvage_command
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.model.cluster.lost_ranges import LostPlace
from vastskyd.model.cluster.records import Layout, Segment, Volume
from vastskyd.model.units import KIB

_BLOCK_BYTES = 4 * KIB


def blocking_sectors(context: PlanningContext, volume: Volume) -> Iterator[tuple[str, str]]:
    """Yields a message and a hint for each. Only a current report counts, since errors can end."""
    status, on = volume_status(context, volume), volume.attachment
    if not (status and status.blocking and on and context.node_status[on.head].online):
        return
    for bad in status.blocking:
        extent, disk = context.records.extents.get(bad.extent), context.records.disk_of(bad.extent)
        segment = next((s for s in volume.active_segments() if bad.extent in s.in_sync()), None)
        if not (extent and disk and segment):
            continue
        first, last = (
            (extent.offset_bytes + at) // _BLOCK_BYTES for at in (bad.start, bad.end - 1)
        )
        blocks = f"block {first}" if first == last else f"blocks {first} to {last}"
        ranges = [found for each in bad.affected or () for found in shown_ranges(volume, each)]
        if bad.affected is None:
            affected, is_data = "its array's metadata or journal", False
        else:
            affected = " and ".join(map(str, ranges)) or "no data"
            is_data = all(each.place in (LostPlace.VOLUME, LostPlace.POOL) for each in ranges)
        message = f"I/O waits for the unreadable 4 KiB {blocks} of {disk_name(disk)}"
        hint = "; ".join(_remedies(context, volume, segment, is_data=is_data))
        yield f"volume {volume.name}: {message}, affecting {affected}", hint


def _remedies(
    context: PlanningContext, volume: Volume, segment: Segment, *, is_data: bool
) -> Iterator[str]:
    """A write to the disk is safe only if no other leg can differ afterwards. `raid1` would not
    copy it to a returning leg."""
    yield "it continues automatically if the disk can read that again"
    is_last = len(segment.in_sync()) <= needed_legs(segment)
    if is_last and not segment.parity:
        if any(each.segment == segment.index for each in kept_extents(context.records, volume.id)):
            yield f"{salvage_command(volume.name)} copies it from a kept leg"
        elif any(not leg.is_new and leg.extent not in segment.in_sync() for leg in segment.legs):
            yield f"{salvage_command(volume.name)} with `--from` copies it from a stale leg"
    if is_last and is_data and volume.layout_of(segment) is not Layout.RAID1:
        yield 'as a last resort, see "Giving up a block" in the manual'
    else:
        yield "as a last resort, restore a backup to a new volume"

"""Keeps the data of a replaced leg until its replacement is in sync.

Only a complete copy proves that the other legs are readable. Until then, the old leg may have the
only good copy of a block.

Its extent is released, but is left out of its host's desired state. Hosts of every release then
neither export nor wipe it, and its metadata ages like that of an offline disk.
"""

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import extent_status, reachable, volume_status
from vastskyd.model.cluster.disks import Extent
from vastskyd.model.cluster.records import LegState, Segment, Volume
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord, ExtentRecordState
from vastskyd.model.state.reported_state import ExtentCondition, VolumeCondition

_WIPED = (ExtentCondition.WIPING, ExtentCondition.GONE)


def kept_extents(records: ClusterState, volume: VolumeId) -> list[Extent]:
    """Returns the volume's kept legs, those of a segment in the order of their replacement."""
    found = (records.extents[each] for each in records.indexes.kept.get(volume, ()))
    return sorted(found, key=lambda each: (each.kept_at, each.id))


def _lacks_legs(volume: Volume | None, index: int) -> bool:
    """Returns whether a data segment has too few legs in sync. A stale journal is of no use."""
    if volume is None or index >= len(volume.segments):
        return False
    segment = volume.segments[index]
    return segment.initialised and len(segment.in_sync()) < volume.copies_of(segment)


def _has_lost_data(context: PlanningContext, volume: Volume | None, index: int) -> bool:
    """A rebuild skips unreadable blocks, of which a kept leg may have the last copy."""
    if volume is None or index >= len(volume.segments) or not volume.lacks_blocks:
        return False
    status = volume_status(context, volume)
    if status is None or status.condition is not VolumeCondition.ACTIVE:
        return True  # a rebuilt database does not know the segments
    return status.lost != () and any(s.has_gaps for s in status.segments if s.index == index)


def release_leg(context: PlanningContext, volume: Volume, segment: Segment, old: ExtentId) -> None:
    """Releases the extent of a leg that leaves the segment, but keeps data that may be needed."""
    context.release_extent(old)
    extent = context.records.extents.get(old)
    if extent is None or extent.disk not in context.records.disks:
        return
    has_data = not any(leg.is_new for leg in segment.legs if leg.extent == old)
    index = segment.index
    if has_data and (_lacks_legs(volume, index) or _has_lost_data(context, volume, index)):
        context.records.update(extent, kept_at=segment.revision + 1)


def recovered_kept_at(records: ClusterState, record: ExtentRecord) -> int:
    """Returns `Extent.kept_at` for an extent that is found on a disk, but belongs to no leg."""
    has_data = record.state is ExtentRecordState.READY
    has_data = has_data and record.leg_state is not LegState.REBUILDING
    volume = records.volumes.get(record.volume)
    is_needed = _lacks_legs(volume, record.segment) or (volume and volume.lacks_blocks)
    return record.set_revision + 1 if has_data and is_needed else 0


def release_oldest(context: PlanningContext, volume: Volume, segment: Segment) -> None:
    """Gives up one kept leg for a new one that is in sync. The next rebuild may need its space."""
    for extent in kept_extents(context.records, volume.id):
        if extent.segment == segment.index and not _has_lost_data(context, volume, segment.index):
            context.release_extent(extent.id)
            return


def release_kept_legs(context: PlanningContext) -> None:
    """Gives up the kept legs of complete segments and deleted volumes, and those that a manager of
    an older release has begun to wipe."""
    records = context.records
    if not records.indexes.kept:
        return
    deleted = sorted(each for each in records.indexes.kept if each not in records.volumes)
    for volume in (*deleted, *(each.id for each in context.volumes())):
        for extent in kept_extents(records, volume):
            status = extent_status(context, extent.id)
            is_wiped = status is not None and status.condition in _WIPED
            owner = records.volumes.get(volume)
            is_needed = _lacks_legs(owner, extent.segment) or _has_lost_data(
                context, owner, extent.segment
            )
            if is_wiped or not is_needed:
                context.release_extent(extent.id)


def has_kept_legs(context: PlanningContext, volume: VolumeId) -> bool:
    """Returns whether the volume has kept legs on disks that are in service."""
    return any(reachable(context, each) for each in context.records.indexes.kept.get(volume, ()))


def discard_command(name: str) -> str:
    return f"`vastskyctl volume discard-kept {name}`"

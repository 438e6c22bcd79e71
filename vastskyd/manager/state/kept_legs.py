"""Keeps the data of a replaced leg until its replacement is in sync.

Only a complete copy proves that the other legs are readable. Until then, the old leg may have the
only good copy of a block.

Its extent is released, but is left out of its host's desired state. Hosts of every release then
neither export nor wipe it, and its metadata ages like that of an offline disk.
"""

from collections.abc import Iterable, Iterator

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.leg_status import extent_status, leg_statuses, reachable, volume_status
from vastskyd.manager.state.older_legs import is_last_resort, older_legs_step
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.manager.state.waits import Lack, Obstacle
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState, Extent
from vastskyd.model.cluster.records import Leg, LegState, Segment, Volume
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord, ExtentRecordState
from vastskyd.model.state.reported_state import ExtentCondition, LegCondition, VolumeCondition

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


def has_lost_data(context: PlanningContext, volume: Volume | None, index: int) -> bool:
    """Returns whether the segment may have lost blocks. Any of its legs or kept legs may then have
    their last copy. Only a complete report of the volume's head can rule that out."""
    if volume is None or index >= len(volume.segments):
        return False
    if not (volume.lacks_blocks or volume.lost_ranges):
        return False
    status = volume_status(context, volume)
    if status is None or status.condition is not VolumeCondition.ACTIVE:
        return True  # a rebuilt database does not know the segments
    with_gaps = {each.index for each in status.segments if each.has_gaps}  # only of running arrays
    return status.lost != () and (index in with_gaps or not with_gaps)


def has_failing_source(context: PlanningContext, volume: Volume, index: int) -> bool:
    """Returns whether the segment's only in-sync leg cannot be read. Without a bad block log, a
    rebuild stops at a bad sector, and no range is reported as lost."""
    if not _has_one_replica(volume, index):
        return False
    segment = volume.segments[index]
    status = leg_statuses(context, volume).get(segment.in_sync()[0])
    fails = status is not None and (status.broken or status.condition is LegCondition.HELD)
    return segment.unreadable or fails


def may_be_last_copy(context: PlanningContext, volume: Volume, kept: Extent) -> bool:
    index = kept.segment
    return has_lost_data(context, volume, index) or has_failing_source(context, volume, index)


def check_single_copy(context: PlanningContext, volume: Volume) -> None:
    """Refuses or warns if giving up a rebuild would wipe a kept leg."""
    kept = kept_extents(context.records, volume.id)
    wiped = [each for each in kept if not has_lost_data(context, volume, each.segment)]
    for extent in (each for each in wiped if has_failing_source(context, volume, each.segment)):
        disk = context.records.disks.get(extent.disk)
        if disk and (error := last_copy_error(context, disk)):
            raise ConflictError(error.message, hint=error.hint)
    if wiped:
        context.warn_always(
            f"volume {volume.name}: its kept legs are wiped, although no rebuild has shown that the"
            " remaining copy is readable"
        )


def _keep(context: PlanningContext, segment: Segment, extent: Extent) -> None:
    context.records.update(extent, kept_at=segment.revision + 1)


def release_leg(context: PlanningContext, volume: Volume, segment: Segment, old: ExtentId) -> None:
    """Releases the extent of a leg that leaves the segment, but keeps data that may be needed."""
    context.release_extent(old)
    extent = context.records.extents.get(old)
    if extent is None or extent.disk not in context.records.disks:
        return
    has_data = not any(leg.is_new for leg in segment.legs if leg.extent == old)
    index = segment.index
    if has_data and (_lacks_legs(volume, index) or has_lost_data(context, volume, index)):
        _keep(context, segment, extent)


def keep_last_copies(
    context: PlanningContext, volume: Volume, segment: Segment, released: Iterable[Leg]
) -> None:
    """Keeps the legs that were just released, if the segment has lost blocks."""
    for leg in released if has_lost_data(context, volume, segment.index) else ():
        extent = context.records.extents.get(leg.extent)
        if extent and extent.disk in context.records.disks and not leg.is_new:
            _keep(context, segment, extent)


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
        if extent.segment == segment.index and not has_lost_data(context, volume, segment.index):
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
            is_needed = _lacks_legs(owner, extent.segment) or has_lost_data(
                context, owner, extent.segment
            )
            if is_wiped or not (is_needed or (owner and is_last_resort(context, owner, extent))):
                context.release_extent(extent.id)


def has_kept_legs(context: PlanningContext, volume: VolumeId) -> bool:
    """Returns whether the volume has kept legs on disks that are in service."""
    return any(reachable(context, each) for each in context.records.indexes.kept.get(volume, ()))


def kept_on(records: ClusterState, disk: Disk) -> Iterator[tuple[Volume, Extent]]:
    for extent in records.extents_on(disk.id) if records.indexes.kept else ():
        if extent.kept_at and (volume := records.volumes.get(extent.volume)):
            yield volume, extent


def last_copy_disks(context: PlanningContext, volume: Volume) -> list[Disk]:
    """Returns the disks of the kept legs that may have the volume's lost blocks."""
    kept = kept_extents(context.records, volume.id)
    disks = {each.disk for each in kept if has_lost_data(context, volume, each.segment)}
    return [*filter(None, map(context.records.disks.get, sorted(disks)))]


def last_resort_error(context: PlanningContext, volume: Volume, kept: Extent) -> BusyError | None:
    """Returns why the kept leg must not be given up while no in-sync leg is reachable."""
    step = older_legs_step(context, volume) if is_last_resort(context, volume, kept) else ""
    if not step:
        return None
    return BusyError(
        f"{disk_name(context.records.disks[kept.disk])} keeps a replaced leg of {volume.name},"
        " which has no reachable in-sync leg",
        hint=f"restore the missing hosts or disks; or, if they are permanently lost, {step}",
    )


def _offline_source(context: PlanningContext, volume: Volume, kept: Extent) -> str:
    """Returns the host of the only in-sync leg, if nothing but its absence is known to be wrong."""
    segment = volume.segments[kept.segment]
    if segment.unreadable or has_lost_data(context, volume, kept.segment):
        return ""
    disks = filter(None, map(context.records.disk_of, segment.in_sync()))
    return next((each.node for each in disks if not context.node_status[each.node].online), "")


def last_copy_error(context: PlanningContext, disk: Disk) -> BusyError | None:
    """Returns why the disk must be neither wiped nor forgotten, even if no leg is left on it."""
    kept = list(kept_on(context.records, disk))
    for volume, extent in kept:
        if error := last_resort_error(context, volume, extent):
            return error
    names = sorted({v.name for v, extent in kept if may_be_last_copy(context, v, extent)})
    if not names:
        return None
    causes = [_offline_source(context, v, e) for v, e in kept if may_be_last_copy(context, v, e)]
    if all(causes):
        hosts = join_names(sorted(set(causes)))
        return BusyError(
            f"{disk_name(disk)} keeps a replaced leg of {join_names(names)}, whose only in-sync leg"
            f" is unreachable on {hosts}",
            hint=f"start {hosts}, or repair the network",
        )
    is_there = disk.state in (*SERVING, DiskState.FAILED) and context.node_status[disk.node].online
    return BusyError(
        f"{disk_name(disk)} keeps a replaced leg of {join_names(names)}, which may have the last"
        " copy of a lost block",
        hint=f"{'' if is_there else 'bring the disk online, and '}copy the block with"
        f" {salvage_command(names[0])}; or give it up with {discard_command(names[0])}",
    )


def forgetting_error(context: PlanningContext, disk: Disk) -> BusyError | None:
    """Returns why the disk must not be forgotten. That includes the time until a rebuild has read
    the only other replica. The kept leg of a parity segment cannot be salvaged."""
    if error := last_copy_error(context, disk):
        return error
    if not (names := _with_one_source(context, disk)):
        return None
    return BusyError(
        f"{disk_name(disk)} keeps a replaced leg of {join_names(names)} until a rebuild has read"
        " the only in-sync leg",
        hint="wait until the rebuild has ended (`vastskyctl job list --running`); or give the"
        f" replaced leg up with {discard_command(names[0])}",
    )


def lost_disk_hint(context: PlanningContext, disk: Disk) -> str:
    """Says why a failed or missing disk is still needed. An ordinary rebuild needs no action."""
    if last_copy_error(context, disk):
        return str(last_copy_note(context, disk))
    names = _with_one_source(context, disk)
    return f"do not erase it before the rebuild of {join_names(names)} has ended" if names else ""


def removal_hint(context: PlanningContext, node: NodeId) -> str:
    """Says how to remove an absent host, or else why its kept legs are still needed."""
    disks = context.records.disks_of(node)
    if note := next((last_copy_note(context, d) for d in disks if last_copy_error(context, d)), ""):
        return str(note)
    if names := sorted({name for disk in disks for name in _with_one_source(context, disk)}):
        return (
            f"keep its disks until the rebuild of {join_names(names)} has ended"
            " (`vastskyctl job list --running`)"
        )
    return f"if it is lost permanently: `vastskyctl node remove {node}`"


def _with_one_source(context: PlanningContext, disk: Disk) -> list[str]:
    kept = kept_on(context.records, disk)
    return sorted({v.name for v, extent in kept if _has_one_replica(v, extent.segment)})


def _has_one_replica(volume: Volume, index: int) -> bool:
    if not _lacks_legs(volume, index):
        return False
    return not volume.segments[index].parity and len(volume.segments[index].in_sync()) == 1


def last_copy_note(context: PlanningContext, disk: Disk) -> str:
    error = forgetting_error(context, disk)
    return "" if error is None else Lack(f"{error.message}; {error.hint}")


def kept_note(context: PlanningContext, disk: Disk) -> str:
    """Says why the disk's kept legs are needed; empty if it has none."""
    names = sorted({volume.name for volume, _ in kept_on(context.records, disk)})
    if not names:
        return ""
    return last_copy_note(context, disk) or Obstacle(
        f"it keeps a replaced leg of {join_names(names)} until the new one is in sync; to wipe it"
        f" now: {discard_command(names[0])}"
    )


def salvage_command(name: str) -> str:
    return f"`vastskyctl volume salvage {name}`"


def discard_command(name: str) -> str:
    return f"`vastskyctl volume discard-kept {name}`"

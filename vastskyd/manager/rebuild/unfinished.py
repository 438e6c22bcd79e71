"""Completes the records of volumes that were being created when the database was lost."""

from collections.abc import Callable

import msgspec

from vastskyd.manager.rebuild.attached_segments import CURRENT
from vastskyd.manager.rebuild.inventory_index import InventoryIndex
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.cluster.disks import DiskState, ExtentState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Leg, LegState, Segment
from vastskyd.model.ids import SHORT_ID_DIGITS, ExtentId, VolumeId


def was_never_assembled(inventories: InventoryIndex, volume: VolumeId) -> bool:
    """Returns whether the volume's first attach, if any, still waited for a segment: no leg of that
    segment has an epoch, and all legs of an up-to-date one record that it is unwritten."""
    records = [each.record for each in inventories.volumes[volume]]
    epoch = inventories.epoch(volume)
    # A segment without an array is initialised from its creation.
    written = (each.initialised and (epoch or LAYOUTS[each.layout].has_array) for each in records)
    if inventories.stacks.get(volume) or any(written):
        return False
    if any(leg.disk not in inventories.disks for each in records for leg in each.legs):
        return False
    unfenced = {each.segment for each in records} - {each.segment for each in records if each.epoch}
    latest = {each.id for each in records if each.epoch == epoch}
    return bool(unfenced) and any(
        each.legs and latest.issuperset(leg.extent for leg in each.legs) for each in records
    )


def completed(
    segments: tuple[Segment, ...],
    copies: int,
    records: ClusterState,
    new_token: Callable[[int], str],
) -> tuple[Segment, ...]:
    """Completes a volume that was being created and never had an epoch. Segments that were not
    found get new legs, which are placed like lost ones. `records` has the known extents."""
    if not any(_is_whole(segment, records) for segment in segments):
        return segments
    return tuple(
        segment if segment.legs else _new_legs(segment, segment.copies or copies, new_token)
        for segment in segments
    )


def _is_whole(segment: Segment, records: ClusterState) -> bool:
    recovery_set = [leg.extent for leg in segment.legs if leg.state in CURRENT]
    return bool(recovery_set) and all(_is_there(extent, records) for extent in recovery_set)


def _is_there(extent: ExtentId, records: ClusterState) -> bool:
    record, disk = records.extents.get(extent), records.disk_of(extent)
    return (
        record is not None
        and record.state is not ExtentState.RELEASED
        and disk is not None
        and disk.state is not DiskState.UNSEEN
    )


def _new_legs(segment: Segment, copies: int, new_token: Callable[[int], str]) -> Segment:
    legs = tuple(
        Leg(extent=ExtentId(new_token(SHORT_ID_DIGITS)), state=LegState.IN_SYNC)
        for _ in range(copies)
    )
    return msgspec.structs.replace(segment, legs=legs, initialised=False, in_doubt=False)

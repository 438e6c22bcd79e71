"""Rebuilds the records of extents: those of legs, and those that must be released."""

import msgspec

from vastskyd.manager.rebuild.attached_segments import CURRENT, is_wiping
from vastskyd.manager.rebuild.hosts import HostRecords, RebuildInput
from vastskyd.manager.rebuild.inventory_index import InventoryIndex, LocatedExtent
from vastskyd.manager.rebuild.parity import leg_count
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.kept_legs import recovered_kept_at
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.cluster.disks import Extent, ExtentState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.ids import DiskId, VolumeId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord, ExtentRecordState
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.desired_state import LegLocation


class ExtentRecords:
    def __init__(
        self,
        source: RebuildInput,
        inventories: InventoryIndex,
        transaction: Transaction,
        hosts: HostRecords,
    ) -> None:
        self._source = source
        self._inventories = inventories
        self._transaction = transaction
        self._hosts = hosts

    def put(
        self, volume: VolumeId, config: ExtentRecord, location: LegLocation, *, unwritten: bool
    ) -> None:
        """Adds the leg's extent.

        An extent that is missing from its disk is re-created only if nothing can have been written
        to it; otherwise the leg stays unreachable.
        """
        there = self._inventories.extents.get(location.extent)
        if there is not None:
            self._put_found(there, keep=True)
            return
        if location.disk in self._source.before.retired and location.state not in CURRENT:
            return  # its disk is not missing, but was removed
        if config.legs and all(each.extent != config.id for each in config.legs):
            # The record is from the second set of a layout change, whose extents differ in length.
            traits = LAYOUTS[config.layout]
            length_bytes = traits.extent_length(config.segment_length_bytes, leg_count(config))
            config = msgspec.structs.replace(config, length_bytes=length_bytes)
        if source_volume(location.disk) is not None:  # a clone that is still being copied
            length_bytes = guarded_length(config.segment_length_bytes)
            config = msgspec.structs.replace(config, length_bytes=length_bytes)
            state, wipe_first = ExtentState.READY, False
        elif location.disk not in self._inventories.disks and location.disk:
            self._hosts.put_unseen_disk(location)
            state, wipe_first = ExtentState.READY, False
        elif unwritten and self._is_free(location.disk, location.offset_bytes, config.length_bytes):
            state, wipe_first = ExtentState.PREPARING, True
        else:
            return
        self._transaction.put(
            Extent(
                id=location.extent,
                disk=location.disk,
                offset_bytes=location.offset_bytes,
                length_bytes=config.length_bytes,
                volume=volume,
                segment=config.segment,
                state=state,
                wipe_first=wipe_first,
            )
        )

    def _is_free(self, disk: DiskId, offset_bytes: int, length_bytes: int) -> bool:
        located = self._inventories.disks[disk]
        area = located.description
        return (
            area.area_start_bytes <= offset_bytes
            and offset_bytes + length_bytes <= area.area_end_bytes
            and all(
                offset_bytes + length_bytes <= record.offset_bytes
                or record.end_bytes <= offset_bytes
                for record in area.extents
            )
        )

    def _put_found(self, found: LocatedExtent, *, keep: bool) -> None:
        record = found.record
        state = ExtentState.RELEASED
        if keep and not is_wiping(found):
            preparing = record.state is ExtentRecordState.PREPARING
            state = ExtentState.PREPARING if preparing else ExtentState.READY
        extent = Extent(
            id=record.id,
            disk=found.disk,
            offset_bytes=record.offset_bytes,
            length_bytes=record.length_bytes,
            volume=record.volume,
            segment=record.segment,
            state=state,
            wipe_first=state is not ExtentState.READY,
            kept_at=0 if keep else recovered_kept_at(self._transaction, record),
        )
        self._transaction.put(self._with_age(extent, record))

    def _with_age(self, extent: Extent, record: ExtentRecord) -> Extent:
        """Takes the age of a stale leg from the old records, unless its disk knows later events."""
        before = self._source.before
        old, volume = before.extents.get(extent.id), before.volumes.get(extent.volume)
        if old is None or volume is None or extent.segment not in range(len(volume.segments)):
            return extent
        if volume.segments[extent.segment].revision < record.set_revision:
            return extent
        return msgspec.structs.replace(
            extent,
            left_s=old.left_s,
            left_revision=old.left_revision,
            left_pool=old.left_pool,
            partial=old.partial,
        )

    def release_unused(self) -> list[str]:
        """Releases the extents that belong to no leg, since they were replaced or their volume was
        deleted. An extent without a known volume is kept, and the result says that this blocks the
        rebuild."""
        blocked = []
        for extent, found in sorted(self._inventories.extents.items()):
            if extent in self._transaction.extents:
                continue
            known = found.record.volume_name or found.record.volume in self._inventories.deleted
            if known or is_wiping(found):
                self._put_found(found, keep=False)
            else:
                blocked.append(
                    f"extent {extent} on {found.node} does not record which volume it belongs to"
                )
        return blocked

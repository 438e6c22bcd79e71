"""Derives an extent's device and export from its desired state, and the status to report."""

from collections.abc import Iterable

from vastskyd.model.cluster.records import LegState, Transport
from vastskyd.model.device_names import (
    LegName,
    MaskName,
    SplitName,
    clone_extent_dm_name,
    extent_dm_name,
    parse_extent_uuid,
)
from vastskyd.model.export_names import export_name
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord, ExtentRecordState
from vastskyd.model.state.desired_state import ExtentPresence, ExtentSpec, StorageDesiredState
from vastskyd.model.state.reported_state import ExtentCondition, ExtentStatus
from vastskyd.model.units import SECTOR_BYTES
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.ports.transport import Export
from vastskyd.storage.enrolled_disks import EnrolledDisk
from vastskyd.storage.wiper import Wiper

CONDITIONS = {
    ExtentRecordState.PREPARING: ExtentCondition.PREPARING,
    ExtentRecordState.READY: ExtentCondition.READY,
    ExtentRecordState.WIPING: ExtentCondition.WIPING,
}


def is_uncached(spec: ExtentSpec) -> bool:
    """Returns whether the disk's write cache must be disabled while a head maps this extent
    directly, even if the manager no longer wants that mapping."""
    return spec.recovery.parity is not None or len(spec.recovery.legs) > 1


def is_unaligned(spec: ExtentSpec, disk: EnrolledDisk | None) -> bool:
    """Returns whether the volume has smaller sectors than the disk, as 0.2.0 allowed."""
    volume_bytes = spec.recovery.sector_bytes or SECTOR_BYTES
    return disk is not None and disk.block.sector_bytes > volume_bytes


def dm_name(spec: ExtentSpec) -> str:
    return clone_extent_dm_name(spec.id) if spec.in_pool else extent_dm_name(spec.id)


def wanted_export(spec: ExtentSpec, head: NodeId) -> Export:
    return Export(
        head=head,
        extent=spec.id,
        epoch=spec.epoch,
        name=export_name(spec.id, spec.export_key),
        transport=spec.transport,
        sector_bytes=spec.sector_bytes,
    )


def is_wanted(export: Export, spec: ExtentSpec) -> bool:
    return (
        spec.presence is ExtentPresence.PRESENT
        and spec.head is not None
        and export == wanted_export(spec, spec.head)
    )


def local_legs(devices: tuple[DmDevice, ...]) -> dict[ExtentId, int]:
    """Returns the extents that this host's own volumes use directly, with the volumes' epochs."""
    extents = {parse_extent_uuid(each.uuid): each.device.rpartition("/")[2] for each in devices}
    return {
        leg.extent: leg.epoch
        for device in devices
        if (leg := LegName.parse(device.uuid) or MaskName.parse(device.uuid)) is not None
        and extents.get(leg.extent) in device.slaves
    }


def direct_reads(devices: tuple[DmDevice, ...]) -> list[SplitName]:
    """Returns the connections of this host's own head whose reads bypass the export server."""
    stacked = (SplitName.parse(each.uuid) for each in devices if len(each.slaves) > 1)
    return [split for split in stacked if split is not None]


def swap_problem(extents: Iterable[ExtentSpec], disks: Iterable[EnrolledDisk]) -> str:
    """Names a volume to which this host swaps through its own export server, if there is one."""
    uuids = {uuid for disk in disks if not disk.failed for uuid in disk.block.below_swap}
    legs = {leg.extent for leg in map(LegName.parse, uuids) if leg}
    for spec in extents:
        if spec.id in legs and spec.head is not None:
            return (
                f"volume {spec.recovery.volume_name} is written through the host's own export"
                " server, which needs free memory; move the swap area to a local partition"
            )
    return ""


def extent_status(
    spec: ExtentSpec,
    record: ExtentRecord,
    export: Export | None,
    wiper: Wiper,
    in_use: dict[ExtentId, int],
    *,
    is_mapped: bool,
    partial: bool | None = None,
) -> ExtentStatus:
    """Returns the status of an extent on a disk. `in_use` is the result of `local_legs`."""
    if why := wiper.failed(spec.id):
        condition = ExtentCondition.FAILED
    elif record.state is ExtentRecordState.READY and not is_mapped:
        condition = ExtentCondition.PREPARING
    else:
        condition = CONDITIONS[record.state]
    return ExtentStatus(
        id=spec.id,
        condition=condition,
        # A local volume that still uses the extent directly may continue to write.
        epoch=min(record.epoch, in_use.get(spec.id, record.epoch)),
        set_revision=record.set_revision,
        exported_to=None if export is None else export.head,
        transport=Transport.NBD if export is None else export.transport,
        done_bytes=0 if condition is ExtentCondition.READY else wiper.done_bytes(spec.id),
        message=why,
        rate_bytes=wiper.rate_bytes(spec.id),
        partial=partial,
    )


def absent_status(spec: ExtentSpec, *, is_gone: bool) -> ExtentStatus | None:
    """Returns the status of an extent that its disk's metadata does not list."""
    if is_gone and spec.presence is ExtentPresence.ABSENT:
        return ExtentStatus(id=spec.id, condition=ExtentCondition.GONE, epoch=0)
    return None


def outdated_status(spec: ExtentSpec, disk: EnrolledDisk) -> ExtentStatus:
    """Managers of all releases replace a failed extent, and do not count it in a quorum."""
    record = disk.record(spec.id)
    ready = record if record and record.state is ExtentRecordState.READY else None
    return ExtentStatus(
        id=spec.id,
        condition=ExtentCondition.FAILED,
        epoch=record.epoch if record else 0,
        message="its disk has returned with older contents",
        outdated=True,
        was_complete=bool(ready and ready.initialised and ready.leg_state is LegState.IN_SYNC),
        reverted_to=disk.description.reverted_to,
        reverted_revision=record.set_revision if record else 0,
    )


def pool_extent_status(spec: ExtentSpec, export: Export | None) -> ExtentStatus:
    """Returns the status of an extent in a thin pool.

    Exports of earlier epochs are gone by now, and after a reboot the device does not exist until
    its volume is attached again.
    """
    return ExtentStatus(
        id=spec.id,
        condition=ExtentCondition.READY,
        epoch=spec.epoch,
        exported_to=None if export is None else export.head,
    )


def is_empty(desired: StorageDesiredState) -> bool:
    return not (desired.disks or desired.extents or desired.servers)

"""Keeps all legs of a volume on disks of one sector size.

A stacked device shows the largest logical sector of the devices below it (blk_stack_limits in
block/blk-settings.c). So a single leg on a disk with larger sectors changes the whole volume, and a
file system made before may not mount any more. Legs that are reached over the network show the
sector size that the manager sends (model/state/desired_state.py, Endpoint).
"""

from collections.abc import Iterable

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.placement import PlacedSegment
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.records import Transport, Volume
from vastskyd.model.units import SECTOR_BYTES


def common_sector_bytes(context: PlanningContext, placed: Iterable[PlacedSegment]) -> int:
    """Returns the sector size of a new volume; 0 if a host does not report it."""
    disks = {extent.disk for segment in placed for extent in segment.all_extents()}
    return min(context.records.disks[disk].sector_bytes for disk in disks)


def sector_bytes(context: PlanningContext, volume: Volume) -> int:
    """Returns the logical sector size of the volume's device. Release 0.2.0 did not record it: its
    volumes show 512 bytes over the network (QEMU's raw driver hides the disk's own size), and the
    disk's size where the head itself has a leg."""
    if volume.sector_bytes:
        return volume.sector_bytes
    head = None if volume.attachment is None else volume.attachment.head
    here = [
        context.location(disk).sector_bytes for disk in _disks(context, volume) if disk.node == head
    ]
    return max(here, default=SECTOR_BYTES)


def differing_disks(context: PlanningContext, volume: Volume) -> list[Disk]:
    size_bytes = sector_bytes(context, volume)
    return [
        disk
        for disk in _disks(context, volume)
        if context.location(disk).sector_bytes != size_bytes
    ]


def problems(context: PlanningContext, volume: Volume) -> list[str]:
    """Returns a warning if the volume has legs on disks of different sector sizes, as release 0.2.0
    places them. Disks whose hosts do not report a size are left out."""
    sizes = {disk.sector_bytes for disk in _disks(context, volume) if disk.sector_bytes}
    if len(sizes) < 2:
        return []
    smallest, largest = min(sizes), max(sizes)
    return [
        f"volume {volume.name} has legs on disks with sectors of {largest} and of {smallest} "
        f"bytes: on a head with a local leg on the larger sectors, its device has {largest}-byte "
        "sectors, and a file system created elsewhere may not mount there"
    ]


def sector_size_note(context: PlanningContext, volume: Volume) -> str:
    """Returns the sector size that a new leg needs, as a note; empty if all disks are alike."""
    sizes = {disk.sector_bytes or SECTOR_BYTES for disk in context.records.disks.values()}
    if len(sizes) < 2:
        return ""
    size = _sizes(context, volume)[0]
    return f" (it needs sectors of {size} bytes, as the volume's other disks have)"


def allowed_sizes(context: PlanningContext, volume: Volume) -> list[int]:
    by_nvme = volume.transport is Transport.NVME
    return [sector_bytes(context, volume)] if by_nvme else _sizes(context, volume)


def _sizes(context: PlanningContext, volume: Volume) -> list[int]:
    """Returns the sector sizes of the volume's disks: the recorded one first, then the smallest,
    since a file system made for larger sectors mounts on smaller ones too. An unreported size
    counts as 512 bytes; disks that were not seen since the rebuild are left out."""
    sizes = {context.location(disk).sector_bytes for disk in _disks(context, volume)} or {
        SECTOR_BYTES
    }
    return sorted(sizes, key=lambda size_bytes: (size_bytes != volume.sector_bytes, size_bytes))


def _disks(context: PlanningContext, volume: Volume) -> list[Disk]:
    disks = [context.records.disk_of(leg.extent) for s in volume.segments for leg in s.legs]
    return [disk for disk in disks if disk is not None and disk.state is not DiskState.UNSEEN]

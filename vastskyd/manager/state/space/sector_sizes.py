"""Keeps all legs of a volume on disks of one sector size.

A stacked device shows the largest logical sector of the devices below it (blk_stack_limits in
block/blk-settings.c). So a single leg on a disk with larger sectors changes the whole volume, and a
file system made before may not mount any more. Legs that are reached over the network show the
sector size that the manager sends (model/state/desired_state.py, Endpoint).
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from zlib import crc32

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.placement import (
    FreeSpace,
    Location,
    PlacedExtent,
    PlacedSegment,
    place_leg,
)
from vastskyd.model.cluster.layouts import leg_length
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import (
    Disk,
    DiskState,
    FailureDomain,
    Role,
    Segment,
    Transport,
    Volume,
)
from vastskyd.model.ids import DiskId, ExtentId
from vastskyd.model.units import SECTOR_BYTES

_COMPARED_DISKS = 100
_TRIED_DISKS = 10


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
    """Returns the disks whose sector size differs from that of the volume's device."""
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


def place_matching_leg(
    context: PlanningContext,
    volume: Volume,
    length_bytes: int,
    spaces: Sequence[FreeSpace],
    others: Collection[Location],
    failure_domain: FailureDomain,
    rebuilds: Mapping[DiskId, int] | None = None,
) -> PlacedExtent | None:
    """Returns space for one more leg of the volume on a disk of the same sector size.

    A volume that already uses several sector sizes may get any of them, except over NVMe, where the
    head sees the disk's own size. In a large cluster, a sample of the disks, chosen per volume, is
    tried first.
    """

    def place(some: Iterable[FreeSpace]) -> PlacedExtent | None:
        return _place_on(context, volume, length_bytes, some, others, failure_domain, rebuilds)

    if length_bytes > context.free_bytes_most():
        return None
    step = len(spaces) // _COMPARED_DISKS
    if step > 1 and (placed := place(spaces[crc32(volume.id.encode()) % step :: step])):
        return placed
    return place(spaces)


def _place_on(
    context: PlanningContext,
    volume: Volume,
    length_bytes: int,
    spaces: Iterable[FreeSpace],
    others: Collection[Location],
    failure_domain: FailureDomain,
    rebuilds: Mapping[DiskId, int] | None,
) -> PlacedExtent | None:
    known = [space for space in spaces if can_hold(context, space, volume)]
    for size_bytes in allowed_sizes(context, volume):
        alike = [space for space in known if space.location.sector_bytes == size_bytes]
        placed = place_leg(length_bytes, alike, others, failure_domain, rebuilds)
        if placed is not None:
            return placed
    return None


def can_replace(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    lost: ExtentId,
    spaces: Sequence[FreeSpace],
) -> bool:
    """Returns whether `place_replacement` would find space, without choosing the best place."""
    others = context.locations(leg.extent for leg in segment.legs if leg.extent != lost)
    length_bytes = leg_length(volume, segment)
    sizes, domain = allowed_sizes(context, volume), context.failure_domain
    step = max(1, len(spaces) // _TRIED_DISKS)
    return (
        any(
            space.largest_bytes >= length_bytes
            and space.location.sector_bytes in sizes
            and all(space.location.is_separate_from(other, domain) for other in others)
            and can_hold(context, space, volume)
            for space in spaces[crc32(volume.id.encode()) % step :: step]
        )
        or place_replacement(context, volume, segment, lost, spaces) is not None
    )


def allowed_sizes(context: PlanningContext, volume: Volume) -> list[int]:
    by_nvme = volume.transport is Transport.NVME
    return [sector_bytes(context, volume)] if by_nvme else _sizes(context, volume)


def can_hold(context: PlanningContext, space: FreeSpace, volume: Volume) -> bool:
    if not space.location.is_in(volume.disk_class):
        return False
    return not context.node_status[space.location.node].lacks_for(volume, Role.STORAGE)


def class_choices(volume: Volume) -> tuple[Volume, ...]:
    """Returns the volume and, if it has a class, the volume without one. Redundancy and writes
    matter more than the class, so repairs and pools try both."""
    if not volume.disk_class:
        return (volume,)
    return volume, msgspec.structs.replace(volume, disk_class="")


def place_replacement(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    lost: ExtentId,
    spaces: Sequence[FreeSpace],
    rebuilds: Mapping[DiskId, int] | None = None,
) -> PlacedExtent | None:
    """Returns space for a leg that replaces the lost one, in another class if need be, or None."""
    found = (
        place_in_class(context, each, segment, lost, spaces, rebuilds)
        for each in class_choices(volume)
    )
    return next(filter(None, found), None)


def place_in_class(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    lost: ExtentId,
    spaces: Sequence[FreeSpace],
    rebuilds: Mapping[DiskId, int] | None = None,
) -> PlacedExtent | None:
    others = context.locations(leg.extent for leg in segment.legs if leg.extent != lost)
    length_bytes = leg_length(volume, segment)
    if is_journal(segment.index) and (ssds := [space for space in spaces if space.is_ssd]):
        apart = FailureDomain.HOST
        if placed := place_matching_leg(context, volume, length_bytes, ssds, others, apart):
            return placed
    return place_matching_leg(
        context, volume, length_bytes, spaces, others, context.failure_domain, rebuilds
    )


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

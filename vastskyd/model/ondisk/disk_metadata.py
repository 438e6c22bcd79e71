"""Defines the metadata that is stored on each enrolled disk.

It identifies the disk when it moves to another host, fences old epochs, and allows a lost manager
database to be rebuilt (manager/rebuild): each extent records its volume's properties and its
segment's legs.
"""

from enum import StrEnum

import msgspec

from vastskyd.model.ages import Generations, Stamp
from vastskyd.model.cluster.flushes import FlushProfile
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, VolumeId
from vastskyd.model.ranges import difference
from vastskyd.model.record import SparseRecord
from vastskyd.model.state.desired_state import RecoveryMetadata
from vastskyd.model.units import KIB, MIB


class ExtentRecordState(StrEnum):
    PREPARING = "preparing"  # being wiped for its volume; holds no data yet
    READY = "ready"
    WIPING = "wiping"  # released: never to be exported again


class ExtentRecord(RecoveryMetadata, kw_only=True):
    id: ExtentId
    offset_bytes: int
    length_bytes: int
    volume: VolumeId
    segment: int
    state: ExtentRecordState
    epoch: int = 0
    """The lowest epoch that may still be exported."""

    @property
    def end_bytes(self) -> int:
        return self.offset_bytes + self.length_bytes

    @property
    def span(self) -> tuple[int, int]:
        return self.offset_bytes, self.end_bytes


class DiskDescription(SparseRecord):
    """The complete metadata of a disk. Extents and clean ranges do not overlap."""

    cluster: ClusterId
    disk: DiskId
    area_start_bytes: int
    """Where the space for extents begins."""
    area_end_bytes: int
    cluster_name: str = ""
    extents: tuple[ExtentRecord, ...] = ()
    clean: tuple[tuple[int, int], ...] = ()
    """Unused. Older releases keep it unchanged and then refuse extents there; see `zeroed`."""
    deleted: tuple[VolumeId, ...] = ()
    """The most recently deleted volumes that had an extent here.

    Their extents on disks that were offline at the time must not be recovered.
    """
    required_features: tuple[str, ...] = ()
    """A vastskyd that does not support all of these features does not use the disk.

    A release adds a feature for each field that an older vastskyd must neither ignore nor drop when
    it rewrites the metadata.
    """
    zeroed: tuple[tuple[int, int], ...] = ()
    """The ranges that are known to read as zeros, as sorted (start, end) pairs. They are free, or
    belong to extents that are being prepared. An older release drops them when it adds an extent.
    """
    disk_class: str = ""
    """A copy of the class in the manager's record. An older release drops it."""
    flush: FlushProfile = FlushProfile()
    """As measured. An older release drops it."""
    history: int = 0
    """The history that has last used it (model/cluster/histories.py). An older release drops it."""
    stamp: Stamp | None = None
    """This and `witnessed` are from the last `Lineage`. An older release drops them."""
    witnessed: Generations = ()
    outdated: tuple[ExtentId, ...] = ()
    """The extents that a reversion has set back or removed. An older release drops them."""
    reverted_to: int = 0
    """The stamp of the image to which it has last returned."""
    default_copies: int = 2
    """A copy of `Cluster.chosen_copies`. An older release drops it."""

    @property
    def area(self) -> tuple[int, int]:
        return self.area_start_bytes, self.area_end_bytes

    def written_ranges(self) -> list[tuple[int, int]]:
        """Returns the ranges of the extents that may hold data."""
        return [e.span for e in self.extents if e.state is not ExtentRecordState.PREPARING]


MIRROR_FEATURE = "mirror"
"""Required by disks with extents of layout mirror, which older releases cannot read."""

POOL_FEATURE = "pool"
"""Required by disks that hold part of a thin pool.

An older release would mistake the pool's data area for the volume.
"""

UNZEROED_POOL_FEATURE = "unzeroed-pool"
"""Required by disks with the record of an unzeroed pool, from which older releases drop fields."""

ENCRYPTION_FEATURE = "encryption"
"""Required by disks with an extent of an encrypted volume, whose key id older releases drop."""

PARITY_FEATURE = "parity"
"""Required by disks with an extent of a volume that has parity, including its journals."""


def problem(description: DiskDescription) -> str:
    """Returns why the metadata must not be written or used, or an empty string.

    For example, if a zeroed range overlapped an extent, its data would be mistaken for zeros.
    """
    if not 0 <= description.area_start_bytes <= description.area_end_bytes:
        return "its area ends before it begins"
    if len(description.extents) > EXTENTS_MAX:
        return f"it has {len(description.extents)} extents; the maximum is {EXTENTS_MAX}"
    if len({extent.id for extent in description.extents}) != len(description.extents):
        return "two of its extents have the same id"
    if len(description.deleted) > DELETED_MAX:
        return f"it lists {len(description.deleted)} deleted volumes; the maximum is {DELETED_MAX}"
    for extent in description.extents:
        if len(extent.legs) > (legs_max := LEGS_MAX if extent.parity is None else PARITY_LEGS_MAX):
            return f"a segment has more than {legs_max} legs"
    if any(extent.epoch < 0 or extent.segment < 0 for extent in description.extents):
        return "an extent's epoch or segment is negative"
    ranges = [(e.offset_bytes, e.end_bytes, f"extent {e.id}") for e in description.extents]
    ranges += [(start, end, f"clean range {start}") for start, end in description.clean]
    position, before = description.area_start_bytes, "the start of the area"
    for start, end, what in sorted(ranges):
        if end <= start:
            return f"{what} is empty"
        if start < position:
            return f"{what} overlaps {before}"
        position, before = end, what
    if position > description.area_end_bytes:
        return f"{before} extends beyond the area"
    if (zeroed := description.zeroed) and zeroed != difference(
        description.area, zeroed, description.written_ranges()
    ):
        return "its zeroed ranges are out of order, outside the area, or overlap an extent"
    return ""


def with_deleted(description: DiskDescription, volume: VolumeId) -> DiskDescription:
    """Returns the metadata with `volume` added to the deleted volumes, dropping the oldest entry if
    the list is full.
    """
    before = tuple(each for each in description.deleted if each != volume)
    deleted = (*before, volume)[-DELETED_MAX:]
    return msgspec.structs.replace(description, deleted=deleted)


# The first bytes of every slot that has been written.
SLOT_MAGIC = b"VASTSKY\0"
SLOT_BYTES = MIB
# The slots are not a whole MiB apart: partitions are MiB-aligned, and a partition's first slot must
# not coincide with the second slot of the whole disk.
SLOT_OFFSETS_BYTES = (64 * KIB, 64 * KIB + MIB + MIB // 2)
AREA_START_BYTES = 4 * MIB
# An otherwise unused block, for measuring flushes and recognising second paths.
SCRATCH_OFFSET_BYTES = AREA_START_BYTES - 4 * KIB
# This many extents always fit into a slot, whatever their field values.
EXTENTS_MAX = 800
# The limits for legs listed per extent, and for deleted volumes remembered per disk.
LEGS_MAX = 5
PARITY_LEGS_MAX = 10
DELETED_MAX = 128
# More than a disk has free ranges, so that all of them can be recorded as zeroed.
ZEROED_MAX = 1024

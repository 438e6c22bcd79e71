"""Defines snapshots, and the thin pool inside a volume that stores them.

A volume gets its pool with its first snapshot. The pool's metadata and data space are ranges of the
volume's own segments. From then on the volume is one thin device of the pool, and each snapshot is
another. Stored and transmitted members call the thin metadata `map`.
"""

from enum import StrEnum
from typing import Protocol

from vastskyd.model.ids import VolumeId
from vastskyd.model.record import Duration, PointInTime, SparseRecord
from vastskyd.model.units import GIB, TIB

POOL_BLOCK_BYTES = 256 * 1024
"""The default unit of allocation and of copy-on-write. Part of the on-disk format."""

SMALL_BLOCK_BYTES = 64 * 1024
"""The kernel's minimum: DATA_DEV_BLOCK_SIZE_MIN_SECTORS in drivers/md/dm-thin.c. A write to a
shared block copies a quarter as much, and the thin metadata is four times as large."""

SMALL_BLOCKS_UP_TO_BYTES = TIB
"""The largest volume whose new pool gets small blocks."""

METADATA_MAX_BYTES = 255 * (16384 - 64) * 4096
"""The kernel ignores thin metadata space beyond this: DM_SM_METADATA_MAX_BLOCKS in
drivers/md/persistent-data/dm-space-map-metadata.h."""

SNAPSHOTS_MAX = 200
"""Per volume. This many names fit into the disk metadata."""

GROUP_MAX = 32
"""How many volumes can get their snapshots at one instant."""

CLONES_MAX = 32
"""How many clones can be copied from one volume at a time."""

RECENT_S = 15.0
"""The period over which a head measures how fast a pool fills up."""

# A mapping takes 16 bytes for each block, in B-tree leaves that may be half empty.
_MAPPING_BYTES = 32
_FREEZE_SHARE = 20
_FREEZE_MAX_BYTES = 8 * GIB


class StepKind(StrEnum):
    CREATE = "create"  # an empty thin device
    SNAPSHOT = "copy"  # a thin device that shares all blocks with another
    DELETE = "delete"


class PoolStep(SparseRecord, array_like=True):
    """Creates or deletes a thin device. The pool stores the number of its last step as its
    transaction id, so steps run once and in order, on whichever head."""

    number: int
    """Also the id of the new device."""
    kind: StepKind
    device: int = -1
    """The origin of a snapshot, or the device to delete."""


class Snapshot(SparseRecord, array_like=True):
    """The contents of a volume at one point in time."""

    device: int
    """Its id in the pool, which is never reused."""
    name: str
    size_bytes: int
    made_s: PointInTime
    """The time of its contents; while it is pending, the time of the request."""
    automatic: bool = False
    """The volume's schedule created it, and will delete it."""
    attached: bool = False
    """It has a device on the volume's head."""
    told_revision: int = 0
    """The head's last desired state before the snapshot was detached. A report about a later one
    says whether the device is in use."""
    content: str = ""
    """Identifies the contents of an imported snapshot."""


class GroupMember(SparseRecord, array_like=True):
    """One of the pending snapshots that several volumes get at one instant."""

    volume: VolumeId
    device: int
    epoch: int
    """The volume's attachment, or 0 if it is detached."""


class CloneSource(SparseRecord, array_like=True):
    """A thin device with the initial contents of a clone. The clone uses it until it has been
    copied to its own disks."""

    device: int
    """Its id in the pool."""
    clone: VolumeId


class ThinClone(SparseRecord):
    """The initial size of a thin clone's pool. `device` is that of its CloneSource."""

    device: int
    metadata_bytes: int
    data_bytes: int


class Replacement(SparseRecord):
    """The volume whose place and name a compacted clone is about to take."""

    source: VolumeId
    name: str


def thin_clone_devices(device: int) -> tuple[int, int]:
    """Returns the two thin devices that precede the source `device` of a thin clone: an unchanging
    snapshot, and the device with the clone's thin metadata (clone_sources.py)."""
    return device - 2, device - 1


class SnapshotSchedule(SparseRecord):
    """How often a volume gets automatic snapshots, and how many of them are kept."""

    every_s: Duration
    keep: int
    failure: str = ""
    """Why the snapshot that is due cannot be created."""
    failed_s: PointInTime = 0.0
    """When the head failed to create the snapshots of a group; 0 after the next success."""


class PoolCondition(StrEnum):
    WRITABLE = "writable"
    FULL = "full"  # writes that need a block wait for data space, or fail without metadata space
    DAMAGED = "damaged"  # the kernel found an error in the metadata, or could not write it


class Pool(SparseRecord):
    """A volume's pool, as the manager records it."""

    device: int
    """The thin device that is the volume."""
    last: int
    """The highest step number so far."""
    mapped: bool = False
    """Committed before the first write through the pool. Until then the initial metadata may be
    written again, afterwards never."""
    steps: tuple[PoolStep, ...] = ()
    """The steps that no head has reported as done."""
    snapshots: tuple[Snapshot, ...] = ()
    clones: tuple[CloneSource, ...] = ()
    """The clones that are being copied from this pool."""
    pending: tuple[int, ...] = ()
    """The snapshots that do not exist yet, and may still include later writes."""
    thin_clones: tuple[ThinClone, ...] = ()
    """Additional data for the thin ones among `clones`."""
    backups: tuple[int, ...] = ()
    """The thin devices that backups read or compare with. They are not among `snapshots`."""
    unzeroed: bool = False
    """Data space without parity is not zeroed, so legs differ in unmapped blocks. Release 0.3.0
    must not get such a pool: its scrub would report and repair those blocks."""
    block_bytes: int = POOL_BLOCK_BYTES
    """It never changes. Only an unzeroed pool has another size, which keeps it from 0.3.0 too."""
    skipped: int = 0
    """How much database rebuilds have added to `last` since the latest step."""
    group: tuple[GroupMember, ...] = ()
    """The pending snapshot group, of which each member has the same record."""

    def automatic(self) -> list[Snapshot]:
        """Returns the scheduled snapshots in the order of their creation, whatever their times."""
        return sorted((each for each in self.snapshots if each.automatic), key=lambda s: s.device)


class PoolFill(Protocol):
    """What the kernel's status and the head's report have in common. Used metadata includes the
    kernel's own reserve."""

    @property
    def block_bytes(self) -> int: ...
    @property
    def step(self) -> int: ...
    @property
    def condition(self) -> PoolCondition: ...
    @property
    def size_bytes(self) -> int: ...
    @property
    def used_bytes(self) -> int: ...
    @property
    def map_size_bytes(self) -> int: ...
    @property
    def map_used_bytes(self) -> int: ...


def is_out_of_metadata(fill: PoolFill) -> bool:
    """Returns whether the pool has become read-only because its metadata is full."""
    return fill.condition is PoolCondition.FULL and fill.map_used_bytes >= fill.map_size_bytes


def tree_bytes(mapped_bytes: int, block_bytes: int) -> int:
    """Returns the most metadata that the mappings of one thin device take. One write to each leaf
    after a snapshot makes the kernel copy all of it.

    >>> tree_bytes(TIB, POOL_BLOCK_BYTES) >> 20
    128
    """
    return mapped_bytes // block_bytes * _MAPPING_BYTES


def freeze_reserve_bytes(pool_bytes: int) -> int:
    """Returns the free space that a snapshot requires in a pool of this size."""
    return min(pool_bytes // _FREEZE_SHARE, _FREEZE_MAX_BYTES)


def snapshot_obstacle(fill: PoolFill, volume_bytes: int) -> str:
    """Returns why the volume cannot get a snapshot now, or an empty string.

    A snapshot freezes the volume's file system, which writes its dirty pages. If the pool filled
    up meanwhile, the file system would stay frozen until the pool is extended. Before its
    first step, a pool that maps the whole volume shares no blocks, so those writes need no space.
    """
    if fill.condition is PoolCondition.DAMAGED:
        return "its thin metadata is damaged"
    if is_out_of_metadata(fill):
        return "its thin metadata is full"
    if fill.condition is PoolCondition.FULL:
        return "its pool is full"
    # The usage is one block too low in a pool that lacks its reserved block.
    needs_space = fill.step or fill.used_bytes + fill.block_bytes < volume_bytes
    if needs_space and fill.size_bytes - fill.used_bytes < freeze_reserve_bytes(fill.size_bytes):
        return "its pool is nearly full"
    needed_bytes = tree_bytes(min(fill.used_bytes, volume_bytes), fill.block_bytes)
    if fill.map_size_bytes - fill.map_used_bytes <= needed_bytes:
        return "its thin metadata is nearly full"
    return ""

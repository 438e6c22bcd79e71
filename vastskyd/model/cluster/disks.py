"""Defines the manager's immutable records of disks and their extents."""

from enum import StrEnum

from vastskyd.model.cluster.flushes import FlushProfile
from vastskyd.model.cluster.pools import Pool
from vastskyd.model.cluster.smart import SmartHistory
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.record import PointInTime, SparseRecord


class DiskState(StrEnum):
    ENROLLING = "enrolling"  # its metadata is being written
    ONLINE = "online"
    FAILING = "failing"  # expected to fail soon: its legs are moved elsewhere
    DRAINING = "draining"  # works; its legs are moved elsewhere, and then it is retired
    MISSING = "missing"  # pulled, or not found; used again if it comes back
    FAILED = "failed"  # its data is lost; legs are rebuilt elsewhere
    UNSEEN = "unseen"  # known only from other disks, after a rebuild of the manager's database


SERVING = frozenset({DiskState.ONLINE, DiskState.FAILING, DiskState.DRAINING})
"""The states in which a disk's data can be used."""

EVACUATING = frozenset({DiskState.FAILING, DiskState.DRAINING})
"""The states in which a disk is being evacuated."""


class Disk(SparseRecord):
    """An enrolled disk."""

    id: DiskId
    node: NodeId
    path: str
    serial: str
    size_bytes: int
    area_start_bytes: int
    """Where the space for extents begins."""
    area_end_bytes: int
    state: DiskState
    reason: str = ""
    clean: tuple[tuple[int, int], ...] = ()
    """The ranges that are known to read as zeros, as sorted pairs of start and end."""
    slow: bool = False
    smart: SmartHistory | None = None
    """None until the disk's SMART data was read."""
    smart_ignored: bool = False
    """An administrator chose to use the disk even if SMART reports it as failing."""
    drive: str = ""
    """The path of the disk that holds this partition or loop device; empty for a whole disk, or if
    unknown.
    """
    file: str = ""
    """The backing file of a loop device."""
    sector_bytes: int = 0
    """The size of a logical sector; 0 if not known."""
    wipe: bool = False
    """During enrolment: the disk's contents may be destroyed."""
    automatic: bool = False
    """During enrolment: `auto_enroll` chose the disk, not a user."""
    reported: str = ""
    """The reason given by a user or a monitor who declared the disk failing; otherwise empty."""
    disk_class: str = ""
    """Empty until its host has proposed one."""
    integrity: bool = False
    """Its sectors carry protection information or other metadata."""
    flush: FlushProfile = FlushProfile()
    history: int = 0
    """The history that it named at the last rebuild, or was last given if it is unseen."""
    obsolete: tuple[ExtentId, ...] = ()
    """While it is unseen: the extents that had been released before the rebuild."""
    undeleted: tuple[VolumeId, ...] = ()
    """The volumes that it lists as deleted, although only another history has deleted them."""
    overwrites: DiskId | None = None
    """With `wipe`: the id that the device had when the request was checked; empty for none."""
    hung: bool = False
    """It completes no requests, and takes no new extents."""
    bad_sectors: int = 0
    """The unreadable ranges that heads have met since it was last evacuated for them."""
    generation: int = 0
    """Its metadata has had at least this generation."""
    copy_generation: int = 0
    """The highest generation that another host has reported while this one had the disk."""
    stamp: int = 0
    """The stamp that a rebuild has found on it, which may be from another history."""
    age_unknown: bool = False
    """While it is unseen: no recent records have supplied its `generation`."""
    doubted_generation: int = 0
    """Its generation when a rebuild found it in another host, and took it for a possible copy."""


class ExtentState(StrEnum):
    PREPARING = "preparing"  # its storage host has not confirmed it yet
    READY = "ready"  # wiped, and recorded in the disk metadata
    RELEASED = "released"  # its storage host wipes and removes it


class Extent(SparseRecord):
    """A range of a disk that is, or was, a leg of a segment."""

    id: ExtentId
    disk: DiskId
    offset_bytes: int
    length_bytes: int
    volume: VolumeId
    segment: int
    state: ExtentState
    wipe_first: bool
    kept_at: int = 0
    """If it is released but must not be wiped yet (manager/state/kept_legs.py): the first revision
    of its segment without it."""
    damaged: bool = False
    """Its leg lacks blocks that another leg has, and is to be moved."""
    bad_sectors: int = 0
    """This and `repaired` are the counts in its head's last report."""
    repaired: int = 0
    left_s: PointInTime = 0.0
    """When its leg last stopped receiving every write; 0 if never or unknown."""
    left_revision: int = 0
    """The last revision of its segment before that; 0 if never or unknown."""
    left_pool: Pool | None = None
    """The volume's pool at that time, if the leg has the thin metadata."""
    partial: bool = False
    """Its leg holds no consistent version, because it is being resynced or was never written."""
    accepted: int = 0
    """The number of its disk's reversion whose data a forced attach has accepted."""


BUSY_REQUESTS_S = 10
"""A disk that completes this many requests per second is busy, however long they have waited."""

"""Describes the data that bad sectors have destroyed on all legs, and its salvage."""

from enum import StrEnum

from vastskyd.model.ids import ExtentId, JobId
from vastskyd.model.ranges import Range
from vastskyd.model.record import Duration, Record, SparseRecord
from vastskyd.model.units import format_size

LOST_RANGES_MAX = 64

Located = tuple[int, int, int]
"""A thin device id or one of the following places, and a start and an end in bytes there."""
IN_METADATA, IN_VOLUME, IN_POOL = -3, -2, -1


class LostPlace(StrEnum):
    VOLUME = "volume"
    SNAPSHOT = "snapshot"
    HEADER = "encryption-header"
    POOL = "pool-data"
    METADATA = "pool-metadata"


class LostRange(Record):
    """A range that no copy can read. Reading it fails until it is overwritten."""

    place: LostPlace
    """What the offset refers to. `pool-data` may be unused; attach the volume to locate it."""
    snapshot: str
    """The snapshot's name, if the range is in one."""
    offset_bytes: int
    """Its start."""
    length_bytes: int
    """Its length."""

    def __str__(self) -> str:
        place = f"snapshot {self.snapshot}" if self.snapshot else self.place.replace("-", " ")
        where = "" if self.place is LostPlace.VOLUME else f" of {place}"
        return f"{format_size(self.length_bytes)} at byte {self.offset_bytes}{where}"


class BlockingSector(SparseRecord):
    """Unreadable blocks of an indispensable leg, whose reads are retried instead of failing."""

    extent: ExtentId
    start: int
    """In bytes of the extent, like `end`."""
    end: int
    affected: tuple[Located, ...] | None = None
    """What depends on them; None if they hold the array's own metadata or a journal."""


class SalvageOrder(SparseRecord):
    """Tells a head to copy lost blocks from other replicas."""

    job: JobId
    sources: tuple[ExtentId, ...]
    """Those of one segment are in order of preference."""
    chosen: bool = False
    """The user has named them, and accepts blocks that their own bad block logs list."""


class SalvageStatus(SparseRecord):
    job: JobId
    began_s: Duration
    """By the head's monotonic clock. After a restart or a failover, the head begins again."""
    ended: bool = False
    done_bytes: int = 0
    """How much of the segments has been examined."""
    copied_bytes: int = 0
    unreadable_bytes: int = 0
    """What an only in-sync leg still cannot read, apart from logged blocks."""
    doubtful: ExtentId | None = None
    """A source whose logged blocks were left out, because it was not chosen."""
    blank: ExtentId | None = None
    """A source whose logged blocks were left out, because it was rebuilt without them."""
    message: str = ""
    error_code: str = ""
    hint: str = ""


class Salvage(SparseRecord):
    """`copied_bytes` includes the `earlier_bytes`, from attempts before the one of `began_s`."""

    order: SalvageOrder
    began_s: Duration = 0.0
    copied_bytes: int = 0
    earlier_bytes: int = 0


class Holding(SparseRecord):
    """At least one of the `extents` has the current data of each sector in the `ranges`."""

    extents: tuple[ExtentId, ...]
    ranges: tuple[Range, ...]


class SegmentHolders(SparseRecord):
    """What a head knows about a `raid1` segment with bad blocks. Without `holdings`, nothing.

    md logs a block alike on a leg that failed to read it, on one that missed a write, and on the
    target of a rebuild. Only the first has the data. All ranges are in bytes of a leg.
    """

    index: int
    epoch: int = 0
    assembly: str = ""
    """Identifies this run of the array. A head that reboots keeps its epoch."""
    holdings: tuple[Holding, ...] = ()
    logs: tuple[tuple[ExtentId, tuple[Range, ...]], ...] = ()
    """The log of each leg for which md would acknowledge a write."""
    reliable: tuple[ExtentId, ...] = ()
    """The legs among them that receive every write."""
    queueing: tuple[ExtentId, ...] = ()
    """The reliable legs whose write errors dm-multipath holds, so that md never logs one."""
    syncing: bool = False
    """md may be copying between these legs."""
    failed_sources: tuple[ExtentId, ...] = ()
    """Failed members on which a read of that copy may still be in flight."""
    is_cut: bool = False
    """A log has more entries than md shows, so it may be full."""

    @property
    def has_entries(self) -> bool:
        return any(ranges for _, ranges in self.logs)

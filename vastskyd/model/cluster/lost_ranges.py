"""Describes the data that bad sectors have destroyed on all legs, and its salvage."""

from enum import StrEnum

from vastskyd.model.ids import ExtentId, JobId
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

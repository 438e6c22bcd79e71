"""Describes the data that bad sectors have destroyed on all legs."""

from enum import StrEnum

from vastskyd.model.record import Record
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

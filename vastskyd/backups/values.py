"""Defines the arguments and results of the backup engine."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Annotated, Final

import msgspec

from vastskyd.model.cluster.backups import Keep
from vastskyd.model.cluster.pools import GROUP_MAX
from vastskyd.model.record import Record
from vastskyd.model.units import TIB

FORMAT: Final = 1
SIZE_MAX_BYTES: Final = 1024 * TIB

VolumeIdText = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{24}\Z")]
Name = Annotated[str, msgspec.Meta(pattern=r"\A[A-Za-z0-9][A-Za-z0-9._-]{0,63}\Z")]
Size = Annotated[int, msgspec.Meta(ge=0, le=SIZE_MAX_BYTES)]
Number = Annotated[int, msgspec.Meta(ge=1, lt=2**31)]
Time = Annotated[float, msgspec.Meta(ge=0, le=2**37)]
_Setting = Annotated[str, msgspec.Meta(pattern=r"\A[ -~]{0,1024}\Z")]

Ranges = Sequence[tuple[int, int]]
"""Offsets and lengths in bytes."""
Progress = Callable[[int, int], None]
"""Receives the amount that is done, and the total."""


class VolumeInfo(Record):
    """What a restore needs to create the volume again."""

    id: VolumeIdText
    name: Name
    size_bytes: Size
    sector_bytes: Annotated[int, msgspec.Meta(ge=0, le=65536)] = 0
    settings: Annotated[dict[Name, _Setting], msgspec.Meta(max_length=64)] = msgspec.field(
        default_factory=dict
    )
    """Stored without interpretation."""
    commands: tuple[str, ...] = ()
    """Lines for a shell that describe the volume's configuration. They are never run."""


@dataclass(frozen=True, kw_only=True)
class Source:
    """A snapshot to back up."""

    device: str
    """A block device or file that does not change during the backup."""
    volume: VolumeInfo
    label: str
    content: str
    """Identifies the snapshot's data."""
    made_s: float
    mapped: Ranges
    """Everything outside these ranges reads as zeros."""
    changed: Ranges = ()
    """Everything outside these ranges equals the snapshot `base_content`."""
    base_content: str = ""
    scheduled: bool = False
    labels: tuple[str, ...] = ()
    """The volume's labels."""
    follows: str = ""
    followers: tuple[str, ...] = ()
    """The ids of the main volume, or of the followers, that are backed up at the same instant."""


class Backup(Record):
    """A complete backup."""

    id: Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{64}\Z")]
    """The id of restic's snapshot."""
    volume_id: VolumeIdText
    volume: Name
    """The volume's name at the time."""
    label: Name
    number: Number
    """Orders a volume's backups, regardless of clocks."""
    size_bytes: Size
    data_bytes: Size
    """The total size of its pieces."""
    added_bytes: Size
    """How much it added to the target, after deduplication and compression."""
    made_s: Time
    content: Name
    scheduled: bool = False
    labels: tuple[str, ...] = ()
    """The volume's labels at the time."""
    follows: Annotated[str, msgspec.Meta(pattern=r"\A([0-9a-f]{24})?\Z")] = ""
    followers: Annotated[tuple[VolumeIdText, ...], msgspec.Meta(max_length=GROUP_MAX)] = ()
    """The ids of the main volume, or of the followers, that were backed up at the same instant."""

    @property
    def name(self) -> str:
        return f"{self.volume}@{self.label}"


class Retention(Keep):
    """How many scheduled backups to keep: the last ones, and the last one of so many hours, days,
    weeks, months and years that have a backup. If all are 0, every backup is kept."""

    lag_s: float = 0.0
    """The periods begin this much later."""

"""Defines the backup work in a head's desired state, and what the head reports of it."""

from collections.abc import Sequence
from typing import Final, Self

from vastskyd.model.cluster.backups import (
    NAMES_MAX,
    BackedUpVolume,
    BackupRun,
    UnreadableVolume,
    Work,
)
from vastskyd.model.record import PointInTime, SparseRecord

# The files by which vastskyd and the program of a run communicate, in JSON.
ACCESS_FILE: Final = "access"
INPUT_FILE: Final = "input"
STATUS_FILE: Final = "status"


class BackupsDesiredState(SparseRecord):
    """The runs of a head. It stops all others, and forgets their results."""

    runs: tuple[BackupRun, ...] = ()


class RunInput(SparseRecord):
    """What a head passes to the program of a run. Ranges are offsets and lengths in bytes."""

    work: Work
    mapped: tuple[tuple[int, int], ...] = ()
    """Where the snapshot has data."""
    changed: tuple[tuple[int, int], ...] = ()
    """Where it differs from the base."""
    rate_max_kib_s: int = 0
    """The limit for writes to the target; 0 for none."""


class FoundBackup(SparseRecord):
    """A complete backup on a target."""

    id: str
    volume_id: str
    volume: str
    label: str
    size_bytes: int
    data_bytes: int
    added_bytes: int
    made_s: PointInTime
    scheduled: bool
    labels: tuple[str, ...] = ()
    follows: str = ""
    followers: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        return f"{self.volume}@{self.label}"


class FoundFollower(SparseRecord):
    """A follower's backup, and its volume if a restore has to create it."""

    backup: FoundBackup
    volume: BackedUpVolume | None = None


class RepositoryStatus(SparseRecord):
    """What a run has found of one volume's backups."""

    volume_id: str
    names: tuple[str, ...] = ()
    """The volume's names in its backups, the latest last; empty if it has no backups."""
    last_backup: str = ""
    """Also empty if the backups were not listed."""
    made_s: PointInTime = 0.0
    verified: bool = False
    damage: str = ""

    @classmethod
    def of(cls, volume_id: str, oldest_first: Sequence[FoundBackup]) -> Self:
        if not oldest_first:
            return cls(volume_id=volume_id)
        last = oldest_first[-1]
        names = tuple(dict.fromkeys(each.volume for each in reversed(oldest_first)))[:NAMES_MAX]
        return cls(
            volume_id=volume_id, names=names[::-1], last_backup=last.name, made_s=last.made_s
        )


class RunStatus(SparseRecord):
    id: str
    started: bool = True
    """False if its start was interrupted, and has to be repeated."""
    ended: bool = False
    done_bytes: int = 0
    total_bytes: int = 0
    message: str = ""
    """The current activity, a remark about the result, or the error."""
    error_code: str = ""
    """Empty unless the run has failed."""
    hint: str = ""
    backups: tuple[FoundBackup, ...] = ()
    """The backups listed or suspected, or the one that was created, found or deleted."""
    unreadable: tuple[UnreadableVolume, ...] = ()
    next: str = ""
    """The token of a listing's next page."""
    volume: BackedUpVolume | None = None
    """The volume of the backup that was found."""
    repositories: tuple[RepositoryStatus, ...] | None = None
    """Those that were opened, checked or deleted from."""
    compared: str = ""
    """The backup that was compared with its snapshot. An error is then a difference."""
    rivals: tuple[str, ...] = ()
    """The ids of other volumes that may be meant instead of the one that was found."""
    followers: tuple[FoundFollower, ...] = ()
    """The followers of the backup that was found or deleted; after a backup, the newest that its
    retention has removed of each follower."""


class BackupsReportedState(SparseRecord):
    """The runs of the desired state that a head has started."""

    runs: tuple[RunStatus, ...] = ()

"""Defines jobs: long-running operations that the manager stores and reports."""

from collections.abc import Mapping
from enum import Flag, StrEnum, auto
from typing import Final

import msgspec

from vastskyd.model.ids import ExtentId, JobId
from vastskyd.model.record import PointInTime, Record


class JobKind(StrEnum):
    ENROL = "enrol"
    RETIRE = "retire"
    CREATE = "create"
    DELETE = "delete"
    ATTACH = "attach"
    DETACH = "detach"
    REBUILD = "rebuild"
    SCRUB = "scrub"
    SALVAGE = "salvage"  # lost blocks are copied from another replica
    CHANGE = "change"  # of a volume's copies
    REBALANCE = "rebalance"
    RELOCATE = "relocate"  # a volume's legs move to disks of its class
    GROW = "grow"
    SNAPSHOT = "snapshot"  # a snapshot is created, attached or detached
    CLONE = "clone"  # a new volume is copied from its source
    COMPACT = "compact"  # a volume is replaced by its clone
    MAINTAIN = "maintain"  # a host is prepared for maintenance
    SHARE = "share"  # a share is started or changed
    STORE = "store"  # an object store is created or changed
    REVOKE = "revoke"  # access to an object store is restricted
    DRAIN = "drain"  # a set of an object store is removed
    MANAGE = "manage"  # the set of managers changes
    NODE = "node"  # a node's rack or roles change
    TARGET = "target"  # a backup target is added
    BACKUP = "backup"
    RESTORE = "restore"  # also the update of a standby volume
    PROMOTE = "promote"
    VERIFY = "verify"  # of a volume's backups
    PRUNE = "prune"  # a backup is deleted, or the weekly prune and partial check run


class Trait(Flag):
    """What other code needs to know about a kind of job. Its subject is a volume by default."""

    NONE = 0
    OF_DISK = auto()
    OF_NODE = auto()
    OF_CLUSTER = auto()
    WAITS = auto()
    """It only waits until the hosts have applied the records, so starting it is not a change."""
    ENDS_WITH_VOLUME = auto()
    """It fails when its volume is deleted. Other kinds prevent that, or end by their own rule."""
    ON_HEAD = auto()
    """Its volume's head reads or copies the data, and exports the job on D-Bus."""
    CLONES = auto()
    """It fills a new volume from a source."""
    UNMETERED = auto()
    """Some of its steps can take hours and report no progress."""


class KindRow(msgspec.Struct, frozen=True):
    """The facts about a kind of job. Its functions are in manager/job_table.py or in a feature."""

    traits: Trait = Trait.NONE
    refusal: str = ""
    """Why such a job can never be cancelled; empty if it can."""


_COPIES = Trait.ENDS_WITH_VOLUME | Trait.ON_HEAD
_STORED = "the store's settings are stored already; revert the change instead"

KINDS: Final[Mapping[JobKind, KindRow]] = {
    JobKind.ENROL: KindRow(
        Trait.OF_DISK, refusal="an enrolment cannot be cancelled: its host may have started writing"
    ),
    JobKind.RETIRE: KindRow(Trait.OF_DISK),
    JobKind.CREATE: KindRow(Trait.ENDS_WITH_VOLUME),
    JobKind.DELETE: KindRow(refusal="a deletion cannot be cancelled"),
    JobKind.ATTACH: KindRow(Trait.WAITS),
    JobKind.DETACH: KindRow(
        refusal="a detach cannot be cancelled: its head may have started; attach it again"
    ),
    JobKind.REBUILD: KindRow(
        _COPIES,
        refusal="a rebuild cannot be cancelled: it would start again while a leg is missing",
    ),
    JobKind.SCRUB: KindRow(_COPIES),
    JobKind.SALVAGE: KindRow(_COPIES | Trait.UNMETERED),
    JobKind.CHANGE: KindRow(
        _COPIES | Trait.WAITS,
        "a change cannot be cancelled; to revert it, set the previous layout and number of copies"
        " or legs again",
    ),
    JobKind.REBALANCE: KindRow(Trait.OF_CLUSTER),
    JobKind.RELOCATE: KindRow(Trait.WAITS),
    JobKind.GROW: KindRow(Trait.ENDS_WITH_VOLUME),
    JobKind.SNAPSHOT: KindRow(
        Trait.ENDS_WITH_VOLUME | Trait.WAITS,
        "a snapshot cannot be cancelled, but it can be deleted",
    ),
    JobKind.CLONE: KindRow(
        _COPIES | Trait.CLONES,
        "copying a clone cannot be cancelled; delete the clone instead",
    ),
    JobKind.COMPACT: KindRow(_COPIES | Trait.CLONES),
    JobKind.MAINTAIN: KindRow(Trait.OF_NODE),
    JobKind.SHARE: KindRow(
        Trait.WAITS,
        "the share's settings are stored already; change or delete the share instead",
    ),
    JobKind.STORE: KindRow(Trait.WAITS, _STORED),
    JobKind.REVOKE: KindRow(refusal=_STORED),
    JobKind.DRAIN: KindRow(),
    JobKind.MANAGE: KindRow(Trait.OF_CLUSTER),
    JobKind.NODE: KindRow(
        Trait.OF_NODE | Trait.WAITS,
        "a change of a node cannot be cancelled; set the previous rack and roles again",
    ),
    JobKind.TARGET: KindRow(Trait.OF_CLUSTER),
    JobKind.BACKUP: KindRow(Trait.UNMETERED),
    JobKind.RESTORE: KindRow(Trait.UNMETERED),
    JobKind.PROMOTE: KindRow(refusal="a promotion cannot be undone"),
    JobKind.VERIFY: KindRow(Trait.OF_CLUSTER | Trait.UNMETERED),
    JobKind.PRUNE: KindRow(Trait.OF_CLUSTER | Trait.UNMETERED),
}  # fmt: skip


def kinds_with(trait: Trait) -> tuple[JobKind, ...]:
    return tuple(kind for kind, row in KINDS.items() if trait in row.traits)


CLONE_JOBS: Final = kinds_with(Trait.CLONES)


class JobState(StrEnum):
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class Job(Record):
    """A long-running operation."""

    id: JobId
    """The job's id, 16 hexadecimal digits."""
    kind: JobKind
    """The operation; a failover is an `attach`."""
    subject: str
    """The id of the volume, disk or node that the job works on."""
    about: str
    """The name of the volume, snapshot, disk or node that the job works on."""
    state: JobState
    """Whether the job is running, has succeeded or has failed."""
    started_s: PointInTime
    """When the job started."""
    ended_s: PointInTime = 0.0
    """When the job ended; 0 while it is running."""
    done_bytes: int = 0
    """How much of `total_bytes` is done."""
    total_bytes: int = 0
    """The size of the work; 0 if unknown."""
    message: str = ""
    """What a running job is doing or waiting for; the result or the error of an ended job."""
    error_code: str = ""
    """The name of the error with which the job failed, as in org.vastsky.Vastsky1(5), ERRORS; empty
    if it did not fail."""
    hint: str = ""
    """Advice on how to resolve the error, or how to avoid a long wait; may be empty."""
    segment: int = -1
    """The number of the segment that a rebuild restores, else -1."""
    extent: ExtentId = ExtentId("")
    """The id of the extent that a rebuild writes, else empty."""
    started_by: str = ""
    """The user who started the job, such as `root on head1` or `uid 1000 on head2`; empty if the
    cluster started it."""
    rate_bytes: int = 0
    """The average number of bytes per second, or the recent one while space is zeroed; 0 if
    unknown."""
    expected_end_s: PointInTime = 0.0
    """When the job will end at that rate; 0 if unknown."""
    node: str = ""
    """The node that is added to or removed from the users of a shared volume, else empty."""
    waiting: bool | None = None
    """Whether the `message` of a running job says what it waits for."""
    commands: tuple[str, ...] = ()
    """After a restore: the lines of a shell script that gives the new volumes the services,
    schedules and other settings of their originals. Empty if the backup does not record any."""

    def goes_on_as(self, seen: "Job | None") -> bool:
        """Returns whether the job still runs and has not changed since it was `seen`. Ignores its
        rate, which changes all the time, and its start, which D-Bus rounds."""
        if self.state is not JobState.RUNNING:
            return False
        return seen is None or seen == msgspec.structs.replace(
            self,
            started_s=seen.started_s,
            rate_bytes=seen.rate_bytes,
            expected_end_s=seen.expected_end_s,
        )

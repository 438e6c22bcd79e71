"""Defines jobs: long-running operations that the manager stores and reports."""

from collections.abc import Mapping
from enum import StrEnum
from typing import ClassVar, Final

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


CLONE_JOBS: Final = (JobKind.CLONE, JobKind.COMPACT)

ADDED_JOB_KINDS: Final = {
    JobKind.CHANGE: (1, JobKind.REBUILD),
    JobKind.GROW: (1, JobKind.CREATE),
    JobKind.SNAPSHOT: (1, JobKind.CREATE),
    JobKind.CLONE: (1, JobKind.REBUILD),
    JobKind.MAINTAIN: (1, JobKind.RETIRE),
    JobKind.MANAGE: (1, JobKind.RETIRE),
    JobKind.NODE: (3, JobKind.RETIRE),
    JobKind.REBALANCE: (2, JobKind.RETIRE),
    JobKind.RELOCATE: (2, JobKind.REBUILD),
    JobKind.SHARE: (2, JobKind.CREATE),
    JobKind.STORE: (2, JobKind.CREATE),
    JobKind.REVOKE: (2, JobKind.CREATE),
    JobKind.DRAIN: (2, JobKind.RETIRE),
    JobKind.TARGET: (2, JobKind.CREATE),
    JobKind.BACKUP: (2, JobKind.CREATE),
    JobKind.RESTORE: (2, JobKind.CREATE),
    JobKind.PROMOTE: (3, JobKind.CREATE),
    JobKind.VERIFY: (2, JobKind.SCRUB),
    JobKind.PRUNE: (2, JobKind.SCRUB),
    JobKind.COMPACT: (3, JobKind.REBUILD),
}
"""The job kinds that older releases do not support, each with the level that introduced it and the
kind that older releases receive instead.
"""


class JobState(StrEnum):
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class Job(Record):
    """A long-running operation."""

    ADDED: ClassVar[Mapping[str, int]] = {"node": 2}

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

    def goes_on_as(self, seen: "Job | None") -> bool:
        """Returns whether the job still runs and has not changed since it was `seen`. Ignores its
        rate, which changes all the time, its start, which D-Bus rounds, and its kind, which is
        replaced for older releases."""
        if self.state is not JobState.RUNNING:
            return False
        return seen is None or seen == msgspec.structs.replace(
            self,
            kind=seen.kind,
            started_s=seen.started_s,
            rate_bytes=seen.rate_bytes,
            expected_end_s=seen.expected_end_s,
        )

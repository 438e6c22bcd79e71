"""Defines the views of the status of the cluster, its problems, jobs and events."""

from collections.abc import Container
from enum import StrEnum
from typing import Self

import msgspec

from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.cluster.events import Event, Severity
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.records import CacheMode, Encryption, Transport
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.record import PointInTime, Record

WORST_MAX = 20


class SubjectType(StrEnum):
    CLUSTER = "cluster"
    NODE = "node"
    DISK = "disk"
    VOLUME = "volume"


class Problem(Record):
    """A current problem that an administrator should know about."""

    kind: str
    """The kind of problem, as a fixed identifier; vastskyd(8) lists them."""
    severity: Severity
    """How serious the problem is; `info` if nothing has to be done."""
    message: str
    """A human-readable description of the problem."""
    hint: str = ""
    """The suggested action; empty if the message includes it, or if no action is needed."""
    subject_type: SubjectType = SubjectType.CLUSTER
    """What the problem is about."""
    subject: str = ""
    """The id of that node, disk or volume; empty for the cluster."""
    about: str = ""
    """The subject's display name."""
    volumes: int = 0
    """How many volumes lack legs because of this problem alone. They are not listed."""
    rebuild_start_s: PointInTime = 0.0
    """For an unreachable node: when its legs start, or started, to be rebuilt; else 0."""
    reached_by: str | None = None
    """For an unreachable node: a host that still reaches it, or empty."""
    cause: str = ""
    """An opaque value that events and problems of one kind share if they have the same cause;
    empty if that is unknown."""

    @classmethod
    def of(cls, kind: ProblemKind, message: str, hint: str = "", *, cause: str = "") -> Self:
        """Returns a problem of the whole cluster, with the severity of its kind."""
        severity = kind.row.severity
        return cls(kind=kind.value, severity=severity, message=message, hint=hint, cause=cause)

    def concerning(self, subject_type: SubjectType, subject: str, about: str) -> Self:
        return msgspec.structs.replace(
            self, subject_type=subject_type, subject=subject, about=about
        )

    def is_among(self, selectors: Container[str]) -> bool:
        names = self.kind, f"{self.kind}:{self.subject}", f"{self.kind}:{self.about}"
        return any(each in selectors for each in names)


class NodeStates(Record):
    """The number of nodes in each state. Each node is counted once."""

    online: int = 0
    """Online, and not in maintenance."""
    maintenance: int = 0
    """In maintenance, whether online or switched off."""
    unreachable: int = 0
    """Unreachable, and not in maintenance."""
    joining: int = 0
    """Not connected yet."""


class DiskStates(Record):
    """The number of enrolled disks in each state. Each disk is counted once."""

    online: int = 0
    """In service."""
    enrolling: int = 0
    """Being enrolled."""
    failing: int = 0
    """Still working, but expected to fail."""
    draining: int = 0
    """Being emptied before they are retired."""
    unreachable: int = 0
    """On an unreachable node."""
    missing: int = 0
    """Not found by their node."""
    failed: int = 0
    """Failed."""
    unseen: int = 0
    """Known only from other disks since the manager's database was rebuilt."""


class VolumeHealths(Record):
    """The number of volumes by health. Each volume is counted once."""

    redundant: int = 0
    """Healthy, with two or more copies or with parity."""
    single: int = 0
    """Healthy, and configured with a single copy."""
    rebuilding: int = 0
    """A leg is being rebuilt."""
    degraded: int = 0
    """A leg is missing, and is not being rebuilt."""
    stalled: int = 0
    """Writes are blocked."""
    unavailable: int = 0
    """Cannot be used."""
    unknown: int = 0
    """The manager has no current report."""
    faulty: int = 0
    """All legs are in sync, but the volume has `errors`, such as lost blocks."""


class ServiceStates(Record):
    """The number of served volumes by the state of their services, as in ServiceView."""

    serving: int = 0
    """Clients are served."""
    starting: int = 0
    """The head is starting the services."""
    stopped: int = 0
    """The volume is detached."""
    stalled: int = 0
    """The address is withdrawn, because writes wait."""
    failed: int = 0
    """A step has failed."""
    unknown: int = 0
    """The head is unreachable."""
    paused: int = 0
    """The head neither starts nor watches the units."""


class ClusterStatus(Record):
    """The state of the whole cluster."""

    cluster: ClusterId
    """The cluster's id."""
    name: str
    """The cluster's name."""
    manager: NodeId
    """The node that runs the manager."""
    encryption: Encryption
    """How the data between hosts is encrypted."""
    health: str
    """`ok`, `degraded` or `critical`."""
    problems: tuple[str, ...]
    """What is wrong, as sentences."""
    nodes: int
    """The number of nodes."""
    nodes_online: int
    """The number of nodes that are online."""
    disks: int
    """The number of enrolled disks."""
    disks_online: int
    """The number of enrolled disks that can be used now."""
    volumes: int
    """The number of volumes."""
    volumes_redundant: int
    """The number of volumes with all legs in sync."""
    capacity_bytes: int
    """The raw capacity of all disks, except failed and missing ones. It is the sum of `used_bytes`,
    `free_bytes`, `free_unreachable_bytes` and `free_unschedulable_bytes`."""
    free_bytes: int
    """The raw space that can be allocated to volumes now."""
    jobs_running: int
    """The number of running jobs."""
    copies_apart: FailureDomain = FailureDomain.HOST
    """Whether the copies of a segment are on different hosts, or only on different disks."""
    transport: Transport = Transport.NBD
    """The transport of new volumes."""
    notes: tuple[str, ...] = ()
    """Remarks that are not problems, as sentences."""
    problem_count: int = 0
    """The number of problems."""
    worst_problems: tuple[Problem, ...] = ()
    """The worst of the problems, at most 20."""
    volumes_single: int = 0
    """The number of volumes that are configured with a single copy."""
    time_s: PointInTime = 0.0
    """The time by the manager's clock; 0 if unknown."""
    managers: tuple[NodeId, ...] = ()
    """All managers, if there are several."""
    used_bytes: int = 0
    """The raw space that is allocated to volumes."""
    free_unreachable_bytes: int = 0
    """The free space on unreachable nodes."""
    free_unschedulable_bytes: int = 0
    """The free space on online nodes in maintenance, and on failing or draining disks."""
    node_states: NodeStates | None = None
    """The nodes by state; none if the manager has lost its database."""
    disk_states: DiskStates | None = None
    """The enrolled disks by state; none in the same cases."""
    volume_healths: VolumeHealths | None = None
    """The volumes by health; none in the same cases."""
    volume_bytes: int = 0
    """The sum of the volumes' usable sizes, including the unallocated part of thin volumes."""
    tolerated_failures: int | None = None
    """How many more storage hosts may fail before a volume loses data. Volumes with a single copy
    are not counted; none if there are no others."""
    default_cache: CacheMode = CacheMode.WRITE_THROUGH
    """The cache mode of new volumes."""
    key_id: str = ""
    """The id of the key of new encrypted volumes; empty if the cluster has none."""
    trust_storage_hosts: bool = True
    """Whether hosts with only the storage role may change the cluster."""
    default_copies: int = 2
    """The number of copies of new volumes."""
    blocking_manager: str = ""
    """The only manager, if the failure of its host would lose no data but block writes."""
    volumes_without_backup: int = 0
    """The number of volumes that have no backup, except standby and deleted ones."""
    managers_down: tuple[NodeId, ...] = ()
    """The managers that do not count towards their majority, because they are unreachable or their
    etcd member has failed."""
    allow_unencrypted_transports: bool = False
    """Whether volumes may use `iscsi` and `nvme`; always true if `encryption` is `none`."""
    volumes_over_iscsi: int = 0
    """The number of volumes with the transport `iscsi`, or a leg that still uses it. Their traffic
    is not encrypted, whatever `encryption` says."""
    volumes_over_nvme: int = 0
    """The same for `nvme`."""
    service_states: ServiceStates | None = None
    """The served volumes by state; none if the manager has lost its database."""
    standby_manager: str = ""
    """The head that can take over from the only manager; empty if there is none."""
    standby_copy: str = ""
    """The state of its copy of the records: `synchronized`, `copying` or `outdated`; empty without
    a standby manager."""
    automatic_takeover: bool = False
    """Whether the standby manager would take over now without a command: both hosts have a tested
    fence device, the manager's device works, the copy is synchronized, and the standby manager
    could serve a volume."""

    def count_healthy(self) -> int:
        return self.volumes_redundant - (self.volume_healths.faulty if self.volume_healths else 0)


class JobList(Record):
    """A page of jobs."""

    jobs: tuple[Job, ...]
    """Running and ended jobs; with `--running` only running ones. A command with several names
    lists the jobs that it started, and reports refused ones on standard error."""
    next: str = ""
    """The token of the next page; empty after the last one, and always with `--json`."""


class EventList(Record):
    """The newest events."""

    events: tuple[Event, ...]
    """The events, oldest first."""


class Configuration(Record):
    """A page of the shell script that builds the cluster's configuration."""

    lines: tuple[str, ...]
    """Its commands and comments, without line breaks."""
    next: str = ""
    """The token of the next page; empty after the last one, and always with `--json`."""

"""Defines the answers to the requests of model.requests, as `--json` and D-Bus show them.

The text below a member describes it in docs/json.md, the D-Bus manual page and the D-Bus XML, which
`python -m tools.docgen` makes.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import ClassVar

from vastskyd.model.events import Event
from vastskyd.model.ids import ClusterId, DiskId, NodeId, VolumeId
from vastskyd.model.jobs import Job
from vastskyd.model.record import Duration, PointInTime, Record
from vastskyd.model.records import (
    AttachmentState,
    Encryption,
    FailureDomain,
    Layout,
    LegState,
    Role,
    ScrubResult,
    Severity,
    SmartHealth,
    Transport,
    VolumeState,
)


class DiskVerdict(Record):
    """Says how much of a volume could be placed on one disk."""

    disk: DiskId
    """The disk's id."""
    node: NodeId
    """The node that the disk is in."""
    path: str
    """The disk's persistent device name."""
    takes_bytes: int
    """How much of the volume would be placed on the disk."""
    free_bytes: int
    """The disk's free space for volumes."""
    largest_bytes: int
    """The largest contiguous part of the free space."""
    reason: str
    """Why the disk would be used or not."""


class Placement(Record):
    """Says whether a volume would fit, and why."""

    ADDED: ClassVar[Mapping[str, int]] = {"largest_bytes": 1}

    fits: bool
    """Whether the volume fits."""
    reason: str
    """A sentence on the result; if the volume does not fit, it says what is missing."""
    hint: str
    """What to do if the volume does not fit."""
    disks: tuple[DiskVerdict, ...]
    """All enrolled disks."""
    largest_bytes: int = 0
    """The largest size that fits now with the same number of copies; 0 if none does."""


class NodeView(Record):
    """A host of the cluster."""

    ADDED: ClassVar[Mapping[str, int]] = {
        "version": 1,
        "unreached": 1,
        "disks": 1,
        "maintenance": 1,
        "attached": 1,
        "standby_for": 1,
    }

    id: NodeId
    """The node's name, which is also its id."""
    roles: tuple[Role, ...]
    """The node's roles."""
    addresses: tuple[str, ...]
    """The node's addresses, one for each data network."""
    rack: str
    """The node's failure domain; empty if none was set."""
    state: str
    """`online`, `unreachable`, or `joining` (has not connected yet)."""
    unreachable_s: Duration = 0.0
    """For how long the node has been unreachable; 0 if it is online."""
    version: str = ""
    """The version of the node's vastskyd; empty if it is not known."""
    unreached: tuple[str, ...] = ()
    """Those of its addresses at which the manager does not reach it, while others work."""
    disks: int = 0
    """The number of its enrolled disks."""
    attached: int = 0
    """The number of volumes that are attached to it."""
    standby_for: int = 0
    """The number of volumes that name it as a standby head."""
    maintenance: str = ""
    """Why its copies are not rebuilt while it is away, and for how long, for people; empty if it is
    not in maintenance."""


class SmartView(Record):
    """The SMART data of a disk, as last read. Values that the disk does not report are missing."""

    health: SmartHealth
    """The disk's own overall assessment."""
    reason: str
    """Why the health is failing or unknown."""
    model: str
    """The disk's model name."""
    read_s: PointInTime
    """When these values were first read; 0 if unknown."""
    reallocated: int | None
    """The number of reallocated sectors."""
    pending: int | None
    """The number of unreadable sectors that wait for reallocation."""
    media_errors: int | None
    """The number of errors in which data could not be read or written."""
    wear_percent: int | None
    """The used share of the rated life; may exceed 100."""
    spare_percent: int | None
    """The remaining share of the spare blocks."""
    temperature_c: int | None
    """The temperature in degrees Celsius."""
    power_on_h: int | None
    """The hours that the disk has been powered on."""
    warnings: tuple[str, ...]
    """Warnings of the manager about these values, as sentences."""


class DiskView(Record):
    """A disk of a storage host, enrolled or not."""

    ADDED: ClassVar[Mapping[str, int]] = {"device": 1, "sector_bytes": 1}

    id: DiskId
    """The disk's id; empty if the disk is not enrolled."""
    node: NodeId
    """The node that the disk is in."""
    path: str
    """The disk's persistent device name."""
    serial: str
    """The disk's serial number; empty if it has none."""
    size_bytes: int
    """The disk's size."""
    free_bytes: int
    """The free space for volumes; 0 if the disk is not enrolled."""
    state: str
    """`enrolling`, `online`, `failing` (SMART predicts a failure), `draining` (its data is moved to
    other disks, then it is retired), `missing`, `failed`, `unreachable` (its node is), `refused`
    (not enrolled because it holds data), `unknown` (its host has not looked yet), `unseen` (known
    only from other disks since the manager's database was rebuilt), or `candidate` (not
    enrolled)."""
    message: str
    """Details of the state, for people. For a candidate: what is on the disk, which only the option
    `wipe` overwrites, or why the disk was not enrolled although it matches `auto_enroll`."""
    volumes: tuple[str, ...] = ()
    """The names of the volumes that have legs on the disk, as the manager knows them."""
    smart: SmartView | None = None
    """The disk's SMART data; none until it was first read."""
    device: str = ""
    """The kernel's current name for the disk, such as `/dev/nvme0n1`, which may change at the next
    boot; empty if the disk is not there."""
    sector_bytes: int = 0
    """The size of the disk's logical sectors; 0 if unknown."""


class LegView(Record):
    """One copy of a segment."""

    ADDED: ClassVar[Mapping[str, int]] = {"offset_bytes": 1}

    node: NodeId
    """The node that has the leg's disk."""
    disk_path: str
    """The persistent device name of the leg's disk."""
    state: LegState
    """Whether the leg holds all acknowledged writes."""
    condition: str
    """The leg's condition on the head: `active`, `recovering`, `held` (writes wait for it), `out`
    (not used) or `absent` (not connected); empty if the head has not reported it."""
    reachable: bool
    """Whether the leg's disk is in service and its node online."""
    done_bytes: int
    """How much of the leg is in sync while it is being rebuilt, else 0."""
    total_bytes: int
    """How much has to be in sync while the leg is being rebuilt, else 0."""
    offset_bytes: int = 0
    """Where the leg begins on its disk."""


class SegmentView(Record):
    """A part of a volume with its own copies."""

    index: int
    """The segment's number, from 0."""
    length_bytes: int
    """The segment's length."""
    legs: tuple[LegView, ...]
    """The segment's copies. While it gets another layout, the new or the former ones follow."""


class ChangedRange(Record):
    """A part of a volume."""

    offset_bytes: int
    """Where it begins."""
    length_bytes: int
    """How long it is."""


class ChangeList(Record):
    """A page of the ranges in which a snapshot differs from an earlier one."""

    changes: tuple[ChangedRange, ...]
    """The ranges, in order and without overlaps."""
    next: str = ""
    """The token of the next page; empty after the last one, and always with `--json`."""


class VolumeCopy(Record):
    """What a stream of `vastskyctl volume export` is a copy of."""

    volume: str
    """The name of the volume that was exported."""
    snapshot: str
    """The name of its snapshot, which the copy equals."""
    size_bytes: int
    """The size of the volume at that time."""
    made_s: PointInTime
    """When the snapshot was made."""
    content: str
    """The snapshot's `content`."""
    since: str = ""
    """The name of the snapshot since which the stream has all changes; empty for a whole copy."""
    since_content: str = ""
    """The `content` of that snapshot."""


class SnapshotView(Record):
    """What a volume had at a moment."""

    name: str
    """The snapshot's name, which follows the volume's and an `@`."""
    size_bytes: int
    """The size of the volume at that time."""
    made_s: PointInTime
    """When it was asked for."""
    automatic: bool
    """Whether the volume's schedule made it, and deletes it."""
    device: str
    """Its device on the volume's head, such as `/dev/vastsky/data@monday`; empty if it has none."""
    number: int = 0
    """Its number in the volume. No later snapshot of the volume gets the same."""
    content: str = ""
    """Identifies what it has: equal for a snapshot and its copies that were imported."""


class VolumeView(Record):
    """A volume of the cluster."""

    ADDED: ClassVar[Mapping[str, int]] = {
        "sector_bytes": 1,
        "created_s": 1,
        "transport": 1,
        "initiators": 1,
        "thin": 1,
        "snapshots": 1,
        "space_bytes": 1,
        "space_used_bytes": 1,
        "snapshot_every_s": 1,
        "snapshot_keep": 1,
    }

    id: VolumeId
    """The volume's id, 24 hexadecimal digits."""
    name: str
    """The volume's name, as in `/dev/vastsky/NAME`."""
    size_bytes: int
    """The volume's size, as requested."""
    copies: int
    """The number of legs of each segment."""
    layout: Layout
    """How the data is distributed over the legs."""
    state: VolumeState
    """Whether the volume can be attached."""
    health: str
    """`redundant` (also of a volume with one copy, if that is well), `degraded`, `rebuilding`,
    `stalled` (writes wait), `unavailable`, or `unknown` (its head has not reported; or its last
    head was fenced, or could not be fenced, and no other head has checked the legs since)."""
    head: str
    """The node that the volume is attached to; empty if it is detached."""
    standby: tuple[NodeId, ...]
    """The heads that take the volume over if its own fails, in order of preference."""
    attachment: AttachmentState | None
    """The progress of the attachment; none while the volume is detached. `unfenced` means that no
    head is to have the volume, but `head`, which had it last, may still write to it."""
    device: str
    """The volume's device on its head, such as `/dev/vastsky/data`; empty while detached."""
    message: str
    """Why the volume is not redundant, for people. For a detached volume also the head that repairs
    it."""
    segments: tuple[SegmentView, ...]
    """The volume's segments, in order."""
    scrubbed: ScrubResult | None = None
    """The result of the last scrub; none before the first."""
    sector_bytes: int = 0
    """The size of the device's logical sectors, which never changes; 0 if unknown."""
    created_s: PointInTime = 0.0
    """When the volume was created; 0 if unknown."""
    transport: Transport = Transport.NBD
    """How the volume's head reaches its legs on other hosts."""
    initiators: tuple[str, ...] = ()
    """The machines outside of the cluster to which the volume's head offers it by iSCSI."""
    thin: bool = False
    """Whether the volume takes room on disks only as it is written to."""
    snapshots: tuple[SnapshotView, ...] = ()
    """The volume's snapshots, the oldest first."""
    space_bytes: int = 0
    """How much room a thin volume, or one with snapshots, has for its data and what its snapshots
    keep; 0 for others, and while the volume is detached."""
    space_used_bytes: int = 0
    """How much of that is used, with what a file system has deleted without a trim."""
    snapshot_every_s: Duration = 0.0
    """How often the volume gets a snapshot by itself; 0 if it does not."""
    snapshot_keep: int = 0
    """How many of these are kept."""


class ServedAt(Record):
    """What a machine outside of the cluster needs to use a volume by iSCSI."""

    target: str
    """The target's name."""
    portals: tuple[str, ...]
    """The addresses and port at which it is found."""
    user: str
    """The user's name for CHAP."""
    secret: str
    """The secret for CHAP."""


class SubjectType(StrEnum):
    CLUSTER = "cluster"
    NODE = "node"
    DISK = "disk"
    VOLUME = "volume"


class Problem(Record):
    """Something that an administrator should know now."""

    kind: str
    """The kind of problem, as a fixed identifier; vastskyd(8) lists them."""
    severity: Severity
    """How serious the problem is; `info` if nothing has to be done."""
    message: str
    """What is wrong, for people."""
    hint: str = ""
    """What to do, for people; empty if the message says it, or if nothing has to be done."""
    subject_type: SubjectType = SubjectType.CLUSTER
    """What the problem is about."""
    subject: str = ""
    """The id of that node, disk or volume; empty for the cluster."""
    about: str = ""
    """Its name, for people."""
    volumes: int = 0
    """How many volumes lack copies because of this problem alone. They are not listed."""


class ClusterStatus(Record):
    """The state of the whole cluster."""

    ADDED: ClassVar[Mapping[str, int]] = {
        "transport": 1,
        "problem_count": 1,
        "worst_problems": 1,
        "volumes_single": 1,
        "time_s": 1,
        "managers": 1,
    }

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
    """The number of volumes with all copies in sync."""
    capacity_bytes: int
    """The capacity for volumes of all disks together."""
    free_bytes: int
    """The free space for volumes of all disks together."""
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
    """The number of volumes with a single copy, which no other can replace."""
    time_s: PointInTime = 0.0
    """The time by the manager's clock; 0 if unknown."""
    managers: tuple[NodeId, ...] = ()
    """All managers, if there are several."""


class RecoveredVolume(Record):
    """A volume that was found on the disks."""

    name: str
    """The volume's name."""
    size_bytes: int
    """The volume's size."""
    copies: int
    """The number of legs of each segment."""
    head: str
    """The node that the volume is attached to; empty if it is detached."""
    legs: int
    """The number of the volume's legs."""
    legs_seen: int
    """The number of legs on disks that were found."""


class RecoveryView(Record):
    """What a rebuild of the manager's lost database would find, or has found."""

    recovering: bool
    """Whether the manager still has no database."""
    why: str
    """Why the manager has no database."""
    nodes: tuple[str, ...] = ()
    """The nodes that answered."""
    disks: int = 0
    """The number of disks that were found."""
    volumes: tuple[RecoveredVolume, ...] = ()
    """The volumes that were found."""
    missing: tuple[str, ...] = ()
    """The hosts and disks that others mention and that were not found."""
    blocked: tuple[str, ...] = ()
    """What is missing without which the database cannot be rebuilt."""
    listens_s: Duration = 0.0
    """How long the manager still waits for hosts to connect; 0 if it no longer does."""
    notes: tuple[str, ...] = ()
    """Further remarks, as sentences."""
    kept_as: str = ""
    """The name under which the previous database was kept; empty if there was none."""


class NodeList(Record):
    """A page of nodes."""

    nodes: tuple[NodeView, ...]
    """The nodes."""
    next: str = ""
    """The token of the next page; empty after the last one, and always with `--json`."""


class DiskList(Record):
    """A page of disks."""

    disks: tuple[DiskView, ...]
    """The enrolled disks; with `--all` also disks that could be enrolled."""
    next: str = ""
    """The token of the next page; empty after the last one, and always with `--json`."""


class VolumeList(Record):
    """A page of volumes."""

    volumes: tuple[VolumeView, ...]
    """The volumes."""
    next: str = ""
    """The token of the next page; empty after the last one, and always with `--json`."""


class VolumeCounts(Record):
    """How many volumes there are."""

    all: int
    """All that were asked for."""
    unwell: int
    """Those of them that have less than all their copies, or cannot be used."""
    attached: int
    """Those that are attached to a head."""
    detached: int
    """Those that are not."""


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


class LocalVolume(Record):
    """A volume that is attached to this host, in the state that the host's kernel shows."""

    id: VolumeId
    """The volume's id."""
    name: str
    """The volume's name."""
    device: str
    """The volume's device, such as `/dev/vastsky/data`."""
    state: str
    """`active`, `degraded`, `rebuilding`, `stalled` (writes wait), `assembling`, `in-use`,
    `detaching` or `failed`."""
    message: str
    """Which legs are missing, or what the volume waits for, for people."""
    rebuilt_bytes: int = 0
    """How much is in sync of the legs that are being rebuilt, else 0."""
    rebuild_bytes: int = 0
    """How much has to be in sync of the legs that are being rebuilt, else 0."""


class LocalView(Record):
    """What this host knows without the manager."""

    ADDED: ClassVar[Mapping[str, int]] = {"problems": 1}

    version: str
    """The version of the running vastskyd."""
    node: str
    """This host's name in the cluster; empty if it belongs to none."""
    cluster_name: str
    """The cluster's name; empty if this host belongs to none."""
    roles: tuple[Role, ...]
    """This host's roles."""
    connected: bool
    """Whether this host is connected to the manager, or runs it."""
    volumes: tuple[LocalVolume, ...] = ()
    """The volumes that are attached to this host."""
    disks: tuple[DiskView, ...] = ()
    """This host's disks."""
    problems: tuple[str, ...] = ()
    """What fails in vastskyd's own work on this host, as sentences."""


class Initialised(Record):
    """This host after it has created or joined a cluster."""

    ADDED: ClassVar[Mapping[str, int]] = {"problems": 2}

    cluster: ClusterId
    """The cluster's id."""
    cluster_name: str
    """The cluster's name."""
    node: NodeId
    """This host's name in the cluster."""
    roles: tuple[Role, ...]
    """This host's roles."""
    addresses: tuple[str, ...] = ()
    """The addresses at which other hosts reach this one, one for each data network."""
    problems: tuple[str, ...] = ()
    """What this host lacks for its roles and how to get it, as sentences."""

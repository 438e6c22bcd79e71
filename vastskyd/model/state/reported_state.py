"""Defines the state that each node reports: the observed state of its kernel and disks.

Each report is complete, and the manager keeps only the latest one from each node.
"""

from enum import StrEnum

from vastskyd.model.ages import Stamp
from vastskyd.model.cluster.flushes import FlushProfile
from vastskyd.model.cluster.lost_ranges import (
    BlockingSector,
    Located,
    SalvageStatus,
    SegmentHolders,
)
from vastskyd.model.cluster.maintenance import KeptLegs
from vastskyd.model.cluster.pools import POOL_BLOCK_BYTES, PoolCondition
from vastskyd.model.cluster.records import Transport
from vastskyd.model.cluster.smart import SmartReading
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.record import Duration, PointInTime, SparseRecord
from vastskyd.model.state.backup_state import BackupsReportedState
from vastskyd.model.state.member_report import MemberReport
from vastskyd.model.state.needs import ReadinessReport
from vastskyd.model.state.pair_report import PairReport
from vastskyd.model.state.reliance import Stage
from vastskyd.model.state.route_faults import RouteFault
from vastskyd.model.state.service_report import ServiceReport
from vastskyd.model.state.use_state import UseStatus

BAD_BLOCK_LOG = "bad-block-log"
ALIGNMENT_CHECK = "alignment-check"
EXPORTING_FAILS = "exporting fails"
"""Begins the entry of a node's `problems` that says why it does not export an extent."""


class DiskCondition(StrEnum):
    """A disk's condition as observed by its host."""

    PRESENT = "present"
    FAILED = "failed"  # it returns I/O errors, or its metadata is damaged
    MISSING = "missing"  # pulled, or not found
    REFUSED = "refused"  # enrolment was refused


class ZeroingState(StrEnum):
    """The state of the background zeroing of a disk's free space."""

    RUNNING = "running"
    WAITING = "waiting"  # for the disk to become idle
    DONE = "done"
    FAILED = "failed"  # it is retried
    OFF = "off"


class DiskStatus(SparseRecord):
    """An enrolled disk, or one that should be."""

    id: DiskId
    path: str
    condition: DiskCondition
    size_bytes: int = 0
    area_start_bytes: int = 0
    area_end_bytes: int = 0
    message: str = ""
    """Why the disk is not present."""
    error_code: str = ""
    """The error with which enrolment was refused, and its hint."""
    hint: str = ""
    slow_ms: int = 0
    """The current request latency, if it is too high for a healthy disk."""
    smart: SmartReading | None = None
    """The latest SMART data; None if the disk has not been queried yet or is in standby."""
    drive: str = ""
    """`drive` and `file` have the same meaning as in the manager's Disk record."""
    file: str = ""
    aliases: tuple[str, ...] = ()
    """Its other names under /dev."""
    sector_bytes: int = 0
    """The size of a logical sector; 0 if not known."""
    zeroed_bytes: int = 0
    """The free space that the disk's metadata records as zeroed."""
    zeroing: ZeroingState = ZeroingState.OFF
    zeroing_error: str = ""
    zeroed_end_bytes: int = 0
    """All free space below this offset is zeroed. It may be outdated, so it only guides placement.
    """
    disk_class: str = ""
    """The class in the disk's metadata, or else the one that its host proposes."""
    integrity: bool = False
    """Its sectors carry protection information or other metadata."""
    flush: FlushProfile = FlushProfile()
    history: int = 0
    """The history in the disk's metadata."""
    stalled_s: Duration = 0.0
    """If it hangs: for how long it has had requests and completed none."""
    generation: int = 0
    """Its metadata has durably had at least this generation."""
    has_lost_slot: bool = False
    unknown_stamp: Stamp | None = None
    """The disk is not used, because the database lacks this commit."""


class DiskClaim(SparseRecord):
    """The cluster and disk id in a disk's metadata. All are empty if it cannot be read."""

    cluster: ClusterId
    cluster_name: str
    disk: DiskId


class CandidateStatus(SparseRecord):
    """A block device that is not enrolled."""

    path: str
    serial: str
    size_bytes: int
    found: str
    """A description of its contents; empty for a blank disk."""
    aliases: tuple[str, ...] = ()
    claim: DiskClaim | None = None
    matches: str = ""
    """The pattern of `auto_enroll` that it matches. Partitions match none."""
    in_use: bool = False
    is_copy: bool = False
    """It has the id of another disk in this host, and has proved not to be a path to that."""


class ExtentCondition(StrEnum):
    """An extent's condition as observed by its storage host."""

    PREPARING = "preparing"
    READY = "ready"
    WIPING = "wiping"
    GONE = "gone"  # wiped and removed from the disk metadata
    FAILED = "failed"


class ExtentStatus(SparseRecord):
    """An extent as recorded in its disk's metadata."""

    id: ExtentId
    condition: ExtentCondition
    epoch: int
    """Exports of lower epochs no longer exist."""
    set_revision: int = 0
    exported_to: NodeId | None = None
    transport: Transport = Transport.NBD
    """How it is exported."""
    done_bytes: int = 0
    """How much is wiped, or needs no wipe."""
    message: str = ""
    rate_bytes: int = 0
    """While it is wiped: the recent bytes per second of one wipe on its disk; 0 if unknown."""
    outdated: bool = False
    """It has failed because its disk was reverted."""
    was_complete: bool = False
    """With `outdated`: it was in sync at the time to which the disk has returned."""
    reverted_to: int = 0
    """With `outdated`: the disk's stamp at that time."""
    reverted_revision: int = 0
    """With `outdated`: the segment's revision at that time."""
    partial: bool | None = None
    """With `ExtentSpec.inspect`: whether its metadata shows an unfinished resync in this epoch."""


class StorageReportedState(SparseRecord):
    disks: tuple[DiskStatus, ...] = ()
    candidates: tuple[CandidateStatus, ...] = ()
    extents: tuple[ExtentStatus, ...] = ()


class LegCondition(StrEnum):
    """A leg's condition as observed by its head."""

    ABSENT = "absent"  # not connected yet
    ACTIVE = "active"  # in the array and in sync
    RECOVERING = "recovering"  # in the array and being resynced
    HELD = "held"  # no path for longer than the leg timeout: writes wait for the manager's decision
    OUT = "out"  # not used by md until the manager requests it


class LegStatus(SparseRecord):
    """A leg, as its head sees it."""

    extent: ExtentId
    condition: LegCondition
    broken: bool = False
    """Its server answers with I/O errors, or its disk is lost."""
    done_bytes: int = 0
    """How much of `total_bytes` the resync has compared or copied."""
    total_bytes: int = 0
    written_bytes: int = 0
    """How much was written to the leg since it was added to the array, by the resync and by
    programs."""
    message: str = ""
    away: bool = False
    """No path works, but the leg timeout has not expired yet (see HELD)."""
    transport: Transport = Transport.NBD
    """How the leg is connected, unless it is on a disk of the head."""
    write_back: bool = False
    """Its connection is write-back, or is about to be."""
    cache_lost: bool = False
    """It may have lost acknowledged writes, and is not used again before a resync."""
    source_unreadable: bool = False
    """Its rebuild could not read the last in-sync leg."""
    damaged: bool = False
    """It lacks blocks that another leg has, and md has not rewritten them."""
    bad_sectors: int = 0
    """The unreadable ranges that the head has met. An attachment or a restart resets the count."""
    repaired: int = 0
    """How many of those have been rewritten."""


class ScrubState(StrEnum):
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"  # the copies could not be compared; `message` says why


class ScrubStatus(SparseRecord):
    order: int
    """The number of the manager's scrub request."""
    state: ScrubState
    done_bytes: int = 0
    repaired_bytes: int = 0
    undecided_bytes: int = 0
    first_undecided_bytes: int = 0
    """Where in the segment the copies first differ without a majority."""
    wrong: tuple[ExtentId, ...] = ()
    """The legs that were repaired."""
    message: str = ""
    error_code: str = ""
    hint: str = ""


class SegmentStatus(SparseRecord):
    """A segment, as its head sees it."""

    index: int
    created: bool
    """The array exists."""
    legs: tuple[LegStatus, ...]
    scrub: ScrubStatus | None = None
    change: tuple[LegStatus, ...] = ()
    """The legs to which the segment is copied because its layout changes."""
    cached: bool = False
    """As in the desired state."""
    has_gaps: bool = False
    """No leg can read some of its blocks."""


class VolumeCause(StrEnum):
    """Why a volume is not active, where the manager acts on the reason."""

    REFUSES_WRITES = "refuses-writes"
    STALE_LEG = "stale-leg"


REFUSES_WRITES = "refuses writes: its last in-sync leg had an I/O error"


class VolumeCondition(StrEnum):
    """A volume's condition as observed by its head."""

    ASSEMBLING = "assembling"
    ACTIVE = "active"  # its device can be used
    IN_USE = "in-use"  # should be detached, but is in use
    DETACHING = "detaching"
    FAILED = "failed"


class PoolReport(SparseRecord):
    """A volume's thin pool, as its head sees it.

    Usage is rounded, so that the report does not change with every write.
    """

    step: int
    """The number of the last pool operation that was applied."""
    condition: PoolCondition
    size_bytes: int
    used_bytes: int
    map_size_bytes: int
    map_used_bytes: int
    snapshots: tuple[int, ...] = ()
    """The thin device ids of the snapshots that have an active device."""
    users: tuple[str, ...] = ()
    """The programs and devices that use a snapshot that should be detached."""
    snapshot_times: tuple[tuple[int, PointInTime], ...] = ()
    """The latest snapshots that this daemon has created, by thin device id."""
    recent_bytes: int = 0
    """By how much `used_bytes` has grown within the last RECENT_S."""
    block_bytes: int = POOL_BLOCK_BYTES
    failed_device: int = 0
    """The snapshot of a group, or the source of a thin clone, that the volume's error is about."""
    needed_bytes: int = 0
    """The size of the contents that do not fit into that clone."""
    snapshot_bytes: int = 0
    """The used space that a thin volume itself does not map; 0 if unknown."""


class VolumeStatus(SparseRecord):
    """A volume's devices on its head. Volumes without devices are not reported."""

    id: VolumeId
    epoch: int
    condition: VolumeCondition
    segments: tuple[SegmentStatus, ...] = ()
    users: tuple[str, ...] = ()
    """The programs and devices that use the volume."""
    message: str = ""
    error_code: str = ""
    """The error that `message` describes; empty if the volume only waits."""
    hint: str = ""
    exposed: bool = True
    """As in the desired state: whether the volume has a device of its own."""
    size_bytes: int = 0
    """The size of that device; 0 without one."""
    pool: PoolReport | None = None
    service: ServiceReport | None = None
    revoked: tuple[int, ...] = ()
    """The numbers of the revoked uses whose requests can no longer reach the volume."""
    passed: int = 0
    """While it is being assembled, this grows as long as the head makes progress (Turn)."""
    lost: tuple[Located, ...] | None = ()
    """The ranges that no leg can read; None while they are being located."""
    lacks_log: bool = False
    """An array has no bad block log, and would get one at the next attach."""
    holders: tuple[SegmentHolders, ...] = ()
    """One for each `raid1` segment whose legs may lack blocks."""
    salvage: SalvageStatus | None = None
    blocking: tuple[BlockingSector, ...] = ()
    cause: str = ""
    """A `VolumeCause`, if one applies. It is a string so that later releases can add values."""
    io_blocked: bool = False
    """Its device has requests in flight, and has completed none for the longest permitted pause."""
    name: str = ""
    """The name that its device has in /dev/vastsky; empty without one, or if it is shared."""

    def has_cause(self, cause: VolumeCause) -> bool:
        return self.cause == cause

    @property
    def has_bad_sectors(self) -> bool:
        counts = (leg.bad_sectors for segment in self.segments for leg in segment.legs)
        return self.lacks_blocks or bool(self.holders or self.blocking) or any(counts)

    @property
    def lacks_blocks(self) -> bool:
        if self.lost or any(each.has_entries for each in self.holders):
            return True
        return any(each.has_gaps or any(leg.damaged for leg in each.legs) for each in self.segments)


class HeadReportedState(SparseRecord):
    volumes: tuple[VolumeStatus, ...] = ()
    missing_packages: tuple[tuple[str, str], ...] = ()
    """Each server that is not installed, with the name of its package (ports/volume_target.py)."""
    allowed_units: tuple[str, ...] = ()
    """The setting `serve.units`."""
    networks: tuple[str, ...] = ()
    """The networks of its interfaces; empty if they are not known."""
    lacks_parity: bool = False
    """Its kernel does not have the module raid456, or has pages of more than 4 KiB."""
    uses: tuple[UseStatus, ...] = ()
    kernel_lacks: tuple[str, ...] = ()
    """What its kernel was found to lack, such as ALIGNMENT_CHECK."""
    allowed_mount_points: tuple[str, ...] = ()
    """The setting `serve.mount_points`."""


class NodeReportedState(SparseRecord):
    """A node's observed state after it received the desired state of `revision`."""

    boot_id: str
    life: str
    """A random id of the running daemon."""
    sequence: int
    """Increases with each report of this daemon.

    The manager drops reports that arrive out of order.
    """
    revision: int
    storage: StorageReportedState = StorageReportedState()
    head: HeadReportedState = HeadReportedState()
    problems: tuple[str, ...] = ()
    """Descriptions of the node's own current problems."""
    version: str = ""
    """The version of vastskyd."""
    capabilities: tuple[str, ...] = ()
    """Only for `previous_release.CAPABILITY_NAMES`."""
    first_generation: int | None = None
    """The manager generation of the first desired state that this daemon received."""
    transports: tuple[str, ...] = (Transport.NBD,)
    """The transports that the node supports as a head. Later releases may add others."""
    key_ids: tuple[str, ...] | None = None
    """The keys that the node has."""
    can_manage: bool | None = None
    """Whether the node can become one of several managers."""
    backups: BackupsReportedState = BackupsReportedState()
    time_s: PointInTime = 0.0
    """When the report was sent, by the node's clock."""
    member: MemberReport | None = None
    """The etcd member, if the node is one of several managers."""
    low_space: str = ""
    """Describes a nearly full state directory, if the node is a manager."""
    route_faults: tuple[RouteFault, ...] = ()
    readiness: ReadinessReport | None = None
    """Set by every head."""
    shutdown: Stage = Stage.RUNNING
    """Unless it is RUNNING, the node is shutting down, and will stay up if all others do so too."""
    kept_legs: KeptLegs = KeptLegs.NONE
    """Set while its shutdown has only just begun."""
    pair: PairReport | None = None
    second_cluster: tuple[str, ...] = ()
    """Addresses of hosts that claim to belong to this cluster, but have another CA."""

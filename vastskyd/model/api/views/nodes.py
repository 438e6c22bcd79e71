"""Defines the views of nodes, disks and placement."""

from vastskyd.model.api.views.pairs import FenceDeviceView
from vastskyd.model.cluster.records import Role
from vastskyd.model.cluster.smart import SmartHealth
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.record import Duration, PointInTime, Record


class NodeView(Record):
    """A host of the cluster."""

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
    """The addresses at which the manager cannot reach the node, while its other addresses work."""
    disks: int = 0
    """The number of its enrolled disks."""
    attached: int = 0
    """The number of volumes that are attached to it."""
    standby_for: int = 0
    """The number of volumes that name it as a standby head."""
    maintenance: str = ""
    """The node's maintenance and its remaining time, as a sentence; empty if there is none."""
    lost: bool = False
    """Whether the node was reported as lost with `vastskyctl node fail`, and has not returned."""
    rebuild_start_s: PointInTime = 0.0
    """When the legs on this unreachable node start, or started, to be rebuilt elsewhere; 0 if it
    has no legs, or if any host reaches it."""
    capacity_bytes: int = 0
    """The raw capacity of its disks, except failed and missing ones."""
    used_bytes: int = 0
    """The part of the capacity that is allocated to volumes."""
    free_bytes: int = 0
    """The part of the capacity that can be allocated now; 0 while the node is unreachable or in
    maintenance."""
    allowed_units: tuple[str, ...] = ()
    """The systemd units that the node may run for a volume, as it last reported `serve.units`."""
    key_ids: tuple[str, ...] = ()
    """The ids of the keys for encrypted volumes that the node has, as it last reported them."""
    kernel_fault: str = ""
    """What the head cannot run safely because of its kernel; empty if no fault was found."""
    unsupported: tuple[str, ...] = ()
    """What its kernel or packages rule out for a head: transports, layouts, `shared`, or
    `bad-block-log`."""
    allowed_mount_points: tuple[str, ...] = ()
    """The directories at which the node may mount a volume, as it last reported
    `serve.mount_points`."""
    fence_devices: tuple[FenceDeviceView, ...] = ()
    """The devices that switch the node's power, in the order in which they are tried."""
    standby_copy: str = ""
    """If the node is the standby manager, the state of its copy of the records: `synchronized`,
    `copying` or `outdated`; otherwise empty."""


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
    """Human-readable state details. For a candidate: what is on the disk, which only the option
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
    zeroed_bytes: int = 0
    """The part of the free space that is known to be zeroed, so that new volumes can use it at
    once. Updated about once a minute."""
    zeroing: str = ""
    """The state of the background zeroing of the free space: `running`, `waiting` (for the disk to
    become idle), `done`, `failed` or `off`; empty if the disk is not enrolled, absent or
    unreachable."""
    disk_class: str = ""
    """The disk's class, such as `ssd` or `hdd`; empty if it has none."""
    flush_us: int = 0
    """The time for a 4 KiB write and a flush, in microseconds, measured once; 0 if unknown."""
    slow_flush: bool = False
    """Whether flushing the disk's write cache limits the speed of write-through volumes."""
    in_use: bool = False
    """Whether something else uses a candidate, so that it cannot be enrolled."""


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


class DiskVerdict(Record):
    """How much of a volume could be placed on one disk."""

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
    """Whether a volume would fit, and why."""

    fits: bool
    """Whether the volume fits."""
    reason: str
    """A sentence on the result; if the volume does not fit, it says what is missing."""
    hint: str
    """What to do if the volume does not fit."""
    disks: tuple[DiskVerdict, ...]
    """All enrolled disks."""
    largest_bytes: int = 0
    """The largest size that fits now with the same layout and number of legs; 0 if none does."""
    data_legs: int = 0
    """With parity: the number of data legs; else 0."""
    parity_legs: int = 0
    """With parity: the number of parity legs; else 0."""
    raw_bytes: int = 0
    """The space that the volume would occupy, including journals; 0 if it does not fit."""
    tolerated_failures: int | None = None
    """How many storage hosts could fail without loss of data; none if the volume does not fit."""


class RebalancePlan(Record):
    """An estimate of what rebalancing would move."""

    legs: int
    """The number of legs that would move."""
    copied_bytes: int
    """How much would be copied. With parity, that is a leg's whole segment."""
    complete: bool
    """False if the cluster is too large to examine at once, so that more may move."""
    notes: tuple[str, ...]
    """The volumes and hosts that were left out, and why, as sentences."""
    message: str
    """The estimate as a sentence."""

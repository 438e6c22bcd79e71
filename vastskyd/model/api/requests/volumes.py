"""Defines the requests about volumes and snapshots."""

from vastskyd.model.api import views
from vastskyd.model.api.requests.base import ChangeRequest, JobRequest, UserRequest
from vastskyd.model.api.requests.placement import SetLocalCopy, SetVolumeClass
from vastskyd.model.cluster.records import DEFAULT_LAYOUT, CacheMode, Layout, Transport
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Duration

SNAPSHOTS_KEPT = 24


class CreateVolume(JobRequest):
    """Creates a volume. The job completes when the volume can be attached."""

    name: str
    """The volume's name. Its device will be `/dev/vastsky/NAME`."""
    size_bytes: int
    """The size in bytes: at least 8 MiB, rounded up to a whole MiB. With `for_guest`: at least
    64 KiB, rounded up to 512 bytes."""
    copies: int = 2
    """The number of copies (replicas), each on a different host or disk. API: Not with parity;
    omit it, or pass 0, for the cluster's default."""
    layout: Layout = DEFAULT_LAYOUT
    """How the data is protected: `raid1` mirrors it with md, `mirror` with device-mapper (for heads
    without md), `raid5` and `raid6` stripe it with one or two parity legs, and `linear` is a single
    copy without redundancy."""
    standby: tuple[NodeId, ...] = ()
    """Heads to fail over to, in order of preference; `any` for all suitable heads."""
    transport: Transport | None = None
    """The protocol that heads use to reach remote legs. Only `nbd` supports encryption. API: Omit
    it for the cluster's default."""
    thin: bool = False
    """Use thin provisioning: allocate part of the size now, and more as data is written."""
    labels: tuple[str, ...] = ()
    """A label for the volume: `KEY` or `KEY=VALUE`."""
    for_guest: bool = False
    """Create the disk of a virtual machine: it has 512-byte sectors and exactly the requested size,
    and its head does not activate the LVM volumes or RAID arrays on it."""
    encrypt: bool = False
    """Encrypt the volume at rest with the cluster's key. This cannot be changed later."""
    legs: int = 0
    """With parity: the number of legs, each on a different host. API: 0 uses all hosts."""
    auto_legs: bool = False
    """With parity: use all hosts, and add a leg when a host is added."""
    disk_class: str = ""
    """Store the volume only on disks of this class."""
    local_copy: bool = False
    """Move one copy to the volume's head once it has been attached there for ten minutes."""
    near: str = ""
    """Store one copy on this node, as far as it has space."""
    cache: CacheMode | None = None
    """With `write-through`, every acknowledged write is durable. With `write-back`, only flushed
    writes are, as on a local disk. API: Omit it for the cluster's default."""
    shared: bool = False
    """Allow several hosts to attach the volume, and its head to change under I/O."""
    protected: bool | None = None
    """Refuse to delete, roll back, replace or overwrite the volume."""
    follow: str = ""
    """The main volume, with which this one attaches, moves, fails over and is backed up. The
    followers of an iSCSI export are its further LUNs."""
    lun: int | None = None
    """The volume's LUN number in an iSCSI export, from 0 to 255. By default, a main volume has 0,
    and a follower gets the lowest free number."""
    serial: str = ""
    """The serial number that iSCSI initiators see, by default the volume's id. Its first 25
    hexadecimal digits determine the WWID."""

    def named_volumes(self) -> tuple[str, ...]:
        return (self.follow,) if self.follow else ()


class RenameVolume(ChangeRequest):
    """Renames a volume online. Its device is renamed within seconds. Object paths that contain the
    name change too. While another volume's device still has the new name on a host that uses this
    volume, the call waits for that host, or is refused."""

    volume: str
    name: str
    """The new name. The device becomes `/dev/vastsky/NAME`."""


class GrowVolume(JobRequest):
    """Grows a volume online. The job completes when the device has the new size. A file system on
    it must be resized separately. A repeated call succeeds, or returns the running job. A clone
    grows once it has been copied."""

    volume: str
    size_bytes: int
    """The new size in bytes, rounded up to a whole MiB, or for a guest disk to 512 bytes."""


class SetLabels(ChangeRequest):
    """Removes labels of a volume, and then adds or replaces labels."""

    volume: str
    add: tuple[str, ...]
    """A label to set: `KEY` or `KEY=VALUE`. It replaces a label with the same key."""
    remove: tuple[str, ...]
    """A label to remove if the volume has it: `KEY=VALUE`, or `KEY` for any value."""


class SetForGuest(ChangeRequest):
    """Sets whether a detached volume is the disk of a virtual machine."""

    volume: str
    for_guest: bool
    """Whether the volume is the disk of a virtual machine, whose contents its head ignores. Turning
    this off also lets heads probe a former iSCSI export. The volume must be detached."""


class SetCopies(JobRequest):
    """Changes the number of copies online, superseding a change in progress. The job completes when
    all copies are in sync."""

    volume: str
    copies: int
    """The new number of copies (replicas)."""


class SetLayout(JobRequest):
    """Converts a volume to another layout or number of legs online, segment by segment, superseding
    a change in progress."""

    volume: str
    layout: Layout
    """The layout to convert the volume to."""
    copies: int = 0
    """The new number of copies; 0 keeps the current number. Layout `linear` requires 1."""
    legs: int = 0
    """With parity: the number of legs. API: 0 keeps the number if the layout allows it, and
    otherwise uses all hosts."""
    auto_legs: bool = False
    """With parity: use all hosts, and add a leg when a host is added."""


class CreateSnapshot(JobRequest):
    """Creates a snapshot of a volume, which may be in use, and of its followers at the same
    instant. A volume's first snapshot allocates space for later writes."""

    volume: str
    name: str = ""
    """The snapshot's name; empty for the current UTC time, such as `20261224-183000`."""
    content: str = ""
    """After an import: the `content` id of the exported snapshot. It implies `alone`."""
    alone: bool = False
    """Leave out the volume's followers."""


class CreateSnapshotGroup(JobRequest):
    """Creates snapshots of several volumes at one instant. If the job fails, none is kept."""

    volumes: tuple[str, ...]
    """Up to 32 volumes, including their followers. The attached ones must have the same head."""
    snapshot: str = ""
    """The name of each snapshot; empty for the current UTC time."""

    def named_volumes(self) -> tuple[str, ...]:
        return self.volumes


class DeleteSnapshot(ChangeRequest):
    """Deletes a detached snapshot, and those of the volume's followers from the same instant."""

    volume: str
    snapshot: str
    """The snapshot's name, without the volume name."""
    alone: bool = False
    """Keep the snapshots of the volume's followers."""


class RollBackVolume(ChangeRequest):
    """Rolls a detached volume and its followers back to a snapshot, saving their contents as new
    snapshots."""

    volume: str
    snapshot: str
    """The snapshot's name, without the volume name."""
    alone: bool = False
    """Roll back only this member of a group, although it may then not match the others."""


class AttachSnapshot(JobRequest):
    """Attaches a snapshot read-only on the volume's head."""

    volume: str
    snapshot: str
    """The snapshot's name, without the volume name."""


class DetachSnapshot(JobRequest):
    """Detaches a snapshot. The job fails if its device is in use."""

    volume: str
    snapshot: str
    """The snapshot's name, without the volume name."""


class CloneVolume(JobRequest):
    """Clones a volume or one of its snapshots. The clone is usable on any head once its property
    ClonePending is false. The job completes when the data has been copied, and the clone is
    independent of its source."""

    volume: str
    name: str
    """The clone's name. Its device will be `/dev/vastsky/NAME`."""
    snapshot: str = ""
    """The name of the snapshot to clone; empty for the volume's current contents."""
    copies: int = 0
    """The clone's number of copies (replicas). With this option, the clone of a volume with parity
    is mirrored. API: 0 for the same as the source."""
    size_bytes: int = 0
    """The clone's size, at least that of the source. The additional space reads as zeros. API: In
    bytes, rounded as for a new volume; 0 for the source's size."""
    labels: tuple[str, ...] = ()
    """A label for the clone: `KEY` or `KEY=VALUE`. It does not inherit its source's labels."""
    for_guest: bool = False
    """Make the clone the disk of a virtual machine, even if its source is not one."""
    shared: bool | None = None
    """Whether several hosts may attach the clone. API: Omit it for the source's setting."""
    disk_class: str | None = None
    """The class of the clone's disks; empty for any disk. API: Omit it for the source's class."""
    local_copy: bool | None = None
    """Whether the clone keeps a copy on its head. API: Omit it for the source's setting."""
    cache: CacheMode | None = None
    """The clone's cache mode. API: Omit it for the source's mode."""
    near: str = ""
    """Store one copy on this node, as far as it has space."""


class CompactVolume(JobRequest):
    """Frees the unused space of a detached volume without snapshots, by replacing it with a copy.
    The volume gets a new id, which is the job's subject, and can be attached once ClonePending is
    false."""

    volume: str


class SetSnapshotSchedule(ChangeRequest):
    """Sets the interval and retention of a volume's scheduled snapshots."""

    volume: str
    every_s: Duration
    """Create a snapshot at this interval (at least a minute) while the volume is attached; 0 turns
    the schedule off. API: In seconds."""
    keep: int = SNAPSHOTS_KEPT
    """The number of scheduled snapshots to keep. Older ones are deleted unless attached. API: 1 to
    100."""


class SetVolumeTransport(ChangeRequest):
    """Changes a volume's transport. An attached volume switches one leg at a time."""

    volume: str
    transport: Transport
    """The protocol that heads use to reach remote legs. Only `nbd` supports encryption."""


class SetVolumeCache(ChangeRequest):
    """Changes a volume's cache mode online."""

    volume: str
    cache: CacheMode
    """With `write-through`, every acknowledged write is durable. With `write-back`, only flushed
    writes are, as on a local disk."""


class SetShared(ChangeRequest):
    """Makes a detached volume shared, or exclusive again."""

    volume: str
    shared: bool
    """Allow several hosts to attach the volume, and its head to change under I/O."""


class SetProtected(ChangeRequest):
    """Sets or clears a volume's protection against deletion."""

    volume: str
    protected: bool
    """Refuse to delete, roll back, replace or overwrite the volume."""


class SetFailback(ChangeRequest):
    """Sets whether a service returns to its home automatically."""

    volume: str
    failback: bool
    """Move the service back to its home once that has been ready, and all legs in sync, for ten
    minutes."""


class SetLun(ChangeRequest):
    """Sets how iSCSI initiators identify a volume. This is refused while one is logged in to its
    export."""

    volume: str
    lun: int | None = None
    """The volume's LUN number in an iSCSI export, from 0 to 255. API: Omit it to keep the current
    one."""
    serial: str = ""
    """The serial number that iSCSI initiators see. Its first 25 hexadecimal digits determine the
    WWID. API: Empty keeps the current one."""


class SetStandby(ChangeRequest):
    """Sets a volume's standby heads. An empty list disables failover: the volume then waits for its
    head to return."""

    volume: str
    heads: tuple[NodeId, ...]
    """All heads to fail over to, in order of preference; `any` for all suitable heads."""


class SetFollow(ChangeRequest):
    """Makes a volume follow a main volume, or independent again. The caller needs the permission
    for the volume, and for its present and its new main volume."""

    volume: str
    main: str
    """The main volume, with which this one attaches, moves, fails over and is backed up. A running
    unit with `ProtectSystem=strict` may need a restart before it can write to a new follower. API:
    Empty for none."""
    force: bool = False
    """Take a LUN from its iSCSI export although initiators are logged in. Remove its device on
    each of them first. Its number is then assigned again only on request."""

    def named_volumes(self) -> tuple[str, ...]:
        return (self.volume, self.main) if self.main else (self.volume,)


class SetVolume(JobRequest):
    """Changes several settings of a volume at once, or none if one is refused. Omitted settings
    stay unchanged. The job is that of SetCopies, SetLayout or SetClass; without such a change it is
    done at once."""

    volume: str
    for_guest: bool | None = None
    """Whether the detached volume is the disk of a virtual machine."""
    shared: bool | None = None
    """Whether several hosts may attach the detached volume."""
    add_labels: tuple[str, ...] = ()
    """The labels to set: `KEY` or `KEY=VALUE`."""
    remove_labels: tuple[str, ...] = ()
    """The labels to remove first."""
    transport: Transport | None = None
    """The protocol that heads use to reach remote legs."""
    layout: Layout | None = None
    """The layout to convert the volume to."""
    copies: int = 0
    """The new number of copies."""
    legs: int = 0
    """The number of legs. It requires `layout`, with parity."""
    auto_legs: bool = False
    """Use all hosts, and add a leg when a host is added. It requires `layout`, with parity."""
    disk_class: str | None = None
    """The class of the volume's disks; empty for any disk. It excludes `layout` and `copies`."""
    cache: CacheMode | None = None
    """The cache mode."""
    local_copy: bool | None = None
    """Whether the volume keeps a copy on its head."""
    snapshot_every_s: Duration | None = None
    """The interval between scheduled snapshots in seconds; 0 turns the schedule off."""
    snapshot_keep: int = 0
    """The number of scheduled snapshots to keep, by default 24. It requires `snapshot_every_s`."""
    standby: tuple[NodeId, ...] | None = None
    """The heads to fail over to, in order of preference."""
    protected: bool | None = None
    """Whether the volume is protected against deletion."""
    follow: str | None = None
    """The main volume; empty for none."""
    failback: bool | None = None
    """Whether the volume's service returns to its home automatically."""
    lun: int | None = None
    """The volume's LUN number in an iSCSI export."""
    serial: str = ""
    """The serial number that iSCSI initiators see."""
    force: bool = False
    """With `follow`: take a LUN from its iSCSI export although initiators are logged in."""

    def named_volumes(self) -> tuple[str, ...]:
        return (self.volume, self.follow) if self.follow else (self.volume,)

    def parts(self) -> dict[str, ChangeRequest]:
        """Returns the requests for the single settings, each after those that its check reads."""
        v, add, remove = self.volume, self.add_labels, self.remove_labels
        layout, copies = self.layout, self.copies
        every_s, keep = self.snapshot_every_s, self.snapshot_keep or SNAPSHOTS_KEPT
        parts = {
            "no-follow": self.follow == "" and SetFollow(volume=v, main="", force=self.force),
            "for-guest": self.for_guest is not None
            and SetForGuest(volume=v, for_guest=self.for_guest),
            "labels": (add or remove) and SetLabels(volume=v, add=add, remove=remove),
            "shared": self.shared is not None and SetShared(volume=v, shared=self.shared),
            "transport": self.transport and SetVolumeTransport(volume=v, transport=self.transport),
            "copies": SetLayout(
                volume=v, layout=layout, copies=copies, legs=self.legs, auto_legs=self.auto_legs
            ) if layout else copies and SetCopies(volume=v, copies=copies),
            "class": self.disk_class is not None
            and SetVolumeClass(volume=v, disk_class=self.disk_class),
            "cache": self.cache and SetVolumeCache(volume=v, cache=self.cache),
            "local-copy": self.local_copy is not None
            and SetLocalCopy(volume=v, local_copy=self.local_copy),
            "snapshots": every_s is not None
            and SetSnapshotSchedule(volume=v, every_s=every_s, keep=keep),
            "standby": self.standby is not None and SetStandby(volume=v, heads=self.standby),
            "lun": (self.lun is not None or self.serial)
            and SetLun(volume=v, lun=self.lun, serial=self.serial),
            "follow": self.follow and SetFollow(volume=v, main=self.follow, force=self.force),
            "failback": self.failback is not None and SetFailback(volume=v, failback=self.failback),
            "protected": self.protected is not None
            and SetProtected(volume=v, protected=self.protected),
        }  # fmt: skip
        return {name: each for name, each in parts.items() if isinstance(each, ChangeRequest)}


class DeleteVolume(JobRequest):
    """Deletes a volume with its data and its snapshots. The volume must be detached."""

    volume: str
    when_unused: bool = False
    """Keep the volume's snapshots and unfinished clones. If it has any, it is renamed to
    `deleted-ID`, and deleted after the last of them."""


class AttachVolume(JobRequest):
    """Attaches a volume to a head, where it gets a device. If it is attached to an unreachable
    head, that head is fenced first."""

    volume: str
    head: NodeId
    """The node to attach the volume to."""
    force: bool = False
    """Attach even if too few legs are available to guarantee that they hold every acknowledged
    write. Recent writes may be lost. Without any in-sync leg, the newest complete leg is used, and
    a warning gives its age. This also applies to the volume's followers."""
    also: bool = False
    """Attach a shared volume although other hosts use it. Their programs must coordinate their
    access: a file system such as ext4 is destroyed if it is mounted twice."""
    revoke: bool = False
    """Take a shared volume from its unreachable users even with `also`."""


class MoveVolume(JobRequest):
    """Moves a served, shared or idle volume to another head, or back if that fails. Its clients
    wait meanwhile."""

    volume: str
    head: NodeId
    """The next head. It need not be a standby head, or use the volume."""


class FailoverVolume(JobRequest):
    """Fences a volume's head, even if it is healthy, and attaches the volume to another head at
    once."""

    volume: str
    head: str = ""
    """The node to move the volume to; empty for the first standby head that is online."""


class ScrubVolume(JobRequest):
    """Verifies the copies or the parity of an attached volume. Copies that differ are repaired from
    the majority."""

    volume: str
    rewrite_parity: bool = False
    """Recompute parity that does not match the data. The data stays as it is."""
    keep: str = ""
    """Where copies differ, overwrite the others with the copy on this node, or on this disk
    (NODE:PATH or id), even if they are the majority. This cannot be undone."""


class DetachVolume(JobRequest):
    """Detaches a volume from its head. The job fails if the volume is in use there."""

    volume: str
    head: str = ""
    """Detach the volume only from this node. If it is not attached there, nothing changes and the
    request succeeds."""


class ExplainPlacement(UserRequest):
    """Reports whether a volume of this size would fit, with the reason for each disk."""

    ANSWER = views.Placement
    size_bytes: int
    """The size of the planned volume in bytes."""
    copies: int = 2
    """Its number of copies. API: Omit it for the cluster's default."""
    layout: Layout = DEFAULT_LAYOUT
    """Its layout."""
    legs: int = 0
    """With parity: its number of legs; 0 uses all hosts."""
    disk_class: str = ""
    """Consider only disks of this class."""

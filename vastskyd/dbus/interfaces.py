"""Defines the D-Bus interfaces.

The service, introspection, signals, vastskyctl and the manual page all use these definitions.
"""

from vastskyd.dbus import backup_methods, pair_methods, share_methods, store_methods
from vastskyd.dbus.interface_types import Interface, Method, Property, Signal, on_object
from vastskyd.dbus.object_paths import ROOT, Kind, ObjectRef
from vastskyd.dbus.polkit_actions import Action
from vastskyd.model.api import requests, views
from vastskyd.model.api.statistics import ShowStatistics
from vastskyd.model.cluster.jobs import KINDS, Job, JobState, Trait
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DamagedError,
    ExistsError,
    NoSpaceError,
    NotFoundError,
    UnreachableError,
)
from vastskyd.model.ids import JobId
from vastskyd.model.record import Record


def _volume_path(attached: views.LocalVolume) -> str:
    return ObjectRef(Kind.VOLUME, attached.id).path


def _look_up(name: str, request: type[Record], noun: str) -> Method:
    return Method(
        name, request, f"Returns the path of a {noun}.",
        arguments=(noun,), options=(), returns_path=True, raises=(NotFoundError,),
    )  # fmt: skip


MANAGER = Interface(
    "Manager", "The cluster as a whole, and the state of this host.", views.LocalView,
    methods=(
        Method("Status", requests.ShowStatus, "Returns the cluster's health, problems and counts."),
        Method(
            "Local", requests.ShowLocal,
            "Returns this host's state, disks and attachments, without contacting the manager.",
        ),
        Method(
            "ListNodes", requests.ListNodes, "Returns a page of the nodes, or one node.",
            raises=(NotFoundError,),
        ),
        Method(
            "ListDisks", requests.ListDisks,
            "Returns a page of the disks, enrolled or not, or one disk.",
            raises=(NotFoundError,),
        ),
        Method(
            "ListVolumes", requests.ListVolumes, "Returns a page of the volumes, or one volume.",
            raises=(NotFoundError,),
        ),
        Method(
            "ListVolumeNames", requests.ListVolumeNames,
            "Returns a page of the volumes' names and sizes. Much faster than ListVolumes.",
        ),
        Method(
            "CountVolumes", requests.CountVolumes,
            "Returns the numbers of all, unhealthy, attached and detached volumes.",
            raises=(NotFoundError,),
        ),
        Method("GetLoad", requests.ShowLoad, "Measures the cluster's I/O load for one second."),
        Method(
            "ListJobs", requests.ListJobs,
            "Returns a page of the jobs, running and finished, oldest first.",
        ),
        Method("ListEvents", requests.ListEvents, "Returns the newest events, oldest first."),
        Method(
            "GetRevision", requests.ShowRevision,
            "Returns a number that changes whenever the cluster state changes. With wait_s, waits"
            " until the revision differs from known.",
        ),
        Method(
            "Subscribe", requests.Subscribe,
            "Enables the Changed signal until Unsubscribe is called or the caller disconnects.",
        ),
        Method("Unsubscribe", requests.Unsubscribe, "Cancels the caller's subscription."),
        _look_up("GetNode", requests.ListNodes, "node"),
        _look_up("GetDisk", requests.ListDisks, "disk"),
        _look_up("GetVolume", requests.ListVolumes, "volume"),
        _look_up("GetJob", requests.ShowJob, "job"),
        Method(
            "ExplainPlacement", requests.ExplainPlacement,
            "Reports whether a volume of this size would fit, with the reason for each disk.",
        ),
        Method(
            "PlanRebalance", requests.PlanRebalance, "Estimates what Rebalance would move.",
        ),
        Method(
            "Rebalance", requests.Rebalance,
            "Moves legs from full disks to empty ones, and into the class of their volume. Returns"
            " the running job if there is one.",
            Action.CHANGE_CLUSTER,
            raises=(ConflictError,),
        ),
        Method(
            "CreateVolume", requests.CreateVolume,
            "Creates a volume. The job completes when the volume can be attached.",
            Action.CREATE_VOLUME,
            raises=(ConflictError, ExistsError, NoSpaceError, NotFoundError),
        ),
        Method(
            "CreateSnapshotGroup", requests.CreateSnapshotGroup,
            "Creates snapshots of several volumes at one instant. If the job fails, none is kept.",
            Action.CHANGE_VOLUME, arguments=("volumes", "snapshot"),
            raises=(ConflictError, ExistsError, NoSpaceError, NotFoundError),
        ),
        Method(
            "CreatePolicy", requests.CreatePolicy, "Creates or replaces a policy for new volumes.",
            Action.CHANGE_CLUSTER, raises=(ConflictError, ExistsError, NotFoundError),
        ),
        Method(
            "DeletePolicy", requests.DeletePolicy, "Deletes a policy. Volumes keep their settings.",
            Action.CHANGE_CLUSTER, raises=(NotFoundError,),
        ),
        Method("ListPolicies", requests.ListPolicies, "Returns the policies, by precedence."),
        *share_methods.MANAGER_METHODS,
        *backup_methods.MANAGER_METHODS,
        *store_methods.MANAGER_METHODS,
        Method(
            "SetStorageTrust", requests.SetStorageTrust,
            "Sets whether hosts with only the storage role may change the cluster.",
            Action.MANAGE_CLUSTER,
            raises=(ConflictError,),
        ),
        Method(
            "SetKey", requests.SetKey,
            "Names the key of new encrypted volumes. If the cluster has one, only checks that the"
            " cluster or a volume uses this key, unless `replace` is set.",
            Action.MANAGE_CLUSTER,
            raises=(ConflictError,),
        ),
        Method(
            "LoadKey", requests.LoadKey,
            "Checks a key as SetKey does, and stores it on this head.",
            Action.MANAGE_CLUSTER,
            raises=(ConflictError,),
        ),
        Method(
            "CreateToken", requests.CreateToken,
            "Creates a token with which hosts can join until it expires.",
            Action.MANAGE_NODES,
            raises=(DamagedError,),
        ),
        Method(
            "RevokeTokens", requests.RevokeTokens,
            "Revokes all join tokens. Hosts that have joined stay in the cluster.",
            Action.MANAGE_NODES,
        ),
        Method(
            "Configure", requests.SetCluster,
            "Changes several settings at once, or none if one is refused. The option trusted also"
            " needs the polkit action of SetStorageTrust.",
            Action.CHANGE_CLUSTER, raises=(ConflictError,),
        ),
        Method(
            "SetCopiesApart", requests.SetCopiesApart,
            "Sets the failure domain. Existing copies are moved as space allows.",
            Action.CHANGE_CLUSTER,
        ),
        Method(
            "SetTransport", requests.SetClusterTransport,
            "Sets the default transport. Existing volumes keep theirs.",
            Action.CHANGE_CLUSTER,
            raises=(ConflictError,),
        ),
        Method(
            "SetUnencryptedTransports", requests.SetUnencryptedTransports,
            "Permits iSCSI and NVMe/TCP in a cluster with TLS. The permission cannot be withdrawn"
            " while a volume or the default transport needs it.",
            Action.CHANGE_CLUSTER, raises=(ConflictError,),
        ),
        Method(
            "SetDefaultCache", requests.SetClusterCache,
            "Sets the default cache mode. Existing volumes keep theirs.",
            Action.CHANGE_CLUSTER,
            raises=(ConflictError,),
        ),
        Method(
            "SetDefaultCopies", requests.SetClusterCopies,
            "Sets the number of copies for new volumes, shares and stores that ask for 0 copies.",
            Action.CHANGE_CLUSTER, raises=(ConflictError,),
        ),
        Method(
            "SetManagers", requests.SetManagers,
            "Sets the manager nodes. Three tolerate the loss of one, and five the loss of two.",
            Action.MANAGE_CLUSTER,
            raises=(ConflictError, NotFoundError),
        ),
        *pair_methods.MANAGER_METHODS,
        Method(
            "StopCluster", requests.StopCluster, "Takes all volumes offline for a shutdown.",
            Action.MANAGE_NODES, raises=(ConflictError,),
        ),
        Method(
            "RenewCa", requests.RenewCa,
            "Replaces the cluster's CA and its key. Existing join tokens become invalid.",
            Action.MANAGE_CLUSTER,
            raises=(BusyError,),
        ),
        Method(
            "InitCluster", requests.InitCluster,
            "Creates a cluster with this host as its first node and manager.",
            Action.MANAGE_CLUSTER,
            raises=(BusyError, ConflictError, DamagedError, NotFoundError),
        ),
        Method(
            "JoinCluster", requests.JoinCluster, "Adds this host to the token's cluster.",
            Action.MANAGE_CLUSTER,
            raises=(
                BusyError, ConflictError, DamagedError, ExistsError, NotFoundError,
                UnreachableError,
            ),
        ),
        Method(
            "ShowRecovery", requests.ShowRecovery,
            "Previews a rebuild of the manager's lost database.",
        ),
        Method(
            "BeginRecovery", requests.BeginRecovery,
            "Enters recovery mode although the database is intact, so that it can be rebuilt.",
            Action.MANAGE_CLUSTER,
            raises=(ConflictError,),
        ),
        Method(
            "FinishRecovery", requests.FinishRecovery,
            "Rebuilds the manager's database from what the hosts and disks report.",
            Action.MANAGE_CLUSTER,
            raises=(ConflictError, NoSpaceError),
        ),
    ),
    properties=(
        Property("Version", "version", changes=False),
        Property("Node", "node"),
        Property("ClusterName", "cluster_name"),
        Property("Roles", "roles"),
        Property("Connected", "connected"),
        Property("StandbyManager", "standby_manager"),
    ),
    signals=(
        Signal(
            "Changed", "Reports that the cluster state has changed. Emitted only while a client is"
            " subscribed, and at most twice a second.",
            (("revision", "x"),),
        ),
        Signal(
            "Unchanged", "Reports that the call with this serial number found nothing to change."
            " Sent only to the caller, before the reply.", (("serial", "u"),),
        ),
        Signal(
            "SettingChanged", "Describes a setting that the call with this serial number has"
            " changed, or would change in a dry run. Sent only to the caller, before the reply.",
            (("serial", "u"), ("message", "s")),
        ),
        Signal(
            "Warning", "Reports a consequence of the call with this serial number, or what the job"
            " of a dry run would wait for. Sent only to the caller, before the reply.",
            (("serial", "u"), ("message", "s")),
        ),
        Signal(
            "ImportantWarning", "Repeats a Warning that even an unattended client should show, such"
            " as one about lost data.", (("serial", "u"), ("message", "s")),
        ),
    ),
)  # fmt: skip

NODE = Interface(
    "Node", "A host of the cluster.", views.NodeView,
    methods=on_object(
        "node",
        Method(
            "Remove", requests.RemoveNode,
            "Removes a node that has no disks and no attached volumes. A node that has been"
            " unreachable for 30 s is removed with everything on it. Refused if the node has the"
            " only copy of a volume.",
            Action.MANAGE_NODES, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "Maintain", requests.MaintainNode,
            "Puts the node into maintenance: its volumes move to standby heads, and its legs are"
            " not rebuilt elsewhere. The job completes when it is safe to shut the node down."
            " Refused if it holds the only copy of a volume, unless force is set.",
            Action.MANAGE_NODES, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "Replace", requests.ReplaceNode, "Moves everything off the node, and removes it.",
            Action.MANAGE_NODES, raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "Configure", requests.SetNode, "Changes the node's rack or roles.",
            Action.MANAGE_NODES, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "Resume", requests.ResumeNode, "Ends the node's maintenance.",
            Action.MANAGE_NODES, raises=(NotFoundError,),
        ),
        Method(
            "Fail", requests.FailNode,
            "Declares an unreachable node lost. Its volumes fail over to standby heads and its"
            " legs are rebuilt immediately. Refused if the node is reachable.",
            Action.MANAGE_NODES, raises=(ConflictError, NotFoundError),
        ),
        *pair_methods.NODE_METHODS,
    ),
    properties=(
        Property("Id", "id", changes=False),
        Property("Roles", "roles"),
        Property("Addresses", "addresses"),
        Property("Rack", "rack"),
        Property("Version", "version"),
        Property("State", "state"),
        Property("Unreachable", "unreachable_s"),
        Property("Unreached", "unreached"),
        Property("Disks", "disks"),
        Property("Attached", "attached"),
        Property("StandbyFor", "standby_for"),
        Property("Maintenance", "maintenance"),
        Property("Lost", "lost"),
        Property("RebuildStart", "rebuild_start"),
        Property("Capacity", "capacity_bytes"),
        Property("Used", "used_bytes"),
        Property("Free", "free_bytes"),
        Property("StandbyCopy", "standby_copy"),
        Property("FenceDevices", "fence_devices"),
    ),
)  # fmt: skip

DISK = Interface(
    "Disk", "A disk of a storage host, enrolled or not.", views.DiskView,
    methods=on_object(
        "disk",
        Method(
            "Enrol", requests.EnrolDisk,
            "Adds the disk to the cluster. The object's path has to contain NODE:PATH. Refused if"
            " the disk holds data, unless wipe is set. If the disk is enrolled and in use already,"
            " the job succeeds at once.",
            Action.MANAGE_DISKS, destroys=("wipe",), target=("node", "path"),
            raises=(ConflictError, ExistsError, NotFoundError, UnreachableError),
        ),
        Method(
            "Retire", requests.RetireDisk,
            "Moves the disk's data to other disks and removes the disk from the cluster. A lost"
            " disk is removed at once. Refused if a lost disk has the only copy of a volume.",
            Action.MANAGE_DISKS, raises=(BusyError, NotFoundError),
        ),
        Method(
            "Fail", requests.FailDisk,
            "Marks the disk as failing, or clears the mark. The disk stays in use until its data"
            " has been moved to other disks.",
            Action.MANAGE_DISKS, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "SetClass", requests.SetDiskClass, "Changes the disk's class. No data is moved.",
            Action.MANAGE_DISKS, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "SetSmartIgnored", requests.SetSmartIgnored,
            "Sets whether the disk stays in use although it fails its SMART health check.",
            Action.MANAGE_DISKS, raises=(NotFoundError,),
        ),
    ),
    properties=(
        Property("Id", "id"),
        Property("Node", "node"),
        Property("Path", "path"),
        Property("Serial", "serial"),
        Property("Size", "size_bytes"),
        Property("Free", "free_bytes"),
        Property("State", "state"),
        Property("Message", "message"),
        Property("Volumes", "volumes"),
        Property("Smart", "smart"),
        Property("Device", "device"),
        Property("SectorBytes", "sector_bytes"),
        Property("Zeroed", "zeroed_bytes"),
        Property("Zeroing", "zeroing"),
        Property("FlushLatency", "flush_us"),
        Property("SlowFlush", "slow_flush"),
        Property("Class", "disk_class"),
    ),
)  # fmt: skip

VOLUME = Interface(
    "Volume", "A volume of the cluster.", views.VolumeView,
    methods=on_object(
        "volume",
        Method(
            "Attach", requests.AttachVolume,
            "Attaches the volume to a head, where it gets a device. If it is attached to an"
            " unreachable head, that head is fenced first.",
            Action.ATTACH_VOLUME, destroys=("force",),
            raises=(BusyError, ConflictError, NotFoundError, UnreachableError),
        ),
        Method(
            "Detach", requests.DetachVolume,
            "Detaches the volume from its head, unless it is in use there.",
            Action.ATTACH_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "Failover", requests.FailoverVolume,
            "Fences the volume's head and attaches the volume to another head at once.",
            Action.FAILOVER_VOLUME, raises=(ConflictError, NotFoundError, UnreachableError),
        ),
        Method(
            "Move", requests.MoveVolume,
            "Moves a served, shared or idle volume to another head, or back if that fails.",
            Action.ATTACH_VOLUME,
            raises=(BusyError, ConflictError, NotFoundError, UnreachableError),
        ),
        Method(
            "Configure", requests.SetVolume,
            "Changes several settings at once, or none if one is refused. The job is that of"
            " SetCopies, SetLayout or SetClass; without such a change it is done at once.",
            Action.CHANGE_VOLUME, raises=(BusyError, ConflictError, NoSpaceError, NotFoundError),
        ),
        Method(
            "SetShared", requests.SetShared,
            "Makes a detached volume shared, or exclusive again.",
            Action.CHANGE_VOLUME, raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "SetProtected", requests.SetProtected, "Sets or clears the protection from deletion.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "SetFollow", requests.SetFollow,
            "Makes the volume follow a main volume, or independent again. The caller needs the"
            " permission for the volume, and for its present and its new main volume.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "SetStandby", requests.SetStandby,
            "Sets the volume's standby heads. An empty list disables failover.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "Rename", requests.RenameVolume,
            "Renames the volume online. Object paths that contain the name change too.",
            Action.CHANGE_VOLUME, raises=(ConflictError, ExistsError, NotFoundError),
        ),
        Method(
            "Grow", requests.GrowVolume,
            "Grows the volume online. A file system on it must be resized separately. A repeated"
            " call succeeds, or returns the running job. A clone grows once it has been copied.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NoSpaceError, NotFoundError),
        ),
        Method(
            "SetLabels", requests.SetLabels,
            "Removes labels of the volume, and then adds or replaces labels.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "SetForGuest", requests.SetForGuest,
            "Sets whether the detached volume is the disk of a virtual machine.",
            Action.CHANGE_VOLUME, raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "SetCopies", requests.SetCopies,
            "Changes the number of copies online. The job completes when all copies are in sync.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NoSpaceError, NotFoundError),
        ),
        Method(
            "SetLayout", requests.SetLayout,
            "Converts the volume to another layout or number of legs online, segment by segment.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NoSpaceError, NotFoundError),
        ),
        Method(
            "SetClass", requests.SetVolumeClass,
            "Changes the volume's class. The job completes when all legs are on disks of that"
            " class.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NoSpaceError, NotFoundError),
        ),
        Method(
            "SetLocalCopy", requests.SetLocalCopy,
            "Sets whether the volume keeps a copy on its head.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "SetTransport", requests.SetVolumeTransport,
            "Changes the volume's transport. An attached volume switches one leg at a time.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "SetCache", requests.SetVolumeCache,
            "Changes the volume's cache mode online.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "Serve", requests.ServeVolume,
            "Exports the volume over iSCSI to machines outside the cluster. Calling it again"
            " changes the export and keeps the CHAP credentials.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "ServeMount", requests.ServeMount,
            "Mounts the volume on its head, with services and an address that follow it.",
            Action.CHANGE_VOLUME, destroys=("mkfs",), raises=(ConflictError, NotFoundError),
        ),
        Method(
            "StopServing", requests.StopServing,
            "Stops the iSCSI export, or the services and the mount, disconnecting any clients.",
            Action.CHANGE_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        *share_methods.VOLUME_METHODS,
        *backup_methods.VOLUME_METHODS,
        Method(
            "Scrub", requests.ScrubVolume,
            "Verifies the copies or the parity of the attached volume. Copies that differ are"
            " repaired by majority.",
            Action.CHANGE_VOLUME, destroys=("keep",),
            raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "Snapshot", requests.CreateSnapshot,
            "Creates a snapshot of the volume, which may be in use.",
            Action.CHANGE_VOLUME, arguments=("name",),
            raises=(ConflictError, ExistsError, NoSpaceError, NotFoundError),
        ),
        Method(
            "Compact", requests.CompactVolume,
            "Returns the unused space of a detached volume without snapshots. The volume gets a new"
            " id, which is the job's subject, and can be attached once ClonePending is false.",
            Action.CHANGE_VOLUME,
            raises=(BusyError, ConflictError, ExistsError, NoSpaceError, NotFoundError),
        ),
        Method(
            "Clone", requests.CloneVolume,
            "Clones the volume or one of its snapshots. The clone is usable on any head once its"
            " property ClonePending is false. The job completes when its data has been copied.",
            Action.CREATE_VOLUME, raises=(ConflictError, ExistsError, NoSpaceError, NotFoundError),
        ),
        Method(
            "SetSnapshotSchedule", requests.SetSnapshotSchedule,
            "Sets the interval and retention of scheduled snapshots.",
            Action.CHANGE_VOLUME, arguments=("every_s", "keep"),
            raises=(ConflictError, NotFoundError),
        ),
        Method(
            "AttachSnapshot", requests.AttachSnapshot,
            "Attaches a snapshot read-only on the volume's head.",
            Action.ATTACH_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "DetachSnapshot", requests.DetachSnapshot,
            "Detaches a snapshot, unless its device is in use.",
            Action.ATTACH_VOLUME, raises=(ConflictError, NotFoundError),
        ),
        Method(
            "ListChanges", requests.ListChanges,
            "Returns a page of the ranges in which a snapshot differs from an earlier one. Must be"
            " called on the volume's head. While a long comparison runs, pages are empty but have a"
            " next page.",
            raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "GetStatistics", ShowStatistics,
            "Returns the I/O counters and space usage of the attached volume, read from its head.",
            raises=(ConflictError, NotFoundError, UnreachableError),
        ),
        Method(
            "Rollback", requests.RollBackVolume,
            "Rolls the detached volume back to a snapshot. Its current contents are saved as a new"
            " snapshot.",
            Action.DESTROY_DATA, raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "DeleteSnapshot", requests.DeleteSnapshot,
            "Deletes a snapshot, which must be detached.",
            Action.DESTROY_DATA, raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "Salvage", requests.SalvageVolume,
            "Copies lost blocks from kept replicas. The warnings of a dry run name their disks, and"
            " say since when they may be stale. The job fails if blocks remain lost.",
            Action.DESTROY_DATA, raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "DiscardKeptLegs", requests.DiscardKeptLegs,
            "Wipes the replaced legs that are kept until their replacements are in sync.",
            Action.DESTROY_DATA, raises=(BusyError, ConflictError, NotFoundError),
        ),
        Method(
            "Delete", requests.DeleteVolume,
            "Deletes the volume with its data and its snapshots. The volume must be detached.",
            Action.DESTROY_DATA, raises=(BusyError, ConflictError, NotFoundError),
        ),
    ),
    properties=(
        Property("Id", "id", changes=False),
        Property("Name", "name"),
        Property("Size", "size_bytes"),
        Property("Copies", "copies"),
        Property("Layout", "layout"),
        Property("State", "state"),
        Property("Health", "health"),
        Property("Head", "head"),
        Property("Standby", "standby"),
        Property("Attachment", "attachment"),
        Property("Device", "device"),
        Property("Message", "message"),
        Property("Segments", "segments"),
        Property("Scrubbed", "scrubbed"),
        Property("LostRanges", "lost_ranges"),
        Property("Errors", "errors"),
        Property("SectorBytes", "sector_bytes"),
        Property("Created", "created"),
        Property("Transport", "transport"),
        Property("Cache", "cache"),
        Property("Shared", "shared"),
        Property("Users", "users"),
        Property("Initiators", "initiators"),
        Property("Class", "disk_class"),
        Property("LocalCopy", "local_copy"),
        Property("Thin", "thin"),
        Property("Labels", "labels"),
        Property("ForGuest", "for_guest"),
        Property("KeyId", "key_id"),
        Property("Snapshots", "snapshots"),
        Property("SpaceBytes", "space_bytes"),
        Property("SpaceUsedBytes", "space_used_bytes"),
        Property("SnapshotEvery", "snapshot_every_s"),
        Property("SnapshotKeep", "snapshot_keep"),
        Property("ServedAddress", "served_address"),
        Property("Backups", "backups"),
        Property("Origin", "origin"),
        Property("DataLegs", "data_legs"),
        Property("ParityLegs", "parity_legs"),
        Property("AutoLegs", "auto_legs"),
        Property("Journals", "journals"),
        Property("RawBytes", "raw_bytes"),
        Property("ToleratedFailures", "tolerated_failures"),
        Property("ClonePending", "clone_pending"),
        Property("CloneObstacle", "clone_obstacle"),
        Property("ReclaimableBytes", "reclaimable_bytes"),
        Property("Deleting", "deleting"),
        Property("Identity", "identity"),
        Property("Protected", "protected"),
        Property("Follows", "follows"),
        Property("Followers", "followers"),
    ),
)  # fmt: skip

ATTACHMENT = Interface(
    "Attachment", "A volume that is attached to this host.", views.LocalVolume,
    methods=on_object(
        "volume",
        Method(
            "Detach", requests.DetachVolume,
            "Detaches the volume from this host, unless it is in use.",
            Action.ATTACH_VOLUME, options=("dry_run", "idempotency_key"),
            raises=(ConflictError, NotFoundError),
        ),
    ),
    properties=(
        Property(
            "Volume", "id", changes=False, signature="o", read=_volume_path,
            description="The volume's path.",
        ),
        Property("Name", "name"),
        Property("Device", "device"),
        Property("State", "state"),
        Property("Message", "message"),
        Property("RebuiltBytes", "rebuilt_bytes"),
        Property("RebuildBytes", "rebuild_bytes"),
    ),
)  # fmt: skip


def _progress(job: Job) -> float:
    if job.total_bytes:
        return job.done_bytes / job.total_bytes
    return 1.0 if job.state is JobState.DONE else 0.0


def _object_paths(job: Job) -> list[str]:
    traits = KINDS[job.kind].traits
    if Trait.OF_CLUSTER in traits:
        return [ROOT]
    kind = Kind.DISK if Trait.OF_DISK in traits else Kind.VOLUME
    kind = Kind.NODE if Trait.OF_NODE in traits else kind
    return [ObjectRef(kind, job.subject).path]


JOB = Interface(
    "Job", "A long-running operation.", Job,
    methods=on_object(
        "job",
        Method(
            "Wait", requests.ShowJob,
            "Returns the job's record when the job has ended, when it differs from seen, or after"
            " wait_s seconds.",
            arguments=("wait_s",), options=("seen",), returns_one=True,
            raises=(NotFoundError,),
        ),
        Method(
            "Cancel", requests.CancelJob, "Cancels the job, if its operation allows that.",
            Action.CANCEL_JOB, raises=(ConflictError, NotFoundError),
        ),
    ),
    properties=(
        Property("Id", "id", changes=False),
        Property("Operation", "kind", changes=False),
        Property("About", "about", changes=False),
        Property(
            "Objects", "subject", changes=False, signature="ao", read=_object_paths,
            description="The paths of the objects that the job works on.",
        ),
        Property("StartedBy", "started_by", changes=False),
        Property("State", "state"),
        Property(
            "Progress", "done_bytes", signature="d", read=_progress,
            description="The completed fraction of the work, from 0 to 1.",
        ),
        Property("DoneBytes", "done_bytes"),
        Property("TotalBytes", "total_bytes"),
        Property("Rate", "rate_bytes"),
        Property("Started", "started", changes=False),
        Property("Ended", "ended"),
        Property("ExpectedEnd", "expected_end"),
        Property("Message", "message"),
        Property("Error", "error_code"),
        Property("Hint", "hint"),
    ),
    signals=(
        Signal(
            "Completed", "Reports that the job has ended.",
            (("success", "b"), ("error", "s"), ("message", "s"), ("hint", "s")),
        ),
    ),
)  # fmt: skip

INTERFACES = (MANAGER, NODE, DISK, VOLUME, ATTACHMENT, JOB)
OF_KIND = {
    Kind.NODE: NODE,
    Kind.DISK: DISK,
    Kind.VOLUME: VOLUME,
    Kind.ATTACHMENT: ATTACHMENT,
    Kind.JOB: JOB,
}


def show_request(ref: ObjectRef) -> Record | None:
    """Returns the request by which the manager shows the object.

    Returns None for attachments, which only their own host shows.
    """
    match ref.kind:
        case Kind.NODE:
            return requests.ListNodes(node=ref.name)
        case Kind.DISK:
            return requests.ListDisks(disk=ref.name)
        case Kind.VOLUME:
            return requests.ListVolumes(volume=ref.name)
        case Kind.JOB:
            return requests.ShowJob(job=JobId(ref.name))
        case Kind.ATTACHMENT:
            return None


def method_for(request: type[Record]) -> tuple[Interface, Method]:
    return next(
        (interface, method)
        for interface in INTERFACES
        for method in interface.methods
        if method.request is request and method.carries_all and not method.returns_path
    )

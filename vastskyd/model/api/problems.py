"""Lists the kinds of problem that `vastskyctl status` reports.

`python -m tools.docgen` derives the list in vastskyd(8) and the index of the troubleshooting guide
from these rows. Scripts and monitors select problems by kind, so a released name must not change.
"""

from enum import StrEnum
from typing import Self

import msgspec

from vastskyd.model.cluster.events import Severity


class Remedy(StrEnum):
    """The titles of the sections of docs/guide/troubleshooting.md."""

    HOST_FAILURE = "Storage host failure"
    HEAD_FAILURE = "Head failure"
    BLOCKED = "Stalled and unavailable volumes"
    DISK_FAILURE = "Disk failure"
    HUNG_DISKS = "Hung disks"
    MANAGER_FAILURE = "Manager failure"
    NO_MANAGER = "No manager answers"
    DAMAGE = "Unreadable or differing blocks"
    STORES = "Object store failure"


class Row(msgspec.Struct, frozen=True):
    name: str
    severity: Severity
    remedy: Remedy | None
    """None if the problem's own message and hint say all that the user has to do."""
    meaning: str
    phrases: tuple[str, ...]
    """Parts of its messages or hints, by which a user finds it; "…" stands for a variable part."""


class ProblemKind(StrEnum):
    """Each member equals its row's name, which is what `Problem.kind` contains."""

    row: Row

    def __new__(cls, row: Row) -> Self:
        member = str.__new__(cls, row.name)
        member._value_, member.row = row.name, row
        return member

    NODE_UNREACHABLE = Row(
        "node-unreachable",
        Severity.WARNING,
        Remedy.HOST_FAILURE,
        "The manager has no connection to a node.",
        phrases=("node … is unreachable",),
    )
    VOLUME_UNKNOWN = Row(
        "volume-unknown",
        Severity.ERROR,
        Remedy.HEAD_FAILURE,
        "The head of a volume is unreachable, or has not reported.",
        phrases=("volume … is unknown",),
    )
    VOLUME_STALLED = Row(
        "volume-stalled",
        Severity.ERROR,
        Remedy.BLOCKED,
        "Writes to a volume are blocked, or its I/O makes no progress.",
        phrases=("volume … is stalled",),
    )
    VOLUME_UNAVAILABLE = Row(
        "volume-unavailable",
        Severity.ERROR,
        Remedy.BLOCKED,
        "A volume is unusable. That includes the time from the start of a failover until it is"
        " attached and its services run, and a planned move that takes longer than the attach"
        " timeout.",
        phrases=("volume … is unavailable",),
    )
    VOLUMES_PENDING = Row(
        "volumes-pending",
        Severity.INFO,
        None,
        "The manager has just started, and has not yet checked all volumes.",
        phrases=("have not been checked yet",),
    )
    VOLUME_DEGRADED = Row(
        "volume-degraded",
        Severity.WARNING,
        None,
        "A segment of a volume lacks replicas, and its rebuild is queued or cannot begin.",
        phrases=("volume … is degraded",),
    )
    VOLUME_REBUILDING = Row(
        "volume-rebuilding",
        Severity.INFO,
        None,
        "A rebuild is running.",
        phrases=("volume … is rebuilding",),
    )
    LEGS_KEPT = Row(
        "legs-kept",
        Severity.INFO,
        None,
        "Replaced legs occupy space until their replacements are in sync.",
        phrases=("are kept until the new ones are in sync",),
    )
    DISK_FAILED = Row(
        "disk-failed",
        Severity.ERROR,
        Remedy.DISK_FAILURE,
        "A disk is unusable.",
        phrases=("disk … is failed",),
    )
    DISK_MISSING = Row(
        "disk-missing",
        Severity.ERROR,
        Remedy.DISK_FAILURE,
        "A disk has disappeared from its host.",
        phrases=("disk … is missing",),
    )
    DISK_FAILING = Row(
        "disk-failing",
        Severity.ERROR,
        Remedy.DISK_FAILURE,
        "A failing disk is being evacuated.",
        phrases=("disk … is failing",),
    )
    DISK_WARNING = Row(
        "disk-warning",
        Severity.WARNING,
        Remedy.DISK_FAILURE,
        "A SMART value of a disk has exceeded its threshold, or its failed health check is"
        " ignored.",
        phrases=("grew from", "its temperature is", "of its spare capacity is left"),
    )
    DISK_NOT_EMPTIED = Row(
        "disk-not-emptied",
        Severity.WARNING,
        None,
        "There is no space for the data of a retiring disk.",
        phrases=("cannot be emptied",),
    )
    LEG_UNSTABLE = Row(
        "leg-unstable",
        Severity.WARNING,
        None,
        "A leg on a disk has dropped out five times within an hour, outside maintenance. The"
        " problem ends after a pause as long as these five took, and of at least two minutes.",
        phrases=("has dropped out at least",),
    )
    DISK_SLOW = Row(
        "disk-slow",
        Severity.WARNING,
        Remedy.DISK_FAILURE,
        "Requests to a disk take seconds.",
        phrases=("disk … is slow",),
    )
    DISK_HUNG = Row(
        "disk-hung",
        Severity.ERROR,
        Remedy.HUNG_DISKS,
        "A disk completes no requests.",
        phrases=("has completed no request",),
    )
    MANAGER_AWAY = Row(
        "manager-away",
        Severity.WARNING,
        None,
        "One of several managers is unreachable.",
        phrases=("managers unreachable",),
    )
    MANAGER_FAILS = Row(
        "manager-fails",
        Severity.WARNING,
        Remedy.MANAGER_FAILURE,
        "A manager's etcd member has not worked for 20 seconds, so it does not count towards the"
        " majority. A damaged member is rebuilt automatically.",
        phrases=("has a … etcd member",),
    )
    MANAGER_LACKS_SPACE = Row(
        "manager-lacks-space",
        Severity.WARNING,
        None,
        "The file system of a manager's `/var/lib/vastsky` or `/var/lib/vastsky-etcd` is nearly"
        " full.",
        phrases=("less than … free in", "free inodes in"),
    )
    MANAGERS_CHANGE_FAILED = Row(
        "managers-change-failed",
        Severity.WARNING,
        None,
        "The hosts that the cluster chose could not become the managers. The message names the"
        " cause, and the cluster retries automatically.",
        phrases=("the cluster retries",),
    )
    MANAGERS_SHARE_RACK = Row(
        "managers-share-rack",
        Severity.WARNING,
        None,
        "One rack has a majority of the managers, although heads in other racks could take the"
        " role.",
        phrases=("has a majority of the managers",),
    )
    STANDBY_MANAGER_OUTDATED = Row(
        "standby-manager-outdated",
        Severity.WARNING,
        None,
        "The standby manager is online, but lacks a current copy of the manager's records.",
        phrases=("has an outdated copy of the records",),
    )
    FENCE_FAILS = Row(
        "fence-fails",
        Severity.WARNING,
        None,
        "A fence device does not answer, or reports a running host as off.",
        phrases=("a fence device of … fails",),
    )
    FENCE_UNTESTED = Row(
        "fence-untested",
        Severity.WARNING,
        None,
        "A fence device has not been tested, or only one host of the pair has a device.",
        phrases=("has not been tested", "has no fence device"),
    )
    CLUSTER_UNREACHABLE = Row(
        "cluster-unreachable",
        Severity.ERROR,
        Remedy.NO_MANAGER,
        "vastskyd or the manager does not answer. Only notifications have this kind; `vastskyctl"
        " status` fails instead.",
        phrases=("the managers have no quorum", "no manager is the leader"),
    )
    DATABASE = Row(
        "database",
        Severity.ERROR,
        Remedy.NO_MANAGER,
        "The database is lost or not writable.",
        phrases=("the manager has no records", "cannot write its records"),
    )
    PORT_CLOSED = Row(
        "port-closed",
        Severity.WARNING,
        None,
        "A running host blocks or refuses another host's connections to a port.",
        phrases=("the port is blocked", "the connection is refused"),
    )
    ROUTE_BROKEN = Row(
        "route-broken",
        Severity.WARNING,
        None,
        "A host has no route to another, or gets no answer although that host is running.",
        phrases=("it has no route", "it gets no answer"),
    )
    MTU_MISMATCH = Row(
        "mtu-mismatch",
        Severity.WARNING,
        None,
        "The network between two hosts loses large packets.",
        phrases=("although small ones arrive",),
    )
    CLUSTER_LACKS_SPACE = Row(
        "cluster-lacks-space",
        Severity.WARNING,
        None,
        "Less than a tenth of the capacity is free, or is usable with the default number of"
        " replicas.",
        phrases=("the disks are nearly full", "some hosts are nearly full"),
    )
    REBUILD_LACKS_SPACE = Row(
        "rebuild-lacks-space",
        Severity.WARNING,
        None,
        "The other hosts could take a host's legs, but lack the space.",
        phrases=("no space is left to rebuild",),
    )
    VOLUME_LACKS_ROOM = Row(
        "volume-lacks-room",
        Severity.WARNING,
        None,
        "A thin pool cannot be extended, or a scheduled snapshot cannot be created.",
        phrases=("and cannot grow", "gets no snapshots by its schedule"),
    )
    SERVICE_LACKS_SPACE = Row(
        "service-lacks-space",
        Severity.WARNING,
        None,
        "Less than a tenth of the file system of a share or served mount is free.",
        phrases=("is over 90% full",),
    )
    STORE_LACKS_SPACE = Row(
        "store-lacks-space",
        Severity.WARNING,
        None,
        "Less than a tenth of an object store's index or set is free. A full index stops the"
        " store.",
        phrases=("volume … is nearly full",),
    )
    DATA_LOST = Row(
        "data-lost",
        Severity.ERROR,
        Remedy.DAMAGE,
        "A volume has ranges that no copy can read, or a clone needs such ranges of its source."
        " They return if their disk can read them again. Otherwise salvage them from a kept leg,"
        " or overwrite them.",
        phrases=("has lost … to bad sectors",),
    )
    SECTOR_UNREADABLE = Row(
        "sector-unreadable",
        Severity.ERROR,
        Remedy.DAMAGE,
        "A volume's I/O waits for a bad sector of a leg that it cannot do without. The message"
        " has the disk, the block number and the affected range. It ends when the block is"
        " readable again.",
        phrases=("I/O waits for the unreadable",),
    )
    LEG_DAMAGED = Row(
        "leg-damaged",
        Severity.WARNING,
        None,
        "A leg lacks blocks that another leg has. Its move may need another disk.",
        phrases=("lacks blocks that other legs have",),
    )
    COPIES_DIFFER = Row(
        "copies-differ",
        Severity.ERROR,
        Remedy.DAMAGE,
        "A scrub found a mismatch without a majority, or parity that does not match.",
        phrases=("differ with no majority", "does not match the data"),
    )
    FAILOVER_MISSING = Row(
        "failover-missing",
        Severity.WARNING,
        None,
        "No standby head could take over an attached volume.",
        phrases=("no usable standby head",),
    )
    FAILOVER_PAUSED = Row(
        "failover-paused",
        Severity.INFO,
        None,
        "Only a standby head that is in maintenance could take over an attached volume.",
        phrases=("while a standby head is in maintenance",),
    )
    STANDBY_UNREADY = Row(
        "standby-unready",
        Severity.WARNING,
        None,
        "A standby head lacks something that an attached volume or its services need, or cannot"
        " reach an export port. The subject is the head.",
        phrases=("standby head … is not ready for",),
    )
    KEY_MISSING = Row(
        "key-missing",
        Severity.WARNING,
        None,
        "A head lacks the key of a volume that it has or stands by for.",
        phrases=("lacks key",),
    )
    KERNEL_UNSAFE = Row(
        "kernel-unsafe",
        Severity.WARNING,
        None,
        "A head uses or stands by for a volume that its kernel cannot run safely.",
        phrases=("mishandles misaligned direct I/O",),
    )
    HEADS_OVERLOADED = Row(
        "heads-overloaded",
        Severity.WARNING,
        None,
        "Volumes have repeatedly failed over from heads that had not crashed. Their failovers"
        " wait longer until there has been none for 30 minutes.",
        phrases=("stopped answering without a crash",),
    )
    NODE_OFF = Row(
        "node-off",
        Severity.INFO,
        None,
        "A node is offline for maintenance.",
        phrases=("in maintenance for", "shut down, and expected back"),
    )
    NODE_NEEDED = Row(
        "node-needed",
        Severity.WARNING,
        None,
        "A host was released for maintenance, but a volume would now be unavailable without it.",
        phrases=("would be unavailable without it",),
    )
    CLUSTER_STOPPED = Row(
        "cluster-stopped",
        Severity.WARNING,
        None,
        "No volume runs until all hosts have rebooted, or a node is resumed.",
        phrases=("the cluster is stopped",),
    )
    START_INCOMPLETE = Row(
        "start-incomplete",
        Severity.ERROR,
        None,
        "A host of a stopped cluster has been back for 30 minutes, and another has not rebooted.",
        phrases=("the cluster's start waits for",),
    )
    SERVICE_FAILED = Row(
        "service-failed",
        Severity.ERROR,
        None,
        "A head cannot mount a served volume, or start one of its services; or a share cannot"
        " log in to its domain. It keeps retrying.",
        phrases=("is not served on",),
    )
    SERVICE_SEPARATED = Row(
        "service-separated",
        Severity.WARNING,
        None,
        "A fault has separated a service from a volume that was mounted on its head without units"
        " or an address, and has the same standby heads.",
        phrases=("which it may need",),
    )
    SERVICE_UNSTABLE = Row(
        "service-unstable",
        Severity.WARNING,
        None,
        "The services of a volume were restarted three times within an hour, by systemd or by the"
        " head. The warning ends an hour after the last restart, or when the volume moves.",
        phrases=("keep being restarted on",),
    )
    SERVICE_PAUSED = Row(
        "service-paused",
        Severity.WARNING,
        None,
        "A service is paused, so no head starts or watches its units, even after a failover.",
        phrases=("is paused, so",),
    )
    SERVICE_START_SLOW = Row(
        "service-start-slow",
        Severity.WARNING,
        None,
        "The services of a volume have been starting for three minutes, or have waited that long"
        " for a unit to stop. The head keeps waiting.",
        phrases=("have been starting on", "are waiting for a unit to stop"),
    )
    FILES_MISPLACED = Row(
        "files-misplaced",
        Severity.WARNING,
        None,
        "A program has written to a mount point on a head that lacked the volume.",
        phrases=("that were meant for a volume",),
    )
    MOUNT_UNGUARDED = Row(
        "mount-unguarded",
        Severity.WARNING,
        None,
        "A head cannot keep programs from writing to an unused mount point, or a unit from starting"
        " without its volume.",
        phrases=("can write to … without its volume", "cannot update the start condition"),
    )
    FLOATING_ADDRESS = Row(
        "floating-address",
        Severity.WARNING,
        None,
        "A head has lost its own address in the network of a floating address, or its link to one"
        " of several such networks, or uses a floating address as its own.",
        phrases=("the floating address of volume",),
    )
    SHARE_ACLS_OUTDATED = Row(
        "share-acls-outdated",
        Severity.WARNING,
        None,
        "An early release has created this share in a domain, so access to a file can survive its"
        " revocation.",
        phrases=("has ACLs from release 0.7.0",),
    )
    STORE_FAILED = Row(
        "store-failed",
        Severity.ERROR,
        Remedy.STORES,
        "An object store does not answer, its index volume is missing, or its deletion has failed.",
        phrases=("object store … does not answer", "whose index is missing"),
    )
    STORE_DEGRADED = Row(
        "store-degraded",
        Severity.ERROR,
        Remedy.STORES,
        "A set of an object store does not answer or is partly deleted, or too few sets accept"
        " new files.",
        phrases=("object store … is degraded", "is partly deleted"),
    )
    BACKUP_FAILED = Row(
        "backup-failed",
        Severity.WARNING,
        None,
        "A volume's last backup to a target failed. A scheduled one is retried after 5 minutes,"
        " doubling up to 6 hours.",
        phrases=("the last backup of … failed",),
    )
    BACKUP_LATE = Row(
        "backup-late",
        Severity.WARNING,
        None,
        "A scheduled backup is overdue by its interval, limited to between 1 and 12 hours, or the"
        " latest backups of an object store's volumes do not match.",
        phrases=("the backup of … is … late",),
    )
    BACKUP_DAMAGED = Row(
        "backup-damaged",
        Severity.WARNING,
        None,
        "A check found damage in a volume's backups, and no later one has succeeded.",
        phrases=("the backups of volume … are damaged",),
    )
    BACKUP_PRUNE_FAILED = Row(
        "backup-prune-failed",
        Severity.WARNING,
        None,
        "The last attempt to remove a volume's expired backups, or to free unused space on the"
        " target, failed.",
        phrases=("were not pruned",),
    )
    BACKUP_VOLUME_REPLACED = Row(
        "backup-volume-replaced",
        Severity.WARNING,
        None,
        "A volume without backups has taken the name of one with a backup schedule, whose"
        " retention is suspended meanwhile.",
        phrases=("belongs to its predecessor",),
    )
    STANDBY_FAILED = Row(
        "standby-failed",
        Severity.WARNING,
        None,
        "The last update of a standby volume failed, or its updates are paused.",
        phrases=("standby volume … was not updated",),
    )
    STANDBY_LATE = Row(
        "standby-late",
        Severity.WARNING,
        None,
        "The data of a standby volume is older than two of its intervals and an hour.",
        phrases=("the data of standby volume … old",),
    )
    JOB_STALLED = Row(
        "job-stalled",
        Severity.WARNING,
        None,
        "A job has made no progress for 15 minutes (on a backup target, 12 hours), although it"
        " names no obstacle, such as an unreachable host or a lack of space, and is not queued"
        " behind other copies.",
        phrases=("job … made no progress for",),
    )
    SCRUB_OVERDUE = Row(
        "scrub-overdue",
        Severity.WARNING,
        None,
        "No scrub of a volume has completed for twice `scrub.interval_h`, and it has been due"
        " for at least a day. A detach or a move aborts a scrub, and a degraded volume gets none."
        " Scrubs that keep skipping the same segment do not count. A new manager needs 10 minutes"
        " to report this.",
        phrases=("has completed for two intervals",),
    )
    RACK_SHARED = Row(
        "rack-shared",
        Severity.WARNING,
        None,
        "Legs of a segment share a rack, although another rack has suitable disks.",
        phrases=("share a rack",),
    )
    COPIES_TOGETHER = Row(
        "copies-together",
        Severity.WARNING,
        None,
        "Legs of a segment share a host.",
        phrases=("of its … legs are on",),
    )
    SECTORS_DIFFER = Row(
        "sectors-differ",
        Severity.WARNING,
        None,
        "A volume has replicas on disks with different sector sizes.",
        phrases=("has legs on disks with sectors of",),
    )
    TRANSPORT_UNSAFE = Row(
        "transport-unsafe",
        Severity.WARNING,
        None,
        "A volume of layout mirror uses NVMe/TCP. Change its transport or layout.",
        phrases=("a failed flush silently leaves one copy",),
    )
    BAD_POLICY = Row(
        "bad-policy",
        Severity.WARNING,
        None,
        "A policy names a backup target or a head that no longer exists.",
        phrases=("policy … cannot be applied",),
    )
    NODE_DUPLICATE = Row(
        "node-duplicate",
        Severity.WARNING,
        None,
        "A second machine has the identity of a connected node, and is refused.",
        phrases=("is claimed by two machines",),
    )
    DISK_COPIED = Row(
        "disk-copied",
        Severity.WARNING,
        None,
        "A node has a copy of another node's disk, or another path to it. It is not used. If it"
        " has later changes, it may be the original.",
        phrases=("is a copy of", "may be the original of"),
    )
    CLOCK_SKEW = Row(
        "clock-skew",
        Severity.WARNING,
        None,
        "A host's clock differs from the manager's by more than 30 seconds.",
        phrases=("differs from that on",),
    )
    CERTIFICATE_ENDS = Row(
        "certificate-ends",
        Severity.WARNING,
        None,
        "A certificate or the CA was not renewed in time.",
        phrases=("expires on", "expired on", "CA is being replaced since"),
    )
    CA_EXPOSED = Row(
        "ca-exposed",
        Severity.WARNING,
        None,
        "A host that has held the CA key was removed, replaced, lost or restricted to storage."
        " Run `vastskyctl cluster renew-ca`.",
        phrases=("may still have the CA key",),
    )
    NODE_UNSEEN = Row(
        "node-unseen",
        Severity.WARNING,
        None,
        "A node was absent when the database was rebuilt, or when a standby manager took over.",
        phrases=(
            "was offline when the manager's database was rebuilt",
            "has not rejoined since … took over",
            "was offline during a takeover",
        ),
    )
    DISK_UNSEEN = Row(
        "disk-unseen",
        Severity.ERROR,
        None,
        "A disk was absent when the database was rebuilt.",
        phrases=("disk … is unseen",),
    )
    FOLLOWER_MISSING = Row(
        "follower-missing",
        Severity.ERROR,
        None,
        "A recovery has not found a follower of a volume, whose units therefore do not start.",
        phrases=("is missing … of its followers",),
    )
    DISKS_UNKNOWN = Row(
        "disks-unknown",
        Severity.WARNING,
        None,
        "A node has disks of this cluster that were absent when the database was rebuilt.",
        phrases=("that the manager does not know",),
    )
    SPLIT_BRAIN = Row(
        "split-brain",
        Severity.ERROR,
        None,
        "A volume was used on both sides of a recovery or a forced attach. Delete or rename the"
        " second volume, or let it replace the first.",
        phrases=("has a split brain",),
    )
    CLUSTER_DUPLICATE = Row(
        "cluster-duplicate",
        Severity.ERROR,
        None,
        "A recovery ran on a host that the rest of the cluster has removed or does not know, or an"
        " old manager has started after the cluster was founded again. Both sides are running.",
        phrases=("a second copy of this cluster runs",),
    )
    RESTORE_INTERRUPTED = Row(
        "restore-interrupted",
        Severity.WARNING,
        None,
        "A volume was being restored when the manager's database was lost.",
        phrases=("the restore of volume … was interrupted",),
    )
    NODE_FAILS = Row(
        "node-fails",
        Severity.WARNING,
        None,
        "A task on a node keeps failing, or a prerequisite is missing.",
        phrases=(
            "missing programs",
            "missing kernel modules",
            "missing units or udev rules",
            "exporting fails",
        ),
    )


DATABASE_PROBLEM = (ProblemKind.DATABASE.value, ProblemKind.DATABASE.row.severity.value)
"""The labels of the metric of problems while the manager cannot use its records."""

"""Lists what a host's release or kernel may lack, and what needs it.

Placement, failover, the refusals in `manager/state/support.py` and the table in the upgrade guide
are derived from these rows.
"""

from collections.abc import Callable
from enum import Enum
from typing import Final

import msgspec

from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.layouts import needs_alignment_check, uses_parity
from vastskyd.model.cluster.records import CacheMode, Cluster, Layout, Role, Transport, Volume
from vastskyd.model.ids import ANY_HEAD
from vastskyd.model.state.reported_state import ALIGNMENT_CHECK, NodeReportedState

ALIGNMENT_FAULT: Final = "mishandles misaligned direct I/O"
ALIGNMENT_HINT: Final = "boot a kernel with commit 14b007e17881 (Linux 7.3), or one older than 6.18"


class Scope(Enum):
    """The hosts that must have a capability before a request can start to use it."""

    NONE = "none"
    MANAGERS = "managers"
    HEADS = "managers and online heads"
    STORAGE = "managers and online storage hosts"
    ONLINE = "managers and online hosts"
    ALL = "all hosts"


def _never(_: object) -> bool:
    return False


def _is_after_0_3(report: NodeReportedState) -> bool:
    return report.version not in ("", "0.3.0")


class Row(msgspec.Struct, frozen=True):
    label: str
    """The subject of "... is not supported"."""
    release: str = ""
    """The release that added it; empty for a capability of the kernel."""
    scope: Scope = Scope.NONE
    roles: tuple[Role, ...] = ()
    """The roles in which a host needs it once it is in use."""
    volumes: Callable[[Volume], object] = _never
    """Selects the volumes that use it."""
    for_repair: bool = True
    """Whether a head also needs it to repair or back up a detached volume."""
    settings: Callable[[Volume], object] = _never
    """Selects further volumes, for which only managers need it."""
    cluster: Callable[[Cluster], object] = _never
    """Whether the cluster's own settings use it."""
    jobs: tuple[JobKind, ...] = ()
    """The jobs that a manager cannot load without it."""
    shown_by: Callable[[NodeReportedState], bool] = _never
    """Detects it in a report that does not name it: for kernels, and releases before 0.5.0."""
    values: tuple[str, ...] = ()
    """The settings that a head cannot use without it, for `NodeView.unsupported`."""
    cause: str = "an older vastskyd runs"
    hint: str = "upgrade vastskyd there first: `vastskyctl status` lists the releases"


_ALL_ROLES: Final = (Role.MANAGER, Role.HEAD, Role.STORAGE)
_MANAGER_AND_HEAD: Final = (Role.MANAGER, Role.HEAD)


def _export_row(transport: Transport) -> Row:
    return Row(
        f"transport {transport}",
        "0.3.0",
        Scope.STORAGE,
        roles=(Role.STORAGE,),
        volumes=lambda volume: volume.transport is transport,
        shown_by=lambda report: transport in report.targets,
    )


class Capability(Enum):
    """Hosts report the members' names, so a released name must not change."""

    def __init__(self, row: Row) -> None:
        self.row = row

    MIRROR = Row(
        "layout mirror",
        "0.3.0",
        Scope.ONLINE,
        roles=_ALL_ROLES,
        volumes=lambda volume: volume.layout is Layout.MIRROR,
        shown_by=lambda report: Layout.MIRROR in report.layouts,
    )
    LAYOUT_CHANGES = Row(
        "a change of layout",
        "0.3.0",
        Scope.ONLINE,
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: any(each.layout or each.change for each in volume.segments),
        shown_by=lambda report: Layout.MIRROR in report.layouts,
    )
    POOLS = Row(
        "a thin pool",
        "0.3.0",
        Scope.ONLINE,
        roles=_ALL_ROLES,
        volumes=lambda volume: volume.pool,
        shown_by=lambda report: report.pools,
    )
    DEVICE_CHANGES = Row(
        "growing or renaming an attached volume",
        "0.3.0",
        roles=(Role.HEAD,),
        shown_by=lambda report: bool(report.version),
        hint="upgrade vastskyd there first, or detach the volume",
    )
    ISCSI_EXPORTS = _export_row(Transport.ISCSI)
    NVME_EXPORTS = _export_row(Transport.NVME)
    SEVERAL_MANAGERS = Row(
        "a cluster with several managers",
        "0.3.0",
        Scope.ALL,
        shown_by=lambda report: report.can_manage is not None,
    )
    PARITY = Row(
        "parity",
        "0.4.0",
        Scope.ONLINE,
        roles=_ALL_ROLES,
        volumes=uses_parity,
        shown_by=lambda report: Layout.RAID5 in report.layouts,
    )
    UNZEROED_POOLS = Row(
        "a thin pool without zeroing",
        "0.4.0",
        Scope.ALL,
        roles=_ALL_ROLES,
        volumes=lambda volume: volume.pool and volume.pool.unzeroed,
        shown_by=lambda report: report.unzeroed_pools,
    )
    THIN_CLONES = Row(
        "a thin clone",
        "0.4.0",
        Scope.ONLINE,
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: volume.pool and volume.pool.thin_clones,
        shown_by=lambda report: report.thin_clones,
    )
    GUEST_DISKS = Row(
        "a guest disk",
        "0.4.0",
        Scope.MANAGERS,
        roles=_MANAGER_AND_HEAD,
        volumes=Volume.needs_guest_support,
        shown_by=lambda report: report.guest_disks,
    )
    LABELS = Row(
        "a label or queued growth",
        "0.4.0",
        Scope.MANAGERS,
        roles=(Role.MANAGER,),
        volumes=lambda volume: volume.labels or volume.queued_bytes,
        shown_by=lambda report: report.guest_disks,
    )
    PLACEMENT = Row(
        "a disk class, a local copy or rebalancing",
        "0.4.0",
        Scope.MANAGERS,
        roles=(Role.MANAGER,),
        volumes=lambda volume: volume.disk_class or volume.local_copy,
        jobs=(JobKind.REBALANCE, JobKind.RELOCATE),
        shown_by=lambda report: report.disk_classes,
    )
    SHARED_VOLUMES = Row(
        "sharing a volume",
        "0.4.0",
        Scope.ONLINE,  # storage hosts record the uses for a rebuild of the database
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: volume.shared,
        shown_by=lambda report: report.shared_volumes,
    )
    ENCRYPTION = Row(
        "encryption at rest",
        "0.4.0",
        Scope.ONLINE,
        roles=_ALL_ROLES,
        volumes=lambda volume: volume.key_id,
        cluster=lambda cluster: cluster.key_id or cluster.key_choices,
        shown_by=lambda report: report.key_ids is not None,
    )
    WRITE_BACK = Row(
        "write-back",
        "0.4.0",
        Scope.HEADS,  # older storage hosts decline it
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: volume.cached,
        settings=lambda volume: volume.cache is CacheMode.WRITE_BACK,
        shown_by=lambda report: report.write_back,
    )
    MOUNTS = Row(
        "a served mount, a share or an object store",
        "0.4.0",
        Scope.MANAGERS,
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: volume.serving and volume.serving.mount,
        for_repair=False,
        jobs=(JobKind.SHARE, JobKind.STORE, JobKind.REVOKE, JobKind.DRAIN),
        shown_by=lambda report: report.mounts,
    )
    BACKUPS = Row(
        "backing up volumes",
        "0.4.0",
        Scope.MANAGERS,
        roles=_MANAGER_AND_HEAD,
        jobs=(JobKind.TARGET, JobKind.BACKUP, JobKind.RESTORE, JobKind.VERIFY, JobKind.PRUNE),
        shown_by=lambda report: report.knows_backups,
    )
    SECRET_NQN = Row("a secret NVMe host name", "0.4.0", roles=(Role.HEAD,), shown_by=_is_after_0_3)
    AWAITING_HOSTS = Row(
        "waiting for hosts after a change of managers",
        "0.4.0",
        Scope.MANAGERS,
        shown_by=_is_after_0_3,
    )
    REPLACING_CHANGES = Row("replacing or cancelling a change of managers", "0.5.0", Scope.MANAGERS)
    SEALING = Row(
        "restricting storage hosts",
        "0.5.0",
        Scope.ALL,
        roles=(Role.MANAGER,),
        cluster=lambda cluster: cluster.sealing_key,
    )
    PATCHES = Row("sending only the changes of a desired state", "0.5.0")
    SHARED_WRITE_BACK = Row("write-back for a shared volume", "0.5.0", roles=(Role.HEAD,))
    BACKUP_COMPARISON = Row("comparing a backup", "0.5.0", roles=(Role.HEAD,))
    STANDBY_VOLUMES = Row(
        "a standby volume",
        "0.5.0",
        Scope.ALL,
        roles=_ALL_ROLES,
        volumes=lambda volume: volume.origin and (volume.origin.every_s or volume.origin.backup),
        jobs=(JobKind.PROMOTE,),
    )
    SCRUB_CHOICE = Row("choosing the copy that a scrub keeps", "0.5.0", roles=(Role.HEAD,))
    SCRUB_WITHOUT_VOTE = Row("a scrub that ignores the majority", "0.6.0", roles=(Role.HEAD,))
    STORE_OPTIONS = Row("an append-only key, or reclaiming a store's space", "0.5.0", Scope.ALL)
    BUCKET_HOST_NAMES = Row("a certificate for virtual-hosted buckets", "0.5.0", Scope.ALL)
    DEFERRED_DELETION = Row(
        "deleting a volume when it is unused",
        "0.5.0",
        Scope.MANAGERS,
        roles=(Role.MANAGER,),
        volumes=lambda volume: volume.deleting,
    )
    NODE_SETTINGS = Row(
        "changing a node, or the default number of copies",
        "0.5.0",
        Scope.MANAGERS,
        roles=(Role.MANAGER,),
        cluster=lambda cluster: cluster.copies != 2,
        jobs=(JobKind.NODE,),
    )
    COMPACTION = Row(
        "compacting a volume",
        "0.5.0",
        Scope.ALL,  # storage hosts record its steps for a rebuild of the database
        roles=(Role.MANAGER,),
        volumes=lambda volume: volume.replaces,
        jobs=(JobKind.COMPACT,),
    )
    IDENTITIES = Row(
        "a replaced volume, or one that has kept its backups in a compaction,",
        "0.6.0",
        Scope.ALL,
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: volume.identity,
    )
    POLICIES = Row(
        "a protected volume, a policy or `--standby any`",
        "0.6.0",
        Scope.ALL,  # storage hosts record the flag, and an import checks it on the head
        roles=(Role.MANAGER,),
        volumes=lambda volume: volume.protected or ANY_HEAD in volume.standby,
        cluster=lambda cluster: cluster.policies,
    )
    HOST_PROCEDURES = Row("replacing a node, or stopping the cluster,", "0.6.0", Scope.MANAGERS)
    SNAPSHOT_GROUPS = Row(
        "a snapshot of several volumes at one instant",
        "0.6.0",
        Scope.ONLINE,  # storage hosts record the group for a rebuild of the database
        roles=(Role.MANAGER,),
        volumes=lambda volume: volume.pool and volume.pool.group,
    )
    SPLIT_BRAINS = Row(
        "the second volume of a split brain",
        "0.7.0",
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: volume.split_from,
    )
    SHARE_OPTIONS = Row(
        "a share with named streams, Time Machine, read-only users, `insecure` or `all_squash`",
        "0.7.0",
        Scope.ALL,  # storage hosts record them for a rebuild of the database
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: (
            volume.serving and volume.serving.share and volume.serving.share.needs_level_5
        ),
        for_repair=False,
    )
    SHARE_SESSIONS = Row("listing or ending SMB sessions", "0.7.0", roles=(Role.HEAD,))
    RAID456 = Row(
        "parity",
        roles=(Role.HEAD,),
        volumes=uses_parity,
        shown_by=lambda report: not report.head.lacks_parity,
        values=("raid5", "raid6"),
        cause="the kernel has no raid456 module",
        hint="on {nodes}: `modprobe raid456` says why, unless the kernel's page size is not 4 KiB;"
        " or use another head",
    )
    ALIGNMENT = Row(
        "a shared, linear or mirror volume, or an unfinished clone,",
        roles=(Role.HEAD,),
        volumes=needs_alignment_check,
        for_repair=False,
        shown_by=lambda report: ALIGNMENT_CHECK not in report.head.kernel_lacks,
        values=("shared", "linear", "mirror"),
        cause=f"the kernel {ALIGNMENT_FAULT}",
        hint=f"use another head; or, on {{nodes}}, {ALIGNMENT_HINT}",
    )


FOR_LAYOUT: Final = {
    Layout.MIRROR: Capability.MIRROR,
    Layout.RAID5: Capability.PARITY,
    Layout.RAID6: Capability.PARITY,
}
FOR_TRANSPORT: Final = {
    Transport.ISCSI: Capability.ISCSI_EXPORTS,
    Transport.NVME: Capability.NVME_EXPORTS,
}
_BY_NAME: Final = {each.name.lower(): each for each in Capability}

RELEASE_REPORT: Final = {
    "capabilities": tuple(name for name, each in _BY_NAME.items() if each.row.release),
    # Managers of 0.3.0 and 0.4.0 read these instead.
    "layouts": tuple(Layout),
    "targets": tuple(Transport),
    **dict.fromkeys(("pools", "unzeroed_pools", "thin_clones", "guest_disks", "mounts"), True),
    **dict.fromkeys(("disk_classes", "shared_volumes", "write_back", "knows_backups"), True),
}
"""The members of `NodeReportedState` that describe this release."""


def missing_from(report: NodeReportedState) -> tuple[Capability, ...]:
    """Returns the capabilities that the host lacks. Names from later releases are ignored."""
    named = set(report.capabilities)
    return tuple(
        each for name, each in _BY_NAME.items() if not (name in named or each.row.shown_by(report))
    )


UNREPORTED: Final = tuple(each for each in Capability if each.row.release)
"""What a host is assumed to lack until it has reported."""

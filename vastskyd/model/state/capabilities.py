"""Lists what a host's release or kernel may lack, and what needs it.

Placement, failover, the refusals in `manager/state/support.py` and the table in the upgrade guide
are derived from these rows.
"""

from collections.abc import Callable
from enum import Enum
from typing import Final

import msgspec

from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.layouts import BASIC_LAYOUTS, needs_alignment_check, uses_parity
from vastskyd.model.cluster.records import Cluster, Role, Volume
from vastskyd.model.state.reported_state import ALIGNMENT_CHECK, BAD_BLOCK_LOG, NodeReportedState

ALIGNMENT_FAULT: Final = "mishandles misaligned direct I/O"
ALIGNMENT_HINT: Final = (
    "install vastskyd 0.9.0 or later and the kernel modules raid0, dm-delay and dm-zero, and reboot"
)


class Scope(Enum):
    """The hosts that must have a capability before a request can start to use it."""

    NONE = "none"
    ALL = "all hosts"


def _never(_: object) -> bool:
    return False


def needs_reported_hosts(volume: Volume) -> object:
    """Returns whether the volume stays off hosts that have not reported. It may depend on their
    kernel, keys or packages, and a pool's writes would wait for their extents."""
    is_changing = any(each.layout or each.change for each in volume.segments)
    if volume.layout not in BASIC_LAYOUTS or is_changing or uses_parity(volume):
        return True
    is_mount = volume.serving and volume.serving.mount
    return volume.pool or volume.shared or volume.cached or volume.key_id or is_mount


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
    cluster: Callable[[Cluster], object] = _never
    """Whether the cluster's own settings use it."""
    jobs: tuple[JobKind, ...] = ()
    """The jobs that a manager cannot load without it."""
    shown_by: Callable[[NodeReportedState], bool] = _never
    """Detects a capability of the kernel, which reports do not name."""
    values: tuple[str, ...] = ()
    """The settings that a head cannot use without it, for `NodeView.unsupported`."""
    cause: str = "an older vastskyd runs"
    hint: str = "upgrade vastskyd there first: `vastskyctl status` lists the releases"


_MANAGER_AND_HEAD: Final = (Role.MANAGER, Role.HEAD)


class Capability(Enum):
    """Hosts report the members' names, so a released name must not change."""

    def __init__(self, row: Row) -> None:
        self.row = row

    SALVAGE = Row(
        "salvaging lost blocks",
        "0.8.0",
        Scope.ALL,
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: volume.salvage,
        jobs=(JobKind.SALVAGE,),
    )
    BLANK_CHECK = Row(
        "`--mkfs` for a protected volume that has been attached",
        "0.8.0",
        Scope.ALL,  # storage hosts record it for a rebuild of the database
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: (
            volume.serving and volume.serving.mount and volume.serving.mount.if_blank
        ),
        for_repair=False,
    )
    UNENCRYPTED_TRANSPORTS = Row(
        "iSCSI or NVMe/TCP in a cluster with TLS",
        "0.8.0",
        Scope.ALL,  # any head may have to repair a detached volume
        roles=_MANAGER_AND_HEAD,
        cluster=lambda cluster: cluster.allow_unencrypted,
    )
    HOST_NETWORK = Row(
        "`volume serve --host-network`",
        "0.9.0",
        Scope.ALL,  # storage hosts record it for a rebuild of the database
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: volume.serving and volume.serving.host_network,
        for_repair=False,
    )
    MOUNT_POINTS = Row(
        "`volume serve --mount-point` or `--mount-options`",
        "0.10.0",
        Scope.ALL,  # storage hosts record them for a rebuild of the database
        roles=_MANAGER_AND_HEAD,
        volumes=lambda volume: (
            volume.serving and (volume.serving.path or volume.serving.mount_options)
        ),
        for_repair=False,
    )
    FOLLOWERS = Row(
        "`--follow`",
        "0.10.0",
        Scope.ALL,  # storage hosts record it for a rebuild of the database
        roles=_MANAGER_AND_HEAD,
        volumes=lambda v: v.follows or v.missing_followers or (v.origin and v.origin.follows),
        for_repair=False,
    )
    STANDBY_MANAGER = Row(
        "a standby manager",
        "0.10.0",
        Scope.ALL,  # every host must follow it after a takeover
        roles=(Role.MANAGER,),
        cluster=lambda cluster: cluster.standby_manager,
    )
    REPORTED = Row(
        "this kind of volume",
        roles=(Role.HEAD, Role.STORAGE),
        volumes=needs_reported_hosts,
        shown_by=lambda _: True,
    )
    RAID456 = Row(
        "parity",
        roles=(Role.HEAD,),
        volumes=uses_parity,
        shown_by=lambda report: not report.head.lacks_parity,
        values=("raid5", "raid6"),
        cause="the kernel has no raid456 module, or pages larger than 4 KiB",
        hint="on {nodes}: `modprobe raid456` and `getconf PAGESIZE` say which; or use another head",
    )
    SMALL_PAGES = Row(
        "md's bad block log",
        shown_by=lambda report: BAD_BLOCK_LOG not in report.head.kernel_lacks,
        values=(BAD_BLOCK_LOG,),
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


_BY_NAME: Final = {each.name.lower(): each for each in Capability}

# Every peer has these, but managers of 0.7.0 and 0.8.0 still check for them.
_BASELINE: Final = (
    "scrub_without_vote", "identities", "policies", "host_procedures", "snapshot_groups",
    "bad_sectors", "lost_blocks", "split_brains", "share_options", "share_sessions",
)  # fmt: skip

REPORTED_NAMES: Final = (*_BASELINE, *(name for name, each in _BY_NAME.items() if each.row.release))


def missing_from(report: NodeReportedState) -> tuple[Capability, ...]:
    """Returns the capabilities that the host lacks. Names from later releases are ignored."""
    named = set(report.capabilities)
    return tuple(
        each for name, each in _BY_NAME.items() if not (name in named or each.row.shown_by(report))
    )


UNREPORTED: Final = (*(each for each in Capability if each.row.release), Capability.REPORTED)
"""What a host is assumed to lack until it has reported."""

"""Lists what a host's kernel may lack, and what needs it.

Placement, failover and the refusals in `manager/state/support.py` are derived from these rows.
"""

from collections.abc import Callable
from enum import Enum
from typing import Final

import msgspec

from vastskyd.model.cluster.layouts import BASIC_LAYOUTS, needs_alignment_check, uses_parity
from vastskyd.model.cluster.records import Role, Volume
from vastskyd.model.state.reported_state import ALIGNMENT_CHECK, BAD_BLOCK_LOG, NodeReportedState

ALIGNMENT_FAULT: Final = "mishandles misaligned direct I/O"
ALIGNMENT_HINT: Final = "install the kernel modules raid0, dm-delay and dm-zero, and reboot"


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
    roles: tuple[Role, ...] = ()
    """The roles in which a host needs it once it is in use."""
    volumes: Callable[[Volume], object] = _never
    """Selects the volumes that use it."""
    for_repair: bool = True
    """Whether a head also needs it to repair or back up a detached volume."""
    shown_by: Callable[[NodeReportedState], bool] = _never
    """Whether a report shows that the host has it."""
    values: tuple[str, ...] = ()
    """The settings that a head cannot use without it, for `NodeView.unsupported`."""
    cause: str = "vastskyd has not reported yet"
    hint: str = "try again"


class Capability(Enum):
    def __init__(self, row: Row) -> None:
        self.row = row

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


def missing_from(report: NodeReportedState) -> tuple[Capability, ...]:
    """Returns the capabilities that the host lacks."""
    return tuple(each for each in Capability if not each.row.shown_by(report))


UNREPORTED: Final = (Capability.REPORTED,)
"""What a host is assumed to lack until it has reported."""

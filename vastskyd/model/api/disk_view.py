"""Builds the user-facing views of disks, for both the manager and the disk's own host."""

import msgspec

from vastskyd.model.api.views import DiskView, SmartView
from vastskyd.model.cluster.disks import SERVING
from vastskyd.model.cluster.smart import SmartReading
from vastskyd.model.disk_selection import kernel_path
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.state.desired_state import ManagerDiskInfo
from vastskyd.model.state.reported_state import (
    CandidateStatus,
    DiskCondition,
    DiskStatus,
    ZeroingState,
)

CANDIDATE = "candidate"
"""The state of a disk that is not enrolled."""


def disk_message(info: ManagerDiskInfo, *, file: str, slow: bool, wiping: bool) -> str:
    parts = [f"file {file}"] * bool(file) + [info.reason] * bool(info.reason)
    if info.state in SERVING:
        parts += ["slow"] * slow + ["wiping freed extents"] * wiping
    return "; ".join((*parts, *info.warnings))


def with_zeroing(view: DiskView, status: DiskStatus | None) -> DiskView:
    """Returns the view with the progress of background zeroing that the disk's host reports."""
    if status is None or status.condition is not DiskCondition.PRESENT:
        return view
    zeroed_bytes = min(status.zeroed_bytes, view.free_bytes)
    percent = 100 * zeroed_bytes // max(1, view.free_bytes)
    note = {
        ZeroingState.RUNNING: f"zeroing free space: {percent}%",
        ZeroingState.WAITING: f"zeroing free space: {percent}%, waiting until the disk is idle",
        ZeroingState.FAILED: f"zeroing free space failed at {percent}%: {status.zeroing_error}",
    }.get(status.zeroing)
    message = "; ".join(filter(None, (view.message, note)))
    return msgspec.structs.replace(
        view, zeroed_bytes=zeroed_bytes, zeroing=status.zeroing.value, message=message
    )


def smart_view(reading: SmartReading, info: ManagerDiskInfo) -> SmartView:
    return SmartView(
        health=reading.health,
        reason=reading.reason,
        model=reading.model,
        read_s=info.smart_read_s,
        reallocated=reading.reallocated,
        pending=reading.pending,
        media_errors=reading.media_errors,
        wear_percent=reading.wear_percent,
        spare_percent=reading.spare_percent,
        temperature_c=reading.temperature_c,
        power_on_h=reading.power_on_h,
        warnings=info.warnings,
    )


def candidate_view(node: NodeId, candidate: CandidateStatus, message: str) -> DiskView:
    """Returns the view of a disk that is not enrolled, and so has no id."""
    return DiskView(
        id=DiskId(""),
        node=node,
        path=candidate.path,
        serial=candidate.serial,
        size_bytes=candidate.size_bytes,
        free_bytes=0,
        state=CANDIDATE,
        message=message,
        in_use=candidate.in_use,
        device=kernel_path((candidate.path, *candidate.aliases)),
    )

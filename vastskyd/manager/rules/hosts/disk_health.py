"""Marks disks as failing when SMART or a user reports it, and emits events for SMART warnings."""

from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.smart import (
    SmartHealth,
    SmartReading,
    SmartWarning,
    follow,
    news,
    warnings,
)


def follow_smart(context: PlanningContext, disk: Disk, reading: SmartReading) -> None:
    """Records a SMART reading. A disk counts as failing until SMART reports it as passed."""
    if disk.state not in SERVING:
        return
    limits = context.policy.smart
    history = follow(disk.smart, reading, limits, context.wall_s)
    before = disk_warnings(context, disk)
    disk = context.records.update(disk, smart=history)
    for warning in news(before, warnings(history, limits)):
        message = f"{disk_name(disk)}: {warning.message}"
        context.event(Severity.WARNING, "disk-warning", disk.id, message)
    follow_verdict(context, disk)


def follow_verdict(context: PlanningContext, disk: Disk) -> None:
    """Applies the last result of the disk's health check, unless it is to be ignored."""
    if disk.smart is None or disk.state not in SERVING:
        return
    last = disk.smart.last
    is_marked = disk.state is DiskState.FAILING and not disk.reported
    if _smart_is_failing(disk):
        context.records.update(disk, state=DiskState.FAILING, reason=last.reason)
        if disk.state is not DiskState.FAILING:
            message = f"{disk_name(disk)} reports that it is failing: {last.reason}"
            context.event(Severity.ERROR, "disk-failing", disk.id, message)
    elif is_marked and disk.smart_ignored:
        context.records.update(disk, state=DiskState.ONLINE, reason="")
    elif is_marked and last.health is SmartHealth.PASSED:
        context.records.update(disk, state=DiskState.ONLINE, reason="")
        message = f"{disk_name(disk)} no longer reports that it is failing"
        context.event(Severity.INFO, "disk-well", disk.id, message)


def follow_report(context: PlanningContext, disk: Disk) -> None:
    """Marks the disk as failing if a user or monitor reported it so.

    Marks it as online again if the report was withdrawn and SMART does not report a failure either.
    """
    if disk.reported and disk.state is DiskState.ONLINE:
        context.records.update(disk, state=DiskState.FAILING, reason=disk.reported)
        message = f"{disk_name(disk)} is reported as failing: {disk.reported}"
        context.event(Severity.ERROR, "disk-failing", disk.id, message)
    elif not disk.reported and disk.state is DiskState.FAILING and not _smart_is_failing(disk):
        context.records.update(disk, state=DiskState.ONLINE, reason="")
        message = f"{disk_name(disk)} is no longer reported as failing"
        context.event(Severity.INFO, "disk-well", disk.id, message)


def _smart_is_failing(disk: Disk) -> bool:
    """Returns whether the last SMART data says that the disk is failing, unless an administrator
    chose to ignore that."""
    last = None if disk.smart is None else disk.smart.last
    return last is not None and last.health is SmartHealth.FAILING and not disk.smart_ignored


def disk_warnings(context: PlanningContext, disk: Disk) -> tuple[SmartWarning, ...]:
    return () if disk.smart is None else warnings(disk.smart, context.policy.smart)

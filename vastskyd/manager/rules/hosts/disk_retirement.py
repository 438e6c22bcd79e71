"""Retires disks. Their legs first move to other disks, and then the disk's record is deleted.

If the disk's host is dead, its legs are rebuilt elsewhere at once, and the data on the disk stays
there.
"""

import msgspec

from vastskyd.manager.rules.attachment.unreadable_sources import suspension_note
from vastskyd.manager.rules.hosts.disk_discovery import remember_retired
from vastskyd.manager.rules.hosts.switch_off import move_single_copies
from vastskyd.manager.rules.legs.hung_disks import GIVE_UP_S, hung_s
from vastskyd.manager.rules.legs.layout_changes import drop_change
from vastskyd.manager.rules.legs.migration import legs_on, outlook, volumes_without_space
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.extension import CANCELLED
from vastskyd.manager.state.kept_legs import (
    forgetting_error,
    kept_note,
    kept_on,
    last_copy_note,
)
from vastskyd.manager.state.leg_status import leg_statuses
from vastskyd.manager.state.lost_legs import (
    deletion_command,
    lost_data_hint,
    lost_with,
    older_legs_advice,
    readmission_advice,
)
from vastskyd.manager.state.older_legs import older_legs_step
from vastskyd.manager.state.space.reserve import evacuation_shortage
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.manager.state.waits import Lack, Obstacle
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS, SINGLE_COPY
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import LegState, Segment
from vastskyd.model.errors import (
    BusyError,
    CancelledError,
    ConflictError,
    DeviceError,
    VastskyError,
)
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.state.quorum import spare_legs
from vastskyd.model.state.reported_state import ExtentCondition

CURRENT = (LegState.IN_SYNC, LegState.JOINING)


def retire(context: PlanningContext, disk: Disk) -> Job:
    """Starts the retirement and returns its job. An unused disk is retired at once. Raises
    BusyError if the disk's data cannot be moved."""
    for job in context.running_jobs(JobKind.RETIRE, subject=disk.id):
        return job
    legs = legs_on(context, disk)
    check_lost_volumes(context, disk, BusyError)
    if context.is_dead(disk.node):
        check_sole_data(context, disk)
        check_parity_legs(context, disk, BusyError)
    alone = sorted({v.name for v, s, _ in legs if not LAYOUTS[v.layout_of(s)].redundant})
    if alone and disk.state not in SERVING:
        command = deletion_command(context.records, context.records.volume(alone[0]))
        raise BusyError(
            f"{disk_name(disk)} is {disk.state}, and holds the only copy of {', '.join(alone)}",
            hint=f"restore the disk, or give the data up: {command}",
        )
    if legs and disk.state not in SERVING:
        names = sorted({volume.name for volume, _, _ in legs})
        advice = (
            readmission_advice(context, v) or older_legs_advice(context, v) for v, _, _ in legs
        )
        blocked = filter(None, advice)
        rebuild = (
            "they are rebuilt elsewhere if there is space (`vastskyctl status` reports a "
            "shortage), or else on a replacement that you enrol"
        )
        raise BusyError(
            f"{disk_name(disk)} holds legs of {', '.join(names)}",
            hint=f"{next(blocked, rebuild)}; retire the disk afterwards",
        )
    if disk.state not in SERVING or context.is_dead(disk.node):
        check_kept_legs(context, disk, BusyError)
    job = context.start_job(
        JobKind.RETIRE, disk.id, disk_name(disk), total_bytes=_bytes_on(context, disk)
    )
    if legs:
        message = f"{disk_name(disk)} is being emptied"
        context.event(Severity.INFO, "disk-draining", disk.id, message)
    _continue_retirement(context, disk)
    return context.records.jobs[job.id]


def check_sole_data(context: PlanningContext, disk: Disk) -> None:
    if lost := volumes_only_on(context, disk):
        raise BusyError(
            f"{disk.node} is unreachable, and {disk_name(disk)} holds {sole_data(context, lost)}",
            hint=host_hint(context, disk.node, lost),
        )


def check_kept_legs(context: PlanningContext, disk: Disk, error: type[VastskyError]) -> None:
    """Refuses to forget what may be the last copy of a block, and warns of other kept legs."""
    if found := forgetting_error(context, disk):
        raise error(found.message, hint=found.hint)
    if names := sorted({volume.name for volume, _ in kept_on(context.records, disk)}):
        context.warn_always(
            f"do not erase {disk_name(disk)} before the rebuild of {join_names(names)} has ended:"
            " its replaced leg is forgotten, and the other legs may have a bad sector"
        )


def check_lost_volumes(context: PlanningContext, disk: Disk, error: type[VastskyError]) -> None:
    if lost := lost_with(context.records, disk):
        raise error(
            f"{disk_name(disk)} may hold data of {join_names(lost)} that the recovery did not find",
            hint=lost_data_hint(context, context.records.volume(lost[0])),
        )


def volumes_only_on(context: PlanningContext, disk: Disk) -> list[str]:
    """Returns the volumes whose data cannot be read without this disk's host."""
    return sorted(
        {
            volume.name
            for volume, segment, leg in legs_on(context, disk)
            if leg.state in CURRENT
            and not is_journal(segment.index)
            and depends_on(context, segment, disk.node)
        }
    )


def check_parity_legs(context: PlanningContext, disk: Disk, error: type[VastskyError]) -> None:
    """Raises `error` if a lost head may have dropped a parity leg without reporting that. The leg
    on this disk would then be needed, and only assembling the array tells."""
    for volume, segment, leg in legs_on(context, disk):
        on = volume.attachment
        is_head_dead = on is not None and context.is_dead(on.head)
        is_written = segment.parity is not None and segment.initialised
        if is_written and leg.state in CURRENT and (volume.unclean or is_head_dead):
            command = (
                f"`vastskyctl volume attach {volume.name} HEAD`"
                if volume.user_attachment() is None
                else f"`vastskyctl volume failover {volume.name} HEAD`"
            )
            raise error(
                f"{disk.node} is unreachable, and volume {volume.name} may need its leg there:"
                " the other legs have not been checked since the volume lost its head",
                hint=f"{command} checks them; if that waits, restore {disk.node}, or delete the"
                " volume",
            )


def depends_on(context: PlanningContext, segment: Segment, node: NodeId) -> bool:
    """Returns whether the in-sync legs on other hosts lack some of the segment's data."""
    elsewhere = [each for each in segment.in_sync() if context.node_of(each) not in (None, node)]
    return spare_legs(segment, len(elsewhere)) < 0


def sole_data(context: PlanningContext, names: list[str]) -> str:
    """Describes what is lost of these volumes. A leg with parity is not a copy."""
    if any(context.records.volume(name).journals for name in names):
        return f"data of {', '.join(names)} that the other hosts cannot restore"
    return f"the only copy of {', '.join(names)}"


def host_hint(context: PlanningContext, node: NodeId, volumes_only_on: list[str]) -> str:
    """Returns the hint for volumes that only an unreachable host holds."""
    for name in volumes_only_on:
        if step := older_legs_step(context, context.records.volume(name)):
            return f"wait for {node}; or, if it is permanently lost, {step}"
    return (
        f"wait for {node}; or, if it is permanently lost, delete the volumes that were lost with "
        f"it: {deletion_command(context.records, context.records.volume(volumes_only_on[0]))}"
    )


def follow_retirement(context: PlanningContext, job: Job) -> None:
    disk = context.records.disks.get(DiskId(job.subject))
    if disk is None:
        return
    for volume, segment, leg in legs_on(context, disk):
        is_moving = volume.layout is segment.layout is SINGLE_COPY
        status = leg_statuses(context, volume).get(leg.extent) if is_moving else None
        if status is not None and status.broken:  # the copy would be retried forever
            why = f"the only copy of {volume.name} cannot be read"
            hint = "copy it to a new volume with ddrescue, delete it, and retire the disk again"
            _keep_disk(context, job, disk, DeviceError(why, hint=hint), why)
            return
    _continue_retirement(context, disk)


def _continue_retirement(context: PlanningContext, disk: Disk) -> None:
    """Deletes the disk's record once no leg is left on it. A disk that was missing when its
    retirement began is marked as draining when it returns."""
    if disk.state is DiskState.ONLINE:
        disk = context.records.update(disk, state=DiskState.DRAINING)
    move_single_copies(context, legs_on(context, disk))
    if forgetting_error(context, disk):
        return
    if legs_on(context, disk) or _is_being_wiped(context, disk):
        return
    dead = context.is_dead(disk.node)
    then = f"; if {disk.node} returns, the disk's contents are left unchanged" if dead else ""
    if disk.hung and not dead and context.records.extents_on(disk.id):
        then = "; it hangs, so its contents were not wiped"
    remove_disk(context, disk, f"{disk_name(disk)} retired{then}")


def _is_being_wiped(context: PlanningContext, disk: Disk) -> bool:
    if hung_s(context, disk) >= GIVE_UP_S:
        return any(extent.kept_at for extent in context.records.extents_on(disk.id))
    statuses = [
        context.node_status.extent(disk.node, extent.id)
        for extent in context.records.extents_on(disk.id)
    ]
    left = [
        status
        for status in statuses
        if status is None or status.condition is not ExtentCondition.FAILED
    ]
    return bool(left) and disk.state in SERVING and not context.is_dead(disk.node)


def remove_disk(context: PlanningContext, disk: Disk, message: str) -> None:
    """Deletes the disk's record and ends its jobs with this message."""
    for extent in context.records.extents_on(disk.id):
        context.release_extent(extent.id)
    context.records.delete(disk)
    remember_retired(context, disk)
    for job in context.running_jobs(JobKind.RETIRE, subject=disk.id):
        context.end_job(job, message)
    context.fail_jobs(disk.id, ConflictError(message), JobKind.ENROL)
    context.event(Severity.INFO, "disk-retired", disk.id, f"{disk_name(disk)} is retired")


def cancel_retirement(context: PlanningContext, job: Job) -> None:
    """Cancels the retirement. Legs that have moved stay where they are."""
    disk = context.records.disks.get(DiskId(job.subject))
    if disk is None:
        raise ConflictError(
            f"job {job.id} cannot be cancelled now: the disk is retired",
            hint=f"enrol it again: `vastskyctl disk enrol {job.about} --wipe`",
        )
    _keep_disk(context, job, disk, CancelledError(CANCELLED), "its retirement was cancelled")


def _keep_disk(
    context: PlanningContext, job: Job, disk: Disk, error: VastskyError, why: str
) -> None:
    context.fail_job(job, error)
    if disk.state is DiskState.DRAINING:
        context.records.update(disk, state=DiskState.ONLINE)
    for volume, segment, _ in legs_on(context, disk):
        if volume.layout is segment.layout is SINGLE_COPY:
            unmarked = msgspec.structs.replace(segment, layout=None)
            drop_change(context, context.records.volumes[volume.id], unmarked)
    context.event(Severity.INFO, "disk-kept", disk.id, f"{disk_name(disk)} stays in use: {why}")


def retirement_progress(context: PlanningContext, job: Job) -> tuple[int, str]:
    """Returns the bytes that have been moved off the disk, and a description of what remains."""
    disk = context.records.disks.get(DiskId(job.subject))
    if disk is None:
        return job.total_bytes, ""
    left_bytes = _bytes_on(context, disk)
    return max(0, job.total_bytes - left_bytes), _retirement_outlook(context, disk)


def retirement_obstacle(context: PlanningContext, job: Job) -> str:
    disk = context.records.disks[DiskId(job.subject)]
    if volumes_without_space(context, disk):
        return outlook(context, disk)
    return evacuation_shortage(context, legs_on(context, disk))


def _retirement_outlook(context: PlanningContext, disk: Disk) -> str:
    legs = legs_on(context, disk)
    for volume, segment, _ in legs:
        if segment.unreadable:
            note = suspension_note(context, volume, segment)
            return Obstacle(f"waiting for volume {volume.name}, {note}")
    if context.node_status[disk.node].online:
        wiping = kept_note(context, disk) or "its former contents are being wiped"
        return outlook(context, disk) if legs else wiping
    if not legs:
        return last_copy_note(context, disk) or Lack(
            f"{disk.node} is unreachable; unless it returns, the disk is removed without being "
            "wiped"
        )
    names = ", ".join(sorted({volume.name for volume, _, _ in legs}))
    message = f"{disk.node} is unreachable: the legs of {names} are rebuilt elsewhere"
    if volumes_without_space(context, disk):
        message = f"{disk.node} is unreachable, and {outlook(context, disk)}"
    return Lack(f"{message}; if it is permanently lost: `vastskyctl node remove {disk.node}`")


def _bytes_on(context: PlanningContext, disk: Disk) -> int:
    return sum(segment.length_bytes for _, segment, _ in legs_on(context, disk))

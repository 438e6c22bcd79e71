"""Says how to continue with a volume that cannot be assembled from its reachable legs."""

from collections.abc import Container, Iterable, Iterator

from vastskyd.manager.state.absences import is_expected_back
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.leg_status import (
    active_legs,
    extent_status,
    is_outdated,
    is_readable,
    leg_statuses,
    may_be_outdated,
    reachable,
    required_segments,
    volume_status,
)
from vastskyd.manager.state.managers.former import old_manager_caution
from vastskyd.manager.state.managers.pair import awaits_readmission
from vastskyd.manager.state.node_status import volume_error
from vastskyd.manager.state.older_legs import force_command, last_resort_legs, older_legs_step
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.ages import is_doubted
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Segment,
    Volume,
)
from vastskyd.model.errors import ConflictError, UnreachableError, VastskyError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.quorum import (
    recovery_candidates,
    recovery_quorum,
    recovery_set,
    spare_legs,
)
from vastskyd.model.state.reported_state import (
    EXPORTING_FAILS,
    ExtentCondition,
    LegCondition,
    VolumeCause,
    VolumeStatus,
)

_POWER_OFF = "power off any unreachable head of the volume"
_MAY_HAVE_WRITERS = (AttachmentState.ATTACHED, AttachmentState.DETACHING)
_DROPPED = (LegCondition.OUT, LegCondition.RECOVERING)


def _restore_or(records: ClusterState) -> str:
    caution = old_manager_caution(records)
    return f"restore the missing hosts or disks{caution}; or, if they are permanently lost,"


def _reachable_legs(context: PlanningContext, segment: Segment) -> int:
    return len([extent for extent in recovery_candidates(segment) if reachable(context, extent)])


def lacks_data(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the reachable legs do not suffice even for a forced attach."""
    return any(spare_legs(each, _reachable_legs(context, each)) < 0 for each in volume.segments)


def reverted_disks_advice(context: PlanningContext, volume: Volume) -> str:
    """Says how to continue if the volume cannot do without a reverted disk; else empty."""
    if not context.records.indexes.reverted:
        return ""
    for segment in volume.segments:
        outdated = (each for each in recovery_set(segment) if is_outdated(context, each))
        disk = next(filter(None, map(context.records.disk_of, outdated)), None)
        if disk is None or not _lacks_quorum(context, segment) or _runs(context, volume, segment):
            continue
        if lacks_data(context, volume):
            step = last_resort_step(context, volume)
        else:
            force = force_command(context, volume)
            step = f"use its other legs, and accept the possible loss of the last writes: {force}"
        if is_doubted(disk.generation, disk.doubted_generation):
            return (
                f"{disk_name(disk)} may be an older copy of a disk. Connect the original instead;"
                f" if there is none, {step}"
            )
        return (
            f"{disk_name(disk)} was reverted to older contents. Bring any other leg online; if"
            f" there is none, {step}"
        )
    return ""


def _runs(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    status = volume_status(context, volume)
    is_assembled = status and any(s.created and s.index == segment.index for s in status.segments)
    return bool(is_assembled) and is_readable(context, segment)


def _lacks_quorum(context: PlanningContext, segment: Segment) -> bool:
    legs = max(1, len(recovery_set(segment)))
    needed = recovery_quorum(legs, segment.parity, in_doubt=segment.in_doubt)
    return _reachable_legs(context, segment) < needed


def needs_force(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether a leg that an ordinary attach may have to wait for is unusable."""
    legs = (leg for segment in required_segments(volume) for leg in recovery_set(segment))
    is_complete = all(reachable(context, leg) for leg in legs)
    return not is_complete or bool(last_resort_legs(context, volume))


def waiting_advice(context: PlanningContext, volume: Volume) -> str:
    """Advises to wait if a host is expected back with one of the volume's legs; else empty. This
    replaces any advice that gives up data."""
    legs = (leg for segment in required_segments(volume) for leg in recovery_set(segment))
    nodes = {d.node for d in map(context.records.disk_of, legs) if d and d.state in SERVING}
    node = min((each for each in nodes if is_expected_back(context, each)), default="")
    return node and f"wait for {node}; if it will not return: `vastskyctl node fail {node}`"


def readmission_advice(context: PlanningContext, volume: Volume) -> str:
    """Names the unseen hosts on whose legs blocked writes continue once they have rejoined; else
    empty."""
    status = volume_status(context, volume)
    nodes = set()
    for segment in status.segments if status else ():
        held = [leg.extent for leg in segment.legs if leg.condition is LegCondition.HELD]
        if held and volume.segment(segment.index).parity is None:
            unseen = (e for e in active_legs(segment.legs) if awaits_readmission(context, e, held))
            nodes |= {disk.node for disk in map(context.records.disk_of, unseen) if disk}
    if not nodes:
        return ""
    return (
        "the remaining legs cannot take writes alone until the manager has read their disks:"
        f" let {join_names(sorted(nodes))} rejoin, as `vastskyctl status` describes"
    )


def absent_hosts_note(context: PlanningContext, segments: Iterable[Segment]) -> str:
    """Returns a suffix that names the offline hosts with in-sync legs of these segments."""
    disks = (context.records.disk_of(leg) for each in segments for leg in recovery_set(each))
    nodes = {disk.node for disk in disks if disk and disk.state in SERVING}
    absent = sorted(node for node in nodes if not context.node_status[node].online)
    return f"; waiting for {join_names(absent)}" if absent else ""


def stale_leg_advice(context: PlanningContext, volume: Volume, note: str) -> str:
    """Appends the next step to a `stale_leg_note`."""
    if advice := waiting_advice(context, volume):
        return f"{note}; {advice}"
    on = volume.user_attachment()
    note += absent_hosts_note(context, required_segments(volume))
    return (
        f"{note}. Restore the other legs, or accept the possible loss of the last writes:"
        f" `vastskyctl volume attach {volume.name} {on.head if on else 'HEAD'} --force`"
    )


def assembly_error(
    context: PlanningContext,
    volume: Volume,
    on: Attachment,
    status: VolumeStatus | None,
    message: str,
) -> VastskyError:
    """Returns the error of a volume that was not assembled in time. If legs are unreachable, its
    hint also quotes a host that fails to export, because that report ends with the attachment."""
    error = volume_error(volume, on, status, message)
    if isinstance(error, UnreachableError):
        problem = next(_export_problems(context, volume), "")
        error.hint = "; ".join(filter(None, (error.hint, problem)))
    return error


def _export_problems(context: PlanningContext, volume: Volume) -> Iterator[str]:
    legs = (leg for segment in required_segments(volume) for leg in segment.legs)
    nodes = {disk.node for leg in legs if (disk := context.records.disk_of(leg.extent))}
    for node in sorted(nodes):
        status = context.node_status[node]
        for problem in status.report.problems if status.online and status.report else ():
            if problem.startswith(EXPORTING_FAILS):
                yield f'{node}, which has one of its legs, reported "{problem}"'


def assembly_message(context: PlanningContext, volume: Volume, status: VolumeStatus) -> str:
    """Returns the head's message with advice. A head cannot tell a lost leg from a late one."""
    if not status.has_cause(VolumeCause.STALE_LEG):
        short = (each for each in required_segments(volume) if _lacks_quorum(context, each))
        return status.message and status.message + absent_hosts_note(context, short)
    legs = (leg for segment in required_segments(volume) for leg in segment.in_sync())
    if all(_can_connect(context, leg) for leg in legs):
        return f"{status.message}; waiting for the other legs, whose hosts are online"
    return stale_leg_advice(context, volume, status.message)


def _can_connect(context: PlanningContext, extent: ExtentId) -> bool:
    disk, status = context.records.disk_of(extent), extent_status(context, extent)
    if disk is None or disk.hung or not reachable(context, extent):
        return False
    return status is None or status.condition is ExtentCondition.READY


def lost_legs_hint(context: PlanningContext, volume: Volume, on: Attachment) -> str:
    """Returns the next step for an attachment that waits; empty if enough legs are reachable."""
    hint = _last_resort(context, volume, on)
    return hint and (readmission_advice(context, volume) or waiting_advice(context, volume) or hint)


def _last_resort(context: PlanningContext, volume: Volume, on: Attachment) -> str:
    if advice := reverted_disks_advice(context, volume):
        return advice
    if lacks_data(context, volume):
        return lost_data_hint(context, volume)
    status = volume_status(context, volume)
    is_refused = status is not None and status.error_code == ConflictError.code
    if is_refused and (hint := _stale_legs_hint(context, volume, on)):
        return hint
    short = [each for each in required_segments(volume) if _lacks_quorum(context, each)]
    is_fencing = on.state is AttachmentState.FENCING
    if not short or (is_fencing and on.forced):
        return ""
    head = on.head if context.node_status[on.head].online and not on.mending else "HEAD"
    risk = "the possible loss of the last writes"
    if any(is_journal(each.index) for each in short):
        risk = "that data which was being written may be damaged"
    command = f"`vastskyctl volume attach {volume.name} {head} --force`"
    return f"{_restore_or(context.records)} {_POWER_OFF} and accept {risk}: {command}"


def is_unseen(records: ClusterState, leg: ExtentId) -> bool:
    disk = records.disk_of(leg)
    return disk is None or disk.state is DiskState.UNSEEN


def _found_legs(records: ClusterState, segment: Segment) -> int:
    """Returns how many legs of the recovery set are on disks that the manager has seen."""
    return sum(not is_unseen(records, leg) for leg in recovery_set(segment))


def was_not_found(records: ClusterState, volume: Volume) -> bool:
    """Returns whether a database rebuild has found too few legs even for a forced attach."""
    doubtful = (segment for segment in volume.segments if segment.in_doubt)
    return any(spare_legs(each, _found_legs(records, each)) < 0 for each in doubtful)


def lost_with(records: ClusterState, disk: Disk) -> list[str]:
    """Returns the lost volumes that the disk may bring back. No record says where a segment without
    legs is."""
    if disk.state is not DiskState.UNSEEN:
        return []
    known = {extent.volume for extent in records.extents_on(disk.id)}
    return sorted(
        volume.name
        for volume in records.volumes.values()
        if was_not_found(records, volume)
        and (volume.id in known or not all(each.legs for each in volume.segments))
    )


def has_unseen_quorum(
    records: ClusterState, volume: Volume, dropped: Container[ExtentId] = ()
) -> bool:
    """Returns whether another head can have started from legs that a database rebuild has missed,
    without fencing one that it has found. The `dropped` legs may have left the in-sync sets."""

    def is_quorum(segment: Segment, legs: Iterable[ExtentId]) -> bool:
        unseen = [is_unseen(records, leg) for leg in legs if leg not in dropped]
        return sum(unseen) >= recovery_quorum(len(unseen), segment.parity)

    # A failover does not wait for the segments of an unfinished growth.
    used = (each for each in volume.segments if each.initialised or not each.index)
    stored = [each for each in used if not _is_uncopied(records, each)]
    return any(not each.parity for each in stored) and all(
        each.in_doubt and (is_quorum(each, each.in_sync()) or is_quorum(each, recovery_set(each)))
        for each in stored
    )


def _is_uncopied(records: ClusterState, segment: Segment) -> bool:
    """Such a segment of a clone waits whenever its source does."""
    extents = filter(None, map(records.extents.get, segment.in_sync()))
    return any(source_volume(extent.disk) for extent in extents)


def may_be_fenced(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume may have failed over unknown to its head and to the disks that a
    database rebuild has found. The missing legs then stay in the in-sync sets, and no others enter,
    so that the head has no write quorum without them."""
    if not any(each.in_doubt for each in volume.segments):
        return False
    on = volume.user_attachment()
    if on is None or on.forced or on.state not in _MAY_HAVE_WRITERS:
        return False
    legs = leg_statuses(context, volume).values()
    dropped = {leg.extent for leg in legs if leg.condition in _DROPPED}
    return has_unseen_quorum(context.records, volume, dropped)


def has_device(context: PlanningContext, volume: Volume) -> bool:
    status = volume_status(context, volume)
    return bool(status and status.size_bytes)


def awaits_unseen_legs(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether only a forced attach can use the volume, because a database rebuild has
    missed legs that may have later writes."""
    if may_be_fenced(context, volume):
        return not was_not_found(context.records, volume)
    on = volume.user_attachment()
    doubtful = [each for each in volume.active_segments() if each.in_doubt and not each.parity]
    if not doubtful or (on and on.forced):
        return False
    if on and on.state is not AttachmentState.FENCING and context.node_status[on.head].online:
        return False
    return any(_found_legs(context.records, each) < len(recovery_set(each)) for each in doubtful)


def unseen_disks_advice(context: PlanningContext, volume: Volume) -> str:
    """Says why the volume needs disks that a database rebuild has missed; empty if it does not."""
    if was_not_found(context.records, volume) and volume_status(context, volume) is None:
        if older_legs_step(context, volume):
            hint = lost_data_hint(context, volume)
            return f"its latest data is on disks that the recovery did not find; {hint}"
        return (
            "its data is on disks that the recovery did not find. Start their"
            f" hosts{old_manager_caution(context.records)}, or, if they are lost, run"
            f" {deletion_command(context.records, volume)} and restore it from a backup"
        )
    if not awaits_unseen_legs(context, volume):
        return ""
    is_running = may_be_fenced(context, volume) and has_device(context, volume)
    if is_running and lacks_data(context, volume):  # --force would only kill its programs
        return ""
    if has_returning_disk(context, volume):
        return "a disk that may have later writes has returned; wait until it is readmitted"
    return (
        "disks that the recovery did not find may have later writes. Start their"
        f" hosts{old_manager_caution(context.records)}, or {_POWER_OFF} and accept the loss of"
        f" those writes: {force_command(context, volume)}"
    )


def is_waiting(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume lacks unseen disks, and cannot have continued without them."""
    if may_be_fenced(context, volume):
        return True
    return may_be_outdated(context.records, volume) and not has_device(context, volume)


def waiting_error(context: PlanningContext, volume: Volume) -> ConflictError | None:
    """Missing disks may use the numbers of the next segments and thin devices already."""
    if not (is_waiting(context, volume) or was_not_found(context.records, volume)):
        return _readmission_error(context, volume)
    attach = (
        f"start their hosts{old_manager_caution(context.records)}, or attach it first:"
        f" `vastskyctl volume attach {volume.name} HEAD`"
    )
    return ConflictError(
        f"volume {volume.name} is waiting for disks that the recovery did not find",
        hint=unseen_disks_advice(context, volume) or attach,
    )


def _readmission_error(context: PlanningContext, volume: Volume) -> ConflictError | None:
    """A takeover leaves no doubt, but the former manager may have continued alone all the same."""
    for segment in volume.segments if context.records.pair else ():
        legs = segment.in_sync()
        if legs and all(awaits_readmission(context, leg) for leg in legs):
            nodes = sorted({disk.node for disk in map(context.records.disk_of, legs) if disk})
            return ConflictError(
                f"volume {volume.name} is waiting for {join_names(nodes)} to rejoin",
                hint="start the missing hosts, and try again",
            )
    return None


def _stale_legs_hint(context: PlanningContext, volume: Volume, on: Attachment) -> str:
    """Returns the next step if md finds too few parity legs current while others are unreachable.
    The last head may have dropped a leg without the manager."""
    segments = [each for each in volume.segments if each.parity]
    if all(reachable(context, leg) for each in segments for leg in each.in_sync()):
        return ""
    if on.forced or not all(is_readable(context, each) for each in segments):
        return lost_data_hint(context, volume)
    command = f"`vastskyctl volume attach {volume.name} {on.head} --force`"
    return f"{_restore_or(context.records)} accept the possible loss of the last writes: {command}"


def blocked_io_hint(context: PlanningContext, volume: Volume) -> str:
    """Returns how to release programs that wait for lost legs, and therefore cannot be stopped."""
    if all(is_readable(context, each) for each in volume.segments):
        return ""
    command = f"`vastskyctl volume failover {volume.name} HEAD`"
    last_resort = f"{_restore_or(context.records)} make its I/O fail: {command}"
    return readmission_advice(context, volume) or waiting_advice(context, volume) or last_resort


def lost_data_hint(context: PlanningContext, volume: Volume) -> str:
    return f"{_restore_or(context.records)} {last_resort_step(context, volume)}"


def last_resort_step(context: PlanningContext, volume: Volume) -> str:
    """Says how to continue without the in-sync legs. It advises a deletion only if no complete
    older version is left."""
    return (
        older_legs_step(context, volume)
        or f"give up the data: {deletion_command(context.records, volume)}"
    )


def older_legs_advice(context: PlanningContext, volume: Volume) -> str:
    """Returns the next step if only older legs are left, and no host is expected back."""
    if not older_legs_step(context, volume) or waiting_advice(context, volume):
        return ""
    return reverted_disks_advice(context, volume) or lost_data_hint(context, volume)


def deletion_command(records: ClusterState, volume: Volume) -> str:
    """Returns the command that gives up a lost volume. An object store refuses `volume delete`."""
    part = volume.serving.store if volume.serving else None
    index = records.volumes.get(part.store) if part else None
    if part is None or index is None or index.store is None:
        return f"`vastskyctl volume delete {volume.name}`"
    if volume.id == index.id:
        return f"`vastskyctl objects delete {index.store.name} --keep-volumes`"
    return f"`vastskyctl objects set remove {index.store.name} {part.number} --force`"


def is_rejoining(context: PlanningContext, node: NodeId) -> bool:
    return context.node_status[node].returning and context.records.nodes[node].is_expected


def has_returning_disk(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether an in-sync leg that a recovery has missed is about to be readmitted."""
    extents = (extent for each in required_segments(volume) for extent in recovery_set(each))
    for disk in filter(None, map(context.records.disk_of, extents)):
        status = context.node_status[disk.node]
        is_back = status.online and disk.id in status.disks
        if disk.state is DiskState.UNSEEN and (is_back or is_rejoining(context, disk.node)):
            return True
    return False

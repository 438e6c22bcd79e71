"""Builds the parts of desired states that describe disks."""

from vastskyd.manager.derived.health import smart_warnings
from vastskyd.manager.rules.hosts.ages import required_generation
from vastskyd.manager.rules.hosts.disk_discovery import what_is_on, why_not_enrolled
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.disks import Disk, DiskState, ExtentState
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.state.desired_state import (
    CandidateMessage,
    DiskSpec,
    ManagerDiskInfo,
)
from vastskyd.model.state.reported_state import CandidateStatus

VolumeNames = dict[DiskId, tuple[str, ...]]
"""A cache of the names of the volumes on each disk."""

_RELEASED = ExtentState.RELEASED


def disk_spec(context: PlanningContext, disk: Disk, names: VolumeNames) -> DiskSpec:
    return DiskSpec(
        id=disk.id,
        path=disk.path,
        serial=disk.serial,
        enrol=disk.state is DiskState.ENROLLING,
        wipe=disk.wipe,
        overwrites=disk.overwrites,
        failing=disk.smart_ignored,
        automatic=disk.automatic,
        info=manager_disk_info(context, disk, names),
        disk_class=disk.disk_class,
        default_copies=context.records.the_cluster().chosen_copies,
        histories=(disk.history, context.records.the_cluster().history.number),
        generation=required_generation(context, disk),
        copy_generation=disk.copy_generation,
        stamp=disk.stamp,
        undeleted=tuple(each for each in disk.undeleted if each in context.records.volumes),
    )


def manager_disk_info(context: PlanningContext, disk: Disk, names: VolumeNames) -> ManagerDiskInfo:
    if disk.id not in names:
        volumes = context.records.volumes
        extents = context.records.extents_on(disk.id)
        ids = {each.volume for each in extents if each.state is not _RELEASED or each.kept_at}
        names[disk.id] = tuple(sorted(volumes[each].name for each in ids if each in volumes))
    return ManagerDiskInfo(
        state=disk.state,
        reason=disk.reason,
        volumes=names[disk.id],
        smart_read_s=0.0 if disk.smart is None else disk.smart.read_s,
        warnings=tuple(smart_warnings(context, disk)),
    )


def candidate_messages(context: PlanningContext, node: NodeId) -> tuple[CandidateMessage, ...]:
    """Returns the messages about candidate disks that their host cannot derive itself."""
    report = context.node_status[node].report
    if report is None:
        return ()
    messages = (
        (each, candidate_message(context, node, each)) for each in report.storage.candidates
    )
    return tuple(
        CandidateMessage(path=each.path, message=message)
        for each, message in messages
        if message != each.found
    )


def candidate_message(context: PlanningContext, node: NodeId, candidate: CandidateStatus) -> str:
    """Describes what is on a disk that is not enrolled, or why it was not enrolled
    automatically."""
    if (
        candidate.matches
        and not candidate.found
        and (why := why_not_enrolled(context, node, candidate))
    ):
        return f"not enrolled automatically: {why}"
    return what_is_on(context, candidate)

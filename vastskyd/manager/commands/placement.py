"""Handles requests for disk classes, local copies and rebalancing."""

import msgspec

from vastskyd.manager.rules.legs.move_planner import ESTIMATE_STEPS, NO_SPACE, MovePlanner
from vastskyd.manager.state.absences import with_absences
from vastskyd.manager.state.context import PlanningContext, disk_name, find_disk
from vastskyd.manager.state.space.disk_classes import check_class, is_outside_class
from vastskyd.manager.state.space.leg_placement import host_shortage
from vastskyd.manager.state.space.new_segments import suitable
from vastskyd.model.api.requests import Rebalance, SetDiskClass, SetVolumeClass
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.ids import class_name


def set_disk_class(context: PlanningContext, request: SetDiskClass) -> None:
    disk, name = find_disk(context, request.disk), class_name(request.disk_class)
    if disk.disk_class != name:
        context.records.update(disk, disk_class=name)
        context.event(Severity.INFO, "class-set", disk.id, f"{disk_name(disk)} has class {name}")


def set_volume_class(context: PlanningContext, request: SetVolumeClass) -> Job:
    """Sets the class, and returns the job that ends when all legs are on its disks."""
    before = context.records.volume(request.volume)
    check_class(context, request.disk_class)
    for job in context.running_jobs(JobKind.RELOCATE, subject=before.id):
        if before.disk_class == request.disk_class:
            _restart(context, request)
            return job
        why = f"volume {before.name}: superseded by a later request for another class"
        context.fail_job(job, ConflictError(why))
    volume = msgspec.structs.replace(before, disk_class=request.disk_class)
    volume = context.records.update(volume, outside_class=is_outside_class(context, volume))
    total_bytes = _checked_move_bytes(context, volume) if volume.outside_class else 0
    if volume.disk_class != before.disk_class:
        message = f"volume {volume.name} has class {volume.disk_class or '(none)'}"
        context.event(Severity.INFO, "class-set", volume.id, message)
    _restart(context, request)
    return context.start_job(JobKind.RELOCATE, volume.id, volume.name, total_bytes=total_bytes)


def _too_few_racks(context: PlanningContext, volume: Volume) -> str:
    racks = {space.location.rack for space in suitable(context, volume, context.free_spaces())}
    for segment in volume.segments:
        used = {each.rack for each in context.locations(leg.extent for leg in segment.legs)}
        if "" not in racks | used and len(racks) < len(used):
            return f"its legs are in {len(used)} racks, and the class is only in {len(racks)}"
    return ""


def _checked_move_bytes(context: PlanningContext, volume: Volume) -> int:
    """Returns how much has to be copied to bring the volume into its class, if that is possible."""
    if not LAYOUTS[volume.layout].redundant:
        raise ConflictError(
            f"volume {volume.name} has a single copy, which cannot be moved",
            hint=f"add another first: `vastskyctl volume set {volume.name} --copies 2`",
        )
    planner = MovePlanner(context, ESTIMATE_STEPS)
    total_bytes = sum(move.segment.length_bytes for move in planner.class_moves(volume))
    if NO_SPACE in planner.sweep.left_out:
        why = host_shortage(context, volume, volume.copies) or _too_few_racks(context, volume)
        why = why or NO_SPACE
        error = NoSpaceError(
            f"cannot move volume {volume.name} to class {volume.disk_class}: {why}",
            hint=f"enrol more disks of class {volume.disk_class}; `vastskyctl disk list` shows the"
            " classes and the free space",
        )
        raise with_absences(context, error)
    return total_bytes


def rebalance(context: PlanningContext, request: Rebalance) -> Job:
    """Starts rebalancing and returns its job, or the one that is running."""
    cluster = context.records.the_cluster()
    _restart(context, request)
    for job in context.running_jobs(JobKind.REBALANCE, subject=cluster.id):
        return job
    planner = MovePlanner(context, ESTIMATE_STEPS)
    total_bytes = sum(move.segment.length_bytes for move in planner.all_moves())
    return context.start_job(JobKind.REBALANCE, cluster.id, cluster.name, total_bytes=total_bytes)


def _restart(context: PlanningContext, request: Rebalance | SetVolumeClass) -> None:
    if not request.dry_run:
        context.balancing.restart()


def check_volume_class(context: PlanningContext, volume: Volume) -> None:
    check_class(context, volume.disk_class)


def check_local_copy(_context: PlanningContext, volume: Volume) -> None:
    if LAYOUTS[volume.layout].parity_legs:
        raise ConflictError(
            f"layout {volume.layout} has no complete copy to keep on the head",
            hint="a local copy needs layout raid1 or mirror",
        )

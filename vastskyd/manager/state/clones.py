"""Finds the sources of clones that are still being copied, and their state."""

from vastskyd.manager.state.context import PlanningContext, segment_name
from vastskyd.manager.state.leg_status import (
    is_readable,
    is_ready,
    required_segments,
    volume_status,
)
from vastskyd.manager.state.managers.former import old_manager_caution
from vastskyd.manager.state.older_legs import older_legs_step
from vastskyd.manager.state.space.pool_growth import snapshot_error
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.cluster.jobs import CLONE_JOBS
from vastskyd.model.cluster.records import AttachmentState, Leg, Volume
from vastskyd.model.errors import (
    ConflictError,
    NoSpaceError,
    UnreachableError,
    VastskyError,
    from_code,
)
from vastskyd.model.ids import VolumeId


def has_clones(volume: Volume) -> bool:
    """Returns whether clones are still being copied from the volume."""
    return volume.pool is not None and bool(volume.pool.clones)


def has_readers(volume: Volume) -> bool:
    """Returns whether clones or a backup need the volume on a head, even if it is detached."""
    return volume.backup_source is not None or has_clones(volume)


def readers_of(volume: Volume) -> str:
    return "its clones" if has_clones(volume) else "a backup"


def is_on_source(context: PlanningContext, leg: Leg) -> bool:
    """Returns whether the leg is still in the thin pool of its clone's source."""
    return _source_of_leg(context, leg) is not None


def _source_of_leg(context: PlanningContext, leg: Leg) -> VolumeId | None:
    extent = context.records.extents.get(leg.extent)
    return None if extent is None else source_volume(extent.disk)


def source_of(context: PlanningContext, volume: Volume) -> Volume | None:
    for segment in volume.segments:
        # A segment without its own layout or a layout change has been copied.
        for leg in segment.all_legs() if segment.change or segment.layout else ():
            if (source := _source_of_leg(context, leg)) is not None:
                return context.records.volumes.get(source)
    return None


def is_pending(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume is a clone whose source has not created its thin device yet."""
    source = source_of(context, volume)
    if source is None or source.pool is None:
        return False
    devices = {each.device for each in source.pool.clones if each.clone == volume.id}
    return any(step.number in devices for step in source.pool.steps)


def is_mapped(context: PlanningContext, clone: Volume) -> bool:
    """Returns whether the source's head provides the clone's extents. Only that proves that a thin
    clone is large enough: its snapshot is created in any case."""
    legs = (leg for each in clone.segments for leg in each.legs if is_on_source(context, leg))
    return all(is_ready(context, leg.extent) for leg in legs)


def is_tentative(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether a clone lacks its snapshot, or may yet be deleted for lack of space."""
    on = volume.attachment
    is_unproven = volume.pool is not None and not (on and on.state is AttachmentState.ATTACHED)
    return is_pending(context, volume) or (is_unproven and not is_mapped(context, volume))


def source_error(context: PlanningContext, clone: Volume) -> VastskyError | None:
    """Returns why the clone's source cannot serve it; None if it is merely slow."""
    source = source_of(context, clone)
    if source is None:
        return None
    prefix = f"its source {source.name} is unavailable"
    hint = f"`vastskyctl volume show {source.name}` shows the state of the source"
    if fault := _unreachable_part(context, source):
        if step := older_legs_step(context, source):
            hint += f"; if that is permanently lost, {step}"
        else:
            hint += f"; if that is permanently lost: `vastskyctl volume delete {clone.name}`"
        return UnreachableError(f"{prefix}: {fault}", hint=hint)
    if is_pending(context, clone) and (error := snapshot_error(context, source)):
        message = f"its source {source.name} cannot get a snapshot: {error.message}"
        return NoSpaceError(message, hint=error.hint)
    status = volume_status(context, source)
    if status is not None and status.error_code:
        return from_code(status.error_code, f"{prefix}: {status.message}", hint)
    return None


def _unreachable_part(context: PlanningContext, source: Volume) -> str:
    if lost := next((s for s in required_segments(source) if not is_readable(context, s)), None):
        return f"{segment_name(source, lost)} has too few reachable legs"
    if source.attachment is None:
        return "no head can assemble it"
    if not context.node_status[source.attachment.head].online:
        return f"its head {source.attachment.head} is unreachable"
    return ""


def pending_obstacle(context: PlanningContext, volume: Volume) -> str:
    """Returns why a clone cannot get its snapshot; empty if it has one, or is about to."""
    error = source_error(context, volume) if is_tentative(context, volume) else None
    return "" if error is None else f"{error.message}; {error.hint}"


def lost_snapshot_advice(context: PlanningContext, volume: Volume) -> str:
    """Says what to do with a clone that the recovered history of its source does not know."""
    source = source_of(context, volume)
    if source is None or (source.pool and any(c.clone == volume.id for c in source.pool.clones)):
        return ""
    if not any(is_on_source(context, leg) for each in volume.segments for leg in each.legs):
        return ""
    return (
        f"its source {source.name} was recovered without its snapshot. Start the missing"
        f" hosts{old_manager_caution(context.records)}, or, if there are none, give it up:"
        f" `vastskyctl volume delete {volume.name}`"
    )


def check_copied(context: PlanningContext, volume: Volume, what: str) -> None:
    """Raises ConflictError if the volume is a clone that is still being copied."""
    source = source_of(context, volume)
    if source is None:
        return
    jobs = context.running_jobs(*CLONE_JOBS, subject=volume.id)
    wait = (
        f"`vastskyctl job wait {jobs[0].id}`" if jobs else f"`vastskyctl volume show {volume.name}`"
    )
    raise ConflictError(
        f"volume {volume.name} is still being copied from {source.name}, and cannot {what} yet",
        hint=f"wait for that: {wait}",
    )

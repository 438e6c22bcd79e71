"""Finds the sources of clones that are still being copied, and their state."""

from vastskyd.manager.state.context import PlanningContext, segment_name
from vastskyd.manager.state.leg_status import is_readable, required_segments, volume_status
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import Leg, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import VolumeId


def has_clones(volume: Volume) -> bool:
    """Returns whether clones are still being copied from the volume."""
    return volume.pool is not None and bool(volume.pool.clones)


def is_on_source(context: PlanningContext, leg: Leg) -> bool:
    """Returns whether the leg is still in the thin pool of its clone's source."""
    return _source_of_leg(context, leg) is not None


def _source_of_leg(context: PlanningContext, leg: Leg) -> VolumeId | None:
    extent = context.records.extents.get(leg.extent)
    return None if extent is None else source_volume(extent.disk)


def source_of(context: PlanningContext, volume: Volume) -> Volume | None:
    """Returns the volume that this clone still needs, or None."""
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


def source_fault(context: PlanningContext, source: Volume) -> str:
    """Returns why the source cannot serve its clones; empty if it is merely slow."""
    if lost := next((s for s in required_segments(source) if not is_readable(context, s)), None):
        return f"{segment_name(source, lost)} has too few reachable legs"
    if source.attachment is None:
        return "no head can assemble it"
    if not context.node_status[source.attachment.head].online:
        return f"its head {source.attachment.head} is unreachable"
    status = volume_status(context, source)
    return status.message if status is not None and status.error_code else ""


def check_copied(context: PlanningContext, volume: Volume, what: str) -> None:
    """Raises ConflictError if the volume is a clone that is still being copied."""
    source = source_of(context, volume)
    if source is None:
        return
    jobs = context.running_jobs(JobKind.CLONE, subject=volume.id)
    wait = (
        f"`vastskyctl job wait {jobs[0].id}`" if jobs else f"`vastskyctl volume show {volume.name}`"
    )
    raise ConflictError(
        f"volume {volume.name} is still being copied from {source.name}, and cannot {what} yet",
        hint=f"wait for that: {wait}",
    )

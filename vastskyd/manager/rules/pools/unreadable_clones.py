"""Handles clones whose source has lost blocks, which a copy cannot skip.

Such a clone is never deleted: it may have been written to, and the blocks may return.
"""

from msgspec.structs import replace

from vastskyd.manager.rules.legs.bad_sectors import lost_hint, lost_note
from vastskyd.manager.rules.legs.copy_changes import missing_bytes
from vastskyd.manager.state.clones import is_on_source, source_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import is_attached, volume_status
from vastskyd.model.cluster.jobs import CLONE_JOBS
from vastskyd.model.cluster.lost_ranges import (
    IN_METADATA,
    IN_POOL,
    LOST_RANGES_MAX,
    LostPlace,
    LostRange,
)
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError, DeviceError
from vastskyd.model.ranges import Range, intersection, merged

PATIENCE_S = 30.0
RETRY_S = 3600.0
CLONE_CONDITIONS = ("source-unreadable", "copy-suspended")
_UNREADABLE, _SUSPENDED = CLONE_CONDITIONS
_MAYBE_UNUSED = (LostPlace.POOL, LostPlace.METADATA)


def check_source(context: PlanningContext, source: Volume, snapshot: str) -> None:
    """Refuses to clone contents with lost blocks, and warns of losses that may be elsewhere."""
    located = (each for each in source.lost_ranges if each.place not in _MAYBE_UNUSED)
    if needed := tuple(each for each in located if each.snapshot == snapshot):
        part = replace(source, lost_ranges=needed)
        raise ConflictError(lost_note(part), hint=lost_hint(context, part))
    if unknown := tuple(each for each in source.lost_ranges if each.place in _MAYBE_UNUSED):
        note = lost_note(replace(source, lost_ranges=unknown))
        context.warn_always(f"{note}; the copy stops if it needs these blocks")


def copy_error(context: PlanningContext, clone: Volume) -> DeviceError | None:
    """Returns the loss in the clone's source, unless the copy may not need these blocks."""
    source = source_of(context, clone)
    if source is None or not _losses(context, clone, source):
        return None
    last_resort = f"copy the rest of {clone.name} to a new volume"
    if ranges := _uncopied_losses(context, clone, source):
        what = _described(clone, *ranges[0]) + (" and more" if ranges[1:] else "")
        last_resort = f"overwrite their whole pool blocks in {clone.name}"
        last_resort += "" if source.deleting else ", or delete that volume"
    elif is_copy_suspended(context, clone):
        what = "blocks of its thin pool"
    else:
        return None
    return DeviceError(
        f"volume {clone.name} cannot be copied completely: its source {source.name} has lost"
        f" {what} to bad sectors",
        hint=lost_hint(context, source, last_resort),
    )


def _described(clone: Volume, start: int, end: int) -> str:
    is_data = start >= clone.header_bytes
    place, base = (LostPlace.VOLUME, clone.header_bytes) if is_data else (LostPlace.HEADER, 0)
    return str(
        LostRange(place=place, snapshot="", offset_bytes=start - base, length_bytes=end - start)
    )


def _uncopied_losses(context: PlanningContext, clone: Volume, source: Volume) -> tuple[Range, ...]:
    """Returns the clone's own lost ranges. Those of a thin clone may be in any segment."""
    status, sources = volume_status(context, source), source.pool.clones if source.pool else ()
    devices = {each.device for each in sources if each.clone == clone.id}
    found = status.lost or () if status else ()
    lost = merged([(start, end) for device, start, end in found if device in devices])
    uncopied, start = [], 0
    for segment in clone.segments:
        if any(is_on_source(context, leg) for leg in segment.legs):
            uncopied.append((start, start + segment.length_bytes))
        start += segment.length_bytes
    return lost if clone.pool and uncopied else intersection(lost, merged(uncopied))


def _losses(context: PlanningContext, clone: Volume, source: Volume) -> str:
    """Identifies the losses that may concern the clone; empty if there are none."""
    status = volume_status(context, source)
    if status is None or not status.lost:
        return ""
    found: tuple[object, ...] = _uncopied_losses(context, clone, source)
    is_cut = len(status.lost) >= LOST_RANGES_MAX
    found += tuple(each for each in status.lost if is_cut or each[0] in (IN_METADATA, IN_POOL))
    return str(found) if found else ""


def follow_unreadable_clones(context: PlanningContext) -> None:
    """Fails the job of a clone whose copy has stopped at a lost block."""
    for clone in context.volumes():
        source = source_of(context, clone)
        if not (losses := source and _losses(context, clone, source)):
            context.clear_timers(clone.id, *CLONE_CONDITIONS)
        elif suspended := context.condition_timers.get((clone.id, _SUSPENDED)):
            if suspended[0] != losses or context.monotonic_s - suspended[1] >= RETRY_S:
                context.clear_timers(clone.id, *CLONE_CONDITIONS)
        elif not is_attached(clone):
            context.clear_timers(clone.id, _UNREADABLE)
        elif _has_stopped(context, clone):
            context.condition_lasted_s(clone.id, _SUSPENDED, losses)
            if error := copy_error(context, clone):
                hint = f"{error.hint}. The volume remains, and its copy resumes automatically"
                context.fail_jobs(clone.id, DeviceError(error.message, hint=hint), *CLONE_JOBS)


def _has_stopped(context: PlanningContext, clone: Volume) -> bool:
    """A copy that fails starts again, so only its furthest position counts."""
    left_bytes = missing_bytes(context, clone)
    if before := context.condition_timers.get((clone.id, _UNREADABLE)):
        left_bytes = min(left_bytes, int(before[0]))
    return context.has_lasted(clone.id, _UNREADABLE, PATIENCE_S, str(left_bytes))


def is_copy_suspended(context: PlanningContext, clone: Volume) -> bool:
    """Returns whether a head would only keep reading a bad sector for the detached clone."""
    return (clone.id, _SUSPENDED) in context.condition_timers

"""Grows volumes and their pools: new segments join a volume when all of their extents are ready.

Until then the volume does not depend on them, so it can fail over and be repaired as usual. Its
head then sets them up like the segments of a new volume, and extends the volume's device or pool.
"""

from contextlib import suppress
from functools import partial
from itertools import takewhile

import msgspec

from vastskyd.manager.rules.legs.copy_changes import missing_copies_note
from vastskyd.manager.rules.legs.redundancy import is_gone
from vastskyd.manager.rules.pools.thin_pools import with_extension
from vastskyd.manager.state.absences import awaits_storage_host, is_down
from vastskyd.manager.state.clones import has_clones, source_of
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.pools import (
    check_pool_created,
    has_metadata,
    is_being_mapped,
    is_growing,
    is_thin,
    metadata_for,
    metadata_left_bytes,
    missing_space,
    pool_report,
)
from vastskyd.manager.state.space.fewer_copies import drop_unprepared_legs
from vastskyd.manager.state.space.leg_placement import place_replacement
from vastskyd.manager.state.space.new_segments import (
    extent_bytes,
    place_more,
    release_legs,
    with_journals,
)
from vastskyd.manager.state.space.pool_growth import first_extension, usable_copies
from vastskyd.manager.state.uses import have_size
from vastskyd.model.cluster.disks import SERVING, DiskState, ExtentState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import AttachmentState, Leg, Segment, Volume
from vastskyd.model.errors import (
    ConflictError,
    DeviceError,
    NoSpaceError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.units import align_up, format_unrounded

_MAY_RETURN = SERVING | {DiskState.MISSING}


def begin_growth(context: PlanningContext, volume: Volume, size_bytes: int) -> int:
    """Places the new segments, if the volume needs any, and returns the disk space that is being
    prepared. Raises NoSpaceError or ConflictError if they do not fit."""
    more_bytes = align_up(size_bytes) - align_up(volume.size_bytes)
    if is_thin(volume) or not more_bytes:
        to_bytes = size_bytes if volume.growing else 0  # these segments only extend its pool
        context.records.update(volume, size_bytes=size_bytes, growing_to_bytes=to_bytes)
        size = format_unrounded(size_bytes - volume.header_bytes)
        message = f"volume {volume.name} has {size} now"
        context.event(Severity.INFO, "volume-grown", volume.id, message)
        return 0
    metadata_bytes = 0
    if volume.pool is not None:
        wanted_bytes = metadata_for(more_bytes, volume.pool.block_bytes)
        metadata_bytes = min(wanted_bytes, metadata_left_bytes(volume.all_segments()))
    volume, segments = place_more(context, volume, more_bytes + metadata_bytes, metadata_bytes)
    growing = (*volume.growing, *segments)
    context.records.update(volume, growing=growing, growing_to_bytes=size_bytes)
    return extent_bytes(context, with_journals(volume, growing))


def _begin_queued(context: PlanningContext, clone: Volume) -> None:
    size_bytes, clone = clone.queued_bytes, msgspec.structs.replace(clone, queued_bytes=0)
    try:
        check_pool_created(clone)
        total_bytes = begin_growth(context, clone, size_bytes)
    except (NoSpaceError, ConflictError) as error:
        if awaits_storage_host(context):
            return
        context.records.put(clone)
        message = f"volume {clone.name} could not be extended: {error.message}"
        context.fail_jobs(clone.id, type(error)(message, hint=error.hint), JobKind.GROW)
        context.event(Severity.WARNING, "growth-failed", clone.id, message)
        return
    for job in context.running_jobs(JobKind.GROW, subject=clone.id):
        context.records.update(job, total_bytes=total_bytes)


def grow_volumes(context: PlanningContext) -> None:
    for volume in context.volumes():
        if volume.queued_bytes and source_of(context, volume) is None:
            _begin_queued(context, volume)
    for volume in context.volumes():
        if volume.pool is None and (fewer := drop_unprepared_legs(context, volume, volume.growing)):
            context.records.update(volume, growing=fewer)
    for volume in context.volumes():
        if volume.growing and _move_lost_legs(context, volume):
            _finish_if_ready(context, context.records.volumes[volume.id])


def follow_growth(context: PlanningContext, job: Job) -> None:
    """Ends the job when the volume and its device have the new size."""
    volume = context.job_volume(job)
    if not (is_growing(volume) or volume.queued_bytes) and _has_new_size(context, volume):
        message = f"volume {volume.name} has {format_unrounded(volume.usable_bytes)} now"
        context.end_job(job, message + missing_copies_note(volume))


def give_up_growth(context: PlanningContext, volume: Volume) -> None:
    pool = volume.pool if has_metadata(volume) else None
    context.records.update(_without_growth(context, volume), pool=pool)


def _without_growth(context: PlanningContext, volume: Volume) -> Volume:
    for segment in volume.growing:
        volume = release_legs(context, volume, segment.legs, segment.parity)
    return msgspec.structs.replace(volume, growing=(), growing_to_bytes=0)


def _has_offline_host(context: PlanningContext, volume: Volume) -> bool:
    new = with_journals(volume, volume.growing)
    hosts = (context.node_of(leg.extent) for each in new for leg in each.legs)
    return any(node is not None and not context.node_status[node].online for node in hosts)


def _is_segment_ready(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    legs = (leg for each in with_journals(volume, [segment]) for leg in each.legs)
    extents = (context.records.extents.get(leg.extent) for leg in legs)
    return all(each is not None and each.state is ExtentState.READY for each in extents)


# --- legs that cannot become ready --------------------------------------------------------


def _move_lost_legs(context: PlanningContext, volume: Volume) -> bool:
    """Replaces or drops the new legs whose disks or hosts are lost, and aborts the growth if that
    is impossible. Returns whether all legs are usable.
    """
    for segment in with_journals(volume, volume.growing):
        for leg in segment.legs:
            error = _loss(context, volume, leg)
            if error is None:
                continue
            may_move = not is_growing(volume) or isinstance(error, UnreachableError)
            if may_move and _move_leg(context, volume, segment.index, leg):
                volume = context.records.volumes[volume.id]
                continue
            if volume.journals and _place_pool_again(context, volume):
                return False
            # Clones depend on a new pool as soon as they are recorded.
            if has_metadata(volume) or not has_clones(volume):
                _fail(context, volume, error)
            return False
    return True


def _loss(context: PlanningContext, volume: Volume, leg: Leg) -> VastskyError | None:
    """Returns why the new leg is not waited for, or None. Writes may be waiting for a pool, which
    cannot get another extension before this one has ended."""
    disk, failed = (
        context.records.disk_of(leg.extent),
        f"volume {volume.name} could not be extended",
    )
    if disk is None or disk.state not in (_MAY_RETURN if volume.pool is None else SERVING):
        where = "a disk" if disk is None else disk_name(disk)
        message = f"{failed}: {where} was lost before it was ready"
        return DeviceError(message, hint="try again: other disks will be used")
    if is_down(context, disk.node) and (volume.pool is not None or is_gone(context, leg.extent)):
        message = f"{failed}: {disk.node} is unreachable, and no other disk can take its part"
        return UnreachableError(message, hint=f"bring {disk.node} back online, and try again")
    return None


def _move_leg(context: PlanningContext, volume: Volume, index: int, lost: Leg) -> bool:
    """Replaces the leg of a new segment or journal, or drops a copy if the volume's other segments
    have lost as many. Returns False if neither is possible."""
    segment = next(each for each in (*volume.growing, *volume.journals) if each.index == index)
    legs = [leg for leg in segment.legs if leg.extent != lost.extent]
    placed = place_replacement(context, volume, segment, lost.extent, context.free_spaces())
    if placed is not None:
        extent = context.new_extent(volume, segment.index, placed)
        legs.append(msgspec.structs.replace(lost, extent=extent.id, since_s=context.wall_s))
    elif segment.parity or is_journal(index) or len(legs) < usable_copies(context, volume):
        return False
    context.release_extent(lost.extent)
    changed = msgspec.structs.replace(segment, legs=tuple(legs), revision=segment.revision + 1)
    growing = tuple(changed if s is segment else s for s in volume.growing)
    journals = tuple(changed if s is segment else s for s in volume.journals)
    context.records.update(volume, growing=growing, journals=journals)
    return True


def _place_pool_again(context: PlanningContext, volume: Volume) -> bool:
    """Replaces the first segments of a new pool by ones for fewer hosts, if these fit. Later
    extensions are repeated anyway."""
    if volume.pool is None or has_metadata(volume):
        return False
    with suppress(NoSpaceError):
        extension = first_extension(context, volume)
        context.records.put(with_extension(context, _without_growth(context, volume), extension))
        return True
    return False


def _fail(context: PlanningContext, volume: Volume, error: VastskyError) -> None:
    if volume.deleting and not has_metadata(volume):  # its snapshots will never exist
        volume = msgspec.structs.replace(volume, deleting=False)
        message = f"{error.message}; the volume is kept until it is deleted again"
        error = type(error)(message, hint=error.hint)
    give_up_growth(context, volume)
    context.fail_jobs(volume.id, error, *_waiting_kinds(volume))
    context.event(Severity.WARNING, "growth-failed", volume.id, error.message)


def _waiting_kinds(volume: Volume) -> tuple[JobKind, ...]:
    """Returns the kinds of jobs that cannot succeed without the new segments."""
    if is_growing(volume):
        return (JobKind.GROW,)
    return () if has_metadata(volume) else (JobKind.SNAPSHOT,)


# --- finishing ----------------------------------------------------------------------------


def _finish_if_ready(context: PlanningContext, volume: Volume) -> None:
    """Adds the new segments to the volume once they are ready."""
    if volume.growing_to_bytes > volume.size_bytes and is_being_mapped(volume):
        return
    # If the host stays offline, its legs are cheaper to move now than to rebuild later.
    if volume.pool is not None and _has_offline_host(context, volume):
        return
    ready = tuple(takewhile(partial(_is_segment_ready, context, volume), volume.growing))
    if len(ready) < len(volume.growing):
        _lend_to_pool(context, volume, ready)
        return
    size_bytes = volume.growing_to_bytes or (
        volume.size_bytes + sum(part.length_bytes for part in volume.growing)
    )
    grown = context.records.update(
        volume,
        segments=volume.all_segments(),
        growing=(),
        growing_to_bytes=0,
        size_bytes=size_bytes,
    )
    if size_bytes > volume.size_bytes:
        message = f"volume {volume.name} has {format_unrounded(grown.usable_bytes)} now"
        context.event(Severity.INFO, "volume-grown", volume.id, message)


def _lend_to_pool(context: PlanningContext, volume: Volume, ready: tuple[Segment, ...]) -> None:
    """Adds the first new segments early if the volume's pool is low on space. The pool gets no
    other extension while the volume grows, which may take hours. The volume keeps its size."""
    report = pool_report(context, volume)
    if ready and report and is_growing(volume) and missing_space(volume, report):
        segments, growing = (*volume.segments, *ready), volume.growing[len(ready) :]
        context.records.update(volume, segments=segments, growing=growing)


def _has_new_size(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume's device has the new size, or the volume is detached."""
    attachment = volume.user_attachment()
    if attachment is None or attachment.state is not AttachmentState.ATTACHED:
        return attachment is None
    status = volume_status(context, volume)
    return (
        status is not None and status.size_bytes >= volume.size_bytes and have_size(context, volume)
    )

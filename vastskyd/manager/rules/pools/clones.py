"""Manages the thin devices from which clones are copied, and the clones' segments on them."""

import msgspec

from vastskyd.manager.rules.deletion import drop_volume
from vastskyd.manager.rules.legs.copy_changes import missing_bytes
from vastskyd.manager.rules.pools.thin_pools import with_step, without_device
from vastskyd.manager.state.absences import awaits_storage_host
from vastskyd.manager.state.clones import is_mapped
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.pools import PoolSpace, allocated
from vastskyd.manager.state.space.geometry import with_own_layout
from vastskyd.manager.state.space.new_segments import place_more
from vastskyd.model.clone_sources import source_disk
from vastskyd.model.cluster.disks import DiskState, Extent, ExtentState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import CLONE_JOBS, JobKind
from vastskyd.model.cluster.layouts import SINGLE_COPY
from vastskyd.model.cluster.pools import (
    CloneSource,
    Pool,
    StepKind,
    ThinClone,
    thin_clone_devices,
    tree_bytes,
)
from vastskyd.model.cluster.records import LayoutChange, Leg, LegState, Segment, Volume
from vastskyd.model.errors import ConflictError, NoSpaceError, VastskyError
from vastskyd.model.ids import SHORT_ID_DIGITS, DiskId, ExtentId
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.units import GRAIN_BYTES, align_up, format_size


def with_clone(pool: Pool, origin: int, clone: Volume, space: PoolSpace) -> Pool:
    """Returns the pool with the steps that create the clone's source (model/clone_sources.py)."""
    pool = with_step(pool, StepKind.SNAPSHOT, origin)
    if space.metadata_bytes:
        original = pool.last
        pool = with_step(with_step(pool, StepKind.CREATE, -1), StepKind.SNAPSHOT, original)
        thin = ThinClone(
            device=pool.last, metadata_bytes=space.metadata_bytes, data_bytes=space.data_bytes
        )
        pool = msgspec.structs.replace(pool, thin_clones=(*pool.thin_clones, thin))
    source = CloneSource(device=pool.last, clone=clone.id)
    return msgspec.structs.replace(pool, clones=(*pool.clones, source))


def with_clone_segments(
    context: PlanningContext, disk: DiskId, clone: Volume, space: PoolSpace
) -> Volume:
    """Returns the clone with further segments on the pseudo `disk`. They have their future legs, so
    that a lack of space is reported now. Raises NoSpaceError."""
    segments, offset_bytes = [*clone.segments], allocated(clone.segments).total_bytes
    clone, new = place_more(context, clone, space.total_bytes, space.metadata_bytes)
    for own in new:
        legs = tuple(msgspec.structs.replace(leg, state=LegState.REBUILDING) for leg in own.legs)
        segment = msgspec.structs.replace(
            with_own_layout(clone, own, SINGLE_COPY, 1),
            legs=(_source_leg(context, disk, clone, own, offset_bytes),),
            initialised=True,
            layout=SINGLE_COPY,
            parity=None,
            change=LayoutChange(layout=clone.layout, legs=legs, parity=own.parity),
        )
        segments.append(segment)
        offset_bytes += own.length_bytes
    return msgspec.structs.replace(clone, segments=tuple(segments))


def _source_leg(
    context: PlanningContext, disk: DiskId, clone: Volume, segment: Segment, offset_bytes: int
) -> Leg:
    extent = Extent(
        id=ExtentId(context.new_token(SHORT_ID_DIGITS)),
        disk=disk,
        offset_bytes=offset_bytes,
        length_bytes=guarded_length(segment.length_bytes),
        volume=clone.id,
        segment=segment.index,
        state=ExtentState.READY,
        wipe_first=False,
    )
    context.records.put(extent)
    return Leg(extent=extent.id, state=LegState.IN_SYNC, since_s=context.wall_s)


def follow_clones(context: PlanningContext) -> None:
    """Extends thin clones that are too small, and deletes the thin devices on which no clone has an
    extent any more."""
    for volume in context.volumes():
        if volume.home and not volume.local_copy:
            _forget_near(context, volume)
        for source in () if volume.pool is None else volume.pool.clones:
            _follow_overflow(context, context.records.volumes[volume.id], source)
            current = context.records.volumes[volume.id]
            is_used = context.records.extents_on(source_disk(volume.id, source.device))
            if current.pool is not None and not is_used and not _may_return(context, source):
                pool = _without_source(current.pool, source.device)
                context.records.update(current, pool=pool)


def _may_return(context: PlanningContext, source: CloneSource) -> bool:
    """Returns whether disks that a database rebuild has not seen may have a clone that needs it."""
    if clone := context.records.volumes.get(source.clone):
        return not all(segment.legs for segment in clone.segments)
    return any(disk.state is DiskState.UNSEEN for disk in context.records.disks.values())


def _forget_near(context: PlanningContext, clone: Volume) -> None:
    """A clone has its preferred node as `home` for as long as it may be extended."""
    if (current := context.records.volumes.get(clone.id)) and is_mapped(context, current):
        context.records.update(current, home=None)


def _without_source(pool: Pool, device: int) -> Pool:
    clones = tuple(each for each in pool.clones if each.device != device)
    thin_clones = tuple(each for each in pool.thin_clones if each.device != device)
    others = thin_clone_devices(device) if thin_clones != pool.thin_clones else ()
    for each in (device, *others):
        pool = without_device(pool, each)
    return msgspec.structs.replace(pool, clones=clones, thin_clones=thin_clones)


# --- thin clones that are too small -------------------------------------------------------


def _follow_overflow(context: PlanningContext, volume: Volume, source: CloneSource) -> None:
    """Extends a thin clone whose contents do not fit, or else deletes it. Only its source's head
    knows their size. Its extents were never exported, so nobody has written to it."""
    status, clone = volume_status(context, volume), context.records.volumes.get(source.clone)
    if clone is None or status is None:
        return
    if status.pool is None or status.pool.failed_device != source.device:
        return
    needed_bytes = status.pool.needed_bytes
    try:
        _extend(context, volume, source, clone, needed_bytes)
    except (NoSpaceError, ConflictError) as error:
        if awaits_storage_host(context):
            return
        message = (
            f"clone {clone.name} is deleted, because it cannot get the {format_size(needed_bytes)}"
            f" that the contents of volume {volume.name} need: {error.message}"
        )
        if volume.deleting:  # its user may have relied on the clone
            context.records.update(volume, deleting=False)
            message += f"; volume {volume.name} is kept until it is deleted again"
        abandon_clone(context, clone, NoSpaceError(message, hint=error.hint))


def _extend(
    context: PlanningContext, volume: Volume, source: CloneSource, clone: Volume, needed_bytes: int
) -> None:
    """Adds segments to the clone, and moves it to a new source with the same contents: thin
    metadata is written only before a source's last step."""
    assert volume.pool is not None  # noqa: S101 - it has the source
    have = allocated(clone.segments)
    more = PoolSpace(0, max(GRAIN_BYTES, align_up(needed_bytes) - have.data_bytes))
    space = PoolSpace(have.metadata_bytes, have.data_bytes + more.data_bytes)
    # The kernel reserves a tenth, and the tree has internal nodes.
    if tree_bytes(space.data_bytes, volume.pool.block_bytes) > space.metadata_bytes * 4 // 5:
        raise NoSpaceError("its thin metadata is too small", hint="clone the volume again")
    pool = with_clone(volume.pool, thin_clone_devices(source.device)[0], clone, space)
    disk, offset_bytes = source_disk(volume.id, pool.last), 0
    before, clone = clone.segments, with_clone_segments(context, disk, clone, more)
    context.records.update(volume, pool=pool)
    for segment in before:
        context.release_extent(segment.legs[0].extent)
        leg = _source_leg(context, disk, clone, segment, offset_bytes)
        clone = context.put_segment(clone, msgspec.structs.replace(segment, legs=(leg,)))
        offset_bytes += segment.length_bytes
    for job in context.running_jobs(*CLONE_JOBS, subject=clone.id):
        context.records.update(job, total_bytes=missing_bytes(context, clone))


def abandon_clone(context: PlanningContext, clone: Volume, error: VastskyError) -> None:
    context.fail_jobs(clone.id, error, *JobKind)
    drop_volume(context, clone)
    context.event(Severity.INFO, "volume-deleted", clone.id, error.message)

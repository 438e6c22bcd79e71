"""Executes the request to grow a volume."""

from vastskyd.manager.rules.pools.growth import begin_growth
from vastskyd.manager.state.clones import source_of
from vastskyd.manager.state.context import PlanningContext, placement_policy
from vastskyd.manager.state.pools import check_pool_created, check_pool_size, is_growing, is_thin
from vastskyd.manager.state.space.capacity import rounded_size
from vastskyd.manager.state.space.new_segments import check_thin_size, place_for
from vastskyd.manager.state.space.shortage import with_set_command
from vastskyd.manager.state.volumes import WAIT_HINT, check_created
from vastskyd.model.api.requests import GrowVolume
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Volume, VolumeState
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.units import align_up, format_unrounded


def grow_volume(context: PlanningContext, request: GrowVolume) -> Job:
    """Starts or queues the growth, and returns the job that ends when the volume's device has the
    new size (rules/pools/growth.py). A repeated request returns that job, or a completed one.
    """
    volume = context.records.volume(request.volume)
    size_bytes = rounded_size(request.size_bytes, volume.sector_bytes, for_guest=volume.for_guest)
    size_bytes += volume.header_bytes
    coming_bytes = volume.queued_bytes or volume.growing_to_bytes or volume.size_bytes
    is_repeated = coming_bytes in (size_bytes, request.size_bytes + volume.header_bytes)
    if volume.state is VolumeState.AVAILABLE and is_repeated:
        return _repeated(context, volume)
    _check(context, volume, size_bytes)
    total_bytes = 0
    try:
        if source_of(context, volume) is None:
            total_bytes = begin_growth(context, volume, size_bytes)
        else:
            _queue(context, volume, size_bytes)
    except NoSpaceError as error:
        raise NoSpaceError(error.message, hint=with_set_command(error.hint, volume.name)) from error
    return context.start_job(JobKind.GROW, volume.id, volume.name, total_bytes=total_bytes)


def _repeated(context: PlanningContext, volume: Volume) -> Job:
    for job in context.running_jobs(JobKind.GROW, subject=volume.id):
        return job
    size = format_unrounded(volume.usable_bytes)
    outcome = f"volume {volume.name} has {size} already"
    return context.instant_job(JobKind.GROW, volume.id, volume.name, outcome)


def _queue(context: PlanningContext, clone: Volume, size_bytes: int) -> None:
    """A clone's size determines where its contents are in its source's pool, so it must wait."""
    if not is_thin(clone) and (more_bytes := align_up(size_bytes) - align_up(clone.size_bytes)):
        place_for(context, clone, more_bytes)
    context.records.update(clone, queued_bytes=size_bytes)


def _check(context: PlanningContext, volume: Volume, size_bytes: int) -> None:
    check_pool_created(volume)
    check_created(volume)
    if is_growing(volume) or volume.queued_bytes:
        raise ConflictError(f"volume {volume.name} is growing already", hint=WAIT_HINT)
    if size_bytes < volume.size_bytes:
        raise ConflictError(
            f"volume {volume.name} has {format_unrounded(volume.usable_bytes)}, and cannot shrink",
            hint="specify a larger size, or +SIZE to add to the current one",
        )
    check_pool_size(volume, size_bytes - volume.header_bytes)
    if is_thin(volume):
        policy = placement_policy(context, volume.copies, volume.layout, key_id=volume.key_id)
        check_thin_size(size_bytes, policy)

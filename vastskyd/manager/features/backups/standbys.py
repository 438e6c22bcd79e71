"""Updates standby volumes from the latest backups.

An update writes to a hidden snapshot, which replaces the volume's thin device when it is complete.
So the record of the pool always names one complete backup, however an update ends.
"""

import msgspec

from vastskyd.manager.commands.snapshots import check_steps
from vastskyd.manager.features.backups.groups import (
    standby_main,
)
from vastskyd.manager.features.backups.state import find_target, start_task, update_of
from vastskyd.manager.rules.pools.growth import begin_growth
from vastskyd.manager.rules.pools.thin_pools import with_step
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Evidence, Recovered
from vastskyd.manager.state.pools import check_pool_size
from vastskyd.manager.state.space.capacity import rounded_size
from vastskyd.model.cluster.backups import BackedUpVolume, BackupTask, Operation, Origin, Work
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.pools import StepKind
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import NotFoundError, VastskyError, from_code
from vastskyd.model.state.backup_state import FoundBackup
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.model.times import has_passed

# Updates that are due wait without a job while this many tasks exist.
_TASKS_MAX = 128


def with_origin(volume: Volume, **members: object) -> Volume:
    origin = volume.origin and msgspec.structs.replace(volume.origin, **members)
    return msgspec.structs.replace(volume, origin=origin)


def is_update_due(context: PlanningContext, volume: Volume) -> bool:
    origin = volume.origin
    if not (origin and origin.backup and origin.every_s > 0) or standby_main(context, volume):
        return False
    return has_passed(origin.every_s, origin.checked_s, context.wall_s)


def start_due_updates(context: PlanningContext) -> None:
    for volume in context.volumes():
        is_due = is_update_due(context, volume) and not volume.restoring
        has_place = is_due and len(context.records.backup_tasks) < _TASKS_MAX
        if volume.origin and has_place and not update_of(context, volume.id):
            try_update(context, volume, volume.origin)


def try_update(context: PlanningContext, volume: Volume, origin: Origin) -> None:
    try:
        start_update(context, volume, origin)
    except NotFoundError as error:
        record_attempt(context, volume, f"{error.message}; add {origin.target}")


def start_update(context: PlanningContext, volume: Volume, origin: Origin) -> Job:
    """Returns a job that applies the backups that exist now."""
    if (task := update_of(context, volume.id)) is not None:
        has_chosen = task.run is not None or task.work.operation is Operation.RESTORE
        context.records.update(task, again=has_chosen)
        return context.records.jobs[task.id]
    for job in context.running_jobs(JobKind.PROMOTE, subject=volume.id):
        return job
    work = Work(
        operation=Operation.FIND,
        target=origin.target,
        access=find_target(context, origin.target).access,
        selector=origin.volume_id,
        update=True,
        applied=origin.backup_id,
        alone=origin.alone,
    )
    return start_task(context, work, volume.name, volume.id)


def search_again(context: PlanningContext, task: BackupTask) -> None:
    origin = context.records.volumes[task.volume].origin
    assert origin is not None  # noqa: S101 - a promotion waits for the task
    members = {"selector": origin.volume_id, "applied": origin.backup_id, "volume": None}
    work = msgspec.structs.replace(task.work, operation=Operation.FIND, **members)
    context.clear_job_timers(task.id)
    context.records.put(BackupTask(id=task.id, number=task.number, work=work, volume=task.volume))


def record_attempt(context: PlanningContext, volume: Volume, error: str = "") -> None:
    """Starts the next interval. A repeated error writes no event."""
    context.records.put(with_origin(volume, checked_s=context.wall_s, error=error))
    if error and volume.origin and error != volume.origin.error:
        message = f"the update of standby volume {volume.name} failed: {error}"
        context.event(Severity.WARNING, "standby-failed", volume.id, message)


def queue_update(context: PlanningContext, task: BackupTask, backup: FoundBackup) -> None:
    """Queues the task again to write the backup that it has found. Raises a VastskyError."""
    volume = context.records.volumes[task.volume]
    assert volume.pool is not None  # noqa: S101 - a standby is thin
    size_bytes = rounded_size(backup.size_bytes, volume.sector_bytes, for_guest=volume.for_guest)
    size_bytes = max(size_bytes, volume.size_bytes)
    check_pool_size(volume, size_bytes - volume.header_bytes)
    check_steps(volume, volume.pool)
    work = msgspec.structs.replace(
        task.work,
        operation=Operation.RESTORE,
        selector=f"{backup.volume_id}@{backup.label}",
        volume=BackedUpVolume(id=volume.id, name=volume.name, size_bytes=size_bytes),
    )
    context.records.update(task, work=work, head=None, run=None, runs=0)


def with_working_copy(volume: Volume, size_bytes: int) -> Volume:
    assert volume.pool is not None  # noqa: S101 - a standby is thin
    pool = with_step(volume.pool, StepKind.SNAPSHOT, volume.pool.device)
    pool = msgspec.structs.replace(pool, backups=(*pool.backups, pool.last))
    volume = msgspec.structs.replace(volume, pool=pool, restoring=True)
    return with_origin(volume, update_bytes=size_bytes)


def working_spec(_context: PlanningContext, volume: Volume, spec: VolumeSpec) -> VolumeSpec:
    """Gives the head the working copy as the volume's device."""
    if not (volume.restoring and volume.origin and spec.pool and volume.pool):
        return spec
    pool = msgspec.structs.replace(spec.pool, device=(spec.pool.device, *volume.pool.backups)[-1])
    size_bytes = max(spec.size_bytes, volume.origin.update_bytes)
    return msgspec.structs.replace(spec, pool=pool, size_bytes=size_bytes)


def adopt_working_copy(context: PlanningContext, volume: Volume, size_bytes: int) -> None:
    """Exchanges the two thin devices. The former contents are then deleted as unused."""
    assert volume.pool is not None  # noqa: S101 - a standby is thin
    *unused, written = volume.pool.backups
    pool = msgspec.structs.replace(
        volume.pool, device=written, backups=(*unused, volume.pool.device)
    )
    context.records.put(volume := msgspec.structs.replace(volume, pool=pool))
    if size_bytes > volume.size_bytes:
        begin_growth(context, volume, size_bytes)


def refuse_promotion(context: PlanningContext, task: BackupTask, error: VastskyError) -> None:
    """Fails a promotion that waits for this failed update."""
    if standby_main(context, context.records.volumes[task.volume]):
        return  # the update of its main volume has taken over
    label = task.work.selector.partition("@")[2]
    what = f"its update to the backup of {label}" if label else "its update"
    for job in context.running_jobs(JobKind.PROMOTE, subject=task.volume):
        message = f"volume {job.about} is not promoted, because {what} failed: {error.message}"
        hint = f"to accept its current data: `vastskyctl volume promote {job.about} --no-update`"
        context.fail_job(job, from_code(error.code, message, hint))


def recover_origin(volume: Volume, evidence: Evidence) -> Recovered:
    """Deletes nothing, because the disks that were found may have missed the end of a restore or a
    promotion. The next update is a full one, because the pool may be older than the settings."""
    if volume.origin is None:
        return volume, ()
    every_s, error = volume.origin.every_s, ""
    if not volume.origin.backup:
        every_s, error = 0.0, "its restore was interrupted"
    elif evidence.may_be_outdated or not every_s:
        every_s, error = 0.0, "its updates are paused, because it may have been promoted"
    volume = with_origin(volume, every_s=every_s, error=error, backup_id="")
    volume = msgspec.structs.replace(volume, restoring=volume.user_attachment() is not None)
    return volume, (f"volume {volume.name}: {error}",) if error else ()

"""Creates and deletes the thin devices that backups read and compare with.

They are in no snapshot listing, and do not count towards the limit of snapshots. A device is
deleted as soon as neither a task nor a plan refers to it, which covers every way a job can end.
"""

from datetime import UTC, datetime
from typing import Any

import msgspec

from vastskyd.manager.commands.snapshots import check_steps, ensure_pool
from vastskyd.manager.derived.configuration.restores import stored_commands
from vastskyd.manager.features.backups.luns import with_lun_names
from vastskyd.manager.features.backups.state import put_plan, run_status, start_task, tasks_of
from vastskyd.manager.rules.pools.thin_pools import (
    check_one_instant,
    join_snapshots,
    with_step,
    without_device,
)
from vastskyd.manager.state.clones import check_copied
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.encryption import check_formatted
from vastskyd.manager.state.groups.instants import with_followers
from vastskyd.manager.state.leg_status import may_be_outdated
from vastskyd.manager.state.lost_legs import waiting_error
from vastskyd.manager.state.pools import is_thin, pool_report
from vastskyd.manager.state.space.new_segments import extent_bytes
from vastskyd.manager.state.space.pool_growth import lasting_snapshot_error
from vastskyd.manager.state.space.sector_sizes import sector_bytes
from vastskyd.manager.state.upgrade import is_upgraded
from vastskyd.manager.state.volumes import check_created
from vastskyd.model.cluster.backups import BackedUpVolume, BackupTarget, Keep, Operation, Work
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.pools import StepKind
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.volume_settings import BACKED_UP, values_of
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import format_size


def start_backup(
    context: PlanningContext,
    volume: Volume,
    target: BackupTarget,
    keep: Keep | None,
    *,
    full: bool = False,
) -> Job:
    """Records the snapshots of the volume and its followers, and returns the job that ends when all
    are backed up. Raises ConflictError or NoSpaceError, and has then started nothing."""
    members = with_followers(context.records, volume)
    if members[1:]:
        check_one_instant(context, members)
    notes = [_ensure_pool(context, each) for each in members]
    main, *followers = members = [_with_snapshot(context.records.volumes[v.id]) for v in members]
    if followers:
        join_snapshots(context, members)
    else:
        context.records.put(main)
    work = _work(context, main, target, keep, followers=tuple(v.repository for v in followers))
    note = "; ".join(filter(None, notes))
    job = start_task(context, work, f"{main.name}@{work.label}", main.id, full=full, note=note)
    for each in followers:  # the main volume's run applies the retention to all
        work = _work(context, each, target, keep and Keep(), follows=main.repository)
        start_task(context, work, f"{each.name}@{work.label}", each.id, full=full, leader=job.id)
    return job


def _with_snapshot(volume: Volume) -> Volume:
    assert volume.pool is not None  # noqa: S101 - by _ensure_pool
    pool = with_step(volume.pool, StepKind.SNAPSHOT, volume.pool.device)
    pool = msgspec.structs.replace(pool, backups=(*pool.backups, pool.last))
    return msgspec.structs.replace(volume, pool=pool)


def _work(
    context: PlanningContext, volume: Volume, target: BackupTarget, keep: Keep | None, **group: Any
) -> Work:
    assert volume.pool is not None  # noqa: S101 - it has the snapshot
    marked = msgspec.structs.replace(volume, exported=volume.has_initiator_data)
    backed_up = BackedUpVolume(
        id=volume.id,
        name=volume.name,
        size_bytes=volume.size_bytes,
        sector_bytes=sector_bytes(context, volume),
        copies=volume.copies,
        layout=volume.layout.value,
        thin=is_thin(volume),
        labels=volume.labels,
        commands=stored_commands(context, volume) if is_upgraded(context) else (),
        **values_of(marked, BACKED_UP),
    )
    return Work(
        operation=Operation.BACK_UP,
        target=target.name,
        access=target.access,
        volume=with_lun_names(context, backed_up, volume),
        identity=volume.identity,
        device=volume.pool.last,
        label=datetime.fromtimestamp(context.wall_s, UTC).strftime("%Y%m%d-%H%M%S"),
        made_s=context.wall_s,
        keep=keep,
        **group,
    )


def no_base(volume: Volume, target: str) -> ConflictError:
    return ConflictError(
        f"volume {volume.name} has no snapshot of its last backup to {target}",
        hint=f"create a backup first: `vastskyctl backup create {volume.name} --to {target}`",
    )


def _ensure_pool(context: PlanningContext, volume: Volume) -> str:
    """Checks that the volume can get a snapshot. Returns a remark if it has needed a pool."""
    if refusal := waiting_error(context, volume):
        raise refusal
    check_copied(context, volume, "be backed up")
    check_formatted(volume, "be backed up")
    check_created(volume)
    changed, pool = ensure_pool(context, volume)
    check_steps(changed, pool)
    if volume.pool is not None:
        return ""
    context.records.put(changed)
    raw = format_size(extent_bytes(context, changed.growing))
    return f"volume {volume.name} now has a thin pool, for which {raw} were allocated on disks"


def has_backup_devices_in_use(volume: Volume) -> bool:
    """Returns whether the volume's thin devices for backups are not exactly the plans' bases."""
    devices = () if volume.pool is None else volume.pool.backups
    if not devices and not volume.backups:
        return False
    return set(devices) != {plan.base for plan in volume.backups if plan.base}


def delete_backup_snapshots(context: PlanningContext) -> None:
    for volume in context.volumes():
        if volume.backups:
            _drop_bases(context, volume)
        has_devices = volume.pool is not None and volume.pool.backups
        if has_devices and not (volume.restoring or may_be_outdated(context.records, volume)):
            _delete_unused(context, context.records.volumes[volume.id])


def _drop_bases(context: PlanningContext, volume: Volume) -> None:
    """Gives up the bases if the pool is out of space: a full read is better than blocked writes.
    Also forgets bases that a rebuild of the records has not found."""
    devices = () if volume.pool is None else volume.pool.backups
    for plan in volume.backups:
        if plan.base and (plan.base not in devices or lasting_snapshot_error(context, volume)):
            put_plan(context, volume.id, msgspec.structs.replace(plan, base=0))
            if plan.base in devices:
                message = (
                    f"volume {volume.name} is short of space, so the base snapshot for target"
                    f" {plan.target} is deleted; the next backup reads all data"
                )
                context.event(Severity.WARNING, "backup-base-deleted", volume.id, message)


def _delete_unused(context: PlanningContext, volume: Volume) -> None:
    """Deletes unused backup snapshots. A device that is still mapped would block the pool's later
    steps, so it is kept until its head has stopped the run."""
    pool, report = volume.pool, pool_report(context, volume)
    assert pool is not None  # noqa: S101 - it has the devices
    used = {plan.base for plan in volume.backups} | set(() if report is None else report.snapshots)
    for task in tasks_of(context, volume.id):
        used.add(task.work.device)
        if task.run is not None and run_status(context, task) is None:
            used.add(task.run.work.base)  # the head is still comparing the two
    for device in set(pool.backups) - used:
        left = tuple(each for each in pool.backups if each != device)
        pool = msgspec.structs.replace(without_device(pool, device), backups=left)
    context.records.update(volume, pool=pool)

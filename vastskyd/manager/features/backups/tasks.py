"""Assigns backup tasks to heads, and follows their runs.

A task is queued, then has a head, and gets a run once that head has its devices. It is queued again
if its volume moves or its head is lost. For each target, a head runs one restore and one other task
at a time. In a repository, restores run beside each other and beside a backup, interrupt a check,
and go before all other tasks. Opening a target is short, and does not wait for other tasks.
"""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.features.backups.bases import is_incremental, legs_mark
from vastskyd.manager.features.backups.groups import (
    effective_plan,
    led_tasks,
)
from vastskyd.manager.features.backups.results import (
    CHECKS,
    fail_task,
    record_result,
    release_source,
)
from vastskyd.manager.features.backups.snapshots import no_base
from vastskyd.manager.features.backups.standbys import with_working_copy
from vastskyd.manager.features.backups.state import (
    RESTORE_STEPS,
    index_plan,
    may_share_repository,
    pending_restore,
    plan_of,
    reads_snapshot,
    repository_of,
    results_of,
    run_status,
    tasks_of,
    unprotected_successor,
    usable_heads,
)
from vastskyd.manager.features.backups.stores import with_last_match
from vastskyd.manager.features.backups.times import lag_s
from vastskyd.manager.rules.attachment.attach import begin_attachment, is_interrupted
from vastskyd.manager.rules.attachment.detached_repair import RepairCheck
from vastskyd.manager.rules.attachment.head_choice import tiebreaker
from vastskyd.manager.state.absences import awaits_storage_host
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.instants import with_followers
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.pools import has_metadata, pool_report
from vastskyd.manager.state.space.pool_growth import lasting_snapshot_error
from vastskyd.model.cluster.backups import (
    BackupRun,
    BackupSource,
    BackupTask,
    Keep,
    Operation,
    Work,
)
from vastskyd.model.cluster.pools import Pool, PoolCondition, StepKind
from vastskyd.model.cluster.records import AttachmentState, Volume, VolumeState
from vastskyd.model.errors import (
    CancelledError,
    ConflictError,
    NoSpaceError,
    UnreachableError,
    VastskyError,
    from_code,
)
from vastskyd.model.ids import NodeId, VolumeId

RUNS_MAX = 5
START_TIMEOUT_S = 600.0
SHUTDOWN_TIMEOUT_S = 120.0

# restic's shared lock suffices for these. The others lock the repository exclusively.
_SHARING = (*RESTORE_STEPS, Operation.BACK_UP)
_LEAVING = (AttachmentState.DETACHING, AttachmentState.UNFENCED)


def follow_backup_tasks(context: PlanningContext) -> None:
    for task in _remaining(context, list(context.records.backup_tasks.values())):
        if not task.outcome:
            _follow(context, task)
    queued = [t for t in context.records.backup_tasks.values() if not (t.head or t.outcome)]
    queued.sort(key=lambda t: (t.work.operation not in RESTORE_STEPS, t.number))
    for task in _remaining(context, queued):
        if blocker(context, task) is None and (heads := free_heads(context, task)):
            _assign(context, task, heads[0])


def _remaining(context: PlanningContext, tasks: list[BackupTask]) -> Iterator[BackupTask]:
    """Skips the tasks that have failed with another one of their group meanwhile."""
    return (task for task in tasks if task.id in context.records.backup_tasks)


def own_volume(context: PlanningContext, task: BackupTask) -> Volume | None:
    """Returns the volume whose devices the task needs."""
    return context.records.volumes.get(task.volume) if _needs_device(task.work) else None


def _needs_device(work: Work) -> bool:
    return work.operation is Operation.RESTORE or reads_snapshot(work)


# --- the queue ----------------------------------------------------------------------------


def _active(context: PlanningContext) -> list[BackupTask]:
    tasks = context.records.backup_tasks.values()
    return [task for task in tasks if task.head and task.work.operation is not Operation.OPEN]


def blocker(context: PlanningContext, task: BackupTask) -> BackupTask | None:
    """Returns a task that needs the same repository first, or reads a snapshot of its volume.
    A main volume is backed up last, so that its backup proves those of its followers."""
    operation = task.work.operation
    if operation is Operation.OPEN:
        return None
    if task.work.followers and (followers := led_tasks(context, task)):
        return followers[0]
    if operation not in _SHARING and (restore := pending_restore(context, task)):
        return restore
    for other in _active(context):
        if reads_snapshot(task.work) and reads_snapshot(other.work) and other.volume == task.volume:
            return other
        can_share = operation in _SHARING and other.work.operation in _SHARING
        if not can_share and may_share_repository(context, task, other):
            return other
    return None


def possible_heads(context: PlanningContext, task: BackupTask) -> list[NodeId]:
    """Returns the heads that could run the task now, if they were idle."""
    volume = own_volume(context, task)
    heads = [task.wanted_head] if task.wanted_head else usable_heads(context, task.work.target)
    if volume is not None:
        on = volume.attachment
        if volume.state is not VolumeState.AVAILABLE or (volume.pool and not has_metadata(volume)):
            return []
        if volume.pool and (volume.id, task.work.device) in _unconfirmed(volume.pool):
            return []
        if task.work.update:  # each run starts with a new working copy
            heads = [] if on or volume.restoring else heads
        elif on is not None:
            heads = [] if on.state in _LEAVING else [on.head]
        elif not volume.restoring and not RepairCheck(context).is_safe_to_attach(volume):
            return []
    statuses = context.node_status
    return [
        head
        for head in heads
        if statuses[head].online
        and statuses[head].fresh
        and (volume is None or statuses[head].can_use(volume, context.records.the_cluster()))
    ]


def _unconfirmed(pool: Pool) -> list[tuple[VolumeId, int]]:
    """Returns the snapshots that are not yet known to be of one instant."""
    return [(each.volume, each.device) for each in pool.group]


def rival_on(context: PlanningContext, task: BackupTask, head: NodeId) -> BackupTask | None:
    """Returns the task that occupies the head's place for the target's restores, or that for its
    other tasks. A slow target must not delay the others."""
    if task.work.operation is Operation.OPEN:
        return None
    is_restore = task.work.operation in RESTORE_STEPS
    rivals = (t for t in _active(context) if (t.work.operation in RESTORE_STEPS) == is_restore)
    return next((t for t in rivals if (t.head, t.work.target) == (head, task.work.target)), None)


def free_heads(context: PlanningContext, task: BackupTask) -> list[NodeId]:
    """Returns the heads that can start the task now, idle ones first and the tiebreaker last."""
    heads = [head for head in possible_heads(context, task) if not rival_on(context, task, head)]
    busy = {other.head for other in _active(context)}
    last = tiebreaker(context)
    return sorted(heads, key=lambda head: (head == last, head in busy))


def _assign(context: PlanningContext, task: BackupTask, head: NodeId) -> None:
    """Reserves the head. detached_repair.py attaches a detached volume there for a backup."""
    context.records.update(task, head=head)
    volume, work = own_volume(context, task), task.work
    if volume is None or work.volume is None:
        return
    size_bytes = work.volume.size_bytes
    if work.compare:  # a backup may have replaced the base while the task was queued
        plan = results_of(context, volume.repository, work.target)
        if not plan.base:
            fail_task(context, task, no_base(volume, work.target))
            return
        work = msgspec.structs.replace(work, device=plan.base)
        size_bytes = plan.size_bytes or volume.size_bytes
        context.records.update(task, head=head, work=work)
    if reads_snapshot(work):
        source = BackupSource(device=work.device, size_bytes=size_bytes, head=head)
        context.records.update(volume, backup_source=source)
    elif volume.attachment is None:
        volume = with_working_copy(volume, size_bytes) if work.update else volume
        begin_attachment(context, volume, head)


# --- runs ---------------------------------------------------------------------------------


def _follow(context: PlanningContext, task: BackupTask) -> None:
    status = run_status(context, task)
    if status is not None and status.total_bytes:
        job = context.records.jobs[task.id]
        context.records.update(job, total_bytes=status.total_bytes)
    if error := _obstacle(context, task):
        fail_task(context, task, error)
    elif task.head is None:
        return
    elif _has_target_moved(context, task):
        _requeue(context, msgspec.structs.replace(task, runs=0))
    elif status is not None and status.ended and not status.error_code:
        if not awaits_hosts(context, task):
            record_result(context, task, status)
    elif task.work.operation in CHECKS and pending_restore(context, task):
        _requeue(context, msgspec.structs.replace(task, runs=0))
    elif _is_interrupted(context, task, task.head):
        _requeue(context, task)
    elif task.run is None:
        _start_run(context, task, task.head)
    elif status is not None and status.error_code == CancelledError.code:
        _await_shutdown(context, task, task.head)
    elif status is not None and status.ended:
        record_result(context, task, status)


def _has_target_moved(context: PlanningContext, task: BackupTask) -> bool:
    """Returns whether the run's result would describe the target's former location."""
    if task.run is None or task.work.operation not in (*CHECKS, Operation.BACK_UP):
        return False
    return task.run.work.access.url != context.records.backup_targets[task.work.target].access.url


def awaits_hosts(context: PlanningContext, task: BackupTask) -> bool:
    """Returns whether a restore should not place its volume yet. Without the hosts that are
    reconnecting, it could lack space, or lose its parity or its thin pool."""
    is_first = task.work.operation is Operation.FIND and not task.work.update
    return is_first and awaits_storage_host(context)


def _await_shutdown(context: PlanningContext, task: BackupTask, head: NodeId) -> None:
    """Fails a task whose unit was stopped, unless that was the beginning of a reboot."""
    waited_s = context.job_waited_s(context.records.jobs[task.id], "shutdown")
    status = context.node_status[head]
    if waited_s >= SHUTDOWN_TIMEOUT_S and status.online and status.fresh:
        fail_task(context, task, ConflictError(f"the job's unit was stopped on {head}"))


def _obstacle(context: PlanningContext, task: BackupTask) -> VastskyError | None:
    """Returns why the task can never complete."""
    operation, volume = task.work.operation, own_volume(context, task)
    is_gone = task.volume not in context.records.volumes
    if is_gone and (task.work.update or _needs_device(task.work)):
        name = context.records.jobs[task.id].about.partition("@")[0]
        return ConflictError(f"volume {name} was deleted")
    if task.failure:
        return from_code(*task.failure)
    on = None if volume is None else volume.user_attachment()
    needed = on.head if on is not None and operation is Operation.RESTORE else task.wanted_head
    if needed is not None and (needed not in context.records.nodes or context.is_gone(needed)):
        return UnreachableError(f"{needed} is unreachable", hint="try again on another head")
    if volume is None or not task.work.device:
        return None
    if volume.pool is None or task.work.device not in volume.pool.backups:
        return ConflictError(
            f"the thin pool for the snapshot of volume {volume.name} could not be created",
            hint="`vastskyctl events` shows why",
        )
    return _lack_of_space(context, task, volume, volume.pool)


def _lack_of_space(
    context: PlanningContext, task: BackupTask, volume: Volume, pool: Pool
) -> NoSpaceError | None:
    """Returns an error if the task's snapshot cannot be created, or keeps writes waiting for space.
    Bases are deleted first, which may free enough."""
    report = pool_report(context, volume)
    if any(step.number == task.work.device for step in pool.steps):
        effect = "cannot get a snapshot"
    elif report is not None and report.condition is PoolCondition.FULL:
        effect = "needs the space of the backup's snapshot"
    else:
        return None
    bases = set(pool.backups) - {each.work.device for each in tasks_of(context, volume.id)}
    if bases or any(step.kind is StepKind.DELETE for step in pool.steps):
        return None
    if (error := lasting_snapshot_error(context, volume)) is None:
        return None
    return NoSpaceError(f"volume {volume.name} {effect}: {error.message}", hint=error.hint)


def _is_interrupted(context: PlanningContext, task: BackupTask, head: NodeId) -> bool:
    """Returns whether the task has lost its head. A run survives an outage of only vastskyd."""
    report, volume = context.node_status[head].report, own_volume(context, task)
    if head not in context.records.nodes:
        return True
    if task.run is not None and report is not None and report.boot_id != task.boot_id:
        return True
    on = None if volume is None else volume.attachment
    if on is None:
        is_leaving = context.records.nodes[head].maintenance is not None and not task.wanted_head
        has_lost_volume = volume is not None and (task.run is not None or is_leaving)
        return context.is_gone(head) or has_lost_volume
    has_moved = task.run is not None and task.run.epoch != on.epoch
    return has_moved or on.head != head or on.state in _LEAVING


def _requeue(context: PlanningContext, task: BackupTask) -> None:
    if task.runs >= RUNS_MAX:
        message = f"it was interrupted {task.runs} times, last on {task.head}"
        fail_task(context, task, UnreachableError(message, hint="`vastskyctl events` shows why"))
        return
    release_source(context, task)
    context.clear_job_timers(task.id)
    context.records.update(task, head=None, run=None)


def _start_run(context: PlanningContext, task: BackupTask, head: NodeId) -> None:
    volume, report, work = own_volume(context, task), context.node_status[head].report, task.work
    if report is None or (volume is not None and not _has_device(context, task, volume)):
        if context.job_waited_s(context.records.jobs[task.id], "start") >= START_TIMEOUT_S:
            status = None if volume is None else volume_status(context, volume)
            detail = f": {status.message}" if status is not None and status.message else ""
            error = UnreachableError(
                f"{head} has not created the volume's devices{detail}",
                hint="`vastskyctl status` shows the cluster's problems",
            )
            fail_task(context, task, error)
        return
    if volume is not None and work.operation is Operation.BACK_UP:
        task, work = _prepare_backup(context, task, volume)
    elif volume is not None and volume.pool is not None and work.update:
        work = msgspec.structs.replace(work, device=volume.pool.backups[-1])  # for its mappings
    elif work.operation is Operation.VERIFY:
        suspect_s = results_of(context, work.repository, work.target).suspect_s
        work = msgspec.structs.replace(work, suspect_s=suspect_s)
    target = context.records.backup_targets.get(work.target)
    if target is not None and work.operation is not Operation.OPEN:
        work = msgspec.structs.replace(work, access=target.access)  # it may have been replaced
    run = BackupRun(
        id=f"{task.id}-{context.new_token(4)}",
        work=work,
        epoch=0 if volume is None else volume.epoch,
    )
    context.records.update(task, run=run, boot_id=report.boot_id, runs=task.runs + 1)


def _prepare_backup(
    context: PlanningContext, task: BackupTask, volume: Volume
) -> tuple[BackupTask, Work]:
    """Selects the base and the retention of a run."""
    plan = results_of(context, volume.repository, task.work.target)
    is_full = task.full or not is_incremental(volume, plan, context.wall_s)
    if not task.runs:  # a later run may only find what this one has stored
        task = msgspec.structs.replace(task, full=is_full, legs=legs_mark(volume.segments))
    work = msgspec.structs.replace(task.work, base=0 if is_full else plan.base)
    if work.keep is not None and not work.follows:
        keep = with_last_match(context, volume, plan.target, _retention(context, task, volume))
        work = msgspec.structs.replace(work, keep=keep)
    index = index_plan(context, volume, plan.target).schedule
    if index is not None and plan.schedule is not None:
        work = msgspec.structs.replace(work, lag_s=lag_s(index, plan.schedule, context.wall_s))
    return task, work


def _retention(context: PlanningContext, task: BackupTask, volume: Volume) -> Keep:
    """Returns the schedule's current retention. Nothing expires while a restore may need it, or
    while it may be the last backup without damage."""
    plan = plan_of(volume, task.work.target)
    repositories = (volume.repository, *task.work.followers)
    results = (results_of(context, each, task.work.target) for each in repositories)
    if plan is None or plan.schedule is None or any(r.damage or r.mismatch for r in results):
        return Keep()
    for member in with_followers(context.records, volume):
        own = effective_plan(context, member, plan.target)
        if unprotected_successor(context, member, own):
            return Keep()
    for other in context.records.backup_tasks.values():
        target, source = repository_of(context, other)
        # Before the backup is found, its name may be any former name of the volume.
        may_need = (other.work.operation is Operation.FIND and not other.work.update) or (
            other.work.operation is Operation.RESTORE and source in repositories
        )
        if may_need and target == plan.target:
            return Keep()
    return plan.schedule.keep


def _has_device(context: PlanningContext, task: BackupTask, volume: Volume) -> bool:
    on, report = volume.attachment, pool_report(context, volume)
    if on is None or on.state is not AttachmentState.ATTACHED or is_interrupted(context, volume):
        return False
    if not context.node_status[on.head].current:
        return False
    if task.work.operation is Operation.RESTORE:
        return True
    return report is not None and task.work.device in report.snapshots

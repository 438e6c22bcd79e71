"""Ends backup tasks, and records their results in the targets, plans and events."""

from collections.abc import Callable
from functools import partial

import msgspec

from vastskyd.manager.features.backups.findings import (
    ERROR_LENGTH_MAX,
    checked_repositories,
    record_catalog,
    record_check,
    record_contents,
)
from vastskyd.manager.features.backups.groups import (
    followers_note,
    group_tasks,
    led_tasks,
)
from vastskyd.manager.features.backups.restores import (
    create_restored_followers,
    create_restored_volume,
)
from vastskyd.manager.features.backups.standby_groups import (
    is_up_to_date,
    join_update,
    match_followers,
)
from vastskyd.manager.features.backups.standbys import (
    queue_update,
    record_attempt,
    refuse_promotion,
    search_again,
    with_origin,
)
from vastskyd.manager.features.backups.state import (
    change_results,
    names_of,
    pending_restore,
    plan_of,
    put_plan,
    results_of,
    run_status,
    start_task,
    update_of,
)
from vastskyd.manager.features.backups.stores import match_store
from vastskyd.manager.features.backups.times import DAY_S, next_time_s
from vastskyd.manager.rules.legs.bad_sectors import lost_hint, lost_note
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.identities import owner_of
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.model.cluster.backups import (
    NAMES_MAX,
    BackupPlan,
    BackupTarget,
    BackupTask,
    Operation,
    Work,
    ambiguous,
)
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import (
    CancelledError,
    ConflictError,
    DamagedError,
    FailedError,
    VastskyError,
    from_code,
)
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.backup_state import FoundBackup, RunStatus
from vastskyd.model.units import format_size

MAINTAIN_EVERY_S = 7 * DAY_S
RETRY_PRUNE_S = DAY_S
CHECK_PARTS = 4
CHECKS = (Operation.VERIFY, Operation.MAINTAIN)


def release_source(context: PlanningContext, task: BackupTask) -> None:
    """Lets the head unmap the task's snapshot, and detach a volume that only the backup needs."""
    volume = context.records.volumes.get(task.volume)
    source = None if volume is None else volume.backup_source
    if volume is not None and source is not None and source.device == task.work.device:
        context.records.update(volume, backup_source=None)


def end_task(context: PlanningContext, task: BackupTask, message: str) -> None:
    release_source(context, task)
    context.records.delete(task)
    context.end_job(context.records.jobs[task.id], message)


def fail_task(context: PlanningContext, task: BackupTask, error: VastskyError) -> None:
    """Fails the jobs of the task's group. Other rules then delete their snapshots, or their
    incomplete volumes."""
    leader, *followers = group_tasks(context, task)
    for each in followers:
        release_source(context, each)
        context.records.delete(each)
        other = from_code(error.code, f"job {task.id} of its group has failed", "")
        context.fail_job(context.records.jobs[each.id], error if each.id == task.id else other)
    if task.leader and not task.failure:
        name = context.records.jobs[task.id].about.partition("@")[0]
        error = from_code(error.code, f"volume {name}: {error.message}", error.hint)
    _fail_leader(context, leader, task, error)


def _fail_leader(
    context: PlanningContext, task: BackupTask, failed: BackupTask, error: VastskyError
) -> None:
    job, work = context.records.jobs[task.id], task.work
    release_source(context, task)
    context.records.delete(task)
    if later := ", ".join(each.name for each in _later_targets(context, task)):
        error = from_code(error.code, f"{error.message}; not verified: {later}", error.hint)
    context.fail_job(job, error)
    volume, plan = context.records.volumes.get(task.volume), _plan(context, task)
    if work.update and volume:  # what looks like damage may be the other cluster's retention
        why = "" if isinstance(error, CancelledError) else error.message[:ERROR_LENGTH_MAX]
        record_attempt(context, volume, why)
        status = run_status(context, task)
        if not (work.operation is Operation.FIND and status and status.error_code):
            refuse_promotion(context, task, error)
    elif isinstance(error, CancelledError):
        if plan is not None and work.keep is not None:
            put_plan(context, task.volume, _with_next_time(context, plan))
    elif work.operation is Operation.BACK_UP:
        if volume is not None:
            record_failure(context, volume, work.target, error, _cause(context, failed, volume))
    elif isinstance(error, DamagedError) and work.operation is not Operation.OPEN:
        if work.operation is Operation.RESTORE:
            source = failed.work.selector.partition("@")[0]
            change_results(context, source, work.target, damage=error.message[:ERROR_LENGTH_MAX])
        message = f"{job.about} on target {work.target}: {error.message}"
        context.event(Severity.ERROR, "backup-damaged", job.subject, message)
    elif work.operation is Operation.MAINTAIN:
        _record_pruning(context, task, "prune_error", error.message)


def _record_pruning(context: PlanningContext, task: BackupTask, member: str, why: str) -> None:
    """Stores one of the plan's errors of pruning, or clears it. A repeated one writes no event."""
    plan, why = _plan(context, task), why[:ERROR_LENGTH_MAX]
    if plan is None or why == getattr(plan, member):
        return
    _change_plan(context, task, **{member: why})
    if why:
        name = context.records.volumes[task.volume].name
        message = f"the backups of volume {name} on {plan.target} were not pruned: {why}"
        context.event(Severity.WARNING, "backup-prune-failed", task.volume, message)


def _cause(context: PlanningContext, task: BackupTask, volume: Volume) -> str:
    """Identifies a failure that other volumes may share: an error of the run on its target."""
    status = run_status(context, task)
    if status is None or not status.error_code or volume.lost_ranges:
        return ""
    return f"{task.work.target}/{status.error_code}"


def record_failure(
    context: PlanningContext, volume: Volume, target: str, error: VastskyError, cause: str = ""
) -> None:
    """Stores why a backup has failed. Retries that fail for the same reason write no event."""
    plan = results_of(context, volume.repository, target)
    why = "; ".join(filter(None, (error.message, error.hint)))[:ERROR_LENGTH_MAX]
    failed = msgspec.structs.replace(
        plan, failures=plan.failures + 1, failed_s=context.wall_s, error=why, cause=cause
    )
    put_plan(context, volume.id, failed)
    if why != plan.error:
        message = f"the backup of volume {volume.name} to {target} failed: {why}"
        context.event(Severity.ERROR, "backup-failed", volume.id, message, cause)


def record_result(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    volume = context.records.volumes.get(task.volume)
    if volume and status.error_code and task.work.operation is Operation.BACK_UP:
        if (seen := volume_status(context, volume)) and seen.lost is None:
            return  # its head is locating the lost blocks
        if volume.lost_ranges:
            message = f"{status.message}; {lost_note(volume)}"
            hint = status.hint or lost_hint(context, volume)
            status = msgspec.structs.replace(status, message=message, hint=hint)
    try:
        if task.work.operation in CHECKS and (lost := record_check(context, task, status)):
            raise DamagedError(lost, hint="create a backup, and verify again")
        if status.error_code:
            raise from_code(status.error_code, f"on {task.head}: {status.message}", status.hint)
        _RESULTS[task.work.operation](context, task, status)
    except VastskyError as error:
        fail_task(context, task, error)


def _plan(context: PlanningContext, task: BackupTask) -> BackupPlan | None:
    volume = context.records.volumes.get(task.volume)
    return None if volume is None else plan_of(volume, task.work.target)


def _with_next_time(context: PlanningContext, plan: BackupPlan) -> BackupPlan:
    if plan.schedule is None:
        return plan
    due_s = next_time_s(plan.schedule, context.wall_s)
    return msgspec.structs.replace(
        plan, schedule=msgspec.structs.replace(plan.schedule, due_s=due_s)
    )


def _the_backup(status: RunStatus) -> FoundBackup:
    if len(status.backups) != 1:
        raise FailedError("the head has not reported which backup it worked on")
    return status.backups[0]


def _opened(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    assert task.head is not None  # noqa: S101 - it has reported
    work, before = task.work, context.records.backup_targets.get(task.work.target)
    target = before or BackupTarget(
        name=work.target, access=work.access, head=task.head, created_s=context.wall_s
    )
    context.records.update(target, access=work.access, head=task.head)
    record_catalog(context, work.target, status, has_moved=target.access.url != work.access.url)
    message = (
        f"backup target {work.target} {'added' if before is None else 'changed'}: {status.message}"
        f" at {work.access.url}"
    )
    context.event(Severity.INFO, "backup-target-added", context.records.the_cluster().id, message)
    if work.access.url.startswith("/"):
        message += f" on {task.head}"
    end_task(context, task, message)


def _backed_up(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    work, backup = task.work, _the_backup(status)
    plan = results_of(context, work.repository, work.target)
    former = (name for name in names_of(plan) if name != backup.volume)
    is_maintenance_due = _is_maintenance_due(context, plan, work)
    plan = msgspec.structs.replace(
        plan if work.keep is None else _with_next_time(context, plan),
        base=work.device,
        names=(*former, backup.volume)[-NAMES_MAX:],
        size_bytes=backup.size_bytes,
        legs=task.legs,
        full_s=context.wall_s if task.full else plan.full_s,
        last_backup=backup.name,
        last_success_s=work.made_s,
        suspect_s=max(plan.suspect_s, work.suspect_s),
        added_bytes=backup.added_bytes,
        failures=0,
        failed_s=0.0,
        error="",
        cause="",
        maintained_s=context.wall_s if is_maintenance_due else plan.maintained_s or context.wall_s,
    )
    put_plan(context, task.volume, plan)
    for each in status.followers:
        _forget_backup(context, work.target, each.backup)
    message = _backup_result(context, work, backup)
    context.event(Severity.INFO, "backup-created", task.volume, message)
    if work.keep is not None and not pending_restore(context, task):  # its lock prevents removal
        _record_pruning(context, task, "retention_error", status.message)
    if status.message:
        message += f"; old backups of {backup.volume} stay on {work.target}: {status.message}"
    end_task(context, task, "; ".join(filter(None, (message, task.note))))
    match_store(context, context.records.volumes[task.volume], work.target)
    if is_maintenance_due:
        maintenance = Work(
            operation=Operation.MAINTAIN,
            target=work.target,
            access=work.access,
            selector=work.repository,
            part=plan.checks % CHECK_PARTS + 1,
            parts=CHECK_PARTS,
        )
        start_task(context, maintenance, backup.volume, task.volume)


def _backup_result(context: PlanningContext, work: Work, backup: FoundBackup) -> str:
    plans = [results_of(context, each, work.target) for each in work.followers]
    followers = followers_note([plan.last_backup.partition("@")[0] for plan in plans])
    added = format_size(backup.added_bytes + sum(plan.added_bytes for plan in plans))
    return f"backup {backup.name} is on {work.target}{followers}; {added} added"


def _is_maintenance_due(context: PlanningContext, plan: BackupPlan, work: Work) -> bool:
    """Returns whether to prune. A failure is retried after a day, or after a manual backup."""
    if plan.prune_error and work.keep is None:
        return True
    every_s = RETRY_PRUNE_S if plan.prune_error else MAINTAIN_EVERY_S
    return bool(plan.maintained_s) and not 0 <= context.wall_s - plan.maintained_s < every_s


def _found(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    backup, target = _the_backup(status), task.work.target
    if not names_of(results_of(context, backup.volume_id, target)):
        change_results(context, backup.volume_id, target, names=(backup.volume,))
    if task.work.update:
        _found_update(context, task, backup, status)
    elif foreign := [each for each in status.rivals if not owner_of(context.records, each)]:
        raise ambiguous(task.work.name, [f"{backup.volume_id} (this cluster's)", *foreign])
    else:
        task = msgspec.structs.replace(task, note=status.message)
        create_restored_volume(context, task, backup, status.volume)
        create_restored_followers(context, task, backup, status.followers)


def _found_update(
    context: PlanningContext, task: BackupTask, backup: FoundBackup, status: RunStatus
) -> None:
    """Applies the original's last backup even if the update then fails because of a successor."""
    volume, successors = context.records.volumes[task.volume], status.rivals
    skipped = status.message
    if skipped and volume.origin and backup.made_s < volume.origin.made_s:
        raise ConflictError(  # it may be the last complete copy of that time
            f"it keeps backup {volume.origin.backup} until the group has a new one, because"
            f" {skipped}"
        )
    followers = match_followers(context, volume, [each.backup for each in status.followers])
    if backup.id != task.work.applied or not is_up_to_date(context, volume, followers):
        again = task.again or bool(successors)
        queue_update(context, msgspec.structs.replace(task, again=again, note=skipped), backup)
        for follower, its_backup in followers:
            if own := update_of(context, follower.id):
                context.records.put(with_origin(follower, follows=volume.id))
                fail_task(context, own, CancelledError(f"it now follows {volume.name}"))
            join_update(context, task, follower.id, its_backup)
    elif task.again:
        search_again(context, task)
    elif successors:
        raise ConflictError(
            f"since backup {backup.name}, volume {successors[-1]} has taken its original's name",
            hint=f"to follow that one: `vastskyctl backup restore {successors[-1]} NEW --standby`",
        )
    else:
        record_attempt(context, volume)
        which = (
            f"backup {backup.name}; {skipped}" if skipped else f"the latest backup, {backup.name}"
        )
        end_task(context, task, f"volume {volume.name} equals {which}")


def _suspicion(context: PlanningContext, target: str, backups: tuple[FoundBackup, ...]) -> str:
    """Returns a remark about those backups that may have been read from a corrupt leg."""
    names = [
        b.name for b in backups if b.made_s < results_of(context, b.volume_id, target).suspect_s
    ]
    why = "a scrub or comparison has found differences since"
    return f"; {', '.join(names)} on {target} may have wrong data: {why}" if names else ""


def _restored(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    """Records the outcome. The job ends when the volume is detached (restores.py)."""
    backup, volume = _the_backup(status), context.records.volumes[task.volume]
    context.records.put(volume := msgspec.structs.replace(volume, restored_s=backup.made_s))
    followers = followers_note([context.records.jobs[t.id].about for t in led_tasks(context, task)])
    outcome = f"restored from backup {backup.name} on {task.work.target}{followers}"
    original = owner_of(context.records, backup.volume_id)
    if task.origin or task.work.update:
        volume = with_origin(volume, backup=backup.name, backup_id=backup.id, made_s=backup.made_s)
        volume = with_origin(volume, main_id=backup.follows, follower_count=len(backup.followers))
        task = msgspec.structs.replace(task, origin=volume.origin)
        copied = format_size(status.done_bytes)
        outcome = f"a standby of backup {backup.name}{followers}; {copied} copied"
    elif original and not task.leader and any(plan.schedule for plan in original.backups):
        outcome += f"; it does not inherit the backup schedule of {original.name} without"
        outcome += f" `vastskyctl volume replace {original.name} {volume.name}`"
    note = (task.note and f"; {task.note}") + _suspicion(context, task.work.target, status.backups)
    context.records.update(task, head=None, run=None, outcome=outcome + note, note=note)


def _change_plan(context: PlanningContext, task: BackupTask, **members: object) -> None:
    if (plan := _plan(context, task)) is not None:
        put_plan(context, task.volume, msgspec.structs.replace(plan, **members))


def _later_targets(context: PlanningContext, task: BackupTask) -> list[BackupTarget]:
    targets = context.records.backup_targets
    return [targets[each] for each in task.targets if each > task.work.target and each in targets]


def _verified(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    note = task.note
    if task.work.compare:
        note += f"; {status.compared} on {task.work.target} matches its snapshot"
    note += _suspicion(context, task.work.target, status.backups)
    for target in _later_targets(context, task)[:1]:
        release_source(context, task)
        context.clear_job_timers(task.id)
        work = msgspec.structs.replace(
            task.work, target=target.name, access=target.access, device=0
        )
        context.records.update(task, work=work, head=None, run=None, runs=0, note=note)
        return
    about, targets = context.records.jobs[task.id].about, task.targets or (task.work.target,)
    where = ", ".join(each for each in targets if each in context.records.backup_targets)
    end_task(context, task, f"the backups of {about} on {where} are intact{note}")


def _repaired(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    for found in checked_repositories(task, status):
        cleared = {} if status.message else {"damage": ""}
        change_results(context, found.volume_id, task.work.target, base=0, **cleared)
    about = context.records.jobs[task.id].about
    if not status.message:
        end_task(context, task, f"the backups of {about} on {task.work.target} are intact now")
        return
    message = (
        f"damaged data is removed from {task.work.target}, and {status.message}; create a backup,"
        " which stores it again if the volume still has it, then verify, and delete what stays"
        " damaged"
    )
    end_task(context, task, message)


def _forget_backup(context: PlanningContext, target: str, backup: FoundBackup) -> None:
    plan = results_of(context, backup.volume_id, target)
    change = partial(change_results, context, backup.volume_id, target)
    if plan.mismatched == backup.name:
        change(mismatch="", mismatched="")
    if plan.last_backup == backup.name:
        change(base=0, last_backup="", last_success_s=0.0, added_bytes=0)


def _deleted(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    backup, followers = _the_backup(status), [each.backup for each in status.followers]
    volume = owner_of(context.records, backup.volume_id)
    owner = msgspec.structs.replace(task, volume=volume.id if volume else VolumeId(""))
    for each in (backup, *followers):
        _forget_backup(context, task.work.target, each)
    for found in status.repositories or ():
        record_contents(context, task.work.target, found)
    message = f"backup {backup.name} is deleted from {task.work.target}"
    message += followers_note([each.volume for each in followers])
    if backup.followers and task.work.alone:
        message += "; the backups of its followers remain"
        message += " until they expire" if backup.scheduled else ""
    elif backup.follows:
        message += "; its group can no longer be restored to that time"
    context.event(Severity.INFO, "backup-deleted", backup.volume_id, message)
    _record_pruning(context, owner, "prune_error", status.message)
    if status.message:
        message += f"; its space is not freed yet: {status.message}"
    end_task(context, task, message)


def _maintained(context: PlanningContext, task: BackupTask, status: RunStatus) -> None:
    work, plan = task.work, _plan(context, task)
    _change_plan(context, task, checks=0 if plan is None else plan.checks + 1)
    if status.message:
        fail_task(context, task, FailedError(f"on {task.head}: {status.message}"))
        return
    _record_pruning(context, task, "prune_error", "")
    about = context.records.jobs[task.id].about
    message = f"the backups of {about} on {work.target} are pruned"
    end_task(context, task, f"{message}; part {work.part} of {work.parts} of their data is intact")


_RESULTS: dict[Operation, Callable[[PlanningContext, BackupTask, RunStatus], None]] = {
    Operation.OPEN: _opened,
    Operation.BACK_UP: _backed_up,
    Operation.FIND: _found,
    Operation.RESTORE: _restored,
    Operation.VERIFY: _verified,
    Operation.REPAIR: _repaired,
    Operation.DELETE: _deleted,
    Operation.MAINTAIN: _maintained,
}

"""Builds the views and the problems of backup targets and of the volumes' backups."""

from collections.abc import Iterator

from vastskyd.manager.state.backup_times import is_late, next_attempt_s
from vastskyd.manager.state.backups import backup_in_progress, plan_of, volumes_with_plans
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.paging import page
from vastskyd.model.api.requests import ListBackupTargets
from vastskyd.model.api.views import (
    BackupStatus,
    BackupTargetList,
    BackupTargetView,
    Problem,
    SubjectType,
)
from vastskyd.model.cluster.backups import BackupPlan, BackupSchedule, BackupTarget
from vastskyd.model.cluster.records import Severity, Volume
from vastskyd.model.times import format_duration, shown_time

_NAMES_MAX = 100
_NO_SCHEDULE = BackupSchedule(every_s=0.0, first_s=0.0, due_s=0.0)


def list_targets(context: PlanningContext, request: ListBackupTargets) -> BackupTargetList:
    targets, more = page(context.records.backup_targets.values(), lambda t: t.name, request)
    volumes = list(volumes_with_plans(context))
    return BackupTargetList(targets=tuple(_target_view(t, volumes) for t in targets), next=more)


def _target_view(target: BackupTarget, volumes: list[Volume]) -> BackupTargetView:
    names = sorted(volume.name for volume in volumes if plan_of(volume, target.name))
    return BackupTargetView(
        name=target.name,
        url=target.access.url,
        head=target.head,
        created_s=target.created_s,
        volume_count=len(names),
        volumes=tuple(names[:_NAMES_MAX]),
    )


def backup_statuses(context: PlanningContext, volume: Volume) -> tuple[BackupStatus, ...]:
    return tuple(_status(context, volume, plan) for plan in volume.backups)


def _status(context: PlanningContext, volume: Volume, plan: BackupPlan) -> BackupStatus:
    schedule = plan.schedule or _NO_SCHEDULE
    task = backup_in_progress(context, volume.id, plan.target)
    return BackupStatus(
        target=plan.target,
        every_s=schedule.every_s,
        at=schedule.at,
        time_zone=schedule.time_zone,
        keep_last=schedule.keep.last,
        keep_hourly=schedule.keep.hourly,
        keep_daily=schedule.keep.daily,
        keep_weekly=schedule.keep.weekly,
        keep_monthly=schedule.keep.monthly,
        keep_yearly=schedule.keep.yearly,
        next_s=next_attempt_s(plan, context.wall_s),
        late=is_late(plan, context.wall_s),
        job="" if task is None else task.id,
        last_backup=plan.last_backup,
        last_success_s=plan.last_success_s,
        added_bytes=plan.added_bytes,
        incremental=bool(plan.base),
        failures=plan.failures,
        failed_s=plan.failed_s,
        error=plan.error,
        verified_s=plan.verified_s,
        damage=plan.damage,
        prune_error=plan.retention_error or plan.prune_error,
    )


def backup_problems(context: PlanningContext) -> Iterator[Problem]:
    """Yields the backups that are damaged, have failed or are late. Their volumes may be at
    rest."""
    for volume in volumes_with_plans(context):
        for plan in volume.backups:
            yield from _problems(context, volume, plan)


def _problems(context: PlanningContext, volume: Volume, plan: BackupPlan) -> Iterator[Problem]:
    def problem(kind: str, message: str, hint: str) -> Problem:
        return Problem(
            kind=kind,
            severity=Severity.WARNING,
            subject_type=SubjectType.VOLUME,
            subject=volume.id,
            about=volume.name,
            message=message,
            hint=hint,
        )

    what = f"volume {volume.name} to {plan.target}"
    if plan.damage:
        hint = f"repair them: `vastskyctl backup verify {volume.name} --repair`"
        message = f"the backups of volume {volume.name} on {plan.target} are damaged"
        yield problem("backup-damaged", f"{message}: {plan.damage}", hint)
    if why := plan.retention_error or plan.prune_error:
        hint = f"try again: `vastskyctl backup create {volume.name} --to {plan.target}`"
        if plan.retention_error:
            hint = "check the target; the next scheduled backup tries again"
        message = f"the backups of volume {volume.name} on {plan.target} were not pruned"
        yield problem("backup-prune-failed", f"{message}: {why}", hint)
    if plan.failures:
        hint = f"try again: `vastskyctl backup create {volume.name} --to {plan.target}`"
        if plan.schedule is not None:
            hint = f"the next attempt is due at {shown_time(next_attempt_s(plan, context.wall_s))}"
        yield problem("backup-failed", f"the last backup of {what} failed: {plan.error}", hint)
    elif plan.schedule is not None and is_late(plan, context.wall_s):
        late = format_duration(context.wall_s - plan.schedule.due_s)
        hint = "`vastskyctl job list --running` shows the backups that are running or queued"
        yield problem("backup-late", f"the backup of {what} is {late} late", hint)

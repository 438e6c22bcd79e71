"""Builds the views and the problems of backup targets and of the volumes' backups."""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.features.backups.bases import full_every_s, is_incremental
from vastskyd.manager.features.backups.groups import (
    effective_plan,
    main_plan,
    standby_followers,
    standby_main,
)
from vastskyd.manager.features.backups.guards import interrupted
from vastskyd.manager.features.backups.state import (
    all_results,
    backup_in_progress,
    names_of,
    origins,
    plan_of,
    unprotected_successor,
    volumes_with_plans,
)
from vastskyd.manager.features.backups.stores import mismatches
from vastskyd.manager.features.backups.times import is_late, is_outdated, next_attempt_s
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.combinations import main_name
from vastskyd.manager.state.groups.members import main_of
from vastskyd.manager.state.identities import owner_of
from vastskyd.manager.state.time_zones import weekday_of
from vastskyd.model.api.paging import page
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.requests import ListBackupTargets
from vastskyd.model.api.views import (
    BackupStatus,
    BackupTargetList,
    BackupTargetView,
    OriginView,
    Problem,
    RetainedBackupsView,
    SubjectType,
    VolumeView,
)
from vastskyd.model.cluster.backups import (
    BackupPlan,
    BackupSchedule,
    BackupTarget,
    Origin,
    lost_head_note,
)
from vastskyd.model.cluster.records import Volume, VolumeState
from vastskyd.model.ids import VolumeId
from vastskyd.model.times import format_duration, shown_time

_Finding = tuple[ProblemKind, str, str]  # the kind, message and hint of a problem
_NAMES_MAX = 100
_NO_SCHEDULE = BackupSchedule(every_s=0.0, first_s=0.0, due_s=0.0)


def list_targets(context: PlanningContext, request: ListBackupTargets) -> BackupTargetList:
    known = context.records.backup_targets.values()
    targets, more = page(known, lambda t: t.name, request, lambda t: len(t.retained))
    volumes = list(volumes_with_plans(context))
    return BackupTargetList(
        targets=tuple(_target_view(context, t, volumes) for t in targets), next=more
    )


def _target_view(
    context: PlanningContext, target: BackupTarget, volumes: list[Volume]
) -> BackupTargetView:
    names = sorted(volume.name for volume in volumes if plan_of(volume, target.name))
    return BackupTargetView(
        name=target.name,
        url=target.access.url,
        head=target.head if target.head in context.records.nodes else "",
        created_s=target.created_s,
        volume_count=len(names),
        volumes=tuple(names[:_NAMES_MAX]),
        retained=tuple(retained_backups(context, target)),
    )


def retained_backups(
    context: PlanningContext, target: BackupTarget
) -> Iterator[RetainedBackupsView]:
    for each in target.retained:
        yield RetainedBackupsView(
            target=target.name,
            volume=_name(context, each.volume, each.results),
            volume_id=each.volume,
            last_backup=each.results.last_backup,
            last_success_s=each.results.last_success_s,
            verified_s=each.results.verified_s,
            damage=each.results.damage or each.results.mismatch,
        )


def _name(context: PlanningContext, volume_id: VolumeId, plan: BackupPlan) -> str:
    volume = owner_of(context.records, volume_id)
    return names_of(plan)[-1] if volume is None else volume.name


def backup_notes(context: PlanningContext) -> Iterator[str]:
    if standbys := [(each.made_s, v.name) for v, each in origins(context) if each.backup]:
        made_s, name = min(standbys)
        rank = f", the oldest of {len(standbys)}" if standbys[1:] else ""
        yield _age(context, name, made_s) + rank
    for target in context.records.backup_targets.values():
        if target.access.url.startswith("/") and target.head not in context.records.nodes:
            yield lost_head_note(target.name, target.access.url)
    plans = ((volume, plan) for volume in volumes_with_plans(context) for plan in volume.backups)
    if names := sorted({v.name for v, plan in plans if plan.last_success_s < plan.suspect_s}):
        others = f" and {len(names) - 1} more" if names[1:] else ""
        yield (
            f"the latest backup of volume {names[0]}{others} may have been read from a corrupt"
            f" replica; create another: `vastskyctl backup create {names[0]}`"
        )


def _age(context: PlanningContext, name: str, made_s: float) -> str:
    age = format_duration(max(0, context.wall_s - made_s))
    return f"the data of standby volume {name} is {age} old"


def with_backups(context: PlanningContext, volume: Volume, view: VolumeView) -> VolumeView:
    if origin := volume.origin:
        members = msgspec.structs.asdict(origin) | {"late": is_outdated(origin, context.wall_s)}
        view = msgspec.structs.replace(view, origin=msgspec.convert(members, OriginView))
        main, followers = standby_main(context, volume), standby_followers(context, volume)
        view = msgspec.structs.replace(
            view, follows=main.name if main else "", followers=tuple(v.name for v in followers)
        )
    if not origin.backup if origin else volume.restoring:
        note = (origin.error if origin else "") or "it is being restored from a backup"
        message = "; ".join(filter(None, (view.message, note)))
        view = msgspec.structs.replace(view, state=VolumeState.CREATING, message=message)
    return msgspec.structs.replace(
        view, identity=volume.repository, backups=backup_statuses(context, volume)
    )


def backup_statuses(context: PlanningContext, volume: Volume) -> tuple[BackupStatus, ...]:
    """A follower has no plan for a target of its main volume's schedule until its first backup."""
    main = main_of(context.records, volume)
    scheduled = (each.target for each in main.backups if each.schedule) if main else ()
    awaited = [BackupPlan(target=each) for each in scheduled if not plan_of(volume, each)]
    return tuple(_status(context, volume, plan) for plan in (*volume.backups, *awaited))


def _status(context: PlanningContext, volume: Volume, plan: BackupPlan) -> BackupStatus:
    scheduled = main_plan(context, volume, plan.target) or plan
    schedule = scheduled.schedule or _NO_SCHEDULE
    task = backup_in_progress(context, volume.id, plan.target)
    return BackupStatus(
        target=plan.target,
        every_s=schedule.every_s,
        at=schedule.at,
        weekday=weekday_of(schedule),
        time_zone=schedule.time_zone,
        **{f"keep_{name}": n for name, n in msgspec.structs.asdict(schedule.keep).items()},
        next_s=next_attempt_s(scheduled, context.wall_s),
        late=is_late(scheduled, context.wall_s),
        job="" if task is None else task.id,
        last_backup=plan.last_backup,
        last_success_s=plan.last_success_s,
        added_bytes=plan.added_bytes,
        incremental=is_incremental(volume, plan, context.wall_s),
        full_every_s=full_every_s(plan),
        last_full_s=plan.full_s,
        failures=plan.failures,
        failed_s=plan.failed_s,
        error=plan.error,
        verified_s=plan.verified_s,
        damage=plan.damage or plan.mismatch,
        prune_error=plan.retention_error or plan.prune_error,
    )


def backup_problems(context: PlanningContext) -> Iterator[Problem]:
    """Yields the backups that are damaged, have failed or are late. Their volumes may be at
    rest."""
    for volume_id, plan in all_results(context):
        volume, name = owner_of(context.records, volume_id), _name(context, volume_id, plan)
        for kind, message, hint in (
            *_damage(name, volume_id, plan),
            *(_problems(context, volume, plan) if volume else ()),
        ):
            cause = plan.cause if kind is ProblemKind.BACKUP_FAILED else ""
            yield _problem(volume, kind, message, hint, cause)
    for volume, origin in origins(context):
        yield from (_problem(volume, *each) for each in _origin_problems(context, volume, origin))


def _origin_problems(
    context: PlanningContext, volume: Volume, origin: Origin
) -> Iterator[_Finding]:
    main = standby_main(context, volume) or volume
    update = f"`vastskyctl backup update {main.name}{'' if origin.every_s else ' --every 5m'}`"
    if origin.error and not origin.backup:
        error = interrupted(main)
        yield ProblemKind.RESTORE_INTERRUPTED, error.message, error.hint
    elif origin.error:
        message = f"standby volume {volume.name} was not updated: {origin.error}"
        yield ProblemKind.STANDBY_FAILED, message, f"to update it: {update}"
    if is_outdated(origin, context.wall_s) and not standby_main(context, volume):
        hint = f"check that its original is still backed up to {origin.target}; then {update}"
        yield ProblemKind.STANDBY_LATE, _age(context, volume.name, origin.made_s), hint


def _problem(
    volume: Volume | None, kind: ProblemKind, message: str, hint: str, cause: str = ""
) -> Problem:
    problem = Problem.of(kind, message, hint, cause=cause)
    if volume is None:
        return problem
    return problem.concerning(SubjectType.VOLUME, volume.id, volume.name)


def _damage(name: str, volume_id: VolumeId, plan: BackupPlan) -> Iterator[_Finding]:
    message = f"the backups of volume {name} on {plan.target} are damaged"
    if plan.damage:
        hint = f"repair them: `vastskyctl backup verify {name} --from {plan.target} --repair`"
        yield ProblemKind.BACKUP_DAMAGED, f"{message}: {plan.damage}", hint
    elif plan.mismatch:
        backup = f"{volume_id}@{plan.mismatched.partition('@')[2]} --from {plan.target}"
        hint = f"create a backup, and delete this one: `vastskyctl backup delete {backup}`"
        yield ProblemKind.BACKUP_DAMAGED, f"{message}: {plan.mismatch}", hint


def _problems(context: PlanningContext, volume: Volume, plan: BackupPlan) -> Iterator[_Finding]:
    what, owner = f"volume {volume.name} to {plan.target}", volume.name
    scheduled = plan
    if main_plan(context, volume, plan.target):
        scheduled = effective_plan(context, volume, plan.target)
        plan = msgspec.structs.replace(plan, schedule=None)
        owner = main_name(context.records, volume)
    if successor := unprotected_successor(context, volume, scheduled):
        message = (
            f"volume {successor.name} has no backup: the schedule for {plan.target} belongs to its"
            f" predecessor, now named {volume.name}, and deletes no backups meanwhile"
        )
        hint = f"back up {successor.name}; or turn off the schedule of {owner}, or set it again"
        yield ProblemKind.BACKUP_VOLUME_REPLACED, message, hint
    if why := plan.retention_error or plan.prune_error:
        hint = f"try again: `vastskyctl backup create {volume.name} --to {plan.target}`"
        if plan.retention_error:
            hint = "check the target; the next scheduled backup tries again"
        message = f"the backups of volume {volume.name} on {plan.target} were not pruned"
        yield ProblemKind.BACKUP_PRUNE_FAILED, f"{message}: {why}", hint
    for message, hint in mismatches(context, volume, plan.target):
        yield ProblemKind.BACKUP_LATE, message, hint
    if plan.failures:
        hint = f"try again: `vastskyctl backup create {volume.name} --to {plan.target}`"
        if plan.schedule is not None:
            hint = f"the next attempt is due at {shown_time(next_attempt_s(plan, context.wall_s))}"
        yield ProblemKind.BACKUP_FAILED, f"the last backup of {what} failed: {plan.error}", hint
    elif plan.schedule is not None and is_late(plan, context.wall_s):
        late = format_duration(context.wall_s - plan.schedule.due_s)
        hint = "`vastskyctl job list --running` shows the backups that are running or queued"
        yield ProblemKind.BACKUP_LATE, f"the backup of {what} is {late} late", hint

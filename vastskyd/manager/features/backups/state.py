"""Looks up and records backup plans and tasks."""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.features.objects.state import store_of
from vastskyd.manager.rules.attachment.detached_repair import ready_heads
from vastskyd.manager.rules.attachment.head_choice import tiebreaker
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.identities import owner_of
from vastskyd.model.cluster.backups import (
    REPOSITORIES_MAX,
    BackupPlan,
    BackupTarget,
    BackupTask,
    Operation,
    Origin,
    RetainedBackups,
    Work,
)
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import InvalidError, NotFoundError
from vastskyd.model.ids import NodeId, VolumeId, is_volume_id
from vastskyd.model.state.backup_state import RunStatus

JOB_KINDS = {
    Operation.OPEN: JobKind.TARGET,
    Operation.BACK_UP: JobKind.BACKUP,
    Operation.FIND: JobKind.RESTORE,
    Operation.VERIFY: JobKind.VERIFY,
    Operation.REPAIR: JobKind.VERIFY,
    Operation.DELETE: JobKind.PRUNE,
    Operation.MAINTAIN: JobKind.PRUNE,
}
RESTORE_STEPS = (Operation.FIND, Operation.RESTORE)
_RETAINED_TEXT_MAX = 300


def plan_of(volume: Volume, target: str) -> BackupPlan | None:
    return next((plan for plan in volume.backups if plan.target == target), None)


def put_plan(context: PlanningContext, volume_id: VolumeId, plan: BackupPlan) -> None:
    """Stores the plan in its volume. An empty plan is removed."""
    volume = context.records.volumes[volume_id]
    plans = [each for each in volume.backups if each.target != plan.target]
    if plan != BackupPlan(target=plan.target):
        plans = sorted((*plans, plan), key=lambda each: each.target)
        retain(context, volume.repository, BackupPlan(target=plan.target))
    context.records.update(volume, backups=tuple(plans))


def names_of(plan: BackupPlan) -> tuple[str, ...]:
    """Returns the volume's names in its backups. Release 0.4.0 recorded only the last one."""
    return plan.names or tuple(filter(None, [plan.last_backup.partition("@")[0]]))


def retain(context: PlanningContext, volume: VolumeId, plan: BackupPlan) -> None:
    """Records in the target what a former plan says about existing backups. Beyond the limit, the
    oldest undamaged ones are forgotten."""
    if (target := context.records.backup_targets.get(plan.target)) is None:
        return
    retained = [each for each in target.retained if each.volume != volume]
    if names := names_of(plan):
        results = BackupPlan(
            target=plan.target, names=names, last_backup=plan.last_backup,
            last_success_s=plan.last_success_s, verified_s=plan.verified_s,
            damage=plan.damage[:_RETAINED_TEXT_MAX], mismatch=plan.mismatch,
            mismatched=plan.mismatched, suspect_s=plan.suspect_s,
        )  # fmt: skip
        retained.append(RetainedBackups(volume=volume, results=results))
    if len(retained) > REPOSITORIES_MAX:
        retained.remove(min(retained, key=lambda each: bool(each.results.damage)))
    context.records.update(target, retained=tuple(retained))


def retain_plans(context: PlanningContext, volume: Volume) -> None:
    for plan in volume.backups:
        retain(context, volume.repository, plan)


def results_of(context: PlanningContext, repository: str, target: str) -> BackupPlan:
    """Returns the plan of the repository's volume, or the results that the target retains, or an
    empty plan."""
    volume = owner_of(context.records, repository)
    if volume is not None and (plan := plan_of(volume, target)) is not None:
        return plan
    known = context.records.backup_targets.get(target)
    found = (e.results for e in (known.retained if known else ()) if e.volume == repository)
    return next(found, BackupPlan(target=target))


def selected_volume(context: PlanningContext, selector: str) -> Volume | None:
    """Returns the cluster's volume that VOLUME[@TIME] names, by its identity, id or name."""
    text = selector.partition("@")[0]
    return owner_of(context.records, text) or context.records.find_volume(text)


def index_plan(context: PlanningContext, volume: Volume, target: str) -> BackupPlan:
    """Returns the plan of an object store's index if the volume is one of its sets."""
    store = store_of(context.records, volume)
    plan = plan_of(store.index, target) if store and store.id != volume.id else None
    return plan or BackupPlan(target=target)


def change_results(
    context: PlanningContext, repository: str, target: str, **members: object
) -> None:
    results = msgspec.structs.replace(results_of(context, repository, target), **members)
    volume = owner_of(context.records, repository)
    if volume is not None and plan_of(volume, target) is not None:
        put_plan(context, volume.id, results)
    else:
        retain(context, VolumeId(repository), results)


def all_results(context: PlanningContext) -> Iterator[tuple[VolumeId, BackupPlan]]:
    for volume in volumes_with_plans(context):
        yield from ((volume.repository, plan) for plan in volume.backups)
    for target in context.records.backup_targets.values():
        yield from ((each.volume, each.results) for each in target.retained)


def namesakes(context: PlanningContext, volume: Volume, plan: BackupPlan) -> list[Volume]:
    """Returns the other volumes that now have a name under which this one was backed up."""
    found = map(context.records.volume_named, names_of(plan))
    return [each for each in found if each is not None and each.id != volume.id]


def unprotected_successor(
    context: PlanningContext, volume: Volume, plan: BackupPlan
) -> Volume | None:
    """Returns a volume without backups that has taken this one's name since its schedule was set.
    The schedule was probably meant for it, and would expire the only backups of its data."""
    for other in namesakes(context, volume, plan):
        is_protected = any(each.last_backup for each in other.backups)
        if plan.schedule and other.id not in plan.schedule.namesakes and not is_protected:
            return other
    return None


def reads_snapshot(work: Work) -> bool:
    return work.operation is Operation.BACK_UP or work.compare


def volumes_with_plans(context: PlanningContext) -> Iterator[Volume]:
    volumes = (context.records.volumes[each] for each in sorted(context.records.indexes.scheduled))
    return (volume for volume in volumes if volume.backups)


def origins(context: PlanningContext) -> Iterator[tuple[Volume, Origin]]:
    volumes = (context.records.volumes[each] for each in sorted(context.records.indexes.scheduled))
    return ((each, each.origin) for each in volumes if each.origin)


def tasks_of(context: PlanningContext, volume: VolumeId) -> list[BackupTask]:
    return [task for task in context.records.backup_tasks.values() if task.volume == volume]


def update_of(context: PlanningContext, volume: VolumeId) -> BackupTask | None:
    """Returns the task that restores or updates the volume."""
    return next((t for t in tasks_of(context, volume) if t.work.operation in RESTORE_STEPS), None)


def backup_in_progress(
    context: PlanningContext, volume: VolumeId, target: str
) -> BackupTask | None:
    tasks = (task for task in tasks_of(context, volume) if task.work.target == target)
    return next((task for task in tasks if task.work.operation is Operation.BACK_UP), None)


def repository_of(context: PlanningContext, task: BackupTask) -> tuple[str, str]:
    """Returns the target and the repository, by id if the cluster knows it."""
    text = task.work.selector.partition("@")[0] or task.work.repository
    named = context.records.volume_named(text)
    return task.work.target, text if named is None else named.repository


def may_share_repository(context: PlanningContext, one: BackupTask, other: BackupTask) -> bool:
    """Returns whether the tasks may use the same repository. A restore that is copying knows its
    repository by id, which any unknown name may stand for."""
    target, volume = repository_of(context, one)
    other_target, other_volume = repository_of(context, other)
    is_copying = Operation.RESTORE in (one.work.operation, other.work.operation)
    is_unknown = not (is_volume_id(volume) and is_volume_id(other_volume))
    return target == other_target and (
        volume == other_volume
        or (is_copying and is_unknown)
        or _selects(context, one, other_volume)
        or _selects(context, other, volume)
        or _removes_from(context, one, volume, other_volume)
        or _removes_from(context, other, other_volume, volume)
    )


def _removes_from(context: PlanningContext, task: BackupTask, own: str, repository: str) -> bool:
    """Returns whether the task of a main volume may remove backups of this follower."""
    if task.work.operation is not Operation.DELETE:
        return repository in task.work.followers
    follower = owner_of(context.records, repository)
    return follower is not None and follower.follows == own


def _selects(context: PlanningContext, task: BackupTask, volume: str) -> bool:
    """Returns whether the task uses the volume's repository because of a former name."""
    name = task.work.selector.partition("@")[0]
    return bool(name) and (
        volume == task.work.repository
        or name in names_of(results_of(context, volume, task.work.target))
    )


def pending_restore(context: PlanningContext, task: BackupTask) -> BackupTask | None:
    """Returns a queued or running restore from the task's repository. A queued update does not
    count, because a long check would be interrupted forever."""
    for other in context.records.backup_tasks.values():
        is_pending = other.work.operation in RESTORE_STEPS and not other.outcome
        has_priority = other.head or not other.work.update
        if is_pending and has_priority and may_share_repository(context, task, other):
            return other
    return None


def start_task(
    context: PlanningContext,
    work: Work,
    about: str,
    volume: VolumeId | None = None,
    wanted_head: NodeId | None = None,
    **members: object,
) -> Job:
    """Starts a job, and queues its work. `members` are those of its task."""
    subject = volume or context.records.the_cluster().id
    job = context.start_job(JOB_KINDS[work.operation], subject, about)
    task = BackupTask(
        id=job.id,
        number=max((each.number for each in context.records.backup_tasks.values()), default=0) + 1,
        work=work,
        volume=volume or VolumeId(""),
        wanted_head=wanted_head,
    )
    context.records.update(task, **members)
    return job


def run_status(context: PlanningContext, task: BackupTask) -> RunStatus | None:
    report = None if task.head is None else context.node_status[task.head].report
    if report is None or task.run is None:
        return None
    return next((each for each in report.backups.runs if each.id == task.run.id), None)


def usable_heads(context: PlanningContext, target: str) -> list[NodeId]:
    """Returns the heads that can work on the target now. If it is a folder, which other heads may
    lack, and the head that opened it is usable, that is the only one."""
    heads = [h for h in ready_heads(context) if context.node_status[h].report]
    known = context.records.backup_targets.get(target)
    if known is not None and known.access.url.startswith("/") and known.head in heads:
        return [known.head]
    last = tiebreaker(context)
    return sorted(heads, key=lambda head: (head == last, head))


def find_target(context: PlanningContext, name: str) -> BackupTarget:
    """Returns the target with this name, or for an empty name the cluster's only target."""
    targets = context.records.backup_targets
    if not targets:
        raise NotFoundError(
            "the cluster has no backup target",
            hint="add one: `vastskyctl backup target add NAME URL`",
        )
    known = f"the targets are {', '.join(sorted(targets))}"
    if not name and len(targets) > 1:
        raise InvalidError("there are several backup targets, so one must be named", hint=known)
    target = targets.get(name or min(targets))
    if target is None:
        raise NotFoundError(f"there is no backup target {name[:100]}", hint=known)
    return target

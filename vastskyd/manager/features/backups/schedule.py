"""Starts the backups that are due by a volume's schedules."""

from collections import Counter

import msgspec

from vastskyd.manager.features.backups.groups import (
    main_plan,
)
from vastskyd.manager.features.backups.results import record_failure
from vastskyd.manager.features.backups.snapshots import has_backup_devices_in_use, start_backup
from vastskyd.manager.features.backups.standbys import is_update_due
from vastskyd.manager.features.backups.state import backup_in_progress, index_plan, put_plan
from vastskyd.manager.features.backups.times import is_ahead, is_due, next_time_s
from vastskyd.manager.features.objects.state import part_of, store_of
from vastskyd.manager.rules.attachment.detached_repair import RepairCheck
from vastskyd.manager.rules.pools.thin_pools import is_in_transition
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.instants import with_followers
from vastskyd.manager.state.identities import claimants
from vastskyd.model.api.requests import ChangeRequest, SetFollow
from vastskyd.model.cluster.backups import BackupPlan, BackupSchedule, Operation
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.records import Volume, VolumeState
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.ids import NodeId

# A backup holds a snapshot while it is queued, so further ones that are due wait without a job.
# These limits apply to each target.
_PER_HEAD = 2
_DETACHED_MAX = 8


def has_backup_work(context: PlanningContext, volume: Volume) -> bool:
    if volume.restoring or volume.backup_source is not None or has_backup_devices_in_use(volume):
        return True
    wall_s = context.wall_s
    plans = (_is_due(context, volume, plan) or is_ahead(plan, wall_s) for plan in volume.backups)
    return any(plans) or is_update_due(context, volume)


def _is_due(context: PlanningContext, volume: Volume, plan: BackupPlan) -> bool:
    return is_due(plan, context.wall_s) and not main_plan(context, volume, plan.target)


def start_due_backups(context: PlanningContext) -> None:
    """Starts the backups that have been due longest first."""
    due = []
    for volume in context.volumes():
        for plan in volume.backups:
            if plan.schedule is not None and is_ahead(plan, context.wall_s):
                due_s = next_time_s(plan.schedule, context.wall_s)
                schedule = msgspec.structs.replace(plan.schedule, due_s=due_s)
                put_plan(context, volume.id, msgspec.structs.replace(plan, schedule=schedule))
            elif plan.schedule is not None and _is_due(context, volume, plan):
                due.append((plan.schedule.due_s, volume.id, plan.target, plan, plan.schedule))
    started = _backups_by_head(context) if due else Counter()
    for _, volume_id, target, plan, schedule in sorted(due):
        volume = context.records.volumes[volume_id]
        head = _head_of(volume)
        # The snapshots of an object store's volumes are consistent only in order, within an hour.
        has_place = part_of(volume) or started[head, target] < (
            _PER_HEAD if head else _DETACHED_MAX
        )
        if (
            has_place
            and not _awaits_index(context, volume, target)
            and _can_start(context, volume, target)
            and not context.has_started_enough(volume_id)
        ):
            context.started.add(f"backup of {volume_id}")
            started[head, target] += 1
            _start(context, volume, plan, schedule)


def _can_start(context: PlanningContext, volume: Volume, target: str) -> bool:
    members = with_followers(context.records, volume)
    is_changing = (is_in_transition(v) or v.state is VolumeState.CREATING for v in members)
    return not (members[1:] and any(is_changing)) and all(
        INCOMPLETE_IMPORT not in each.labels
        and not each.missing_followers
        and claimants(context.records, each.repository) == [each]
        and _is_readable(context, each, _head_of(each))
        and backup_in_progress(context, each.id, target) is None
        for each in members
    )


def _awaits_index(context: PlanningContext, volume: Volume, target: str) -> bool:
    """Returns whether the volume is a set of a store whose index is about to get its snapshot."""
    store = store_of(context.records, volume)
    if store is None or not is_due(index_plan(context, volume, target), context.wall_s):
        return False
    task, pool = backup_in_progress(context, store.id, target), store.index.pool
    return not (task and pool) or any(step.number == task.work.device for step in pool.steps)


def inherit_schedules(context: PlanningContext, volume: Volume) -> None:
    """Gives a new set the schedules of its index, whose backups are incomplete without it."""
    for target in context.records.backup_targets.keys() - {plan.target for plan in volume.backups}:
        if schedule := index_plan(context, volume, target).schedule:
            put_plan(context, volume.id, BackupPlan(target=target, schedule=schedule))


def warn_of_ended_backups(context: PlanningContext, request: ChangeRequest) -> None:
    """Warns if a volume has left the group by whose schedules it was backed up."""
    for old, new in context.records.updates() if isinstance(request, SetFollow) else ():
        if not (isinstance(old, Volume) and isinstance(new, Volume)):
            continue
        for plan in new.backups:
            is_covered = plan.schedule or main_plan(context, new, plan.target)
            if main_plan(context, old, plan.target) and not is_covered:
                context.warnings.append(
                    f"volume {new.name} is no longer backed up to {plan.target}; to continue:"
                    f" `vastskyctl backup schedule {new.name} --to {plan.target} --every TIME`"
                )


def _is_readable(context: PlanningContext, volume: Volume, head: NodeId) -> bool:
    """Returns whether a head can read the volume now. Otherwise it must not occupy the queue."""
    if head:
        return context.node_status[head].online
    return volume.attachment is not None or RepairCheck(context).is_safe_to_attach(volume)


def _head_of(volume: Volume) -> NodeId:
    on = volume.user_attachment()
    return NodeId("") if on is None else on.head


def _backups_by_head(context: PlanningContext) -> Counter[tuple[NodeId, str]]:
    """Counts the backups by head and target, except those that wait while their volume is read for
    another task, whose target may be slow. A group counts once."""
    volumes = context.records.volumes
    return Counter(
        (_head_of(volumes[task.volume]), task.work.target)
        for task in context.records.backup_tasks.values()
        if task.work.operation is Operation.BACK_UP and task.volume in volumes
        if not task.leader
        if task.head or volumes[task.volume].backup_source is None
    )


def _start(
    context: PlanningContext, volume: Volume, plan: BackupPlan, schedule: BackupSchedule
) -> None:
    try:
        start_backup(context, volume, context.records.backup_targets[plan.target], schedule.keep)
    except (ConflictError, NoSpaceError) as error:
        record_failure(context, volume, plan.target, error)

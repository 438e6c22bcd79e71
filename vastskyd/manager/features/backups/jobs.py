"""Describes and cancels the jobs that work on backup targets."""

from vastskyd.manager.derived.job_progress import (
    head_obstacle,
    new_extents,
    preparation_note,
    snapshot_progress,
    waiting_for_head,
)
from vastskyd.manager.features.backups.groups import led_tasks
from vastskyd.manager.features.backups.promotion import follow_promotion
from vastskyd.manager.features.backups.results import fail_task
from vastskyd.manager.features.backups.state import JOB_KINDS, run_status, update_of
from vastskyd.manager.features.backups.tasks import (
    awaits_hosts,
    blocker,
    own_volume,
    possible_heads,
    rival_on,
)
from vastskyd.manager.state.absences import waiting_for_nodes
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import CANCELLED, JobType, Progress
from vastskyd.manager.state.pools import pool_report
from vastskyd.manager.state.space.pool_growth import stall_note
from vastskyd.manager.state.waits import Obstacle, Waiting, joined
from vastskyd.model.cluster.backups import BackupTask, Operation
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.pools import PoolCondition
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import CancelledError

_ACTIVITIES = {
    Operation.OPEN: "opening the catalog of",
    Operation.BACK_UP: "finding the blocks to copy to",
    Operation.FIND: "looking for the backup on",
    Operation.RESTORE: "looking for the backup on",
    Operation.DELETE: "deleting the backup from",
}


def _run_progress(context: PlanningContext, task: BackupTask) -> tuple[int, str]:
    status, work = run_status(context, task), task.work
    if status is not None and status.ended and awaits_hosts(context, task):
        return 0, Waiting("waiting for storage hosts to reconnect")
    activity = f"{_ACTIVITIES.get(work.operation, 'reading from')} {work.target}"
    if status is not None and status.message and not status.ended:
        activity = status.message
    volume = own_volume(context, task) if work.operation is Operation.RESTORE else None
    if volume and (pool := pool_report(context, volume)) and pool.condition is PoolCondition.FULL:
        note = stall_note(context, volume, pool)
        activity = Obstacle(f"restoring volume {volume.name}, but {note}")
    unreachable = waiting_for_nodes(context, filter(None, [task.head]))
    return status.done_bytes if status else 0, unreachable or joined(f"{task.head} is ", activity)


def _queue_note(context: PlanningContext, task: BackupTask) -> str:
    """Returns the job that a queued task waits for; empty if it waits for none."""
    others = (rival_on(context, task, head) for head in possible_heads(context, task))
    other = blocker(context, task) or next(filter(None, others), None)
    if other is None:
        return ""
    job = context.records.jobs[other.id]
    where = f" on {other.head}" if other.head else ""
    return Obstacle(f"queued behind job {job.id} ({job.kind} {job.about}){where}")


def _missing_head(context: PlanningContext, task: BackupTask) -> str:
    heads = [node.id for node in context.records.nodes.values() if Role.HEAD in node.roles]
    lack = waiting_for_nodes(context, [task.wanted_head] if task.wanted_head else heads)
    return lack or Obstacle("waiting for a head that supports backups and is not in maintenance")


def _backup_progress(context: PlanningContext, job: Job) -> Progress:
    task = context.records.backup_tasks[job.id]
    volume = own_volume(context, task)
    unfinished = [each for each in led_tasks(context, task) if not each.outcome]
    if unfinished and task.head is None and (task.outcome or task.work.followers):
        other = context.records.jobs[min(unfinished, key=lambda each: not each.head).id]
        done_bytes = job.total_bytes if task.outcome else 0
        return done_bytes, joined(f"{other.about}: ", _backup_progress(context, other)[1])
    if task.head is None and not task.outcome and (queued := _queue_note(context, task)):
        return 0, queued
    if volume is None or task.run is not None:
        if task.head is None:
            return 0, _missing_head(context, task)
        done_bytes, message = _run_progress(context, task)
        return done_bytes, (volume and head_obstacle(context, volume)) or message
    if task.outcome:
        return job.total_bytes, waiting_for_head(context, volume, "detach the volume")
    if job.kind is not JobKind.RESTORE:
        return snapshot_progress(context, job, volume)
    if volume.attachment and volume.attachment.mending:
        return 0, waiting_for_head(context, volume, "repair the volume")
    preparing = preparation_note(context, new_extents(volume, volume.segments))
    return 0, preparing or waiting_for_head(context, volume, "attach the volume")


def _cancel_backup(context: PlanningContext, job: Job) -> None:
    fail_task(context, context.records.backup_tasks[job.id], CancelledError(CANCELLED))


def _promotion_progress(context: PlanningContext, job: Job) -> Progress:
    volume = context.job_volume(job)
    if (task := update_of(context, volume.id)) is not None:
        _, message = _backup_progress(context, context.records.jobs[task.id])
        return 0, joined("updating it first: ", message)
    return 0, waiting_for_head(context, volume, "stop the update")


JOB_TYPES = dict.fromkeys(JOB_KINDS.values(), JobType(_backup_progress, _cancel_backup)) | {
    JobKind.PROMOTE: JobType(_promotion_progress, follow=follow_promotion)
}

"""Names the objects that a dry run would create, delete, move or roll back.

It compares the records before and after the request, so it covers every request and its side
effects. It cannot name backups, or the followers in them: only their target knows those.
"""

from collections.abc import Iterator
from typing import Final

import msgspec

from vastskyd.manager.rules.hosts.maintenance import planned_moves
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.requests import Done, JobStarted
from vastskyd.model.cluster.backups import Operation
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.pools import GROUP_MAX
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import JobId, NodeId, VolumeId
from vastskyd.model.record import Record

LINES_MAX: Final = 2 * GROUP_MAX  # enough for the rollback of the largest group


def with_planned_changes(before: ClusterState, context: PlanningContext, answer: Record) -> Record:
    """Adds lines such as "delete snapshot wal@monday" to the answer of a dry run."""
    if not isinstance(answer, Done | JobStarted):
        return answer
    lines = [*dict.fromkeys(_changes(before, context.records)), *_moves(context, answer)]
    if len(lines) > LINES_MAX:
        lines[LINES_MAX:] = [f"change {len(lines) - LINES_MAX} more objects"]
    return msgspec.structs.replace(answer, planned_changes=tuple(lines))


def _moves(context: PlanningContext, answer: Record) -> Iterator[str]:
    if isinstance(answer, JobStarted) and answer.job.kind is JobKind.MAINTAIN:
        node = context.records.nodes.get(NodeId(answer.job.subject))
        if node and not node.is_stopped:
            yield from planned_moves(context, node)


def _changes(before: ClusterState, after: Transaction) -> Iterator[str]:
    for key in map(VolumeId, after.changed_keys("volumes")):
        old, new = before.volumes.get(key), after.volumes.get(key)
        if old and (new is None or (new.deleting and not old.deleting)):
            yield _deletion(old)
        elif old and new:
            yield from _of_snapshots(old, new)
            sets = map(before.volumes.get, sorted(_leaving_sets(new) - _leaving_sets(old)))
            yield from map(_deletion, filter(None, sets))
        elif new:
            yield f"create volume {new.name}"
    for job in map(JobId, after.changed_keys("jobs")):
        if job not in before.jobs:
            yield from _of_job(before, after, job)
    yield from (f"remove node {each}" for each in before.nodes if each not in after.nodes)
    for name in before.backup_targets:
        if name not in after.backup_targets:
            yield f"remove backup target {name}"


def _deletion(volume: Volume) -> str:
    count = len(_snapshots(volume))
    snapshots = f" and its {count} snapshot{'s' * (count > 1)}" if count else ""
    return f"delete volume {volume.name}{snapshots}"


def _leaving_sets(volume: Volume) -> set[VolumeId]:
    """Returns the volumes that this object store will delete once they are empty."""
    sets = volume.store.sets if volume.store else ()
    return {each.volume for each in sets if each.draining or each.deleting}


def _snapshots(volume: Volume) -> dict[int, str]:
    """Returns the names of the volume's snapshots by their thin devices."""
    return {each.device: each.name for each in volume.pool.snapshots} if volume.pool else {}


def _of_snapshots(old: Volume, new: Volume) -> Iterator[str]:
    had, has = _snapshots(old), _snapshots(new)
    for device, name in had.items():
        if device not in has:
            yield f"delete snapshot {old.name}@{name}"
    for device, name in has.items():
        if old.pool and device == old.pool.device:  # what was the volume is now a snapshot
            yield f"roll back volume {old.name}, and save its contents as {new.name}@{name}"
        elif device not in had:
            yield f"create snapshot {new.name}@{name}"


def _of_job(before: ClusterState, after: Transaction, key: JobId) -> Iterator[str]:
    """Names the volumes that a new job will delete or create later."""
    job, task = after.jobs.get(key), after.backup_tasks.get(key)
    volume = before.volumes.get(VolumeId(job.subject)) if job else None
    if job and volume and job.kind is JobKind.DELETE:
        sets = (before.volumes.get(s.volume) for s in volume.store.sets) if volume.store else ()
        yield from map(_deletion, (volume, *filter(None, sets)))
    if job and task and task.work.operation is Operation.FIND and not task.work.update:
        names = (job.about, *(name for _, name in task.new_names))
        yield from (f"create volume {name}" for name in names)

"""Creates the snapshots that are due by a volume's schedule, and deletes the oldest ones."""

import msgspec

from vastskyd.manager.rules.pools.thin_pools import with_pool, with_snapshot, without_oldest
from vastskyd.manager.state.clones import source_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.lost_legs import waiting_error
from vastskyd.manager.state.pools import time_name
from vastskyd.manager.state.space.pool_growth import snapshot_error
from vastskyd.manager.state.support import check_online_hosts
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.pools import SNAPSHOTS_MAX, SnapshotSchedule
from vastskyd.model.cluster.records import AttachmentState, Severity, Volume
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.times import has_passed


def make_due_snapshots(context: PlanningContext) -> None:
    for volume in context.volumes():
        if volume.schedule is None:
            continue
        failure = ""
        if is_snapshot_due(context, volume):
            try:
                context.records.put(_with_due_snapshot(context, volume, volume.schedule))
            except (NoSpaceError, ConflictError) as error:
                failure = "; ".join(filter(None, (error.message, error.hint)))
        _record_failure(context, context.records.volumes[volume.id], volume.schedule, failure)


def is_snapshot_due(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether a scheduled snapshot is due.

    Detached volumes do not change, so they get none, and a single one when they are attached again.
    """
    schedule, attachment = volume.schedule, volume.user_attachment()
    if schedule is None or attachment is None or attachment.state is not AttachmentState.ATTACHED:
        return False
    if (volume.pool is not None and volume.pool.steps) or INCOMPLETE_IMPORT in volume.labels:
        return False
    # Only the newest counts, so a step of the clock in either direction causes at most one more.
    automatic = [] if volume.pool is None else volume.pool.automatic()
    return not automatic or has_passed(schedule.every_s, automatic[-1].made_s, context.wall_s)


def _with_due_snapshot(
    context: PlanningContext, volume: Volume, schedule: SnapshotSchedule
) -> Volume:
    """Returns the volume with the next snapshot, or raises an error with the reason."""
    if refusal := waiting_error(context, volume):
        raise refusal
    if (source := source_of(context, volume)) is not None:
        raise ConflictError(f"it is still being copied from volume {source.name}")
    pool = volume.pool
    if pool is None:
        check_online_hosts(context)
        if volume.growing:
            raise ConflictError("its first snapshot has to wait until it has grown")
        volume, pool = with_pool(context, volume)
    pool = without_oldest(pool, max(1, schedule.keep - 1))  # the new one may yet fail
    if len(pool.snapshots) >= SNAPSHOTS_MAX:
        raise ConflictError(f"it has {len(pool.snapshots)}, the maximum", hint="delete some")
    # Deleting the oldest snapshot may free enough space.
    if not pool.steps and (error := snapshot_error(context, volume)):
        raise error
    name = time_name(volume, context.wall_s)
    return with_snapshot(volume, pool, name, context.wall_s, automatic=True)


def _record_failure(
    context: PlanningContext, volume: Volume, schedule: SnapshotSchedule, failure: str
) -> None:
    """Stores the reason for `status`, and writes an event when the schedule begins to fail."""
    if failure == schedule.failure:
        return
    changed = msgspec.structs.replace(schedule, failure=failure)
    context.records.update(volume, schedule=changed)
    if not schedule.failure:
        message = f"volume {volume.name} gets no snapshots by its schedule: {failure}"
        context.event(Severity.WARNING, "snapshot-failed", volume.id, message)

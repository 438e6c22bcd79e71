"""Creates the snapshots that are due by a volume's schedule, and deletes the oldest ones.

The schedule of a main volume covers its followers, whose own schedules are suspended meanwhile.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import msgspec

from vastskyd.manager.rules.pools.thin_pools import (
    check_one_instant,
    delete_oldest,
    is_in_transition,
    join_snapshots,
    with_pool,
    with_snapshot,
)
from vastskyd.manager.state.clones import source_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.encryption import check_formatted
from vastskyd.manager.state.groups.instants import scheduling_main, with_followers
from vastskyd.manager.state.lost_legs import waiting_error
from vastskyd.manager.state.pools import time_name
from vastskyd.manager.state.space.pool_growth import snapshot_error
from vastskyd.manager.state.support import check_online_hosts
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.pools import SNAPSHOTS_MAX, Pool, SnapshotSchedule
from vastskyd.model.cluster.records import AttachmentState, Volume, VolumeState
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.times import has_passed

_RETRY_S = 300.0


def make_due_snapshots(context: PlanningContext) -> None:
    for volume in context.volumes():
        if volume.schedule is None:
            continue
        failure = volume.schedule.failure if _is_retrying(context, volume, volume.schedule) else ""
        if is_snapshot_due(context, volume):
            try:
                _make_snapshots(context, volume, volume.schedule)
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
    # Only the newest counts, so a step of the clock in either direction causes at most one more.
    automatic = [] if volume.pool is None else volume.pool.automatic()
    if automatic and not has_passed(schedule.every_s, automatic[-1].made_s, context.wall_s):
        return False
    if _is_retrying(context, volume, schedule) or INCOMPLETE_IMPORT in volume.labels:
        return False
    members = with_followers(context.records, volume)
    return not (scheduling_main(context.records, volume) or any(map(_is_busy, members)))


def _is_retrying(context: PlanningContext, volume: Volume, schedule: SnapshotSchedule) -> bool:
    """Returns whether the snapshots of a group have failed, and the next attempt has not ended."""
    if not schedule.failed_s:
        return False
    is_running = volume.pool is not None and bool(volume.pool.group)
    return is_running or not has_passed(_RETRY_S, schedule.failed_s, context.wall_s)


def _is_busy(volume: Volume) -> bool:
    has_steps = volume.pool is not None and volume.pool.steps and volume.user_attachment()
    is_incomplete = volume.state is VolumeState.CREATING
    return bool(has_steps or volume.missing_followers) or is_incomplete or is_in_transition(volume)


def _make_snapshots(context: PlanningContext, volume: Volume, schedule: SnapshotSchedule) -> None:
    """Records the next snapshot of the volume and its followers, or raises the reason."""
    members = with_followers(context.records, volume)
    check_one_instant(context, members)
    for member in members:
        with _named_unless(volume, member):
            _ensure_pool(context, member)
    delete_oldest(context, volume.id, max(1, schedule.keep - 1))  # the new one may yet fail
    members = [context.records.volumes[each.id] for each in members]
    name, changed = time_name(members, context.wall_s), []
    for member in members:
        with _named_unless(volume, member):
            pool = _checked_pool(context, member)
        changed.append(with_snapshot(member, pool, name, context.wall_s, automatic=True))
    if changed[1:]:
        join_snapshots(context, changed)
    else:
        context.records.put(changed[0])


@contextmanager
def _named_unless(main: Volume, member: Volume) -> Iterator[None]:
    try:
        yield
    except (NoSpaceError, ConflictError) as error:
        if member.id == main.id:
            raise
        raise type(error)(f"volume {member.name}: {error.message}", hint=error.hint) from error


def _ensure_pool(context: PlanningContext, volume: Volume) -> None:
    if refusal := waiting_error(context, volume):
        raise refusal
    if INCOMPLETE_IMPORT in volume.labels:
        raise ConflictError("its import is incomplete", hint="finish it, or delete the volume")
    if (source := source_of(context, volume)) is not None:
        raise ConflictError(f"it is still being copied from volume {source.name}")
    if volume.user_attachment() is None:
        check_formatted(volume, "have snapshots")
    if volume.pool is None:
        check_online_hosts(context)
        if volume.growing:
            raise ConflictError("its first snapshot has to wait until it has grown")
        context.records.put(with_pool(context, volume)[0])


def _checked_pool(context: PlanningContext, volume: Volume) -> Pool:
    pool = volume.pool
    assert pool is not None  # noqa: S101 - by _ensure_pool
    if len(pool.snapshots) >= SNAPSHOTS_MAX:
        raise ConflictError(f"it has {len(pool.snapshots)}, the maximum", hint="delete some")
    if len(pool.steps) >= SNAPSHOTS_MAX:  # a detached follower of a shared volume
        raise ConflictError("too many changes of its snapshots are pending", hint="attach it")
    # Deleting the oldest snapshot may free enough space.
    if not pool.steps and (error := snapshot_error(context, volume)):
        raise error
    return pool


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

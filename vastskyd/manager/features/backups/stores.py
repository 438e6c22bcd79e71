"""Keeps the backups of an object store's volumes usable together.

A set's backup *matches* the index's if it is from the following hour. It then has every file that
the index lists. Each volume is backed up separately, so a retry or an outage can break that order.
"""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.features.backups.state import backup_in_progress, plan_of, put_plan
from vastskyd.manager.features.backups.times import is_due
from vastskyd.manager.features.objects.state import Store, store_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.backups import BackupPlan, Keep
from vastskyd.model.cluster.objects.stores import set_matches_index
from vastskyd.model.cluster.records import Volume

# A backup that is due may take this long to get its snapshot.
_START_S = 600.0


def _store_with_index(context: PlanningContext, volume: Volume) -> Store | None:
    """The time of an external index's backup is not known."""
    store = store_of(context.records, volume)
    return None if store is None or store.settings.index_url else store


def _plan(volume: Volume, target: str) -> BackupPlan:
    return plan_of(volume, target) or BackupPlan(target=target)


def _unmatched_sets(context: PlanningContext, store: Store, target: str) -> list[Volume]:
    """Returns the sets that the index's latest backup needs, and whose latest does not match it."""
    index_s = _plan(store.index, target).last_success_s
    return [
        each
        for each in store.volumes(context.records)[1:]
        if each.created_s <= index_s
        if not set_matches_index(_plan(each, target).last_success_s, index_s)
    ]


def _is_coming(context: PlanningContext, store: Store, volume: Volume, target: str) -> bool:
    """Returns whether a backup of the volume is running, or is scheduled in time for the index."""
    plan, index_s = _plan(volume, target), _plan(store.index, target).last_success_s
    if backup_in_progress(context, volume.id, target):
        return True
    if volume.id == store.id or plan.schedule is None or plan.failures:
        return False
    return set_matches_index(max(plan.schedule.due_s, context.wall_s), index_s)


def match_store(context: PlanningContext, volume: Volume, target: str) -> None:
    """Follows a volume's backup: makes those backups of its store due that must be repeated."""
    if (store := _store_with_index(context, volume)) is None:
        return
    members, unmatched = store.volumes(context.records), _unmatched_sets(context, store, target)
    index = _plan(store.index, target)
    awaits_first = not index.last_success_s and bool(
        index.schedule or backup_in_progress(context, store.id, target)
    )
    if not (unmatched or awaits_first):
        for each in members:
            _change(context, each, target, unmatched=0)
        return
    _change(context, volume, target, unmatched=_plan(volume, target).unmatched + 1)
    for each in _to_repeat(context, store, unmatched, target):
        if schedule := _plan(each, target).schedule:
            due = msgspec.structs.replace(schedule, due_s=min(schedule.due_s, context.wall_s))
            _change(context, each, target, schedule=due)


def _to_repeat(
    context: PlanningContext, store: Store, unmatched: list[Volume], target: str
) -> list[Volume]:
    """Returns the unmatched sets while there is time for them, and otherwise all volumes. If only
    a slow index were repeated, the sets would be too late again."""
    if set_matches_index(context.wall_s + _START_S, _plan(store.index, target).last_success_s):
        return [each for each in unmatched if not _is_coming(context, store, each, target)]
    members = store.volumes(context.records)
    for each in members:
        plan = _plan(each, target)
        is_pending = is_due(plan, context.wall_s) or (plan.schedule and plan.failures)
        if is_pending or backup_in_progress(context, each.id, target):
            return []  # its success leads here again
        if plan.schedule is None:
            return []  # no repetition would match
    return members


def _change(context: PlanningContext, volume: Volume, target: str, **members: object) -> None:
    if plan := plan_of(context.records.volumes[volume.id], target):
        put_plan(context, volume.id, msgspec.structs.replace(plan, **members))


def with_last_match(context: PlanningContext, volume: Volume, target: str, keep: Keep) -> Keep:
    """Extends the retention of a store's volume back to its last backup that has matched. Whether
    the new one will match is not known yet when the old ones expire."""
    if keep == Keep() or _store_with_index(context, volume) is None:
        return keep
    return msgspec.structs.replace(keep, last=max(keep.last, _plan(volume, target).unmatched + 2))


def mismatches(context: PlanningContext, index: Volume, target: str) -> Iterator[tuple[str, str]]:
    """Yields a message and a hint if the volume is the index of a store with a schedule, and no
    backup that is running or imminent can make the latest ones match."""
    store = _store_with_index(context, index) if index.store else None
    members = store.volumes(context.records) if store else []
    if store is None or not any(_plan(each, target).schedule for each in members):
        return
    if any(backup_in_progress(context, each.id, target) for each in members):
        return
    unmatched = _unmatched_sets(context, store, target)
    if late := [each for each in unmatched if not _is_coming(context, store, each, target)]:
        message = (
            f"the backup of volume {late[0].name} to {target} is too early or late for that of"
            f" the index, so the latest backups of object store {store.name} cannot be restored"
            " together"
        )
        hint = f"back up all its volumes: `vastskyctl backup create {store.name} --to {target}`"
        if any(_plan(each, target).schedule is None for each in (index, *late)):
            command = f"`vastskyctl backup schedule {store.name} --to {target} --every TIME`"
            hint = f"schedule all its volumes: {command}"
        yield message, hint

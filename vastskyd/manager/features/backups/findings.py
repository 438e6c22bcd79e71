"""Records what runs have found in the repositories of a target, whichever volume they belong to."""

import math
from functools import partial

from vastskyd.manager.features.backups.bases import suspect_backups
from vastskyd.manager.features.backups.state import (
    all_results,
    backup_in_progress,
    change_results,
    results_of,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.identities import owner_of
from vastskyd.model.cluster.backups import REPOSITORIES_MAX, BackupTask, Operation
from vastskyd.model.errors import DamagedError
from vastskyd.model.state.backup_state import RepositoryStatus, RunStatus

ERROR_LENGTH_MAX = 1000


def record_contents(context: PlanningContext, target: str, found: RepositoryStatus) -> None:
    plan = results_of(context, found.volume_id, target)
    change = partial(change_results, context, found.volume_id, target)
    if found.names and not found.last_backup:
        change(names=plan.names or found.names)
        return
    if found.last_backup != plan.last_backup:
        change(base=0, added_bytes=0, size_bytes=0, legs="")
    change(names=found.names, last_backup=found.last_backup, last_success_s=found.made_s)
    if not found.names:
        change(verified_s=0.0, full_s=0.0, damage="", mismatch="", mismatched="")


def record_catalog(
    context: PlanningContext, target: str, status: RunStatus, *, has_moved: bool
) -> None:
    """Replaces what is known of a target's backups by what it has now."""
    found = {each.volume_id: each for each in status.repositories or ()}
    is_complete = status.repositories is not None and len(found) < REPOSITORIES_MAX
    for volume in [volume for volume, plan in all_results(context) if plan.target == target]:
        if has_moved or is_complete:
            found.setdefault(volume, RepositoryStatus(volume_id=volume))
        if has_moved:
            change_results(
                context, volume, target, verified_s=0.0, retention_error="", prune_error=""
            )
    for each in found.values():
        record_contents(context, target, each)


def checked_repositories(task: BackupTask, status: RunStatus) -> tuple[RepositoryStatus, ...]:
    """Returns each repository's result. A run that failed early lists none, so it is derived."""
    if status.repositories is not None or not task.volume:
        return status.repositories or ()
    damage = status.message if status.error_code == DamagedError.code else ""
    own = task.work.repository or task.work.selector
    return (RepositoryStatus(volume_id=own, verified=not status.error_code, damage=damage),)


def record_check(context: PlanningContext, task: BackupTask, status: RunStatus) -> str:
    """Records the result of a check for each repository. Returns a message if a backup has
    disappeared, which leaves no damage that a head could find."""
    target, lost = task.work.target, ""
    for found in checked_repositories(task, status):
        plan, damage = results_of(context, found.volume_id, target), found.damage
        change = partial(change_results, context, found.volume_id, target)
        if status.repositories is not None:
            record_contents(context, target, found)
            is_own = owner_of(context.records, found.volume_id) is not None
            is_listed = found.last_backup or not found.names
            if is_own and is_listed and not damage and found.made_s < plan.last_success_s:
                lost = damage = f"backup {plan.last_backup} is missing from {target}"
        if damage:
            change(damage=damage[:ERROR_LENGTH_MAX])
        elif found.verified and task.work.operation is Operation.VERIFY:
            change(damage="", verified_s=_verified_s(context, task, found.volume_id))
    change = partial(change_results, context, task.work.repository, target)
    if status.compared and status.error_code:
        change(mismatch=status.message[:ERROR_LENGTH_MAX], mismatched=status.compared, legs="")
        suspect_backups(context, context.records.volumes[task.volume])
    elif status.compared:
        plan = results_of(context, task.work.repository, target)
        change(
            mismatch="", mismatched="" if plan.mismatched == status.compared else plan.mismatched
        )
        change(suspect_s=min(plan.suspect_s, plan.last_success_s))
    return lost


def _verified_s(context: PlanningContext, task: BackupTask, repository: str) -> float:
    """Returns the time up to which backups are verified. It precedes any queued backup."""
    volume = owner_of(context.records, repository)
    queued = backup_in_progress(context, volume.id, task.work.target) if volume else None
    limit_s = math.inf if queued is None else queued.work.made_s - 1
    return min(context.records.jobs[task.id].started_s, limit_s)

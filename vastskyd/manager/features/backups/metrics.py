"""Derives the manager's metrics of backups."""

from collections.abc import Callable
from typing import Final

from vastskyd.manager.features.backups.state import origins
from vastskyd.manager.features.backups.times import is_outdated
from vastskyd.manager.features.backups.views import backup_statuses, retained_backups
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.views import BackupStatus
from vastskyd.model.metrics import SERIES_MAX, Family, Metric, Steps

_BACKUP: Final = ("volume", "volume_id", "target")

BACKUP_SUCCESS = Metric(
    "vastsky_backup_last_success_timestamp_seconds",
    "The time of the contents of the last complete backup",
    _BACKUP,
)
BACKUP_ADDED = Metric(
    "vastsky_backup_added_bytes", "How much the last complete backup added to the target", _BACKUP
)
BACKUP_LATE = Metric("vastsky_backup_late", "Whether a scheduled backup is overdue", _BACKUP)
BACKUP_FAILURES = Metric(
    "vastsky_backup_failures", "The number of failed backups since the last complete one", _BACKUP
)
BACKUP_DAMAGED = Metric(
    "vastsky_backup_damaged", "Whether a check has found damage on the target", _BACKUP
)
BACKUP_PRUNE_FAILED = Metric(
    "vastsky_backup_prune_failed",
    "Whether expired backups or unused data were not removed",
    _BACKUP,
)
STANDBY_AGE = Metric("vastsky_standby_age_seconds", "The age of a standby volume's data", _BACKUP)
STANDBY_LATE = Metric("vastsky_standby_late", "Whether a standby volume is outdated", _BACKUP)

METRICS = (
    BACKUP_SUCCESS, BACKUP_ADDED, BACKUP_LATE, BACKUP_FAILURES, BACKUP_DAMAGED, BACKUP_PRUNE_FAILED,
    STANDBY_AGE, STANDBY_LATE,
)  # fmt: skip

_Labels = tuple[str, ...]


def backup_metrics(look: Callable[[], PlanningContext]) -> Steps:
    unhealthy, healthy = list[tuple[_Labels, BackupStatus]](), list[tuple[_Labels, BackupStatus]]()
    context = look()
    for volume_id in sorted(context.records.indexes.scheduled):
        if (volume := context.records.volumes.get(volume_id)) is not None:
            for each in backup_statuses(context, volume):
                has_problem = each.late or each.failures or each.damage or each.prune_error
                some = unhealthy if has_problem else healthy
                if len(some) < SERIES_MAX:
                    some.append(((volume.name, volume.id, each.target), each))
        if (yield None):
            context = look()
    shown = (*unhealthy, *healthy)[:SERIES_MAX]
    complete = [(labels, each) for labels, each in shown if each.last_success_s]
    yield Family(BACKUP_SUCCESS, ((labels, each.last_success_s) for labels, each in complete))
    yield Family(BACKUP_ADDED, ((labels, each.added_bytes) for labels, each in complete))
    yield Family(BACKUP_LATE, ((labels, each.late) for labels, each in shown))
    yield Family(BACKUP_FAILURES, ((labels, each.failures) for labels, each in shown))
    targets = context.records.backup_targets.values()
    retained = (each for target in targets for each in retained_backups(context, target))
    damaged: dict[_Labels, bool] = {
        (each.volume, each.volume_id, each.target): True for each in retained if each.damage
    }
    damaged |= {labels: bool(each.damage) for labels, each in shown}
    yield Family(BACKUP_DAMAGED, list(damaged.items())[:SERIES_MAX])
    yield Family(BACKUP_PRUNE_FAILED, ((labels, bool(each.prune_error)) for labels, each in shown))
    now_s = context.wall_s
    standbys = [((v.name, v.id, each.target), each) for v, each in origins(context) if each.backup]
    standbys = sorted(standbys, key=lambda pair: not is_outdated(pair[1], now_s))[:SERIES_MAX]
    yield Family(STANDBY_AGE, ((labels, max(0, now_s - each.made_s)) for labels, each in standbys))
    yield Family(STANDBY_LATE, ((labels, is_outdated(each, now_s)) for labels, each in standbys))

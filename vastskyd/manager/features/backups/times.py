"""Calculates when scheduled backups are due, retried and late. A clock that jumps causes at most
one additional backup, and never suspends a schedule."""

from datetime import UTC, datetime, time, timedelta, tzinfo

from vastskyd.manager.state.time_zones import WEEKDAYS, find_zone
from vastskyd.model.cluster.backups import BackupPlan, BackupSchedule, Origin
from vastskyd.model.times import has_passed

HOUR_S = 3600.0
DAY_S = 24 * HOUR_S
_RETRY_FIRST_S = 300.0
_RETRY_MAX_S = 6 * HOUR_S


def first_time_s(at: time, zone: tzinfo, wall_s: float, weekday: str = "") -> float:
    """Returns when it is next this time of day, on a weekday whose name begins with `weekday`."""
    today = datetime.combine(datetime.fromtimestamp(wall_s, zone).date(), at, zone)
    days = (today + timedelta(days=count) for count in range(len(WEEKDAYS) + 1))
    times = (day.timestamp() for day in days if WEEKDAYS[day.weekday()].startswith(weekday))
    return next(each for each in times if each > wall_s)


def next_time_s(schedule: BackupSchedule, wall_s: float) -> float:
    """Returns the first scheduled time after `wall_s`. Intervals of whole days keep their local
    time of day when daylight saving time begins or ends."""
    zone = (None if schedule.every_s % DAY_S else find_zone(schedule.time_zone)) or UTC
    first = datetime.fromtimestamp(schedule.first_s, zone)
    if schedule.at and zone is not UTC:  # it may not have existed on the first day
        first = datetime.combine(first.date(), time.fromisoformat(schedule.at), zone)
    count = (wall_s - schedule.first_s) // schedule.every_s - 1
    while (time_s := (first + timedelta(seconds=count * schedule.every_s)).timestamp()) <= wall_s:
        count += 1
    return time_s


def lag_s(index: BackupSchedule, follower: BackupSchedule, wall_s: float) -> float:
    """Returns how long after a store's index a set is backed up; 0 if it is too late to match.
    Retention must count both backups in one period, even if midnight is between them."""
    index_s = next_time_s(index, wall_s)
    after_s = next_time_s(follower, index_s - 1) - index_s
    return after_s if after_s <= HOUR_S else 0.0


def next_attempt_s(plan: BackupPlan, wall_s: float) -> float:
    """Returns when the next scheduled backup or retry may start; 0 without a schedule."""
    if plan.schedule is None:
        return 0.0
    if not plan.failures or plan.failed_s > wall_s:
        return plan.schedule.due_s
    pause_s = _RETRY_FIRST_S * 2.0 ** min(plan.failures - 1, 10)
    retry_s = plan.failed_s + min(pause_s, _RETRY_MAX_S)
    return max(plan.schedule.due_s, min(retry_s, next_time_s(plan.schedule, plan.failed_s)))


def is_due(plan: BackupPlan, wall_s: float) -> bool:
    return plan.schedule is not None and wall_s >= next_attempt_s(plan, wall_s)


def is_ahead(plan: BackupPlan, wall_s: float) -> bool:
    """Returns whether the clock was set back since the next backup was planned."""
    return plan.schedule is not None and plan.schedule.due_s > next_time_s(plan.schedule, wall_s)


def is_late(plan: BackupPlan, wall_s: float) -> bool:
    if plan.schedule is None:
        return False
    grace_s = min(max(plan.schedule.every_s, HOUR_S), 12 * HOUR_S)
    return wall_s > plan.schedule.due_s + grace_s


def is_outdated(origin: Origin, wall_s: float) -> bool:
    """Allows one interval for each cluster's schedule, and an hour for the transfers."""
    return bool(origin.backup) and has_passed(2 * origin.every_s + HOUR_S, origin.made_s, wall_s)

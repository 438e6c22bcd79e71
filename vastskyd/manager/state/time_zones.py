"""Looks up time zones, and the local weekday of a backup schedule."""

from datetime import UTC, datetime, tzinfo

from vastskyd.model.cluster.backups import BackupSchedule

WEEK_S = 7 * 86400.0
WEEKDAYS = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")


def find_zone(name: str) -> tzinfo | None:
    """Returns the time zone, which is UTC for an empty name; None if this host does not know it."""
    if name in ("", "UTC"):
        return UTC
    from zoneinfo import ZoneInfo, ZoneInfoNotFoundError  # noqa: PLC0415 - few clusters need it

    try:
        return ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError):
        return None


def weekday_of(schedule: BackupSchedule | None) -> str:
    if schedule is None or not schedule.at or schedule.every_s % WEEK_S:
        return ""
    first = datetime.fromtimestamp(schedule.first_s, find_zone(schedule.time_zone) or UTC)
    return WEEKDAYS[first.weekday()][:3]

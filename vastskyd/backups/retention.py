"""Selects the backups that a retention policy removes.

`restic forget` orders by time, so after the clock was set back it would remove the newest backup.
"""

from collections.abc import Sequence
from datetime import UTC, datetime

from vastskyd.backups.values import Backup, Retention
from vastskyd.model.errors import InvalidError


def expired(backups: Sequence[Backup], keep: Retention) -> list[Backup]:
    """Returns the scheduled backups that no rule keeps, oldest first. Periods are in UTC.
    Those of a follower expire with its main volume's instead (groups.py)."""
    rules = (
        (keep.hourly, "%Y%m%d%H"),
        (keep.daily, "%Y%m%d"),
        (keep.weekly, "%G%V"),
        (keep.monthly, "%Y%m"),
        (keep.yearly, "%Y"),
    )
    counts = (keep.last, *(count for count, _ in rules))
    if min(counts) < 0:
        raise InvalidError("the number of backups to keep cannot be negative")
    if not any(counts):
        return []
    own = (each for each in backups if each.scheduled and not each.follows)
    newest_first = sorted(own, key=lambda each: -each.number)
    kept = {each.id for each in newest_first[: keep.last]}
    for count, period in rules:
        last_in: dict[str, str] = {}
        for each in newest_first:
            if len(last_in) == count:
                break
            made = datetime.fromtimestamp(each.made_s - keep.lag_s, UTC)
            last_in.setdefault(made.strftime(period), each.id)
        kept.update(last_in.values())
    return [each for each in reversed(newest_first) if each.id not in kept]

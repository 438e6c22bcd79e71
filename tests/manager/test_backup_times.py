"""The times of scheduled backups."""

from datetime import UTC, datetime, time

import pytest

from tests.stages import check_packages
from vastskyd.manager.features.backups.times import (
    DAY_S,
    HOUR_S,
    first_time_s,
    next_attempt_s,
    next_time_s,
)
from vastskyd.manager.state.time_zones import find_zone
from vastskyd.model.cluster.backups import BackupPlan, BackupSchedule

BERLIN = "Europe/Berlin"


def utc(text: str) -> float:
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


def times(every_s: float, at: str, zone: str, now: str) -> list[float]:
    check_packages("tzdata")
    found = find_zone(zone)
    if found is None:
        pytest.skip("the time zone database is not installed")
    first_s = first_time_s(time.fromisoformat(at), found, utc(now))
    schedule = BackupSchedule(every_s=every_s, first_s=first_s, due_s=0, at=at, time_zone=zone)
    result = [utc(now)]
    for _ in range(3):
        result.append(next_time_s(schedule, result[-1]))
    return result[1:]


@pytest.mark.parametrize(
    ("every_s", "at", "zone", "now", "expected"),
    [
        (DAY_S, "02:00", "", "2026-01-01 02:00", "01-02 02:00, 01-03 02:00, 01-04 02:00"),
        (7 * DAY_S, "23:00", "", "2026-01-01 12:00", "01-01 23:00, 01-08 23:00, 01-15 23:00"),
        (6 * HOUR_S, "02:30", "", "2026-01-01 09:00", "01-01 14:30, 01-01 20:30, 01-02 02:30"),
        # 02:30 does not exist on 29 March, and occurs twice on 25 October.
        (DAY_S, "02:30", BERLIN, "2026-03-28 00:00", "03-28 01:30, 03-29 01:30, 03-30 00:30"),
        (DAY_S, "02:30", BERLIN, "2026-03-28 12:00", "03-29 01:30, 03-30 00:30, 03-31 00:30"),
        (DAY_S, "02:30", BERLIN, "2026-10-24 00:00", "10-24 00:30, 10-25 00:30, 10-26 01:30"),
    ],
)  # fmt: skip
def test_scheduled_times(every_s: float, at: str, zone: str, now: str, expected: str) -> None:
    assert times(every_s, at, zone, now) == [utc(f"2026-{each}") for each in expected.split(", ")]


def test_retries_back_off_but_never_beyond_the_next_scheduled_time() -> None:
    def pauses(every_s: float) -> list[float]:
        schedule = BackupSchedule(every_s=every_s, first_s=0, due_s=0)
        plans = (BackupPlan(target="t", schedule=schedule, failures=n) for n in (1, 2, 5, 10**6))
        return [next_attempt_s(plan, 1.0) for plan in plans]

    assert pauses(DAY_S) == [300, 600, 4800, 6 * HOUR_S]
    assert pauses(HOUR_S) == [300, 600, HOUR_S, HOUR_S]

from datetime import datetime

import pytest

from tests.backups.volume import VOLUME_ID
from vastskyd.backups.retention import expired
from vastskyd.backups.values import Backup, Retention
from vastskyd.model.errors import InvalidError

TIMES = (
    *("2025-12-28T12:00", "2025-12-31T12:00", "2026-01-01T12:00", "2026-02-01T12:00"),
    *("2026-02-02T00:00", "2026-02-02T23:00", "2026-02-02T23:59"),
)


def kept(keep, times=TIMES, manual=()):
    backups = [
        Backup(
            id=str(number),
            volume_id=VOLUME_ID,
            volume="data",
            label="b",
            number=number,
            size_bytes=0,
            data_bytes=0,
            added_bytes=0,
            made_s=datetime.fromisoformat(f"{time}Z").timestamp(),
            content="c",
            scheduled=number not in manual,
        )
        for number, time in enumerate(times, 1)
    ]
    return [each.number for each in backups if each not in expired(backups, keep)]


@pytest.mark.parametrize(
    ("keep", "expected"),
    [
        (Retention(), [1, 2, 3, 4, 5, 6, 7]),
        (Retention(last=2), [6, 7]),
        (Retention(hourly=2), [5, 7]),
        (Retention(daily=2), [4, 7]),
        (Retention(weekly=9), [1, 3, 4, 7]),
        (Retention(monthly=3), [2, 3, 7]),
        (Retention(last=2, yearly=2), [2, 6, 7]),
    ],
)
def test_rules(keep, expected):
    assert kept(keep) == expected


def test_manual_backups_are_neither_removed_nor_counted():
    assert kept(Retention(last=1), manual=(1, 7)) == [1, 6, 7]


def test_newest_backup_survives_clock_jumps():
    assert kept(Retention(daily=2), ["2099-01-01T00:00", TIMES[0], "1970-01-01T00:00"]) == [2, 3]


def test_negative_count_is_refused():
    with pytest.raises(InvalidError):
        kept(Retention(last=-1))


def test_periods_of_a_set_follow_those_of_its_index():
    index = ("2026-06-29T23:55", "2026-06-30T23:55", "2026-07-01T23:55")
    follower = ("2026-06-30T00:05", "2026-07-01T00:05", "2026-07-02T00:05")
    assert kept(Retention(monthly=2), index) == [2, 3]
    assert kept(Retention(monthly=2, lag_s=600), follower) == [2, 3]

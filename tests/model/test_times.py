"""Tests that every number of seconds in a record is marked as a point in time or a duration."""

import importlib
import pkgutil
from collections.abc import Iterator

import pytest
from msgspec import inspect

import vastskyd
from vastskyd.model.record import Duration, PointInTime, Record

SAYS = {"point": inspect.type_info(PointInTime), "duration": inspect.type_info(Duration)}
RATES = ("_kib_s",)


def _below(kind: type[Record]) -> Iterator[type[Record]]:
    for each in kind.__subclasses__():
        yield each
        yield from _below(each)


def all_records() -> list[type[Record]]:
    """Returns the records that can reach D-Bus, where the two types have different signatures. It
    shows the settings as text, and the backup engine's values only through views."""
    others = ("vastskyd.config.settings", "vastskyd.backups.")
    for module in pkgutil.walk_packages(vastskyd.__path__, "vastskyd."):
        if not module.name.endswith("__main__") and not module.name.startswith(others):
            importlib.import_module(module.name)
    ours = {each for each in _below(Record) if each.__module__.startswith("vastskyd.")}
    ours -= {each for each in ours if each.__module__.startswith(others)}
    return sorted(ours, key=lambda each: (each.__module__, each.__name__))


@pytest.mark.parametrize("record", all_records(), ids=lambda each: each.__name__)
def test_time_fields_are_annotated(record: type[Record]) -> None:
    described = inspect.type_info(record)
    assert isinstance(described, inspect.StructType)
    for member in described.fields:
        in_seconds = member.name.endswith("_s") and not member.name.endswith(RATES)
        kind = member.type.types[0] if isinstance(member.type, inspect.UnionType) else member.type
        assert (kind in SAYS.values()) == in_seconds, member.name


def test_points_in_time_and_durations_are_distinguished() -> None:
    assert SAYS["point"] != SAYS["duration"]

"""Tests that the state of a connection is not mistaken for that of a later one on the same
device."""

from pathlib import Path

import pytest

from tests.kernel.calls_here import CallsHere
from vastskyd.kernel import direct_io
from vastskyd.model.device_names import PathName, UseName
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.transports.nbd import initiator
from vastskyd.transports.nbd.backend_identifier import format_path, parse_path
from vastskyd.transports.nbd.initiator import LinuxNbd

FIRST = PathName(ExtentId("00000000000000e1"), 1, 0)
NEXT = PathName(ExtentId("00000000000000e1"), 2, 0)


@pytest.mark.parametrize("cache", ["", "0", "0123456789abcdef"])
def test_backend_identifier_keeps_the_cache_id(cache: str) -> None:
    name = PathName(FIRST.extent, 1, 0, 2, cache)
    assert parse_path(format_path(name)) == name


def test_backend_identifier_keeps_the_use_of_a_shared_volume() -> None:
    use = UseName(VolumeId("0123456789abcdef01234567"), 1007)
    name = PathName(use.as_extent(), 3, 1, 2)
    assert parse_path(format_path(name)) == name
    assert (UseName.of_path(name), UseName.of_path(FIRST)) == (use, None)


async def test_new_connection_does_not_inherit_the_dead_state_of_its_index(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    there: list[tuple[int, str]] = [(2, format_path(FIRST))]
    monkeypatch.setattr(initiator, "_connected", lambda: tuple(there))
    monkeypatch.setattr(initiator, "_backend", lambda index: dict(there).get(index))
    monkeypatch.setattr(direct_io, "read", lambda *_: b"")
    monkeypatch.setattr(LinuxNbd, "take_events", lambda self: None)
    monkeypatch.setattr(LinuxNbd, "_ready", lambda self: None)

    def lets_go(family: object, index: int) -> None:
        there.clear()

    monkeypatch.setattr(initiator, "_disconnect", lets_go)
    door = LinuxNbd(CallsHere(), tmp_path)
    await door.disconnect("/dev/nbd2")
    assert await door.paths() == ()
    there.append((2, format_path(NEXT)))  # by a call that has not returned yet
    (shown,) = await door.paths()
    assert (shown.name, shown.alive) == (NEXT, True)


async def test_disconnected_device_that_is_still_open_is_dead(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    there = ((2, format_path(FIRST)),)
    monkeypatch.setattr(initiator, "_connected", lambda: there)
    monkeypatch.setattr(initiator, "_backend", lambda index: dict(there).get(index))
    monkeypatch.setattr(initiator, "_held", lambda index: True)
    monkeypatch.setattr(LinuxNbd, "take_events", lambda self: None)
    monkeypatch.setattr(LinuxNbd, "_ready", lambda self: None)
    monkeypatch.setattr(initiator, "_disconnect", lambda family, index: None)
    door = LinuxNbd(CallsHere(), tmp_path)
    await door.disconnect("/dev/nbd2")
    for _ in range(2):
        (shown,) = await door.paths()
        assert not shown.alive

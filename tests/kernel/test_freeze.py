"""Tests the process that owns a freeze, with a script in place of fsfreeze."""

import asyncio
import os
from pathlib import Path

import pytest
from msgspec.structs import replace

from vastskyd.kernel import subprocesses
from vastskyd.kernel.devicemapper import freeze
from vastskyd.kernel.mounts import Mount, Place, read_mounts

FSFREEZE = """#!/bin/sh
echo "$1" >>calls
while [ -e blocked ]; do sleep 0.01; done
[ ! -e refused ] || { echo busy >&2; exit 1; }
"""


@pytest.fixture
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "fsfreeze").write_text(FSFREEZE)
    (tmp_path / "fsfreeze").chmod(0o755)
    (tmp_path / "calls").touch()
    monkeypatch.setattr(subprocesses, "piped", lambda *command: command)
    monkeypatch.setattr(freeze, "_THAW_TIMEOUT_S", 600)
    monkeypatch.setattr(freeze, "HOLD_MAX_S", 600)
    monkeypatch.setitem(subprocesses.ENVIRONMENT, "PATH", f"{tmp_path}:/usr/bin:/bin")
    return tmp_path


def mounts() -> list[Mount]:
    return read_mounts(Path("/proc/self/mountinfo").read_text())


def mounted(place: Path, **changes: object) -> Place:
    above = [each for each in mounts() if place.is_relative_to(each.point)]
    mount = max(reversed(above), key=lambda each: len(each.point))
    return Place(os.getpid(), replace(mount, point=str(place), **changes))


def calls(place: Path) -> list[str]:
    return (place / "calls").read_text().split()


async def test_file_system_is_frozen_until_the_thaw(place: Path) -> None:
    owner, _ = await freeze.freeze(mounted(place))
    assert calls(place) == ["--freeze"]
    await freeze.thaw(owner)
    assert calls(place) == ["--freeze", "--unfreeze"]


async def test_forgotten_freeze_expires(place: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(freeze, "HOLD_MAX_S", 0.01)
    owner, _ = await freeze.freeze(mounted(place))
    await owner.wait()
    assert calls(place) == ["--freeze", "--unfreeze"]
    await freeze.thaw(owner)


async def test_abandoned_freeze_is_thawed_when_it_completes(place: Path) -> None:
    (place / "blocked").touch()
    task = asyncio.create_task(freeze.freeze(mounted(place)))
    while not calls(place):  # noqa: ASYNC110 - polled for a test
        await asyncio.sleep(0.01)
    task.cancel()
    (place / "blocked").unlink()
    await asyncio.wait((task,))
    assert calls(place) == ["--freeze", "--unfreeze"]


async def test_freeze_of_another_program_is_not_thawed(
    place: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (place / "refused").touch()
    assert await freeze.freeze(mounted(place)) is None
    assert calls(place) == ["--freeze"]
    assert caplog.messages == [f"cannot freeze '{place}' for a snapshot: busy"]


async def test_other_file_system_on_the_mount_point_is_not_frozen(place: Path) -> None:
    covered = next(each for each in mounts() if each.kind == "proc")
    assert await freeze.freeze(mounted(place, id=covered.id, number=covered.number)) is None
    assert await freeze.freeze(mounted(place, number=covered.number)) is None, "its ID was reused"
    assert calls(place) == []


def test_write_back_reports_errors(tmp_path: Path) -> None:
    (tmp_path / "device").write_bytes(b"cached")
    freeze.write_back(str(tmp_path / "device"))
    with pytest.raises(OSError, match="Illegal seek"):
        freeze.write_back("/dev/null")

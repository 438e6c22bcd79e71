"""Tests the process that owns a freeze, with a script in place of fsfreeze."""

import asyncio
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from vastskyd.kernel import freeze, subprocesses

FSFREEZE = """#!/bin/sh
echo "$1" >>calls
while [ -e blocked ]; do sleep 0.01; done
[ ! -e refused ]
"""


@pytest.fixture
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name, text in (("fsfreeze", FSFREEZE), ("mountpoint", "#!/bin/sh\necho 252:3\n")):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    (tmp_path / "calls").touch()
    monkeypatch.setattr(freeze, "_BY_SYSTEMD", ())
    monkeypatch.setattr(freeze, "_THAW_TIMEOUT_S", 600)
    monkeypatch.setattr(freeze, "HOLD_MAX_S", 600)
    monkeypatch.setattr(os, "uname", lambda: Mock(release="6.12.117+deb13-amd64"))
    monkeypatch.setitem(subprocesses.ENVIRONMENT, "PATH", f"{tmp_path}:/usr/bin:/bin")
    return tmp_path


def calls(place: Path) -> list[str]:
    return (place / "calls").read_text().split()


async def test_file_system_is_frozen_until_the_thaw(place: Path) -> None:
    owner = await freeze.freeze(str(place), "252:3")
    assert calls(place) == ["--freeze"]
    await freeze.thaw(owner)
    assert calls(place) == ["--freeze", "--unfreeze"]


async def test_forgotten_freeze_expires(place: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(freeze, "HOLD_MAX_S", 0.01)
    owner = await freeze.freeze(str(place), "252:3")
    await owner.wait()
    assert calls(place) == ["--freeze", "--unfreeze"]
    await freeze.thaw(owner)


async def test_abandoned_freeze_is_thawed_when_it_completes(place: Path) -> None:
    (place / "blocked").touch()
    task = asyncio.create_task(freeze.freeze(str(place), "252:3"))
    while not calls(place):  # noqa: ASYNC110 - polled for a test
        await asyncio.sleep(0.01)
    task.cancel()
    (place / "blocked").unlink()
    await asyncio.wait((task,))
    assert calls(place) == ["--freeze", "--unfreeze"]


async def test_freeze_of_another_program_is_not_thawed(place: Path) -> None:
    (place / "refused").touch()
    assert await freeze.freeze(str(place), "252:3") is None
    assert calls(place) == ["--freeze"]


async def test_other_file_system_on_the_mount_point_is_not_frozen(place: Path) -> None:
    assert await freeze.freeze(str(place), "252:4") is None
    assert calls(place) == []


async def test_old_kernel_freezes_in_the_suspend(
    place: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "uname", lambda: Mock(release="6.1.0-40-amd64"))
    assert await freeze.freeze(str(place), "252:3") is None
    assert calls(place) == []


def test_write_back_reports_errors(tmp_path: Path) -> None:
    (tmp_path / "device").write_bytes(b"cached")
    freeze.write_back(str(tmp_path / "device"))
    with pytest.raises(OSError, match="Illegal seek"):
        freeze.write_back("/dev/null")

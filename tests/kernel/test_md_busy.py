"""Checks the changes that md refuses while its recovery check is pending."""

import errno
import os
from pathlib import Path

import pytest

from tests.kernel.calls_here import CallsHere
from vastskyd.kernel import sysfs
from vastskyd.kernel.md import busy, parity
from vastskyd.kernel.md.arrays import LinuxMd
from vastskyd.model.errors import BusyError, DeviceError


class Array:
    """An idle array in sysfs. `refusals` has the errors of the next writes to each attribute."""

    def __init__(self, md: Path) -> None:
        self.md = md
        self.refusals: dict[str, list[int]] = {}
        self.written: list[tuple[str, str]] = []

    def write(self, path: Path, value: str) -> None:
        if codes := self.refusals.get(path.name):
            code = codes.pop(0)
            raise OSError(code, os.strerror(code))
        self.written.append((path.name, value))


@pytest.fixture
def array(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Array:
    made = Array(tmp_path / "md7" / "md")
    made.md.mkdir(parents=True)
    (made.md.parent / "size").write_text("2048\n")
    (made.md / "sync_action").write_text("idle\n")
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    monkeypatch.setattr(sysfs, "kernel_name", os.path.basename)
    monkeypatch.setattr(sysfs, "write_attribute", made.write)
    return made


async def test_resize_is_repeated(array: Array) -> None:
    array.refusals["raid_disks"] = [errno.EBUSY] * 2
    await LinuxMd(CallsHere()).resize("/dev/md7", 2)
    assert array.written == [("raid_disks", "2")]


@pytest.mark.parametrize("refused", ["sync_min", "sync_max", "sync_action"])
async def test_check_is_started_again_with_its_range(array: Array, refused: str) -> None:
    """A sync that has run meanwhile resets the range."""
    array.refusals[refused] = [errno.EBUSY]
    await LinuxMd(CallsHere()).start_check("/dev/md7")
    assert array.written[-3:] == [("sync_min", "0"), ("sync_max", "2048"), ("sync_action", "check")]


def test_pausing_the_next_sync_is_repeated(array: Array) -> None:
    array.refusals["sync_max"] = [errno.EBUSY]
    parity.confine("md7")
    assert array.written[-2:] == [("sync_min", "0"), ("sync_max", "0")]


async def test_lasting_refusal_is_reported(array: Array, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(busy, "TIMEOUT_S", 0.05)
    array.refusals["raid_disks"] = [errno.EBUSY] * 1000
    with pytest.raises(BusyError, match="resize /dev/md7"):
        await LinuxMd(CallsHere()).resize("/dev/md7", 2)
    assert not array.written


async def test_other_errors_are_not_retried(array: Array) -> None:
    array.refusals["raid_disks"] = [errno.EROFS]
    with pytest.raises(DeviceError, match="Read-only"):
        await LinuxMd(CallsHere()).resize("/dev/md7", 2)
    assert not array.written

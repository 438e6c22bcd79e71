"""Zeroes ranges of real block devices at idle priority."""

import contextlib
import os
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.kernel.calls_here import CallsHere
from tests.kernel.device_fixtures import waiting_locks
from tests.kernel.loops import flushes, loop_device
from tests.requirements import require_program
from tests.udev.disk_fixtures import opened
from tests.waiting import HANG_LIMIT_S, block_until
from vastskyd.kernel import direct_io, idle_zeroing
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB
from vastskyd.udev.discovery import LinuxDisks

OLD = b"x" * 3 * MIB
ZEROED = b"x" * MIB + bytes(MIB) + b"x" * MIB


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    with loop_device(tmp_path, 96 * MIB) as device:
        direct_io.write(device, 0, OLD)
        yield device
        idle_zeroing.close(device)


def descriptors(device: str) -> list[str]:
    found = []
    for each in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            found += [each.name] * (os.readlink(each) == device)
    return found


def has_lock(descriptor: str) -> bool:
    return "lock:" in Path("/proc/self/fdinfo", descriptor).read_text()


async def test_range_is_deallocated_and_flushed(disk: str, tmp_path: Path) -> None:
    disks, image = LinuxDisks(CallsHere()), tmp_path / "disk"
    blocks, flushed = image.stat().st_blocks, flushes(disk)
    before = await disks.drive_activity(Path(disk).name)
    await disks.zero_idle(disk, MIB, MIB)
    assert (await disks.drive_activity(Path(disk).name)).done > before.done
    assert flushes(disk) > flushed
    assert image.stat().st_blocks < blocks
    assert direct_io.read(disk, 0, len(OLD)) == ZEROED


def test_zeros_are_written_if_deallocation_is_refused(
    disk: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(idle_zeroing, "_PUNCH_HOLE", 0)  # EOPNOTSUPP for block devices
    idle_zeroing.zero(disk, MIB, MIB)
    assert direct_io.read(disk, 0, len(OLD)) == ZEROED


def test_only_the_zeroing_has_idle_priority(disk: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def priority() -> str:
        command = ["ionice", "-p", str(threading.get_native_id())]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    require_program("ionice", "util-linux")
    during: list[str] = []
    before = priority()
    monkeypatch.setattr(idle_zeroing, "_zero_open", lambda *_: during.append(priority()))
    idle_zeroing.zero(disk, MIB, MIB)
    assert (during, priority()) == (["idle"], before)


async def test_disk_stays_open_but_unlocked_until_the_end(disk: str) -> None:
    disks = LinuxDisks(CallsHere())
    await disks.zero_idle(disk, MIB, MIB)
    (first,) = descriptors(disk)
    assert not has_lock(first)
    await disks.zero_idle(disk, 2 * MIB, MIB)
    assert descriptors(disk) == [first]
    await disks.end_zeroing(disk)
    assert descriptors(disk) == []


async def test_disk_that_another_program_claims_is_not_zeroed(disk: str) -> None:
    with opened(disk, "os.O_RDWR | os.O_EXCL"), pytest.raises(ConflictError, match="in use"):
        await LinuxDisks(CallsHere()).zero_idle(disk, MIB, MIB)
    assert direct_io.read(disk, 0, len(OLD)) == OLD


def test_zeroing_stops_if_the_path_leads_to_another_disk(tmp_path: Path) -> None:
    link, one, other = tmp_path / "link", tmp_path / "one", tmp_path / "other"
    one.write_bytes(OLD)
    other.write_bytes(OLD)
    link.symlink_to(one)
    idle_zeroing.zero(str(link), MIB, MIB)
    link.unlink()
    link.symlink_to(other)
    with pytest.raises(ConflictError, match="another disk"):
        idle_zeroing.zero(str(link), 0, MIB)
    assert (one.read_bytes(), other.read_bytes()) == (ZEROED, OLD)


def test_running_call_is_waited_for(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    image, began, may_end = tmp_path / "disk", threading.Event(), threading.Event()
    image.write_bytes(OLD)

    def sleep_in_the_kernel(*_: int) -> None:
        began.set()
        may_end.wait(HANG_LIMIT_S)

    monkeypatch.setattr(idle_zeroing, "_zero_open", sleep_in_the_kernel)
    with ThreadPoolExecutor() as threads:
        threads.submit(idle_zeroing.zero, str(image), MIB, MIB)
        assert began.wait(HANG_LIMIT_S)
        direct_io.wait_for_writers(str(image), 2 * MIB, MIB)
        waiter = threads.submit(direct_io.wait_for_writers, str(image), 0, 3 * MIB)
        block_until(lambda: waiter.done() or waiting_locks(str(image)), "it waits")
        was_done = waiter.done()
        may_end.set()
    idle_zeroing.close(str(image))
    assert not was_done

"""Scans do not read idle disks, so that these can sleep. On a real block device, which counts its
reads."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.kernel.calls_here import CallsHere
from tests.kernel.loops import ATTACHED, loop_device
from vastskyd.kernel import direct_io, sysfs
from vastskyd.model.errors import DeviceError
from vastskyd.model.ondisk.disk_metadata import SLOT_MAGIC
from vastskyd.model.state.desired_state import DiskSpec
from vastskyd.model.units import MIB
from vastskyd.storage.enrolled_disks import EnrolledDisks
from vastskyd.udev import change_detection, discovery
from vastskyd.udev.discovery import LinuxDisks

SIZE = 96 * MIB


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    with loop_device(tmp_path, SIZE) as device:
        # A read counter of zero means that the kernel keeps no statistics.
        direct_io.read(device, 0, direct_io.BLOCK_BYTES)
        yield device


def reads(disk: str) -> int:
    return int(Path("/sys/block", Path(disk).name, "stat").read_text().split()[0])


def make_swap(path: str) -> None:
    subprocess.run(["mkswap", path], check=True, capture_output=True)


async def found_on(disks: LinuxDisks, disk: str, *, reread: bool = False) -> str:
    (found,) = [each for each in await disks.list(reread=reread) if each.path == disk]
    return found.found


async def test_unchanged_disk_is_not_reread(disk: str) -> None:
    disks = LinuxDisks(CallsHere())
    assert await found_on(disks, disk) == ""
    before = reads(disk)
    for _ in range(3):
        assert await found_on(disks, disk) == ""
    assert reads(disk) == before
    assert await found_on(disks, disk, reread=True) == ""
    assert reads(disk) > before


async def test_scans_in_tests_skip_the_disks_of_other_processes(disk: str) -> None:
    """Tests run in parallel, and would otherwise disturb each other's counters."""
    ATTACHED.remove(Path(disk).name)
    try:
        before = reads(disk)
        assert await LinuxDisks(CallsHere()).list() == ()
        assert reads(disk) == before
    finally:
        ATTACHED.add(Path(disk).name)


async def test_write_causes_a_reread(disk: str) -> None:
    disks = LinuxDisks(CallsHere())
    assert await found_on(disks, disk) == ""
    make_swap(disk)
    assert await found_on(disks, disk) == "swap space"
    await disks.erase_signatures(disk)
    assert await found_on(disks, disk) == ""
    await disks.write_slot(disk, 0, SLOT_MAGIC)
    assert await found_on(disks, disk) == "vastsky member"


async def test_write_to_the_backing_file_causes_a_reread(disk: str, tmp_path: Path) -> None:
    disks = LinuxDisks(CallsHere())
    assert await found_on(disks, disk) == ""
    make_swap(str(tmp_path / "disk"))
    assert await found_on(disks, disk) == "swap space"


async def test_udev_event_causes_a_reread(
    disk: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(change_detection, "_UDEV", tmp_path)
    entry = tmp_path / f"b{sysfs.device_number(disk)}"
    entry.touch()
    disks = LinuxDisks(CallsHere())
    assert await found_on(disks, disk) == ""
    before = reads(disk)
    os.utime(entry, ns=(1, 1))
    assert await found_on(disks, disk) == ""
    assert reads(disk) > before


async def test_unreadable_disk_is_retried(disk: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def fails(*_: object, **__: object) -> bytes:
        raise DeviceError("as if")

    disks = LinuxDisks(CallsHere())
    with monkeypatch.context() as patch:
        patch.setattr(direct_io, "read", fails)
        assert await found_on(disks, disk) == "unreadable: as if"
    assert await found_on(disks, disk) == ""


async def enrol(enrolled: EnrolledDisks, path: str) -> str:
    """Returns the reason for a refusal."""
    specs = (DiskSpec(id="d" * 24, path=path, serial="", enrol=True),)
    await enrolled.enrol(specs, Mock(monotonic_s=lambda: 0))
    return enrolled.statuses(specs, settled=True)[0].message


async def scanned() -> EnrolledDisks:
    enrolled = EnrolledDisks(LinuxDisks(CallsHere()), "c" * 24, "test", Mock(), Mock())
    await enrolled.scan()
    return enrolled


@pytest.mark.parametrize("may_be_a_path", [False, True])
async def test_enrolment_reads_no_unrelated_disk(
    disk: str,
    tmp_path_factory: pytest.TempPathFactory,
    monkeypatch: pytest.MonkeyPatch,
    may_be_a_path: bool,
) -> None:
    def properties(name: str) -> Mock:
        return Mock(serial="same" if may_be_a_path else name, multipath=False)

    monkeypatch.setattr(discovery.udev_names, "udev_properties", properties)
    monkeypatch.setattr(discovery.parent_disk, "below", lambda _: Mock(drive="", file=""))
    with loop_device(tmp_path_factory.mktemp("new"), SIZE) as new:
        enrolled, before = await scanned(), reads(disk)
        assert await enrol(enrolled, new) == ""
    assert (reads(disk) > before) == may_be_a_path


@pytest.mark.parametrize("by_alias", [False, True])
async def test_enrolment_finds_what_another_host_has_written(
    disk: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, by_alias: bool
) -> None:
    monkeypatch.setattr(discovery, "write_counters", lambda *_: ())
    enrolled = await scanned()
    make_swap(disk)
    path = str(tmp_path / "disk") if by_alias else disk
    assert await enrol(enrolled, path) == f"{path} is not empty: swap space"

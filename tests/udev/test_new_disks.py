"""Finds traces of earlier use on a disk, before it is enrolled automatically. On real block
devices."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kernel.calls_here import CallsHere
from tests.kernel.loops import loop_device
from tests.udev.disk_fixtures import opened
from vastskyd.model.ondisk.disk_metadata import AREA_START_BYTES
from vastskyd.model.units import MIB
from vastskyd.ports.disks import BlockDevice
from vastskyd.udev import udev_names
from vastskyd.udev.discovery import LinuxDisks

SIZE = 96 * MIB


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    with loop_device(tmp_path, SIZE) as device:
        yield device


def put(disk: str, offset_bytes: int) -> None:
    with open(disk, "r+b") as file:
        file.seek(offset_bytes)
        file.write(b"x")


async def listed(disk: str) -> BlockDevice:
    (found,) = [each for each in await LinuxDisks(CallsHere()).list() if each.path == disk]
    return found


async def test_zeroed_disk_is_blank(disk: str) -> None:
    put(disk, AREA_START_BYTES)
    put(disk, SIZE - MIB - 1)
    assert await LinuxDisks(CallsHere()).remnants(disk) == ""
    found = await listed(disk)
    assert (found.found, found.partition) == ("", False)


@pytest.mark.parametrize("at", [0, 1024, AREA_START_BYTES - 1, SIZE - MIB, SIZE - 1])
async def test_one_byte_at_either_end_makes_a_disk_not_blank(disk: str, at: int) -> None:
    put(disk, at)
    assert "do not read as zeros" in await LinuxDisks(CallsHere()).remnants(disk)


@pytest.mark.parametrize("flags", ["os.O_RDONLY", "os.O_RDWR | os.O_EXCL"])
async def test_open_disk_is_not_blank(disk: str, flags: str) -> None:
    with opened(disk, flags):
        assert "opened by python" in await LinuxDisks(CallsHere()).remnants(disk)
    assert await LinuxDisks(CallsHere()).remnants(disk) == ""


async def test_a_path_of_multipathd_is_in_use(disk: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The udev properties are faked, because the test host may lack multipathd."""
    assert (await listed(disk)).found == ""
    properties = udev_names.UdevProperties(multipath=True)
    monkeypatch.setattr(udev_names, "udev_properties", lambda _: properties)
    assert (await listed(disk)).found == "in use: a path of multipathd"
    assert (await listed(disk)).in_use

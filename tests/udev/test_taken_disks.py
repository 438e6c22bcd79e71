"""Does not overwrite an enrolled disk that something else has taken into use."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kernel.calls_here import CallsHere
from tests.kernel.loops import loop_device
from tests.udev.disk_fixtures import opened
from vastskyd.kernel import device_users
from vastskyd.model.errors import ConflictError
from vastskyd.model.ondisk.disk_metadata import AREA_START_BYTES, SLOT_MAGIC
from vastskyd.model.units import MIB
from vastskyd.udev.discovery import LinuxDisks


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    with loop_device(tmp_path, 96 * MIB) as device:
        yield device


@contextlib.contextmanager
def swap_on(disk: str) -> Iterator[None]:
    subprocess.run(["mkswap", disk], check=True, capture_output=True)
    if subprocess.run(["swapon", disk], check=False, capture_output=True).returncode:
        pytest.skip("needs to be allowed to swap")
    try:
        yield
    finally:
        subprocess.run(["swapoff", disk], check=True)


async def test_swap_device_is_not_written(disk: str) -> None:
    disks = LinuxDisks(CallsHere())
    await disks.write_slot(disk, 0, SLOT_MAGIC)
    with swap_on(disk):
        with pytest.raises(ConflictError, match="used as swap"):
            await disks.write_slot(disk, 0, SLOT_MAGIC)
        with pytest.raises(ConflictError, match="used as swap"):
            await disks.wipe(disk, AREA_START_BYTES, MIB)
    await disks.wipe(disk, AREA_START_BYTES, MIB)


@pytest.mark.parametrize("use", ["mounted on /mnt", "used as swap", "held by md0"])
async def test_disk_in_use_is_not_written(
    disk: str, use: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    disks = LinuxDisks(CallsHere())
    monkeypatch.setattr(device_users, "of_whole", lambda _: (use,))
    for act in (disks.write_slot(disk, 0, SLOT_MAGIC), disks.wipe(disk, AREA_START_BYTES, MIB)):
        with pytest.raises(ConflictError, match=use):
            await act


async def test_disk_claimed_inside_the_kernel_is_not_written(disk: str) -> None:
    disks = LinuxDisks(CallsHere())
    with opened(disk, "os.O_RDWR | os.O_EXCL"), pytest.raises(ConflictError, match="in use"):
        await disks.write_slot(disk, 0, SLOT_MAGIC)
    await disks.write_slot(disk, 0, SLOT_MAGIC)


async def test_disk_with_own_extents_is_written(disk: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The extents have the disk open exclusively."""
    disks = LinuxDisks(CallsHere())
    ours = ("held by dm-3 (vastsky-extent-0000000000000001)",)
    monkeypatch.setattr(device_users, "of_itself", lambda _: ours)
    with opened(disk, "os.O_RDWR | os.O_EXCL"):
        await disks.write_slot(disk, 0, SLOT_MAGIC)
        await disks.wipe(disk, AREA_START_BYTES, MIB)

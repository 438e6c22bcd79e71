"""Reports a disk's logical sector size to the manager. On real block devices."""

import struct
import subprocess
from pathlib import Path

import pytest

from tests.kernel.calls_here import CallsHere
from tests.kernel.loops import loop_device
from tests.sim.fixtures.storage_host import Store, sim
from vastskyd.kernel import sysfs
from vastskyd.model.units import MIB
from vastskyd.udev.discovery import LinuxDisks

SIZE = 96 * MIB


@pytest.mark.parametrize("sector_bytes", [512, 4096])
async def test_disk_reports_its_sector_size(tmp_path: Path, sector_bytes: int) -> None:
    with loop_device(tmp_path, SIZE, sector_bytes) as disk:
        (found,) = [each for each in await LinuxDisks(CallsHere()).list() if each.path == disk]
    assert found.sector_bytes == sector_bytes


def test_a_partition_has_its_disks_sector_size(tmp_path: Path) -> None:
    with loop_device(tmp_path, SIZE, 4096) as disk:
        entry = struct.pack("<4xB3xII", 0x83, MIB // 4096, 80 * MIB // 4096)
        Path(disk).write_bytes(bytes(446) + entry + bytes(48) + b"\x55\xaa")  # an MBR
        subprocess.run(["partx", "--update", disk], check=True)
        found = sysfs.sector_bytes(Path("/sys/class/block", f"{Path(disk).name}p1"))
        subprocess.run(["partx", "--delete", disk], check=True)
    assert found == 4096


def test_sector_size_is_reported_to_the_manager() -> None:
    async def body(store: Store) -> None:
        store.media.sector_bytes = 4096
        await store.role.stop()
        store.begin()
        (status,) = (await store.told()).disks
        assert status.sector_bytes == 4096

    sim(body)

"""Tests the detection of hangs on disks whose driver does its own accounting."""

import pytest

from vastskyd.storage.latency_monitor import LatencyMonitor
from vastskyd.udev import activity

DISKS = pytest.mark.parametrize("disk", ["nvme0n1", "nvme0n1p1"])


@pytest.fixture
def block(monkeypatch, tmp_path):
    """A multipath namespace with a partition, below an extent with requests in flight."""
    monkeypatch.setattr(activity, "_CLASS", tmp_path)
    drive, partition = tmp_path / "nvme0n1", tmp_path / "nvme0n1/nvme0n1p1"
    for each in (drive / "queue", tmp_path / "dm-0", partition):
        each.mkdir(parents=True)
    (tmp_path / partition.name).symlink_to(partition)
    (partition / "partition").touch()
    count(partition, 0)
    count(tmp_path / "dm-0", 7, in_flight=3)
    return tmp_path


def count(device, reads, in_flight=0):
    (device / "stat").write_text(f"{reads} 0 {8 * reads} {reads} 0 0 0 0 {in_flight} 0 0\n")


def watched(block, disk, reads, iostats=1):
    """Returns for how long the disk hangs, and its latency, after samples 5 s apart."""
    (block / disk / "holders/dm-0").mkdir(parents=True)
    (block / "nvme0n1/queue/iostats").write_text(f"{iostats}\n")
    monitor = LatencyMonitor()
    for number, done in enumerate(reads):
        count(block / "nvme0n1", done)
        monitor.update(activity.of_disks([disk, "gone"]), 5.0 * number)
    return monitor.stalled_s(disk), monitor.slow_ms(disk)


@DISKS
def test_requests_that_wait_for_a_controller_show_a_hang(block, disk):
    assert watched(block, disk, [100] * 7) == (30, 5000)


@DISKS
@pytest.mark.parametrize(
    ("reads", "iostats"),
    [(range(100, 800, 100), 1), ([0] * 7, 1), ([100] * 7, 0)],
    ids=["working", "never counted", "no longer counted"],
)
def test_a_busy_disk_is_neither_hung_nor_slow(block, disk, reads, iostats):
    assert watched(block, disk, reads, iostats) == (0, 0)


def test_an_ordinary_partition_has_its_own_counters(block):
    (block / "nvme0n1/mq").mkdir()
    assert watched(block, "nvme0n1p1", [100] * 7) == (0, 0)

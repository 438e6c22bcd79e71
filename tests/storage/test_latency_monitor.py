"""When a disk is slow."""

from vastskyd.ports.disks import Activity
from vastskyd.storage.latency_monitor import LatencyMonitor, is_slow, request_s
from vastskyd.udev.activity import parse_diskstats

# Of a Linux 6.12 host: a disk, and a partition, which has the same fields.
DISKSTATS = """\
 259       0 nvme0n1 1203 12 98046 1432 812 44 61200 20881 3 1888 22333 7 0 812 4 95 16
 259       1 nvme0n1p1 33 0 2112 21 0 0 0 0 0 12 21 0 0 0 0 0 0
"""


def test_kernel_counters_are_parsed() -> None:
    counts = parse_diskstats(DISKSTATS)
    assert counts["nvme0n1"] == Activity(
        done=2015, took_s=22.313, waiting=3, moved_bytes=81533952, written_bytes=61200 * 512
    )
    assert counts["nvme0n1p1"] == Activity(done=33, took_s=0.021, waiting=0, moved_bytes=1081344)


def test_latency_is_averaged_between_two_samples() -> None:
    before, after = Activity(100, 5.0, 0), Activity(104, 11.0, 2)
    assert request_s(before, after, 4.0) == 1.5


def test_long_queue_counts_only_if_the_disk_does_little_work() -> None:
    before = Activity(0, 0.0, 64)
    assert is_slow(False, request_s(before, Activity(60, 256.0, 64, 60 * 4096), 4.0))
    assert not is_slow(True, request_s(before, Activity(60, 256.0, 64, 60 << 22), 4.0))
    assert not is_slow(True, request_s(before, Activity(200, 256.0, 64, 200 * 4096), 4.0))


def test_end_of_a_long_queue_is_not_slow() -> None:
    monitor = LatencyMonitor()
    monitor.update({"sda": Activity(0, 0.0, 512)}, 0)
    monitor.update({"sda": Activity(600, 1800.0, 30)}, 4)
    monitor.update({"sda": Activity(630, 1890.0, 0)}, 8)
    assert not monitor.slow_ms("sda")
    monitor.update({"sda": Activity(631, 1893.0, 0)}, 12)
    assert monitor.slow_ms("sda") == 3000


def test_hung_disk_has_the_latency_of_the_whole_interval() -> None:
    assert request_s(Activity(7, 1.0, 1), Activity(7, 1.0, 3), 4.0) == 4.0


def test_idle_disk_is_neither_slow_nor_healthy() -> None:
    assert request_s(Activity(7, 1.0, 0), Activity(7, 1.0, 0), 4.0) is None
    assert request_s(Activity(7, 1.0, 0), Activity(7, 1.0, 1), 4.0) is None
    assert is_slow(True, None)
    assert not is_slow(False, None)


def test_slow_state_has_hysteresis() -> None:
    assert [is_slow(False, s) for s in (0.4, 0.7, 1.0)] == [False, False, True]
    assert [is_slow(True, s) for s in (0.4, 0.7, 1.0)] == [False, True, True]

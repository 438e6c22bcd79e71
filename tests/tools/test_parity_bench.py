"""The parity benchmark and the guest tests read the kernel's output correctly."""

from tools.bench import parity
from tools.bench.parity import BY_HAND, ONE_DISK, RAID1, RAID5, Replay, Requests
from tools.cluster.parity import parse_arrays, parse_copied
from vastskyd.model.units import KIB


def test_ratios_are_taken_within_each_round():
    speeds = {RAID5: [8, 4, 6], BY_HAND: [8, 5, 5], RAID1: [4, 4, 4], ONE_DISK: [2, 2, 2]}
    assert parity.comparison(speeds) == [
        "1.00 (0.80 to 1.20) of the array built by hand; at least 0.95: met",
        "1.50 (1.00 to 2.00) of raid1",
        "0.75 (0.50 to 1.00) of 4 disks; at least 0.8: MISSED",
    ]


def test_single_disk_is_compared_only_if_it_was_measured():
    assert parity.comparison({RAID5: [1], RAID1: [2]}) == ["0.50 (0.50 to 0.50) of raid1"]


def test_request_counts_sum_the_legs_and_leave_out_a_superblock_update():
    def reading(requests: int, updates: int) -> str:
        writes = 3 * requests + updates
        return 2 * f"  {requests} 0 {8 * requests} 5 {writes} 0 {32 * requests + updates} 9 0 0 0\n"

    text = "\n".join([reading(7, 0), reading(8, 4), reading(9, 4), reading(10, 4)])
    assert parity.median_requests(text) == Requests(2, 8, 6, 32)


def test_only_given_request_limits_apply():
    limits = Requests(reads=2, written_kib=32)
    assert Requests(2, 999, 999, 32).is_within(limits)
    assert not Requests(2, 0, 0, 36).is_within(limits)
    assert str(limits) == "2 reads, 32 KiB written"


def test_kernel_memory_excludes_caches_and_processes():
    meminfo = """\
MemTotal:         1000 kB
MemFree:           500 kB
Buffers:            10 kB
Cached:            200 kB
SwapCached:          7 kB
Active(anon):       60 kB
AnonPages:         100 kB
SReclaimable:       40 kB
HugePages_Total:     0
"""
    assert parity.kernel_bytes(meminfo) == 150 * KIB


def test_replay_is_timed_from_the_start_of_its_own_array():
    log = """\
[   10.000000] md/raid:md126: raid level 5 active with 5 out of 5 devices, algorithm 2
[   10.500000] md/raid:md126: starting from clean shutdown
[   20.000000] md/raid:md126: raid level 5 active with 5 out of 5 devices, algorithm 2
[   21.000000] md/raid:md125: raid level 5 active with 5 out of 5 devices, algorithm 2
[   32.500000] md/raid:md126: recovering 0 data-only stripes and 768 data-parity stripes
"""
    assert parity.replays(log) == [Replay(rows=768, took_s=12.5)]


def test_rebuild_progress_and_window():
    rebuilding, checking = parse_arrays(
        "raid5\t4\t65536\tjournal\t1\trecover\t1024 / 4096\t3072\t6144\t\n"
        "raid5\t4\t65536\tjournal\t\t\t\t\t\t\n"
        "raid6\t5\t65536\tjournal\t0\tcheck\t1024 / 4096\t0\t0\t\n"
    )
    assert (rebuilding.rebuilt, rebuilding.holds_writes, rebuilding.degraded) == (0.25, True, 1)
    assert (checking.rebuilt, checking.holds_writes) == (0, False)


def test_progress_of_a_layout_change():
    other = "vastsky-copies-ab-0: 0 69632 mirror 2 252:1 252:2 34/34 1 AA 1 core\n"
    change = "vastsky-change-ab-0: 0 69632 mirror 2 9:127 9:125 17/34 1 AA 1 core\n"
    assert parse_copied(other + change) == 0.5
    assert parse_copied("No devices found\n") == 0

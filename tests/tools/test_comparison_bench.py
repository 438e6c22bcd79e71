"""The data path benchmarks interleave and summarize their rounds correctly."""

from functools import partial
from itertools import count

from tools.bench import ceph, memory
from tools.bench.comparison import Run, job_lines, summary_lines
from tools.bench.jobs import Counts, Speed
from tools.bench.rounds import interleave


def runs(*iops: float) -> list[Run]:
    return [(Speed(each, 10), Counts(writes=20, forced_writes=5)) for each in iops]


def test_rounds_are_interleaved_in_rotating_order():
    turn = partial(next, count())
    assert interleave({"a": turn, "b": turn}, 3) == {"a": [0, 3, 4], "b": [1, 2, 5]}


def test_ratios_are_taken_within_each_round():
    lines = job_lines({"DRBD": runs(100, 200, 400), "ours": runs(200, 100, 400)})
    assert lines[2] == "ours: 200 (100 to 400)/s, 1.00 (0.50 to 2.00) of DRBD"
    assert "2.00 writes, 0.50 forced" in lines[3]


def test_summary_has_the_geometric_mean_and_the_worst_job():
    jobs = [
        {"DRBD": runs(10, 10, 10), "ours": runs(40, 40, 10)},
        {"DRBD": runs(100, 100, 100), "ours": runs(25, 100, 25)},
    ]
    assert summary_lines(jobs) == [
        "ours: geometric mean 1.00 (0.50 to 2.00) of DRBD, lowest job 0.25"
    ]


def test_cpu_time_is_reported_for_each_host():
    run = ceph.Run(Speed(5, 10, mean_ms=2, p99_ms=9), Counts(busy_ms=30), Counts(busy_ms=10))
    _, total, by_host, latency = ceph.result_lines({"Ceph": [run]}, with_latency=True)
    assert "4.00 ms CPU" in total
    assert by_host.endswith("head 3.00 (3.00 to 3.00), storage host 1.00 (1.00 to 1.00)")
    assert latency.endswith("mean 2.00 (2.00 to 2.00), 99th percentile 9.00 (9.00 to 9.00)")


def test_memory_adds_up_the_processes():
    text = "MemTotal: 10240 kB\nMemFree: 1 kB\nMemAvailable: 4096 kB\n"
    text += "Pss: 1024 kB ceph-mon\n\nPss: 2048 kB ceph-osd\n"
    assert memory.describe_processes(text) == "ceph-mon 1, ceph-osd 2"
    assert memory.parse_memory(text) == {"daemons (PSS)": 3, "whole host": 6}

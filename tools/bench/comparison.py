"""Compares block devices of one head, in interleaved rounds of the same jobs."""

import statistics
from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from functools import partial

from tools.bench.jobs import JOBS, Counts, Job, Speed, counts, reading, warm_up, writing
from tools.bench.rounds import interleave, ratios, spread
from tools.lab.disks import MIB
from tools.lab.guest import Guest

DISK_BYTES_S, DISK_REQUESTS_S = 4 * MIB, 40
# An emulated CPU needs about this long for 32 requests, so that it does not limit a batch.
FLUSH_MS = 100
# udev would probe a volume, but not a DRBD device, whenever fio has closed it: during the runs.
_UNWATCH = """\
set -e
mkdir -p /run/udev/rules.d
echo 'SUBSYSTEM=="block", OPTIONS:="nowatch"' >/run/udev/rules.d/99-bench.rules
udevadm control --reload
udevadm trigger --settle {devices}
"""


class Disks(StrEnum):
    FAST = "fast"
    THROTTLED = "throttled"
    SLOW_FLUSH = "slow-flush"
    SATA = "sata"

    @property
    def heading(self) -> str:
        return {
            Disks.FAST: "CPU-bound",
            Disks.THROTTLED: f"{DISK_REQUESTS_S} IOPS and {DISK_BYTES_S // MIB} MiB/s per disk",
            Disks.SLOW_FLUSH: f"{FLUSH_MS} ms per flush or forced write",
            Disks.SATA: f"like SATA: requests wait for a flush of {FLUSH_MS} ms",
        }[self]


FLUSHING = (Disks.SLOW_FLUSH, Disks.SATA)
Run = tuple[Speed, Counts]


def compare(
    heading: str,
    hosts: Sequence[Guest],
    devices: Mapping[str, str],
    rounds: int,
    jobs: Mapping[str, Job],
    *,
    warm: bool = False,
) -> None:
    """Prints the speed of each device relative to the first one, and what all `hosts` spend on a
    request. The first host is the head. `warm` is for disks that complete few requests in a run."""

    def measure(job: Job, device: str) -> Run:
        if warm:
            warm_up(hosts[0], device)
        before = counts(hosts)
        return job(hosts[0], device), counts(hosts).since(before)

    unwatch(hosts[0], devices.values())
    print(f"== {heading}; median (range) of {rounds} rounds", flush=True)
    results = {}
    for what, job in jobs.items():
        contenders = {name: partial(measure, job, device) for name, device in devices.items()}
        results[what] = interleave(contenders, rounds)
        print(what, *job_lines(results[what]), sep="\n    ", flush=True)
    for verb, group in (("write", writing(JOBS)), ("read", reading(JOBS))):
        if runs := [results[what] for what in group if what in results]:
            summary = summary_lines(runs)
            print(f"{len(runs)} standard jobs that {verb}", *summary, sep="\n    ", flush=True)


def unwatch(head: Guest, devices: Iterable[str]) -> None:
    head.run(_UNWATCH.format(devices=" ".join(devices)), 120)


def use_flushing_disks(hosts: Sequence[Guest], kind: Disks) -> None:
    for host in hosts:
        for name in host.cached_disks:
            host.disk_cache(name).is_sata = kind is Disks.SATA


def job_lines(runs: Mapping[str, Sequence[Run]]) -> list[str]:
    lines, first = [], next(iter(runs))
    for name, its in runs.items():
        line = f"{name}: {spread(_speeds(its), 0)}/s"
        if name != first:
            line += f", {spread(_relative(runs, name))} of {first}"
        lines += [line, f"    per request: {_cost(its)}"]
    return lines


def summary_lines(jobs: Sequence[Mapping[str, Sequence[Run]]]) -> list[str]:
    """Returns each device's geometric mean over the jobs, by round, and its lowest median."""
    lines = []
    first, *others = jobs[0]
    for name in others:
        by_job = [_relative(runs, name) for runs in jobs]
        means = [statistics.geometric_mean(each) for each in zip(*by_job, strict=True)]
        lowest = min(map(statistics.median, by_job))
        lines.append(f"{name}: geometric mean {spread(means)} of {first}, lowest job {lowest:.2f}")
    return lines


def _speeds(runs: Sequence[Run]) -> list[float]:
    return [speed.iops for speed, _ in runs]


def _relative(runs: Mapping[str, Sequence[Run]], name: str) -> list[float]:
    return ratios(_speeds(runs[name]), _speeds(next(iter(runs.values()))))


def _cost(runs: Sequence[Run]) -> str:
    spent = sum((each for _, each in runs), Counts())
    requests = max(1, sum(speed.requests for speed, _ in runs))
    counted = {
        "ms CPU": spent.busy_ms,
        "packets": spent.packets,
        "context switches": spent.switches,
        "writes": spent.writes,
        "forced": spent.forced_writes,
        "KiB": spent.kib,
        "flushes": spent.flushes,
    }
    return ", ".join(f"{number / requests:.2f} {what}" for what, number in counted.items())

"""Measures vastsky-objects beside Garage and SeaweedFS, all with durable writes.

Each round starts one server at a time on an empty directory, and the order rotates. The CPU time of
a store in a cluster is also compared with that of an earlier release.
"""

import argparse
import itertools
import os
import shlex
import shutil
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tools.bench.objects import cluster, load, servers, sizes
from tools.bench.objects.load import BUCKET, Request, Workload
from tools.bench.objects.servers import Server
from tools.releases.history import RELEASES, NoHistoryError
from vastskyd.model.units import KIB, MIB

OURS = "vastsky-objects"
NOT_DURABLE = "SeaweedFS, no sync"
CLUSTER = "in a cluster"
WORKLOADS = (
    Workload("4 KiB", 4 * KIB, 16),
    Workload("64 KiB", 64 * KIB, 16),
    Workload("1 MiB", MIB, 8),
    Workload("16 MiB", 16 * MIB, 4),
)
Start = Callable[[Path], AbstractContextManager[Server]]


class Sample(NamedTuple):
    per_s: float
    per_cpu_s: float
    generator_cpu: float
    """The share of one core that the load generator used."""


def measure(
    server: Server, connections: list[Iterable[Request]], seconds: float
) -> tuple[Sample, list[int]]:
    os.sync()
    cpu_s, own_cpu_s, started_s = server.cpu_s(), time.process_time(), time.monotonic()
    signer = server.signer
    counts = load.run_load(signer.port, connections, seconds, signer.tls)
    elapsed_s, own_cpu_s = time.monotonic() - started_s, time.process_time() - own_cpu_s
    cpu_s = max(server.cpu_s() - cpu_s, 0.01)
    return Sample(sum(counts) / elapsed_s, sum(counts) / cpu_s, own_cpu_s / elapsed_s), counts


def keys_of(size: int, connection: int) -> Iterator[str]:
    return (f"{size}/{connection}-{number}" for number in itertools.count())


def run_workloads(server: Server, seconds: float) -> Iterator[tuple[str, Sample]]:
    """Writes new keys, and then reads them repeatedly from the page cache."""
    signer = server.signer
    for name, size, concurrency in WORKLOADS:
        content = os.urandom(size)
        signer.request("PUT", f"/{BUCKET}/check", content)
        if signer.request("GET", f"/{BUCKET}/check") != content:
            raise SystemExit("the server returned different data")
        warm_up = [load.puts(signer, size, keys_of(size, -1 - n)) for n in range(concurrency)]
        measure(server, list(warm_up), seconds / 2)
        writers = [load.puts(signer, size, keys_of(size, each)) for each in range(concurrency)]
        sample, counts = measure(server, list(writers), seconds)
        yield f"PUT {name}", sample
        written = [itertools.islice(keys_of(size, each), n) for each, n in enumerate(counts)]
        readers = [[load.get(signer, size, key) for key in keys] for keys in written]
        yield f"GET {name}", measure(server, [*map(itertools.cycle, readers)], seconds)[0]
        if not signer.tls:  # With TLS, the SDKs do not sign the payload.
            further = [keys_of(size, concurrency + each) for each in range(concurrency)]
            writers = [load.puts(signer, size, keys, signed=True) for keys in further]
            yield f"PUT {name}, signed", measure(server, list(writers), seconds)[0]


@contextmanager
def scratch(parent: Path) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=parent, prefix="bench-") as name:
        directory = Path(name).resolve() / "server"
        directory.mkdir()
        yield directory


def summary(values: Iterable[float]) -> str:
    ordered = sorted(values)
    median = statistics.median(ordered)
    digits = 0 if median >= 100 else 1 if median >= 10 else 2
    return f"{median:,.{digits}f} ({ordered[0]:,.{digits}f} to {ordered[-1]:,.{digits}f})"


def print_table(title: str, rows: dict[str, dict[str, list[float]]], *, ratio: bool) -> None:
    """The ratio is that to the faster durable partner in the same round."""
    names = list(next(iter(rows.values())))
    partners = [name for name in names if name not in (OURS, NOT_DURABLE, CLUSTER)] if ratio else []
    lines = [[title, *names, *(["Ratio"] if partners else [])]]
    for label, row in rows.items():
        lines.append([label, *(summary(row[name]) for name in names)])
        if partners:
            rounds = zip(row[OURS], *(row[name] for name in partners), strict=True)
            lines[-1].append(summary(ours / max(others) for ours, *others in rounds))
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    lines.insert(1, ["-" * width for width in widths])
    print()
    for line in lines:
        print("| " + " | ".join(map(str.ljust, line, widths)) + " |", flush=True)


def compare(title: str, starts: dict[str, Start], options: argparse.Namespace) -> None:
    tables: dict[str, dict[str, dict[str, list[float]]]] = defaultdict(
        lambda: defaultdict(lambda: {name: [] for name in starts})
    )
    names = list(starts)
    for number in range(options.rounds):
        for name in (names * 2)[number % len(names) :][: len(names)]:
            print(f"round {number + 1}: {name}", flush=True)
            with scratch(options.directory) as directory, starts[name](directory) as server:
                for workload, sample in run_workloads(server, options.seconds):
                    for field, value in sample._asdict().items():
                        tables[field][workload][name].append(value)
                tables["other"]["seconds to the first PUT"][name].append(server.start_s)
                tables["other"]["peak MiB of one process"][name].append(server.peak_mib())
    print(f"\n{title}: medians and ranges of {options.rounds} rounds on {os.cpu_count()} cores.")
    print("Ratio: relative to the faster durable partner in the same round.")
    print_table("Requests per second", tables["per_s"], ratio=True)
    print_table("Per server CPU second", tables["per_cpu_s"], ratio=True)
    print_table("Generator's CPU, cores", tables["generator_cpu"], ratio=False)
    print_table("", tables["other"], ratio=False)


def find_partner(program: str, option: str) -> str:
    found = shutil.which(program)
    if found is None:
        raise SystemExit(
            f"{program} was not found. Add it to PATH, name it with {option}, or pass --alone.\n"
            "conda-forge has both: micromamba create -p DIR -c conda-forge garage seaweedfs"
        )
    found = os.path.abspath(found)
    flag = "version" if option == "--weed" else "--version"
    printed = subprocess.run((found, flag), capture_output=True, text=True, check=True).stdout
    print(f"{found}: {printed.splitlines()[0]}")
    return found


def compare_speed(options: argparse.Namespace) -> None:
    ours = partial(servers.vastsky, options=options.options)
    plain: dict[str, Start] = {OURS: ours}
    secure: dict[str, Start] = {OURS: partial(ours, tls=True)}
    if not options.alone:
        plain["Garage"] = partial(servers.garage, find_partner(options.garage, "--garage"))
        weed = partial(servers.seaweedfs, find_partner(options.weed, "--weed"))
        plain["SeaweedFS"], secure["SeaweedFS"] = weed, partial(weed, tls=True)
        if options.no_sync:
            plain[NOT_DURABLE] = partial(weed, durable=False)
    plain[CLUSTER], secure[CLUSTER] = cluster.store, partial(cluster.store, tls=True)
    if options.only != "tls":
        compare("HTTP", plain, options)
    if options.only != "speed":
        compare("HTTPS, which Garage lacks", secure, options)


def compare_releases(options: argparse.Namespace) -> None:
    try:
        rows = cluster.costs(options.directory, options.release, WORKLOADS[:-1], options.rounds)
    except NoHistoryError as error:
        raise SystemExit(str(error)) from error
    print_table(f"HTTPS {CLUSTER}, CPU ms per request", rows, ratio=False)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./run bench --objects", description=__doc__)
    add = parser.add_argument
    add("--rounds", type=int, default=3)
    add("--seconds", type=float, default=2.0, help="the duration of each measurement")
    add("--garage", default="garage", metavar="PROGRAM")
    add("--weed", default="weed", metavar="PROGRAM", help="SeaweedFS")
    add("--alone", action="store_true", help="measure only vastsky-objects")
    add("--no-sync", action="store_true", help="also show SeaweedFS without durable writes")
    add("--release", choices=list(RELEASES)[2:], default="0.7.0", help="to compare CPU time with")
    add("--only", choices=("speed", "tls", "memory", "listing", "parts", "release"))
    add("--directory", type=Path, default=Path("build"), help="needs 8 GiB of free space")
    add("--options", type=shlex.split, default=[], help="for vastsky-objects: ='--workers 2'")
    options = parser.parse_args()
    if options.rounds < 1 or not 0 < options.seconds <= 120:
        parser.error("--rounds must be positive, and --seconds from above 0 to 120")
    options.directory.mkdir(parents=True, exist_ok=True)
    ours = partial(servers.vastsky, options=options.options)
    if options.only in (None, "speed", "tls"):
        compare_speed(options)
    reports = {"memory": sizes.large_object, "listing": sizes.listing, "parts": sizes.many_parts}
    for name, report in reports.items():
        if options.only in (None, name):
            with scratch(options.directory) as directory, ours(directory) as server:
                print(f"\n{report(server, directory)}", flush=True)
    if options.only in (None, "release"):
        compare_releases(options)


if __name__ == "__main__":
    main()

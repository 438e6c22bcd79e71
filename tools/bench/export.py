"""Measures the export server natively on loopback, beside nbdkit and the raw devices.
`./run bench --export` runs it.

The disks are loop devices over files in memory, with one client process each. vastskyd's own code
and unit configure the server. All contenders make each write durable before they acknowledge it.
nbdkit has no direct I/O, so it reads from the page cache. CPU time is the server's alone, or fio's
for the raw devices.
"""

import argparse
import asyncio
import ctypes
import json
import multiprocessing
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Executor, ProcessPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.free_port import free_port
from tests.kernel.loops import loop_device
from tests.transports.authority import Authority
from tests.transports.systemd import THREADS_MAX, ChildSystemd
from tools.bench.nbd_load import STORE, TIMEOUT_S, Address, Workload, connect, run_load
from tools.bench.rounds import interleave, ratios, spread
from tools.lab.emulator import ensure_emulator
from tools.lab.host import run_host
from tools.lab.progress import poll
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.units import KIB, MIB
from vastskyd.ports.transport import Export, ExportServer
from vastskyd.transports.nbd.queue_limits import REQUEST_KIB, REQUESTS
from vastskyd.transports.nbd.target import QemuExports

HEAD = NodeId("head1")
CLONE_NEWNET = 0x40000000
DISK_BYTES = 128 * MIB
LARGEST = REQUEST_KIB * KIB
WORKLOADS = {
    f"4 KiB random writes, queue depth {REQUESTS}": Workload("randwrite", 4 * KIB, REQUESTS),
    "4 KiB random writes, queue depth 1": Workload("randwrite", 4 * KIB, 1),
    f"4 KiB random reads, queue depth {REQUESTS}": Workload("randread", 4 * KIB, REQUESTS),
    "4 KiB random reads, queue depth 1": Workload("randread", 4 * KIB, 1),
    f"{REQUEST_KIB} KiB sequential writes": Workload("write", LARGEST, 8),
    f"{2 * REQUEST_KIB} KiB sequential writes": Workload("write", 2 * LARGEST, 4),
    f"{REQUEST_KIB} KiB sequential reads": Workload("read", LARGEST, 8),
}


class Sample(NamedTuple):
    requests_per_s: float
    cpu_us_per_request: float


class Server(NamedTuple):
    pids: Sequence[int]
    addresses: Sequence[Address]


Contender = Callable[[Workload, float], Sample]


def cpu_s(pid: int) -> float:
    """Returns the CPU time of a process, including threads that have exited."""
    return time.clock_gettime(~pid << 3 | 2)  # clock_getcpuclockid(3), which Python lacks


def measure_server(clients: Executor, server: Server, workload: Workload, seconds: float) -> Sample:
    before_s = sum(map(cpu_s, server.pids))
    done = list(clients.map(partial(run_load, workload, seconds), server.addresses))
    spent_s = sum(map(cpu_s, server.pids)) - before_s
    rate = sum(each.requests / each.elapsed_s for each in done)
    return Sample(rate, 1e6 * spent_s / sum(each.requests for each in done))


def measure_raw(devices: Sequence[str], workload: Workload, seconds: float) -> Sample:
    command = (
        f"fio --direct=1 --sync=dsync --ioengine=libaio --time_based --output-format=json"
        f" --runtime={seconds * 1000:.0f}ms --rw={workload.pattern} --bs={workload.size_bytes}"
        f" --iodepth={workload.depth}"
    ).split()
    for device in devices:
        command += ["--name=job", f"--filename={device}"]
    jobs = json.loads(run_host(command, seconds + TIMEOUT_S))["jobs"]
    ways = [job[way] for job in jobs for way in ("read", "write")]
    # Percent times milliseconds.
    spent_us = sum((job["usr_cpu"] + job["sys_cpu"]) * job["job_runtime"] * 10 for job in jobs)
    return Sample(sum(way["iops"] for way in ways), spent_us / sum(w["total_ios"] for w in ways))


def issue_certificates(directory: Path) -> Path:
    authority = Authority(directory)
    authority.issue(STORE, "server")
    authority.issue(HEAD, "client")
    return directory


@contextmanager
def export_server(
    program: tuple[str, ...], threads_max: int, devices: Sequence[str], encryption: Encryption
) -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix="vastsky") as name, asyncio.Runner() as runner:
        run = Path(name)
        certificates = issue_certificates(run / "vastsky" / "tls")
        systemd = ChildSystemd(run, program)
        target = QemuExports(run / "vastsky", run / "credentials", systemd, threads_max)
        server = ExportServer(HEAD, free_port(), ("127.0.0.1",), encryption)
        used = certificates if encryption is Encryption.TLS else None
        try:
            runner.run(target.ensure_server(server))
            addresses = []
            for number, device in enumerate(devices):
                extent = ExtentId(f"{number:016x}")
                runner.run(target.add(Export(HEAD, extent, 1, extent), device))
                addresses.append(Address(server.port, extent, used))
            yield Server([process.pid for process in systemd.processes.values()], addresses)
        finally:
            runner.run(systemd.stop_all())


@contextmanager
def nbdkit(devices: Sequence[str], encryption: Encryption) -> Iterator[Server]:
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        options, certificates = ["--tls=off"], None
        if encryption is Encryption.TLS:
            certificates = issue_certificates(Path(name, "tls"))
            options = ["--tls=require", "--tls-verify-peer", f"--tls-certificates={certificates}"]
        pids, addresses = [], []
        for device in devices:
            port = free_port()
            ready = Path(name, f"{port}.pid")
            command = f"nbdkit --exit-with-parent -i 127.0.0.1 -p {port} -P {ready} --filter=fua"
            argv = [*command.split(), *options, "file", device, "fuamode=force"]
            process = stack.enter_context(subprocess.Popen(argv))
            stack.callback(process.kill)
            if not poll(ready.exists, TIMEOUT_S):
                raise SystemExit(f"nbdkit did not start within {TIMEOUT_S} s")
            pids.append(process.pid)
            addresses.append(Address(port, "", certificates))
        yield Server(pids, addresses)


@contextmanager
def disks(count: int) -> Iterator[list[str]]:
    with ExitStack() as stack:
        devices = []
        for _ in range(count):
            folder = stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
            devices.append(stack.enter_context(loop_device(Path(folder), DISK_BYTES)))
            run_host(["fallocate", f"--length={DISK_BYTES}", Path(folder, "disk")])
        yield devices


@contextmanager
def contenders(
    program: tuple[str, ...], devices: Sequence[str], clients: Executor
) -> Iterator[dict[str, Contender]]:
    found: dict[str, Contender] = {"raw device": partial(measure_raw, devices)}
    servers = {
        "export server": partial(export_server, program, THREADS_MAX),
        "export server, 1 thread": partial(export_server, program, 0),
        "nbdkit": nbdkit,
    }
    with ExitStack() as stack:
        for encryption, suffix in ((Encryption.NONE, ""), (Encryption.TLS, ", TLS")):
            for name, start in servers.items():
                server = stack.enter_context(start(devices, encryption))
                found[name + suffix] = partial(measure_server, clients, server)
        yield found


def idle_costs(
    program: tuple[str, ...], clients: Executor, idle: int, seconds: float, rounds: int
) -> Iterator[str]:
    """Compares the CPU time of one extent's writes beside idle extents of its disk and alone."""
    workload = Workload("randwrite", 4 * KIB, REQUESTS)
    for kind, rotational in (("rotating disk", "1"), ("SSD", "0")):
        with ExitStack() as stack:
            (device,) = stack.enter_context(disks(1))
            setting = Path("/sys/block", Path(device).name, "queue/rotational")
            stack.callback(setting.write_text, setting.read_text())
            setting.write_text(rotational)
            runs = {}
            for name, extents in (("alone", 1), ("beside", 1 + idle)):
                started = export_server(program, THREADS_MAX, [device] * extents, Encryption.TLS)
                pids, (busy, *others) = stack.enter_context(started)
                for address in others:
                    stack.enter_context(connect(address))
                runs[name] = partial(
                    measure_server, clients, Server(pids, [busy]), workload, seconds
                )
            samples = interleave(runs, rounds)
        alone, beside = ([each.cpu_us_per_request for each in samples[name]] for name in runs)
        yield f"{kind:32}{spread(ratios(beside, alone))} of {spread(alone, 1)} µs"


def table(samples: Mapping[str, Sequence[Sample]]) -> list[str]:
    rates = {name: [each.requests_per_s for each in its] for name, its in samples.items()}
    first = next(iter(rates))
    rows = [("", "requests/s", f"of {first}", "µs CPU per request")]
    for name, its in samples.items():
        cpu = spread([each.cpu_us_per_request for each in its], 1)
        rows.append((name, spread(rates[name], 0), spread(ratios(rates[name], rates[first])), cpu))
    return [f"{name:32}{rate:27}{ratio:21}{cpu}" for name, rate, ratio, cpu in rows]


def isolate_network() -> None:
    """The export server listens on all addresses, and relies on systemd's packet filter."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise SystemExit("cannot create a network namespace")
    run_host(["ip", "link", "set", "lo", "up"])


def main() -> None:
    parser = argparse.ArgumentParser(prog="./run bench --export", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="the duration of each run")
    parser.add_argument("--disks", type=int, nargs="*", default=[1, 4], help="numbers of disks")
    parser.add_argument("--idle", type=int, default=200, help="the number of idle extents")
    parser.add_argument(
        "--installed", action="store_true", help="this machine's QEMU instead of Debian 13's"
    )
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("loop devices need root")
    program = ("qemu-storage-daemon",) if options.installed else ensure_emulator().storage_daemon
    isolate_network()
    version = run_host([*program, "--version"]).decode().splitlines()[0]
    print(f"{version}; {os.cpu_count()} CPUs; median (range) of {options.rounds} rounds")
    spawn = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(1, spawn) as clients:
        costs = idle_costs(program, clients, options.idle, options.seconds, options.rounds)
        title = f"CPU time per 4 KiB write with TLS beside {options.idle} idle extents, of none"
        print(title, *costs, sep="\n    ", flush=True)
    for count in options.disks:
        all_started = spawn.Barrier(count, timeout=TIMEOUT_S)
        with (
            ProcessPoolExecutor(count, spawn, all_started.wait) as clients,
            disks(count) as devices,
            contenders(program, devices, clients) as found,
        ):
            for what, workload in WORKLOADS.items():
                runs = {
                    name: partial(run, workload, options.seconds) for name, run in found.items()
                }
                lines = table(interleave(runs, options.rounds))
                print(f"{what}; disks: {count}", *lines, sep="\n    ", flush=True)


if __name__ == "__main__":
    main()

"""Compares a volume with an image of Ceph RBD: `./run bench --partners --ceph`.

Each candidate has its own two hosts, on which all of its daemons run. The other candidate's hosts
are paused meanwhile. Their clocks stop too, so none of their timeouts expires.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tools.bench import ceph_cluster, partners, pgbench
from tools.bench.comparison import job_lines, unwatch
from tools.bench.jobs import SMALL_FILES, Counts, Job, Speed, all_jobs, counts, run_fio
from tools.bench.memory import describe_processes, parse_memory, read_memory
from tools.bench.partners import HEAD, OURS, SIZE_MIB, STORE
from tools.bench.rounds import interleave, spread
from tools.cluster import load
from tools.cluster.checks import require
from tools.cluster.cluster import Cluster, unite
from tools.cluster.hosts import Hosts
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from vastskyd.model.units import GIB, MIB

RUN_S = 3
CEPH, VASTSKY = "Ceph", "Vastsky"
_HOSTS = (HEAD, STORE)
_ONE_REPLICA = "warning: some runs may have had only one replica"
# fio completes a stalled write even if that takes longer.
_POWER_CUT_S = 20
_PREPARE = "modprobe aesni-intel && systemctl stop ceph-crash postgresql 'postgresql@*'"
_FILL = "fio --name=fill --direct=1 --ioengine=libaio --rw=write --bs=4M --iodepth=2 --filename="
_CHECK_ENCRYPTION = """\
import contextlib, os, socket, sys
ETH_P_ALL, SO_RCVBUFFORCE, TEXT = 3, 33, b"plain text here."
capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
capture.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 24)
written = os.write(os.open(sys.argv[1], os.O_WRONLY | os.O_SYNC), TEXT * 4096)
seen = b""
with contextlib.suppress(BlockingIOError):
    while True:
        packet, (interface, *_) = capture.recvfrom(1 << 17, socket.MSG_DONTWAIT)
        seen += packet if interface != "lo" else b""
assert len(seen) >= written, "the write did not cross the network"
assert TEXT not in seen, "the write was not encrypted"
"""


class Run(NamedTuple):
    speed: Speed
    head: Counts
    store: Counts


@dataclass(frozen=True)
class Candidate:
    name: str
    lab: Lab
    device: str
    await_health: Callable[[], None]

    def measure(self, job: Job) -> Run:
        before = self.lab.each(lambda guest: counts([guest]))
        speed = job(self.lab[HEAD], self.device)
        spent = self.lab.each(lambda guest: counts([guest]).since(before[guest.name]))
        return Run(speed, spent[HEAD], spent[STORE])


@contextmanager
def _paused(*labs: Lab) -> Iterator[None]:
    guests = [guest for lab in labs for guest in lab.guests.values()]
    for guest in guests:
        guest.pause()
    try:
        yield
    finally:
        for guest in guests:
            guest.resume(set_clock=False)


def _in_turn[T](
    both: Sequence[Candidate], work: Callable[[Candidate], T], rounds: int = 1
) -> dict[str, list[T]]:
    def alone(one: Candidate) -> T:
        with _paused(*(other.lab for other in both if other is not one)):
            return work(one)

    return interleave({each.name: partial(alone, each) for each in both}, rounds)


def _together[T](work: Mapping[str, Callable[[], T]]) -> dict[str, T]:
    pool = ThreadPoolExecutor()
    running = {name: pool.submit(each) for name, each in work.items()}
    pool.shutdown(wait=False)  # after an error, the rest ends with the guests
    return {name: each.result() for name, each in running.items()}


def _new_lab() -> Lab:
    return Lab(memory_mib=2048, packages=(*ceph_cluster.PACKAGES, "postgresql"))


def _boot(lab: Lab, debs: Sequence[Path], disk_bytes: int) -> None:
    lab.up({name: [Disk(OURS, disk_bytes)] for name in _HOSTS}, debs)
    lab.run(_PREPARE, 120)


def _start_vastsky(lab: Lab, debs: Sequence[Path]) -> Candidate:
    _boot(lab, debs, partners.OWN_DISK_MIB * MIB)
    cluster = Cluster(lab, Hosts(lab, heads=(HEAD,), stores=(STORE,)))
    unite(cluster.hosts, OURS)
    partners.create(lab[HEAD], "bench", "--copies 2")
    device = partners.attach(lab[HEAD], "bench")
    return Candidate(VASTSKY, lab, device, partial(_await_redundancy, cluster))


def _await_redundancy(cluster: Cluster) -> None:
    cluster.healthy("bench")
    for line in load.dropped_legs(cluster):
        print(f"{_ONE_REPLICA}: {line}", flush=True)


def _start_ceph(lab: Lab) -> Candidate:
    _boot(lab, (), 8 * GIB)
    device = ceph_cluster.start(lab, OURS)
    print(ceph_cluster.describe(lab), flush=True)
    ceph_cluster.await_health(lab)
    return Candidate(CEPH, lab, device, partial(_await_osds, lab, ceph_cluster.start_epochs(lab)))


def _await_osds(lab: Lab, epochs: Sequence[int]) -> None:
    ceph_cluster.await_health(lab)
    if ceph_cluster.start_epochs(lab) != epochs:
        print(f"{_ONE_REPLICA}: an OSD was marked down", flush=True)


def _fill(head: Guest, device: str) -> Speed:
    head.run(_FILL + device, 900)
    return Speed(0, 0)


def _prepare(one: Candidate) -> None:
    """Fills the device, and checks the effect of the settings."""
    unwatch(one.lab[HEAD], [one.device])
    one.await_health()
    one.lab[HEAD].run(["python3", "-c", _CHECK_ENCRYPTION, one.device], 120)
    _, *hosts = one.measure(_fill)
    require(all(each.kib >= SIZE_MIB * 1024 for each in hosts), f"{one.name} lacks a replica")
    reads = one.measure(partial(run_fio, "--rw=randread --time_based=0 --runtime=0 --io_size=2M"))
    require(reads.store.packets < reads.speed.requests, f"{one.name} reads remotely: {reads}")
    # The emulator translates code when it first runs.
    run_fio("--rw=randwrite --iodepth=8 --fsync=8 --runtime=2", one.lab[HEAD], one.device)
    print(f"{one.name}: healthy, encrypted, filled on both hosts, reads locally", flush=True)


def result_lines(runs: Mapping[str, Sequence[Run]], *, with_latency: bool) -> list[str]:
    sums = {name: [(run.speed, run.head + run.store) for run in its] for name, its in runs.items()}
    lines = job_lines(sums)
    for name, its in runs.items():
        head = spread([run.head.busy_ms / run.speed.requests for run in its])
        store = spread([run.store.busy_ms / run.speed.requests for run in its])
        lines.append(f"{name}: ms CPU per request: head {head}, storage host {store}")
        if with_latency:
            mean = spread([run.speed.mean_ms for run in its])
            tail = spread([run.speed.p99_ms for run in its])
            lines.append(f"{name}: latency in ms: mean {mean}, 99th percentile {tail}")
    return lines


def _compare(both: Sequence[Candidate], what: str, jobs: Mapping[str, Job], rounds: int) -> None:
    runs = _in_turn(both, lambda one: one.measure(jobs[one.name]), rounds)
    lines = result_lines(runs, with_latency=what.endswith("queue depth 1"))
    print(what, *lines, sep="\n    ", flush=True)


def _compare_pgbench(both: Sequence[Candidate], rounds: int, seconds: int) -> None:
    with ExitStack() as stack:

        def start(one: Candidate) -> Job:
            server = pgbench.servers(one.lab[HEAD], [one.device], seconds)
            return stack.enter_context(server)[pgbench.WHAT]

        jobs = _together({each.name: partial(start, each) for each in both})
        _compare(both, pgbench.WHAT, jobs, rounds)


def _compare_memory(both: Sequence[Candidate]) -> None:
    found = {each.name: read_memory(each.lab, each.name) for each in both}
    for host in _HOSTS:
        ours, theirs = (parse_memory(found[name][host]) for name in (VASTSKY, CEPH))
        for what in ours:
            _print_pair(f"memory of {host} in MiB, {what}", ours[what], theirs[what])
        for name, results in found.items():
            print(f"    {name}: {describe_processes(results[host])}", flush=True)


def _print_pair(what: str, ours: float, theirs: float) -> None:
    figures = f"{CEPH} {theirs:.1f}; {VASTSKY} {ours:.1f}, {ours / theirs:.2f} of {CEPH}"
    print(f"{what}: {figures}", flush=True)


def _power_cut(one: Candidate) -> float:
    """Returns the longest write, and removes the hosts."""
    one.await_health()
    running = load.begin_writing(one.lab[HEAD], [one.device], _POWER_CUT_S, 20)
    one.lab[STORE].kill()
    require(not running.done(), "the writer ended before the power cut")
    longest_s = load.writes_of(running.result()).longest_s
    one.lab.down()
    return longest_s


def _measure(both: Sequence[Candidate], rounds: int, seconds: int) -> None:
    print(f"== CPU-bound; median (range) of {rounds} rounds", flush=True)
    for what, job in all_jobs(seconds).items():
        if what != SMALL_FILES:  # the hosts do not have the same files
            _compare(both, what, {each.name: job for each in both}, rounds)
    _compare_memory(both)
    _compare_pgbench(both, rounds, 2 * seconds)


def run(debs: Sequence[Path], rounds: int, seconds: int) -> None:
    with _new_lab() as ours, _new_lab() as theirs:
        starts = {CEPH: partial(_start_ceph, theirs), VASTSKY: partial(_start_vastsky, ours, debs)}
        both = list(_together(starts).values())
        _in_turn(both, _prepare)
        _measure(both, rounds, seconds)
        pauses = _in_turn(both, _power_cut)
        _print_pair("power cut, longest write in seconds", pauses[VASTSKY][0], pauses[CEPH][0])

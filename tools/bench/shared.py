"""Compares a shared volume with an unshared one on the same hosts. `./run bench --shared` runs it.

The targets: on its head it reaches 0.9 of the other's speed, and a hand-over pauses I/O no longer
than it takes to detach the other and attach it elsewhere.
"""

import json
import time
from collections.abc import Sequence
from pathlib import Path

from tools.bench.comparison import Disks, compare
from tools.bench.jobs import JOBS, stop_daemons
from tools.bench.rounds import interleave, ratios, spread
from tools.cluster.cluster import Cluster, Writer, make_cluster
from tools.cluster.deviations import for_benchmark
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.lab import Lab

HEADS = ("head1", "head2")
STORES = ("store1", "store2")
SIZE_MIB = 128
DISK_MIB = 512
PLAIN, SHARED, REMOTE = "plain", "shared", "remote"


def run(debs: Sequence[Path], rounds: int, encryption: str) -> None:
    first, second = HEADS
    with Lab() as lab:
        cluster = make_cluster(
            lab,
            debs,
            heads=HEADS,
            stores=STORES,
            disk_mib=DISK_MIB,
            deviations=for_benchmark(encryption),
        )
        for name, head in ((PLAIN, first), (SHARED, first), (REMOTE, second)):
            how = "" if name == PLAIN else "--shared"
            cluster.ctl(f"volume create {name} {SIZE_MIB}M {how}", 120)
            cluster.ctl(f"volume attach {name} {head}", 300)
            cluster.healthy(name, limit_s=300)
        cluster.ctl(f"volume attach {SHARED} {second} --also", 300)
        cluster.ctl(f"volume attach {REMOTE} {first} --also", 300)
        compare_moves(cluster, rounds)
        if cluster.volume(PLAIN).head != first:
            reattach_s(cluster)
        if cluster.volume(SHARED).head != first:
            cluster.ctl(f"volume move {SHARED} {first}", 300)
        for name in (PLAIN, SHARED):
            cluster.healthy(name, limit_s=300)
        stop_daemons(lab)
        devices = {
            "unshared": f"/dev/vastsky/{PLAIN}",
            "shared, on its head": f"/dev/vastsky/{SHARED}",
            "shared, through another head": f"/dev/vastsky/{REMOTE}",
        }
        compare(Disks.FAST.heading, [lab[name] for name in cluster.all], devices, rounds, JOBS)


def compare_moves(cluster: Cluster, rounds: int) -> None:
    contenders = {
        PLAIN: lambda: reattach_s(cluster),
        "hand-over of an idle volume": lambda: (idle_move_s(cluster),),
        "longest write during a hand-over": lambda: (pause_s(cluster),),
    }
    took = interleave(contenders, rounds)
    commands, jobs = zip(*took.pop(PLAIN), strict=True)
    print(f"== changing the head; median (range) of {rounds} rounds")
    print(f"    detach and attach: {spread(commands, 1)} s; their jobs: {spread(jobs, 1)} s")
    for name, results in took.items():
        seconds = [each for (each,) in results]
        print(
            f"    {name}: {spread(seconds, 1)} s, {spread(ratios(seconds, commands))} of the"
            f" commands, {spread(ratios(seconds, jobs))} of their jobs",
            flush=True,
        )


def reattach_s(cluster: Cluster) -> tuple[float, float]:
    """Returns the time from the start of the detach to the end of the attach, and the part of it
    in which their jobs ran. The rest is mostly the start of the second command."""
    target = _other_head(cluster, PLAIN)
    for words in (f"detach {PLAIN}", f"attach {PLAIN} {target}"):
        cluster.ctl(f"volume {words}", 300)
    (detach_s, detached_s), (attach_s, attached_s) = _job_times(cluster, PLAIN)[-2:]
    return attached_s - detach_s, (detached_s - detach_s) + (attached_s - attach_s)


def idle_move_s(cluster: Cluster) -> float:
    """Moves the idle volume, and returns the time until its former head can read it again."""
    target = _other_head(cluster, SHARED)
    (former,) = set(HEADS) - {target}
    cluster.ctl(f"volume move {SHARED} {target}", 300)
    begun = time.monotonic()
    cluster[former].run(f"dd if=/dev/vastsky/{SHARED} of=/dev/null bs=4k count=1 iflag=direct", 120)
    reconnect_s = time.monotonic() - begun
    started_s, ended_s = _job_times(cluster, SHARED)[-1]
    return ended_s - started_s + reconnect_s


def _job_times(cluster: Cluster, volume: str) -> list[tuple[float, float]]:
    jobs = json.loads(cluster.ctl("job list --json").stdout)["jobs"]
    return sorted((job["started_s"], job["ended_s"]) for job in jobs if job["about"] == volume)


def pause_s(cluster: Cluster) -> float:
    """Returns the longest wait of any user. Afterwards one of them is remote, and the other not."""
    writers = [
        Writer(cluster[head], f"/dev/vastsky/{SHARED}", head, shift_bytes=number * BLOCK_BYTES)
        for number, head in enumerate(HEADS)
    ]
    for writer in writers:
        writer.begin().goes_on(3)
    cluster.ctl(f"volume move {SHARED} {_other_head(cluster, SHARED)}", 300)
    for writer in writers:
        writer.goes_on(3)
    longest_s = max(writer.end()["longest_stall_s"] for writer in writers)
    for writer in writers:
        writer.verify()
    return longest_s


def _other_head(cluster: Cluster, volume: str) -> str:
    (other,) = set(HEADS) - {cluster.volume(volume).head}
    return other

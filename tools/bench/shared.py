"""Compares a shared volume with an unshared one on the same hosts. `./run bench --shared` runs it.

The targets: on its head it reaches 0.9 of the other's speed, and a hand-over pauses I/O no longer
than it takes to detach the other and attach it elsewhere.
"""

import json
from collections.abc import Sequence
from pathlib import Path

from tools.bench.comparison import Disks, compare
from tools.bench.jobs import JOBS, stop_daemons
from tools.bench.rounds import interleave, ratios, spread
from tools.cluster.cluster import Cluster, Writer, make_cluster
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
            lab, debs, heads=HEADS, stores=STORES, disk_mib=DISK_MIB, encryption=encryption
        )
        for name, head in ((PLAIN, first), (SHARED, first), (REMOTE, second)):
            how = "" if name == PLAIN else "--shared"
            cluster.ctl(f"volume create {name} {SIZE_MIB}M {how}", 120)
            cluster.ctl(f"volume attach {name} {head}", 300)
            cluster.healthy(name, limit_s=300)
        cluster.ctl(f"volume attach {SHARED} {second} --also", 300)
        cluster.ctl(f"volume attach {REMOTE} {first} --also", 300)
        compare_moves(cluster, rounds)
        if cluster.volume(SHARED).head != first:
            reattach_s(cluster)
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
    contenders = {PLAIN: lambda: reattach_s(cluster), SHARED: lambda: pause_s(cluster)}
    took = interleave(contenders, rounds)
    print(
        f"== changing the head; median (range) of {rounds} rounds",
        f"detach and attach: {spread(took[PLAIN], 1)} s",
        f"longest write during a hand-over: {spread(took[SHARED], 1)} s,"
        f" {spread(ratios(took[SHARED], took[PLAIN]))} of that",
        sep="\n    ",
        flush=True,
    )


def reattach_s(cluster: Cluster) -> float:
    """Returns the duration of the two jobs, without the start of the commands."""
    target = _other_head(cluster, PLAIN)
    for words in (f"detach {PLAIN}", f"attach {PLAIN} {target}"):
        cluster.ctl(f"volume {words}", 300)
    jobs = json.loads(cluster.ctl("job list --json").stdout)["jobs"]
    latest = sorted((job for job in jobs if job["about"] == PLAIN), key=lambda job: job["ended_s"])
    assert [job["kind"] for job in latest[-2:]] == ["detach", "attach"], latest
    return sum(job["ended_s"] - job["started_s"] for job in latest[-2:])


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

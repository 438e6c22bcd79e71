"""Compares a shared volume with an unshared one on the same hosts. `./run bench --shared` runs it.

The targets: on its head it reaches 0.9 of the other's speed, and a hand-over pauses I/O no longer
than it takes to detach the other and attach it elsewhere.
"""

import time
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
        for name, head in ((PLAIN, first), (SHARED, first)):
            if cluster.volume(name).head != head:
                cluster.ctl(f"volume {'move' if name == SHARED else 'attach'} {name} {head}", 300)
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
    """One request does both, so that the command's own start is counted only once."""
    target, begun = _other_head(cluster, PLAIN), time.monotonic()
    cluster.ctl(f"volume attach {PLAIN} {target}", 300)
    return time.monotonic() - begun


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

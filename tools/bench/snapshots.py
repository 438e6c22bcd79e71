"""What snapshots add to a volume's writes, as requests at the disks of its legs. `./run bench
--snapshots` runs it.

The volume has no snapshot at first. Then it has had one, which was deleted. In the end each job
begins with a new snapshot, so that nearly every write is the first to its block.
"""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from tools.bench.jobs import JOBS, Counts, counts
from tools.cluster.cluster import Cluster, make_cluster
from tools.cluster.deviations import for_benchmark
from tools.lab.lab import Lab

HEAD = "head1"
STORES = ("store1", "store2")
NAME, SIZE_MIB = "data", 256
DEVICE = f"/dev/vastsky/{NAME}"
MEASURED = (
    "4 KiB random writes, queue depth 32",
    "4 KiB writes, each with fsync",
    "1 MiB sequential writes",
)


def measure(cluster: Cluster, before_each: Callable[[], object]) -> None:
    stores = [cluster[name] for name in STORES]
    for what in MEASURED:
        before_each()
        before = counts(stores)
        legs = JOBS[what](cluster[HEAD], DEVICE).requests * len(STORES)
        spent: Counts = counts(stores).since(before)
        print(
            f"    {what}: {spent.writes / legs:.2f} writes, {spent.kib / legs:.1f} KiB,"
            f" {spent.flushes / legs:.2f} flushes",
            flush=True,
        )


def renew_snapshot(cluster: Cluster) -> None:
    if cluster.volume(NAME).snapshots:
        cluster.ctl(f"volume delete {NAME}@last --yes", 60)
    cluster.ctl(f"volume snapshot {NAME} last", 240)


def run(debs: Sequence[Path], encryption: str) -> None:
    with Lab() as lab:
        cluster = make_cluster(
            lab,
            debs,
            heads=(HEAD,),
            stores=STORES,
            disk_mib=768,
            deviations=for_benchmark(encryption),
        )
        cluster.ctl(f"volume create {NAME} {SIZE_MIB}M --copies 2", 120)
        cluster.ctl(f"volume attach {NAME} {HEAD}", 300)
        cluster.healthy(NAME, limit_s=300)
        fill = partial(
            cluster[HEAD].run, f"dd if=/dev/zero of={DEVICE} bs=1M oflag=direct", 300, False
        )
        fill()
        print("Per application request, at each leg's disk. Without a snapshot:")
        measure(cluster, lambda: None)
        renew_snapshot(cluster)
        cluster.ctl(f"volume delete {NAME}@last --yes", 60)
        fill()
        print("After the only snapshot was deleted:")
        measure(cluster, lambda: None)
        print("Right after a snapshot:")
        measure(cluster, partial(renew_snapshot, cluster))

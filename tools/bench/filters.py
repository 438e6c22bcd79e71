"""Compares a shared volume's 4 KiB I/O with and without its alignment filter, over the same link.
`./run bench --filters` runs it. The target is a ratio of 0.85.
"""

from collections.abc import Sequence
from pathlib import Path

from tools.bench.comparison import Disks, compare
from tools.bench.jobs import all_jobs, stop_daemons
from tools.cluster.cluster import Cluster, unite
from tools.cluster.deviations import for_benchmark
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.kernels import WITH_ALIGNMENT_FAULT
from tools.lab.lab import Lab

HEAD, DISK = "head2", "nvme0"
SIZE_MIB = 32


def run(debs: Sequence[Path], rounds: int, seconds: int) -> None:
    """One leg is on the head, so reads are local, and the filter's share of them is largest."""
    with Lab(kernels={HEAD: WITH_ALIGNMENT_FAULT}) as lab:
        hosts = Hosts(lab, heads=(MANAGER, HEAD), stores=())
        lab.up({name: [Disk(DISK, 96 * MIB)] for name in hosts.heads}, debs, hosts.prepare)
        unite(hosts, DISK, for_benchmark())
        cluster = Cluster(lab, hosts)
        cluster.ctl(f"volume create bench {SIZE_MIB}M --shared", 120)
        cluster.ctl(f"volume attach bench {HEAD}", 300)
        cluster.healthy("bench", limit_s=300)
        stop_daemons(lab)
        _, sectors, *_, link, _, _ = (
            lab[HEAD].run("dmsetup table /dev/vastsky/bench").stdout.split()
        )
        lab[HEAD].run(f"dmsetup create unfiltered --table '0 {sectors} linear {link} 0'", 60)
        devices = {"without a filter": "/dev/mapper/unfiltered", "filtered": "/dev/vastsky/bench"}
        jobs = {what: job for what, job in all_jobs(seconds).items() if what.startswith("4 KiB")}
        compare(Disks.FAST.heading, [lab[HEAD], lab[MANAGER]], devices, rounds, jobs)

"""Compares a volume of two copies with a volume of one on the same hosts. `./run bench --data` runs
it.

On fast disks the emulated CPUs are the bottleneck. Throttled disks take that role, as on servers;
they are also measured after one copy is lost. Disks with slow flushes show what durability costs.
"""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from tools.bench.comparison import (
    DISK_BYTES_S,
    DISK_REQUESTS_S,
    FLUSH_MS,
    FLUSHING,
    Disks,
    compare,
    use_flushing_disks,
)
from tools.bench.jobs import JOBS, Job, stop_daemons, writing
from tools.cluster.cluster import Cluster, make_cluster
from tools.cluster.deviations import for_benchmark
from tools.cluster.hosts import DISKS
from tools.lab.lab import Lab

HEAD = "head1"
STORES = ("store1", "store2")
SIZE_MIB = 320
DISK_MIB = 512
ONE = "one"


class Bench:
    """`extra` has the options of further volumes with two copies."""

    def __init__(
        self, debs: Sequence[Path], rounds: int, encryption: str, extra: Sequence[str]
    ) -> None:
        self._debs, self._rounds, self._encryption = debs, rounds, encryption
        self._disk_mib = DISK_MIB + SIZE_MIB * len(extra)
        self._options = {ONE: "--copies 1", "two": "--copies 2"}
        self._options |= {f"extra{n}": f"--copies 2 {how}" for n, how in enumerate(extra, 1)}
        self._replicated = [name for name in self._options if name != ONE]

    def run(self, disks: Collection[Disks]) -> None:
        if Disks.FAST in disks or Disks.THROTTLED in disks:
            with Lab() as lab:
                cluster = self._start(lab)
                if Disks.FAST in disks:
                    self._compare(lab, Disks.FAST.heading)
                if Disks.THROTTLED in disks:
                    self._throttled(cluster)
        if kinds := [kind for kind in FLUSHING if kind in disks]:
            with Lab() as lab:
                self._start(lab, FLUSH_MS)
                for kind in kinds:
                    use_flushing_disks([lab[name] for name in STORES], kind)
                    self._compare(lab, kind.heading, writing(JOBS))

    def _start(self, lab: Lab, flush_ms: float = 0) -> Cluster:
        cluster = make_cluster(
            lab,
            self._debs,
            heads=(HEAD,),
            stores=STORES,
            disk_mib=self._disk_mib,
            deviations=for_benchmark(self._encryption),
            flush_ms=flush_ms,
        )
        for name in (*self._replicated, ONE):
            cluster.ctl(f"volume create {name} {SIZE_MIB}M {self._options[name]}", 120)
            cluster.ctl(f"volume attach {name} {HEAD}", 300)
        # On a busy machine a copy may have fallen behind at first. It would be filled meanwhile.
        for name in self._replicated:
            cluster.healthy(name, limit_s=300)
        stop_daemons(lab)
        return cluster

    def _compare(self, lab: Lab, heading: str, jobs: Mapping[str, Job] = JOBS) -> None:
        hosts = [lab[name] for name in (HEAD, *STORES) if lab[name].is_running]
        devices = {how: f"/dev/vastsky/{name}" for name, how in self._options.items()}
        compare(heading, hosts, devices, self._rounds, jobs)

    def _throttled(self, cluster: Cluster) -> None:
        lab = cluster.lab
        for store in STORES:
            for disk in DISKS:
                lab[store].slow_disk(disk, DISK_BYTES_S, DISK_REQUESTS_S)
        self._compare(lab, Disks.THROTTLED.heading)
        lab.run("systemctl start vastskyd", 60)
        (kept,) = cluster.stores_of(ONE)
        (lost,) = set(STORES) - {kept}
        lab[lost].kill()
        for name in self._replicated:
            cluster.healthy(name, "degraded")
        for name in (HEAD, kept):
            lab[name].run("systemctl stop vastskyd", 60)
        self._compare(lab, f"{Disks.THROTTLED.heading}, degraded")

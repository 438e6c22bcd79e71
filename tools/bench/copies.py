"""Compares three replicas with two on the README's cluster: three hosts, each with a disk, of which
one is the head. `./run bench --copies` runs it."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from tools.bench import partners
from tools.bench.comparison import DISK_BYTES_S, DISK_REQUESTS_S, Disks, compare
from tools.bench.jobs import SMALL_FILES, Job, stop_daemons
from tools.bench.partners import HEAD, OURS, SIZE_MIB, STORE
from tools.lab.guest import Disk
from tools.lab.lab import Lab
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.units import MIB


def run(debs: Sequence[Path], rounds: int, jobs: Mapping[str, Job]) -> None:
    # The volume with two replicas is placed on the hosts with more space.
    sizes = {HEAD: 3 * SIZE_MIB, STORE: 3 * SIZE_MIB, "store2": 2 * SIZE_MIB}
    with Lab() as lab:
        disks = {host: [Disk(OURS, mib * MIB)] for host, mib in sizes.items()}
        partners.start(lab, debs, disks, Encryption.TLS)
        hosts, devices = [lab[each] for each in sizes], {}
        for copies in (2, 3):
            partners.create(lab[HEAD], f"copies{copies}", f"--copies {copies} --attach {HEAD}")
            devices[f"--copies {copies}"] = f"/dev/vastsky/copies{copies}"
        stop_daemons(lab)
        compare(Disks.FAST.heading, hosts, devices, rounds, jobs)
        for host in hosts:
            host.slow_disk(OURS, DISK_BYTES_S, DISK_REQUESTS_S)
        timed = {what: job for what, job in jobs.items() if what != SMALL_FILES}
        compare(Disks.THROTTLED.heading, hosts, devices, rounds, timed, warm=True)

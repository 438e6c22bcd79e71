"""Starts guests for the tests of a head that stores legs itself."""

from pathlib import Path

from tools.cluster.cluster import Cluster, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

OTHERS = ("store1", "store2")
DISK = "nvme0"


def start(lab: Lab, debs: tuple[Path, ...]) -> Cluster:
    """Makes a cluster of three hosts, each with all roles and a disk."""
    hosts = Hosts(lab, heads=(MANAGER,), stores=OTHERS)
    plan = {name: [Disk(DISK, 256 * MIB)] for name in (MANAGER, *OTHERS)}
    lab.up(plan, debs=debs, prepare=hosts.prepare)
    unite(hosts, DISK)
    return Cluster(lab, hosts)

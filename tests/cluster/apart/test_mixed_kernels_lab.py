"""Volumes fail over between Debian 13's kernel and the newest one of its backports."""

import pytest

from tools.cluster.cluster import Cluster, Writer, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.kernels import BACKPORTS, STABLE
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

OLD, NEW, THIRD = MANAGER, "store1", "store2"
DISK = "nvme0"


def test_failover_in_both_directions(lab_template, debs):
    with Lab(kernels={OLD: STABLE, NEW: BACKPORTS}) as lab:
        hosts = Hosts(lab, heads=(OLD,), stores=(NEW, THIRD))
        lab.up({name: [Disk(DISK, 512 * MIB)] for name in (OLD, NEW, THIRD)}, debs, hosts.prepare)
        assert lab[OLD].run("uname -r").stdout != lab[NEW].run("uname -r").stdout
        unite(hosts, DISK)
        cluster = Cluster(lab, hosts)
        for name in ("raid1", "raid5"):
            cluster.ctl(f"volume create {name} 16M --layout {name}", 180)
            cluster.ctl(f"volume attach {name} {NEW}", 180)
            writer = Writer(lab[NEW], f"/dev/vastsky/{name}", name).begin()
            for head in (OLD, NEW):
                writer.goes_on(5)
                cluster.ctl(f"volume failover {name} {head} --yes", 300)
                assert writer.result(300).exit != 0
                writer.verify(lab[head])
                cluster.healthy(name, limit_s=180)
                writer = writer.moved_to(lab[head]).begin()
            writer.goes_on(5)
            writer.end()
            writer.verify()

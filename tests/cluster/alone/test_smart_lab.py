"""A disk that predicts its failure is evacuated while a program writes."""

import pytest

from tools.cluster.cluster import Cluster, Writer, enrol, eventually
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

DISKS = ("nvme0", "nvme1", "nvme2")


def test_failing_disk_is_evacuated_before_it_dies(lab_template, debs):
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=())
        plan = {MANAGER: [Disk(name, 96 * MIB) for name in DISKS]}
        lab.up(plan, debs, lambda guest: hosts.prepare(guest, "[smart]\ninterval_s = 10\n"))
        cluster, guest = Cluster(lab, hosts), lab[MANAGER]
        cluster.ctl(f"cluster init --single {hosts.addresses(MANAGER)}", 90)
        enrol(guest, *DISKS)
        cluster.ctl("volume create data 16M --attach", 120)
        writer = Writer(guest, "/dev/vastsky/data", "data").begin()
        writer.goes_on()
        _, disk = leg = cluster.leg_disks("data")[0]
        guest.smart_fail(disk)
        eventually("the leg has moved", lambda: leg not in cluster.leg_disks("data"), 120)
        guest.unplug_disk(disk)
        writer.goes_on()
        assert cluster.volume("data").health == "redundant"
        assert "leg-lost" not in cluster.ctl("events").stdout
        writer.end()
        writer.verify()

"""A head's own disks fail while a program writes, on the newest kernel."""

import pytest

from tools.cluster.cluster import Cluster, Writer, enrol, eventually
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.kernels import BACKPORTS
from tools.lab.lab import Lab
from vastskyd.model.units import SECTOR_BYTES

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

DISKS = ("nvme0", "nvme1", "nvme2", "nvme3")
SETTINGS = "[smart]\ninterval_s = 10\n[timeouts]\nrebuild_delay_s = 5\n"


@pytest.fixture(scope="module")
def cluster(debs):
    with Lab(kernels={MANAGER: BACKPORTS}) as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=())
        plan = {MANAGER: [Disk(name, 96 * MIB) for name in DISKS]}
        lab.up(plan, debs, lambda guest: hosts.prepare(guest, SETTINGS))
        made = Cluster(lab, hosts)
        made.ctl(f"cluster init --single {hosts.addresses(MANAGER)}", 90)
        enrol(lab[MANAGER], *DISKS)
        made.ctl("volume create data 16M --attach", 120)
        yield made


@pytest.fixture(scope="module")
def writer(cluster):
    return Writer(cluster[MANAGER], "/dev/vastsky/data", "data")


def test_failing_disk_is_evacuated_before_it_dies(cluster, writer):
    writer.begin().goes_on()
    _, disk = leg = cluster.leg_disks("data")[0]
    writer.guest.smart_fail(disk)
    eventually("the leg has moved", lambda: leg not in cluster.leg_disks("data"), 120)
    writer.guest.unplug_disk(disk)
    writer.goes_on()
    assert cluster.volume("data").health == "redundant"
    assert "leg-lost" not in cluster.ctl("events --json --lines 1000").stdout
    writer.end()
    writer.verify()


def test_rebuild_from_an_unreadable_source_loses_one_block(cluster, writer):
    writer.begin().goes_on()
    (_, source), (_, lost) = cluster.leg_disks("data")
    unwritten = cluster.volume("data").segments[0].legs[0].offset_bytes + 8 * MIB + 16384
    writer.guest.fail_sectors(source, [unwritten // SECTOR_BYTES])
    writer.guest.unplug_disk(lost)
    (found,) = eventually("a block is lost", lambda: cluster.volume("data").lost_ranges, 120)
    assert (found.offset_bytes, found.length_bytes) == (3 * MIB + 16384, 4096)
    writer.goes_on()
    cluster.healthy("data")
    writer.end()
    writer.guest.heal_sectors(source)
    where = f"of=/dev/vastsky/data seek={found.offset_bytes // 4096}"
    writer.guest.run(f"dd if=/dev/zero {where} bs=4096 count=1 oflag=direct")
    writer.verify()

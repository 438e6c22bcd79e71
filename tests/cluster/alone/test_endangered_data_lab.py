"""Data that a repair or an enrolment could wipe stays intact."""

import pytest

from tools.cluster.cluster import Cluster, enrol, eventually
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.model.units import SECTOR_BYTES

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

DISKS = ("nvme0", "nvme1", "nvme2")


@pytest.fixture(scope="module")
def cluster(debs):
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=())
        plan = {MANAGER: [Disk(name, 96 * MIB) for name in DISKS]}
        lab.up(plan, debs, lambda guest: hosts.prepare(guest, ""))
        made = Cluster(lab, hosts)
        made.ctl(f"cluster init --single {hosts.addresses(MANAGER)}", 90)
        enrol(lab[MANAGER], *DISKS)
        yield made


def test_replaced_leg_keeps_the_only_good_copy(cluster):
    guest, bad_bytes = cluster[MANAGER], 8 * MIB + 16384
    cluster.ctl("volume create data 16M --attach", 120)
    guest.run("dd if=/dev/urandom of=/dev/vastsky/data bs=1M count=16 iflag=fullblock oflag=direct")
    (_, source_disk), (_, old_disk) = cluster.leg_disks("data")
    source, old = cluster.volume("data").segments[0].legs
    block = (old.offset_bytes + bad_bytes) // 4096
    read = f"dd if={old.disk_path} bs=4096 skip={block} count=1 iflag=direct | sha256sum"
    before = guest.run(read).stdout

    guest.fail_sectors(source_disk, [(source.offset_bytes + bad_bytes) // SECTOR_BYTES])
    guest.fail_sectors(old_disk, [(old.offset_bytes + 12 * MIB) // SECTOR_BYTES], writes=True)
    guest.run("dd if=/dev/zero of=/dev/vastsky/data bs=1M seek=8 count=8 oflag=direct")
    eventually("the leg is kept", lambda: cluster.volume("data").segments[0].kept, 120)
    guest.heal_sectors(old_disk)
    assert " kept " in cluster.ctl("volume show data").stdout
    assert guest.run(read).stdout == before

    guest.heal_sectors(source_disk)
    cluster.healthy("data")
    eventually("the leg is wiped", lambda: guest.run(read).stdout != before, 60)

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
    written = "dd if=/dev/vastsky/data bs=1M count=8 iflag=direct | sha256sum"
    before, contents = guest.run(read).stdout, guest.run(written).stdout

    guest.fail_sectors(source_disk, [(source.offset_bytes + bad_bytes) // SECTOR_BYTES])
    guest.unplug_disk(old_disk)  # a leg that returns by a resync would lose its copy
    guest.run("dd if=/dev/zero of=/dev/vastsky/data bs=1M seek=8 count=8 oflag=direct")
    eventually("the leg is kept", lambda: cluster.volume("data").segments[0].kept, 45)
    guest.plug_disk(old_disk)
    eventually("it is back", lambda: cluster.disk_of(MANAGER, old_disk).state == "online", 60)
    assert " kept " in cluster.ctl("volume show data").stdout
    assert guest.run(read).stdout == before

    cluster.healthy("data")
    assert cluster.volume("data").lost_ranges
    assert guest.run(read).stdout == before
    salvaged = cluster.ctl("volume salvage data --yes", 90)
    assert f"{old.disk_path}, which may be stale" in salvaged.stderr
    assert "copied 4.0 KiB" in salvaged.stdout
    guest.heal_sectors(source_disk)
    assert guest.run(written).stdout == contents
    eventually("the leg is wiped", lambda: guest.run(read).stdout != before, 60)


def test_second_path_is_not_wiped(cluster):
    guest = cluster[MANAGER]
    guest.run("modprobe scsi_debug dev_size_mb=72 add_host=2 vpd_use_hostno=0; udevadm settle")
    names = "basename -a /sys/bus/pseudo/drivers/scsi_debug/adapter*/host*/target*/*/block/*"
    first, second = guest.run(names).stdout.split()
    eventually("it is listed", lambda: second in cluster.ctl("disk list --all").stdout, 60)
    cluster.ctl(f"disk enrol /dev/{second}")
    cluster.ctl(f"disk set /dev/{second} --class dual")
    cluster.ctl("volume create one 16M --copies 1 --class dual --attach", 120)
    guest.run("dd if=/dev/urandom of=/dev/vastsky/one bs=4096 count=1 oflag=direct")
    read = "dd if=/dev/vastsky/one bs=4096 count=1 iflag=direct | sha256sum"
    before = guest.run(read).stdout
    assert "nothing was wiped" in cluster.ctl(f"disk enrol /dev/{first} --wipe").stdout
    guest.run("systemctl restart vastskyd")
    cluster.online()
    cluster.ctl("volume grow one 24M", 120)
    assert guest.run(read).stdout == before


def test_smart_is_overruled(cluster):
    def disk():
        return cluster.disk_of(MANAGER, DISKS[0])

    cluster.put_settings("[smart]\ninterval_s = 10\n")
    cluster[MANAGER].smart_fail(DISKS[0])
    eventually("it is failing", lambda: disk().state == "failing", 60)
    cluster.ctl(f"disk set {disk().id} --ignore-smart")
    assert disk().state == "online"

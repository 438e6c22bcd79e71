"""A head with a copy of its own reads from that alone, and from the others when it is gone."""

from pathlib import Path

import pytest

from tests.cluster.apart.own_disk_fixtures import DISK, OTHERS, start
from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

# Format NVM, with 8 bytes of metadata and protection type 1, through NVME_IOCTL_ADMIN_CMD.
FORMAT_PROTECTED = """python3 -c 'import fcntl, struct, sys
command = struct.pack("<B3xI32xI28x", 0x80, 1, 1 | 1 << 5)
sys.exit(fcntl.ioctl(open("/dev/nvme0n1"), 0xC0484E41, bytearray(command)))'"""


def test_the_own_disk_of_a_head_is_pulled(lab_template: None, debs: tuple[Path, ...]) -> None:
    with Lab() as lab:
        cluster, head = start(lab, debs), lab[MANAGER]

        def left_out() -> int:
            """How many copies md reads only if it must."""
            said = head.run("grep -l write_mostly /sys/block/md*/md/dev-*/state", check=False)
            return len(said.stdout.split())

        with cluster.new_volume("own", 64, MANAGER, copies=3) as device:
            eventually("the copies elsewhere are not read", lambda: left_out() == 2, 60)
            writer = Writer(head, device, "own").begin()
            writer.goes_on(50)
            head.unplug_disk(DISK)
            writer.goes_on(20)
            cluster.healthy("own", "degraded")
            eventually("both other copies are read", lambda: left_out() == 0, 60)
            writer.goes_on(20)
            writer.end()
            writer.verify()
            head.plug_disk(DISK)
            cluster.healthy("own")
            eventually("the copies elsewhere are not read", lambda: left_out() == 2, 60)
            writer.verify()


def test_own_disk_with_protection_information(lab_template, debs):
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=OTHERS[:1])
        lab.up({name: [Disk(DISK, 96 * MIB)] for name in (MANAGER, OTHERS[0])}, debs, hosts.prepare)
        cluster, head = Cluster(lab, hosts), lab[MANAGER]
        head.run(FORMAT_PROTECTED)
        profile = "grep T10-DIF /sys/block/nvme0n1/integrity/format"
        eventually("the disk has a profile", lambda: head.run(profile), 30)
        unite(hosts, DISK)
        with cluster.new_volume("own", 16, MANAGER) as device:
            writer = Writer(head, device, "own").begin()
            writer.goes_on(10)
            writer.end()
            writer.verify()
            cluster.healthy("own")

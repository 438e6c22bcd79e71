"""A head's own NVMe disk fails its requests with media errors."""

import pytest

from tests.cluster.apart.remedy_fixtures import show, stays
from tools.cluster.cluster import Cluster, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

HEAD, DISK, DEVICE = "head2", "nvme0", "/dev/vastsky/own"
LIMIT_S = 180
READ = f"dd if={DEVICE} bs=4096 count=1 iflag=direct status=none | tr -d ' '"
LEG_STATES = "cat /sys/block/md[!5]*/md/dev-*/state"


def write(text: str) -> str:
    options = "bs=4096 iflag=fullblock oflag=direct,dsync"
    return f"printf %-4096s {text} | dd of={DEVICE} {options}"


def test_write_waits_for_the_manager_and_survives_a_power_cut(lab_template, debs):
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=(HEAD,))
        lab.up({name: [Disk(DISK, 96 * MIB)] for name in (MANAGER, HEAD)}, debs, hosts.prepare)
        unite(hosts, DISK)
        cluster, head = Cluster(lab, hosts), lab[HEAD]
        cluster.ctl(f"volume create own 16M --copies 2 --attach {HEAD}", LIMIT_S)
        head.run(write("old"), LIMIT_S)

        cluster[MANAGER].run("systemctl stop vastskyd", LIMIT_S)
        head.fail_sectors(DISK, reads=True, writes=True)
        waiting = head.begin(write("new"), 3 * LIMIT_S)
        stays("the write waits", lambda: not waiting.done())
        assert "critical medium error" in show(head, "dmesg | tail -n 40")
        assert "faulty" not in head.run(LEG_STATES).stdout
        cluster[MANAGER].run("systemctl start vastskyd", LIMIT_S)
        waiting.result(LIMIT_S)

        head.kill()  # its disk works again afterwards, and has the old block
        cluster.power_on(HEAD)
        head.wait_paths([DEVICE], LIMIT_S)
        assert head.run(READ, LIMIT_S).stdout == "new"
        cluster.ctl("volume detach own", LIMIT_S)
        assert "vastsky-link-adapter" not in head.run("dmsetup ls").stdout

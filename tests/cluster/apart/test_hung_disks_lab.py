"""A disk hangs while its host stays online."""

import pytest

from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

NAMES, DISK = (MANAGER, "head2", "head3"), "nvme0"


@pytest.fixture(scope="module")
def cluster(debs):
    with Lab() as lab:
        hosts = Hosts(lab, heads=NAMES, stores=())
        plan = {name: [Disk(DISK, 96 * MIB)] for name in NAMES}
        lab.up(plan, debs, hosts.prepare)
        unite(hosts, DISK)
        yield Cluster(lab, hosts)


@pytest.mark.parametrize("name", ["own", "remote"])
def test_volume_leaves_a_hung_disk(cluster, name):
    cluster.ctl(f"volume create {name} 16M --copies 2", 120)
    other, hung = sorted(cluster.stores_of(name), key=NAMES.index)
    head, device = hung if name == "own" else other, f"/dev/vastsky/{name}"
    cluster.ctl(f"volume attach {name} {head}", 120)
    cluster.ctl(f"volume set {name} --standby {other}")
    write = f"dd if=/dev/urandom of={device} bs=4096 count=8 oflag=direct"
    read = f"dd if={device} bs=4096 count=8 iflag=direct | sha256sum"
    before = cluster[head].run(f"{write}; {read}").stdout
    disk = cluster.disk_of(hung, DISK).id
    # The driver would otherwise reset the controller, which completes the requests.
    cluster[hung].run("echo 900000 | tee /sys/block/nvme*/queue/io_timeout")
    cluster[hung].slow_disk(DISK, 1)
    try:
        cluster[head].run(f"systemd-run {write} seek=8")
        eventually("it hangs", lambda: "completed no request" in cluster.ctl("status").stdout, 90)
        eventually("its head has a working disk", lambda: cluster.volume(name).head == other, 120)
        cluster.attached(name)
        cluster.ctl(f"disk fail {disk}")
        eventually("the leg is replaced", lambda: hung not in cluster.stores_of(name), 90)
        cluster.healthy(name)
        assert cluster[other].run(read).stdout == before
    finally:
        cluster[hung].slow_disk(DISK, 0)
    cluster.ctl(f"disk fail {disk} --undo")
    cluster.ctl(f"volume detach {name}", 120)
    cluster.ctl(f"volume delete {name} --yes", 120)
    eventually("it has recovered", lambda: "slow" not in cluster.disk_of(hung, DISK).message, 90)

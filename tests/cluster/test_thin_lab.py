"""A thin volume on real kernels: it grows as it is written to, frees space, and lets writes
wait when no disk has any."""

import pytest

from tests.cluster.matrix import SLACK
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.copies import compare_copies
from vastskyd.model.api import views
from vastskyd.model.units import MIB

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD = "head2"
NAME = "thin"
FILE = "head -c {mib}M /dev/urandom > /mnt/{name} && sync -f /mnt"


def test_a_thin_volume_takes_space_as_it_is_written_to(cluster: Cluster) -> None:
    head = cluster[HEAD]
    cluster.ctl("volume create filler 80M --copies 2", 90)
    cluster.ctl(f"volume create {NAME} 256M --thin", 90)
    cluster.ctl(f"volume attach {NAME} {HEAD}", 120)
    head.run(f"mkfs.ext4 -qF -J size=4 /dev/vastsky/{NAME} && mount /dev/vastsky/{NAME} /mnt", 90)
    first = cluster.volume(NAME).space_bytes
    assert first < 64 * MIB

    head.run(FILE.format(mib=24, name="a"), 180)
    used = cluster.volume(NAME).space_used_bytes
    head.run("rm /mnt/a && sync -f /mnt && fstrim /mnt", 120)
    eventually(
        "the space is free again",
        lambda: cluster.volume(NAME).space_used_bytes < used - 16 * MIB,
        30,
    )

    head.run(f"systemd-run --unit fill sh -c '{FILE.format(mib=136, name='b')}'")
    eventually("it grows", lambda: cluster.volume(NAME).space_bytes > first, 120)
    why = "cannot grow: the disks have no free space; enrol disks"

    def is_full() -> bool:
        problems = cluster.hosts.look(views.ClusterStatus, "Status").problems
        is_told = any(why in each for each in problems)
        return is_told and cluster.volume(NAME).health == "stalled"

    eventually("writes wait, and status says why", is_full, 240)
    assert head.run("systemctl is-active fill", check=False).stdout == "active\n"
    cluster.ctl("volume delete filler --yes", 60)
    eventually("they go on", lambda: cluster.volume(NAME).health == "redundant", SLACK * 60)
    head.run("systemctl stop fill; umount /mnt", 180)
    compare_copies(cluster.hosts, HEAD, cluster.hosts.stores, 2)
    cluster.ctl(f"volume detach {NAME}", 90)
    cluster.ctl(f"volume delete {NAME} --yes", 90)

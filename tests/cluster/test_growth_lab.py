"""Volumes that grow while programs write to them."""

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.copies import compare_copies

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD = "head2"
BLOCKS = "stat -f -c %b /mnt"


def test_a_mounted_volume_grows(cluster: Cluster) -> None:
    head = cluster[HEAD]
    with cluster.new_volume("growing", 32, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} /mnt", 60)
        before = int(head.run(BLOCKS).stdout)
        head.run(
            "systemd-run --unit writer sh -c 'n=0; while :; do n=$((n + 1));"
            " echo $n > /mnt/$((n % 50)); sync -f /mnt; echo $n > /run/written; done'"
        )
        said = head.run("vastskyctl volume grow growing 48M --fs", 90).stdout
        assert said == "volume growing has 48.0 MiB now\nthe file system on /mnt has grown\n"
        assert int(head.run(BLOCKS).stdout) > before * 1.3
        head.run("systemctl stop writer && head -c 20M /dev/urandom > /mnt/large && sync -f /mnt")
        last = int(head.run("cat /run/written").stdout)
        sums = head.run("cd /mnt && sha256sum [0-9]* large").stdout
        cluster.ctl("volume rename growing grown")
        head.run("udevadm wait /dev/vastsky/grown", 60)  # the head renames its device afterwards
        head.run("umount /mnt && e2fsck -fn $(readlink -f /dev/vastsky/grown)", 60)
        cluster.ctl("volume detach grown && vastskyctl volume rename grown growing", 120)
        cluster.ctl(f"volume attach growing {HEAD}", 120)
        head.run(f"mount {device} /mnt")
        assert head.run("cd /mnt && sha256sum [0-9]* large").stdout == sums
        assert int(head.run(f"cat /mnt/{last % 50}").stdout) >= last
        head.run("umount /mnt")


def test_a_volume_grows_although_its_head_loses_its_power(cluster: Cluster) -> None:
    with cluster.new_volume("growing", 32, HEAD) as device:
        cluster[HEAD].run(f"mkfs.ext4 -qF {device} && mount {device} /mnt", 60)
        writer = Writer(cluster[HEAD], "/mnt/blocks", "growing", 8 << 20).begin()
        writer.goes_on()
        cluster.ctl("volume grow growing 64M --no-wait")
        cluster[HEAD].kill()
        writer.lost_power()
        cluster.ctl("volume failover growing head1 --yes", 120)
        cluster.healthy("growing")
        head = cluster["head1"]
        eventually(
            "it has grown",
            lambda: int(head.run(f"blockdev --getsize64 {device}").stdout) == 64 << 20,
            60,
        )
        head.run(f"mount {device} /mnt")
        cluster.power_on(HEAD)
        writer.verify(head)
        head.run("umount /mnt")
        compare_copies(cluster.hosts, "head1", cluster.hosts.stores, 2)

"""Rows of the fault matrix: a head loses its power while its volume is being changed.

The other head takes the volume over and completes the change, or takes it back. The file system has
every block that was acknowledged, and both copies are equal.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.copies import compare_copies
from tools.lab.guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD, OTHER = "head2", "head1"
NAME = "data"
MNT = "/mnt"


@contextmanager
def changed(cluster: Cluster, begin: Callable[[Guest], object]) -> Iterator[Guest]:
    """Begins the change while a program writes to a file system on the volume, and cuts the power
    of its head. Yields the other one, with the file system mounted."""
    head, other = cluster[HEAD], cluster[OTHER]
    with cluster.new_volume(NAME, 48, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} {MNT}", 60)
        head.run(
            f"head -c 8M /dev/urandom > {MNT}/large && echo kept > {MNT}/small && sync -f {MNT}"
        )
        writer = Writer(head, f"{MNT}/blocks", NAME, 4 << 20).begin()
        writer.goes_on()
        cluster.ctl(f"volume snapshot {NAME} before", 240)
        writer.goes_on()
        begin(head)
        head.kill()
        writer.lost_power()
        cluster.ctl(f"volume failover {NAME} {OTHER} --yes", 240)
        cluster.healthy(NAME, limit_s=180)
        other.run(f"mount {device} {MNT}", 60)
        assert other.run(f"cat {MNT}/small").stdout == "kept\n"
        yield other
        cluster.power_on(HEAD)
        writer.verify(other)
        other.run(f"umount {MNT} && e2fsck -fn $(readlink -f {device})", 120)
        compare_copies(cluster.hosts, OTHER, cluster.hosts.stores, 2)


def test_head_power_cut_during_snapshot(cluster: Cluster) -> None:
    with changed(cluster, lambda _: cluster.ctl(f"volume snapshot {NAME} during --no-wait")):
        kept = [each.name for each in cluster.volume(NAME).snapshots]
        assert kept == ["before", "during"]


def test_head_power_cut_during_growth(cluster: Cluster) -> None:
    begin = f"volume grow {NAME} +24M --no-wait"
    with changed(cluster, lambda _: cluster.ctl(begin)) as other:
        size = f"blockdev --getsize64 /dev/vastsky/{NAME}"
        eventually("it has grown", lambda: int(other.run(size).stdout) == 72 << 20, 90)


def test_head_power_cut_during_trim(cluster: Cluster) -> None:
    def begin(head: Guest) -> None:
        head.run(f"rm {MNT}/large && sync -f {MNT} && systemd-run fstrim {MNT}")

    with changed(cluster, begin) as other:
        other.run(f"fstrim {MNT}", 60)


def test_head_power_cut_during_clone(cluster: Cluster) -> None:
    with changed(cluster, lambda _: cluster.ctl(f"volume clone {NAME} copy --no-wait")) as other:
        cluster.healthy("copy", limit_s=240)
        cluster.ctl(f"volume attach copy {OTHER}", 120)
        other.run("mkdir -p /mnt/copy && mount -o ro,noload /dev/vastsky/copy /mnt/copy", 60)
        assert other.run("cat /mnt/copy/small").stdout == "kept\n"
        other.run("umount /mnt/copy && rmdir /mnt/copy")
        cluster.ctl("volume detach copy && vastskyctl volume delete copy --yes", 120)


def test_head_power_cut_during_rollback(cluster: Cluster) -> None:
    """The pool takes the step when the volume is attached again."""
    head, other = cluster[HEAD], cluster[OTHER]
    with cluster.new_volume(NAME, 48, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} {MNT}", 60)
        head.run(f"echo kept > {MNT}/small && sync -f {MNT}")
        cluster.ctl(f"volume snapshot {NAME} before", 240)
        head.run(f"rm {MNT}/small && umount {MNT}")
        cluster.ctl(f"volume detach {NAME} && vastskyctl volume rollback {NAME}@before --yes", 120)
        cluster.ctl(f"volume attach {NAME} {HEAD} --no-wait")
        head.kill()
        cluster.ctl(f"volume failover {NAME} {OTHER} --yes", 240)
        cluster.healthy(NAME, limit_s=180)
        other.run(f"mount {device} {MNT}", 60)
        assert other.run(f"cat {MNT}/small").stdout == "kept\n"
        other.run(f"umount {MNT}")
        kept = [each.name for each in cluster.volume(NAME).snapshots]
        assert kept == ["before", "before-before"]
        cluster.power_on(HEAD)
        compare_copies(cluster.hosts, OTHER, cluster.hosts.stores, 2)

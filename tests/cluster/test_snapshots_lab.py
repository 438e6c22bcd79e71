"""Snapshots on real kernels: of a file system in use, of a database, and through a failover."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cluster.volume_fixtures import CHECK, DATABASE, needs_recovery
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.copies import compare_copies
from tools.lab.guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD, OTHER = "head2", "head1"
OLD = "/mnt/old"


@contextmanager
def snapshot_mounted(
    cluster: Cluster, head: Guest, name: str, options: str = "ro"
) -> Iterator[None]:
    head.run(f"vastskyctl volume attach {name}", 90)
    head.run(f"mkdir -p {OLD} && mount -o {options} /dev/vastsky/{name} {OLD}", 60)
    yield
    head.run(f"umount {OLD} && vastskyctl volume detach {name}", 90)


def test_a_deleted_file_is_brought_back(cluster: Cluster) -> None:
    head = cluster[HEAD]
    with cluster.new_volume("data", 48, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} /mnt", 60)
        head.run("head -c 5M /dev/urandom > /mnt/precious && sync -f /mnt")
        wanted = head.run("sha256sum < /mnt/precious").stdout
        writer = Writer(head, "/mnt/blocks", "data", 4 << 20).begin()
        writer.goes_on()
        said = head.run("vastskyctl volume snapshot data monday", 180).stdout
        assert said == "snapshot data@monday is created\n"
        head.run("rm /mnt/precious && sync -f /mnt")
        writer.goes_on()
        with snapshot_mounted(cluster, head, "data@monday"):
            assert needs_recovery(head, device)
            assert not needs_recovery(head, f"{device}@monday")
            head.run(f"cp {OLD}/precious /mnt")
        assert head.run("sha256sum < /mnt/precious").stdout == wanted
        writer.end()
        writer.verify()
        head.run("vastskyctl volume delete data@monday --yes; umount /mnt", 60)


def test_a_database_is_whole_in_each_snapshot_and_after_a_rollback(cluster: Cluster) -> None:
    head = cluster[HEAD]
    with cluster.new_volume("data", 64, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} /mnt", 60)
        head.put("/run/write.py", DATABASE.encode())
        head.put("/run/check.py", CHECK.format(old=OLD).encode())
        head.run("systemd-run --unit database python3 /run/write.py")
        rows = []
        for name in ("one", "two", "three"):
            eventually("rows are added", lambda: _rows(head) > sum(rows[-1:]) + 5, 120)
            before = _rows(head)
            head.run(f"vastskyctl volume snapshot data {name}", 180)
            with snapshot_mounted(cluster, head, f"data@{name}"):
                rows.append(int(head.run("python3 /run/check.py", 120).stdout))
            assert before <= rows[-1]
        assert rows == sorted(rows)
        head.run("systemctl stop database; umount /mnt; vastskyctl volume detach data", 120)
        head.run("vastskyctl volume rollback data@two --yes", 60)
        cluster.ctl(f"volume attach data {OTHER}", 180)
        other = cluster[OTHER]
        other.put("/run/check.py", CHECK.format(old="/mnt").encode())
        other.run(f"mount {device} /mnt", 60)
        assert int(other.run("python3 /run/check.py", 120).stdout) == rows[1]
        other.run("umount /mnt")


def _rows(head: Guest) -> int:
    return int(head.run("cat /run/rows", check=False).stdout or 0)


def test_snapshots_survive_a_power_cut_of_their_head(cluster: Cluster) -> None:
    with cluster.new_volume("data", 48, HEAD) as device:
        head, other = cluster[HEAD], cluster[OTHER]
        head.run(f"mkfs.ext4 -qF {device} && mount {device} /mnt", 60)
        head.run("echo kept > /mnt/file && sync -f /mnt")
        writer = Writer(head, "/mnt/blocks", "data", 4 << 20).begin()
        writer.goes_on()
        head.run("vastskyctl volume snapshot data before", 180)
        head.run("rm /mnt/file")
        writer.goes_on()
        head.run("vastskyctl volume snapshot data during --no-wait", 60)
        head.kill()
        writer.lost_power()
        cluster.ctl(f"volume failover data {OTHER} --yes", 180)
        cluster.healthy("data")
        other.run(f"mount {device} /mnt", 60)
        cluster.power_on(HEAD)
        writer.verify(other)
        with snapshot_mounted(cluster, other, "data@before"):
            assert other.run(f"cat {OLD}/file").stdout == "kept\n"
        # Made by the next head, so it has what the power cut left, with a journal to play back.
        with snapshot_mounted(cluster, other, "data@during", "ro,noload"):
            assert other.run(f"ls {OLD}").stdout
        other.run("umount /mnt")
        compare_copies(cluster.hosts, OTHER, cluster.hosts.stores, 2)

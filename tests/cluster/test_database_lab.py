"""A database that is written to while its volume grows, gets snapshots by schedule, is cloned to
another head, loses its head's power, and is rolled back. Its own check passes each time."""

import pytest

from tests.cluster.volume_fixtures import CHECK, DATABASE
from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD, OTHER = "head2", "head1"
DATA, COPY = "/dev/vastsky/data", "/dev/vastsky/copy"


def rows(head: Guest) -> int:
    return int(head.run("cat /run/rows", check=False).stdout or 0)


def checked(head: Guest, device: str, options: str = "defaults") -> int:
    """Mounts the file system, and returns how many rows the database has, which has to be whole."""
    head.put("/run/check.py", CHECK.format(old="/mnt/db-check").encode())
    head.run(f"mkdir -p /mnt/db-check && mount -o {options} {device} /mnt/db-check", 60)
    found = int(head.run("python3 /run/check.py", 180).stdout)
    head.run("umount /mnt/db-check", 60)
    return found


def test_a_database_is_whole_whatever_is_done_with_its_volume(cluster: Cluster) -> None:
    head, other = cluster[HEAD], cluster[OTHER]
    with cluster.new_volume("data", 48, HEAD):
        head.run(f"mkfs.ext4 -qF {DATA} && mount {DATA} /mnt", 60)
        head.put("/run/write.py", DATABASE.encode())
        head.run("systemd-run --unit database python3 /run/write.py")
        eventually("rows are added", lambda: rows(head) > 10, 120)

        head.run("vastskyctl volume grow data 64M --fs", 180)
        head.run("vastskyctl volume set data --snapshot-every 1m --keep 3", 60)
        eventually("it has a snapshot", lambda: cluster.volume("data").snapshots, 120)

        before = rows(head)
        cluster.ctl(f"volume clone data copy --attach {OTHER}", 240)
        assert checked(other, COPY) >= before

        (first, *_) = cluster.volume("data").snapshots
        eventually("it has another one", lambda: len(cluster.volume("data").snapshots) > 1, 120)
        before = rows(head)
        head.kill()
        cluster.ctl(f"volume failover data {OTHER} --yes", 240)
        cluster.healthy("data", limit_s=180)
        last = checked(other, DATA)
        assert last >= before

        cluster.ctl("volume set data --snapshot-every 0 && vastskyctl volume detach data", 120)
        cluster.ctl(f"volume rollback data@{first.name} --yes", 60)
        cluster.ctl(f"volume attach data {OTHER}", 180)
        assert checked(other, DATA) < last

        cluster.power_on(HEAD)
        cluster.healthy("copy", limit_s=240)
        assert checked(other, COPY) > 0
        cluster.ctl("volume detach copy && vastskyctl volume delete copy --yes", 180)

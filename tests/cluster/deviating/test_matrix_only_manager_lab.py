"""The fault matrix: the only manager. See docs/reference/failures.md."""

import pytest

from tests.cluster.matrix import HEAD, row
from tools.cluster.cluster import LAYOUT, Cluster
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import MANAGER

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("rows")]

DEVIATIONS = Deviations(one_manager="another manager would take over")
AWAY_S = 20.0
DATABASE = "/var/lib/vastsky/manager.db"
# What has grown of its write-ahead log is used again without new room: it is given back first. The
# last blocks are asked for one by one, so that ext4 keeps none for what is to be written.
FILL = f"""\
python3 -c 'import sqlite3
busy, *_ = sqlite3.connect("{DATABASE}").execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
raise SystemExit(busy)' || exit 3
fallocate -l $(( $(stat -f -c '%a * %S' /var/tmp) - (8 << 20) )) /var/tmp/filler || exit 4
dd if=/dev/zero of=/var/tmp/filler2 bs=4k oflag=sync status=none
test "$(stat -f -c %a /var/tmp)" -lt 8"""


def test_manager_away_while_a_leg_dies(cluster: Cluster) -> None:
    """With two copies the head may not go on with one by itself: writes wait, and it says so. Of
    three it does without one, but for layout mirror."""
    waiting = ("two",) if LAYOUT == "raid1" else ("two", "three")
    with row(cluster, "manager-away-while-a-leg-dies", "two", "three") as it:
        victim = cluster.stores_of("two")[0]
        stop_manager(cluster)
        it.strike(cluster[victim].kill, told=False)
        it.local_status_says(HEAD, r"two.*stalled|two.*wait")
        it.until(AWAY_S)
        if "three" not in waiting:
            it.writers["three"].goes_on(5)
        it.waits(*waiting)
        start_manager(cluster)
        it.manager_returns(*waiting)
        it.goes_on()
        cluster.power_on(victim)


def stop_manager(cluster: Cluster) -> None:
    cluster[MANAGER].run(
        "mkdir -p /run/systemd/system/vastskyd.service.d && cd $_"
        " && printf '[Service]\\nRestart=no\\n' > away.conf && systemctl daemon-reload"
        " && systemctl kill --kill-whom=main -s KILL vastskyd"
    )


def start_manager(cluster: Cluster) -> None:
    cluster[MANAGER].run(
        "rm /run/systemd/system/vastskyd.service.d/away.conf && systemctl daemon-reload"
        " && systemctl reset-failed vastskyd; systemctl start vastskyd",
        60,
    )


def test_manager_disk_full(cluster: Cluster) -> None:
    """What it cannot write down it does not do, and says so; what runs goes on."""
    with row(cluster, "manager-disk-full", "two") as it:
        manager = cluster[MANAGER]
        it.strike(lambda: manager.run(FILL, 300))
        refused = manager.run("vastskyctl volume create none 16M", 60, check=False)
        assert refused.exit != 0
        assert "space" in refused.stderr or "full" in refused.stderr, refused
        it.goes_on()
        manager.run("rm /var/tmp/filler /var/tmp/filler2")
        cluster.ctl("volume create some 16M", 60)
        cluster.ctl("volume delete some --yes", 60)


def test_manager_and_storage_host(cluster: Cluster) -> None:
    """The head loses one of three copies by itself, but for layout mirror; with one of two gone
    writes wait for the manager, and its own status says so."""
    waiting = ("two",) if LAYOUT == "raid1" else ("two", "three")
    with row(cluster, "manager-and-storage-host", "two", "three") as it:
        victim = cluster.stores_of("two")[0]
        it.strike(*(cluster[name].kill for name in (MANAGER, victim)))
        if "three" not in waiting:
            it.writers["three"].goes_on(10)
        it.local_status_says(HEAD, r"two.*stalled|two.*wait")
        it.until(AWAY_S)
        if "three" not in waiting:
            it.writers["three"].goes_on(5)
        it.waits(*waiting)
        cluster.power_on(MANAGER)
        it.manager_returns(*waiting)
        it.goes_on()
        cluster.power_on(victim)

"""The guide's PostgreSQL keeps all commits with its log on a follower. Each test can run alone."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.postgresql_fixtures import (
    RECIPE,
    UNIT,
    initialize,
    pgbench,
    rows,
    sql,
    verify,
)
from tests.cluster.apart.recipe_fixtures import (
    BOTH,
    FIRST,
    LIMIT_S,
    SECOND,
    Recipe,
    hosts_for,
    journals,
    serving_head,
)
from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Guest

pytestmark = pytest.mark.lab

LOG_RECIPE = Recipe("applications.md", "A volume for PostgreSQL's log", {"20G": "256M"})
MEMBERS = ("db", "wal")
LAST_START = "grep 'database system was' /var/log/postgresql/postgresql-17-db.log | tail -n 1"


@pytest.fixture(scope="module")
def cluster(debs: tuple[Path, ...]) -> Iterator[Cluster]:
    """The disks also hold the pools for the backup, and the restored volumes."""
    with hosts_for("postgresql", debs, generous=True, disk_mib=1536) as made:
        yield made


@pytest.fixture(autouse=True)
def served(cluster: Cluster) -> Iterator[None]:
    """The set-up runs here, so that a failure shows the journals."""
    with journals(cluster, UNIT):
        if "db" not in cluster.ctl("volume list").stdout.split():
            RECIPE.follow(cluster, 1, 2, 3, 4)
            LOG_RECIPE.follow(cluster, 0)
            initialize(cluster)
            cluster.lab.run("sync", LIMIT_S)
        for name in (each for each in BOTH if not cluster[each].is_running):
            cluster.power_on(name)
        cluster.await_managers()
        for name in MEMBERS:
            cluster.healthy(name, limit_s=LIMIT_S)
        yield


def group_head(cluster: Cluster, besides: str = "") -> Guest:
    """Returns the head on which PostgreSQL runs, with its log on the follower."""
    head = serving_head(cluster, "db", besides)
    assert serving_head(cluster, "wal", besides) is head
    mount = head.run("findmnt -no TARGET --target /srv/vastsky/db/data/pg_wal/").stdout
    assert mount.strip() == "/srv/vastsky/wal"
    return head


def test_a_move(cluster: Cluster) -> None:
    head = group_head(cluster)
    (standby,) = set(BOTH) - {head.name}
    with pgbench(cluster, "move"):
        cluster.ctl(f"volume move db {standby}", LIMIT_S)
        assert "was shut down at" in group_head(cluster, head.name).run(LAST_START).stdout
    head.run("! grep -F ' /srv/vastsky/' /proc/mounts")


def test_a_power_cut(cluster: Cluster) -> None:
    head = group_head(cluster)
    head.run("sync --file-system /etc", LIMIT_S)
    with pgbench(cluster, "crash"):
        head.kill()
        assert "not properly shut down" in group_head(cluster, head.name).run(LAST_START).stdout


def test_a_reboot(cluster: Cluster) -> None:
    """Without standby heads, only systemd orders the stop, and only the head the start."""
    head = group_head(cluster)
    cluster.ctl("volume set db --no-standby", LIMIT_S)
    try:
        with pgbench(cluster, "reboot"):
            cluster.reboot(head.name)
            eventually("PostgreSQL answers", lambda: sql(cluster, "SELECT 1"), LIMIT_S / 2)
            assert group_head(cluster) is head
    finally:
        cluster.ctl(f"volume set db --standby {FIRST} --standby {SECOND}", LIMIT_S)
    assert "was shut down at" in head.run(LAST_START).stdout
    assert "Failed with result" not in head.run(f"journalctl --boot --unit {UNIT}").stdout


def test_a_scheduled_backup_restores(cluster: Cluster) -> None:
    def last_backup(volume: str) -> str:
        return "".join(each.last_backup for each in cluster.volume(volume).backups)

    head = group_head(cluster).name
    target = f"/var/backups/vastsky --head {head} --generate-password"
    cluster.ctl(f"backup target add local {target}", LIMIT_S)
    with pgbench(cluster, "backup", is_interrupted=False):
        before = rows(cluster)
        cluster.ctl("backup schedule db --every 1d", LIMIT_S)
        backup = eventually("the group is backed up", lambda: last_backup("db"), LIMIT_S)
        after = rows(cluster)
    assert last_backup("wal") == backup.replace("db@", "wal@")
    cluster.ctl(f"backup restore {backup} restored --head {head}", 2 * LIMIT_S)
    for command in ("detach db", "replace db restored", f"attach db {head}"):
        cluster.ctl(f"volume {command}", LIMIT_S)
    assert "not properly shut down" in group_head(cluster).run(LAST_START).stdout
    eventually("PostgreSQL answers", lambda: sql(cluster, "SELECT 1"), 60)
    assert before <= rows(cluster) <= after
    verify(cluster)

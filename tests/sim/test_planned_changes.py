"""A dry run names every object that its request would create, delete or roll back."""

import re
from unittest.mock import patch

from tests.sim.backups import simulated
from tests.sim.cluster import SimCluster
from tests.sim.fixtures import moves
from tests.sim.fixtures.instants import backed_up_group, create_group, detach, labels, refused
from tests.sim.fixtures.moves import ctl, must
from tests.sim.shapes import simulate
from vastskyd.cli.commands.backup import group
from vastskyd.cli.connect import Client
from vastskyd.model.api import views
from vastskyd.model.cluster.backups import UnreadableVolume


async def planned(cluster: SimCluster, command: str) -> list[str]:
    printed = await must(cluster, f"{command} --dry-run")
    return re.findall(r"^would (?!change)(.*)", printed, re.M)


@simulated()
async def test_the_snapshots_of_a_group(cluster: SimCluster) -> None:
    await create_group(cluster)
    for name in ("a", "b"):
        created = [f"create snapshot db@{name}", f"create snapshot wal@{name}"]
        assert await planned(cluster, f"snapshot create db@{name}") == created
        assert "would" not in await must(cluster, f"snapshot create db@{name}")
    assert await planned(cluster, "snapshot delete db@a") == [
        "delete snapshot db@a", "delete snapshot wal@a",
    ]  # fmt: skip
    assert await planned(cluster, "snapshot delete db@a --alone") == ["delete snapshot db@a"]
    assert await planned(cluster, "volume set db --label x") == []
    await detach(cluster)
    assert await planned(cluster, "snapshot rollback db@a") == [
        f"roll back volume {name}, and save its contents as {name}@before-a"
        for name in ("db", "wal")
    ]
    assert await planned(cluster, "volume delete wal") == ["delete volume wal and its 2 snapshots"]


@simulated()
async def test_the_volumes_of_a_restore(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    restore = "backup restore db r --follower wal="
    assert await planned(cluster, f"{restore}log") == ["create volume r", "create volume log"]
    for taken in ("wal", "r"):
        await refused(cluster, f"{restore}{taken} --dry-run", "another name for the follower wal")
    assert await planned(cluster, "backup target remove nas --force") == [
        "remove backup target nas"
    ]


@simulated()
async def test_deleting_a_backup_asks_about_its_followers(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    for _ in range(3):
        await must(cluster, "backup create db")
    first, second, third, fourth = labels(target, "db")
    db = cluster.state_of("db").id
    await must(cluster, f"backup delete wal@{third} --yes")
    await must(cluster, "volume rename wal log")
    for arguments, named in (
        (f"db@{first}", f"backups db@{first}, wal@{first}"),
        (f"{db}@{second}", f"backups {db}@{second}, wal@{second}"),
        (f"db@{third}", f"backup db@{third}"),
        (f"db@{fourth} --alone", f"backup db@{fourth}"),
    ):
        done = await ctl(cluster, f"backup delete {arguments}")
        assert done.code == 0, done.output
        assert f"Delete {named} permanently?" in done.confirmed
    assert labels(target, "wal") == [fourth]


@simulated()
async def test_a_damaged_catalog_hides_no_follower(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    await must(cluster, "backup create db")
    first, second = labels(target, "db")
    wal, ask = cluster.state_of("wal").id, group._ask_backups
    hidden = {wal}
    damage = UnreadableVolume(
        target="nas", volume="", volume_id="", error_code="Damaged", message="", hint=""
    )

    def listed(client: Client, volume: str, name: str) -> views.VolumeBackupList:
        backups = () if volume in hidden else ask(client, volume, name).backups
        return views.VolumeBackupList(backups=backups, unreadable=(damage,))

    with patch.object(group, "_ask_backups", listed):
        assert f"{wal}@{first}" in (await ctl(cluster, f"backup delete db@{first}")).confirmed
        hidden.add("db")
        assert "followers of db" in (await ctl(cluster, f"backup delete db@{second}")).confirmed
    assert target.backups == []


def test_volumes_that_a_job_deletes_later() -> None:
    async def body(cluster: SimCluster) -> None:
        await must(cluster, "objects create s 1G --address 192.0.2.20/24")
        await must(cluster, "share create f 64M --smb --address 192.0.2.21/24")
        assert await planned(cluster, "objects delete s") == [
            "delete volume s-index", "delete volume s-set-1",
        ]  # fmt: skip
        assert await planned(cluster, "objects delete s --keep-volumes") == []
        await must(cluster, "objects set add s 1G")
        assert await planned(cluster, "objects set remove s 2") == ["delete volume s-set-2"]
        assert await planned(cluster, "share delete f") == ["delete volume f"]
        assert await planned(cluster, "share delete f --keep-volume") == []

    simulate(body, moves.three_hosts)

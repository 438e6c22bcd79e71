"""A main volume's schedule deletes only those backups of its followers that may go."""

import asyncio

import pytest

from tests.sim.backups import add_target, problems, simulated
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.instants import (
    create_group,
    detach,
    labels,
    refused,
)
from tests.sim.fixtures.moves import must
from vastskyd.simulator.backup_targets import FakeTarget

pytestmark = pytest.mark.long


async def scheduled_group(cluster: SimCluster, keep: int) -> FakeTarget:
    """The group has one backup."""
    target = await add_target(cluster)
    await create_group(cluster, thin=True)
    await must(cluster, f"backup schedule db --every 5m --keep-last {keep}")
    await backed_up(cluster, target)
    return target


async def backed_up(cluster: SimCluster, target: FakeTarget) -> None:
    """Waits for the next backup of the main volume, and for its retention."""
    last = labels(target, "db")[-1:]
    await cluster.until("the next backup", 400, lambda: labels(target, "db")[-1:] != last)
    await cluster.until("its job ends", 60, lambda: not cluster.state().backup_tasks)


@simulated()
async def test_hint_of_a_rename_keeps_the_backups(cluster: SimCluster) -> None:
    target = await scheduled_group(cluster, 1)
    await must(cluster, "backup schedule wal --every 1h")
    assert "backup schedule db --off" in await must(cluster, "volume rename wal old")
    assert "has no backup schedule" not in await must(cluster, "backup schedule old --off")
    await refused(cluster, "backup schedule old --off", "backup schedule db --to nas --off")
    await must(cluster, "backup schedule old db --off")
    await asyncio.sleep(400)
    assert labels(target, "wal")


@simulated()
async def test_nothing_expires_for_an_unprotected_successor(cluster: SimCluster) -> None:
    target = await scheduled_group(cluster, 1)
    await must(cluster, "backup restore wal w")
    await must(cluster, "volume rename wal old")
    await must(cluster, "volume rename w wal")
    await backed_up(cluster, target)
    assert labels(target, "wal")
    assert await problems(cluster) == ["backup-volume-replaced"]
    await must(cluster, "backup schedule db --every 5m --keep-last 1")
    await backed_up(cluster, target)
    assert (labels(target, "wal"), await problems(cluster)) == ([], [])


@simulated()
async def test_deletion_of_the_main_backup_alone_leaves_the_others(cluster: SimCluster) -> None:
    target = await scheduled_group(cluster, 2)
    (first,) = labels(target, "db")
    await backed_up(cluster, target)
    assert "followers remain" in await must(cluster, f"backup delete db@{first} --alone --yes")
    await backed_up(cluster, target)
    assert labels(target, "wal") == [first, *labels(target, "db")]
    await backed_up(cluster, target)
    assert labels(target, "wal") == labels(target, "db")


@simulated()
async def test_deleted_follower_keeps_its_last_backup(cluster: SimCluster) -> None:
    target = await scheduled_group(cluster, 1)
    await backed_up(cluster, target)
    last = labels(target, "wal")
    await detach(cluster)
    await must(cluster, "volume delete wal --yes")
    await backed_up(cluster, target)
    assert labels(target, "wal") == last
    await must(cluster, "backup restore wal w --alone")

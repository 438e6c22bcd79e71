"""What the schedules of a main volume mean for the schedules and snapshots of its followers."""

import asyncio

import pytest

from tests.sim.backups import add_target, simulated
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.instants import (
    MEMBERS,
    create_group,
    detach,
    join,
    refused,
    snapshots,
)
from tests.sim.fixtures.moves import must
from vastskyd.model.api.requests import CreateSnapshot
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    "schedule", ["backup schedule {} --every {}", "volume set {} --snapshot-every {}"]
)
@pytest.mark.parametrize("joins_first", [False, True])
@simulated()
async def test_suspended_schedule_is_reported(
    cluster: SimCluster, schedule: str, joins_first: bool
) -> None:
    await add_target(cluster)
    for name in MEMBERS:
        await join(cluster, name, "", thin=True)
    await must(cluster, schedule.format("wal", "5m"))
    steps = [schedule.format("db", "7d"), "volume set wal --follow db"]
    first, last = reversed(steps) if joins_first else steps
    assert "suspended" not in await must(cluster, first)
    assert "of volume wal is suspended" in await must(cluster, last)
    assert "suspended" not in await must(cluster, "volume set db --label a")


@pytest.mark.parametrize("keeps_schedule", [True, False])
@simulated()
async def test_earlier_snapshots_of_a_follower_stay(
    cluster: SimCluster, keeps_schedule: bool
) -> None:
    for name in MEMBERS:
        await join(cluster, name, "", thin=True)
    await must(cluster, "volume set wal --snapshot-every 1m --keep 2")
    await cluster.until("it has two", 200, lambda: cluster.state_of("wal").pool.snapshots[1:])
    earlier = await snapshots(cluster, "wal")
    await must(cluster, "volume set wal --follow db")
    if not keeps_schedule:
        await must(cluster, "volume set wal --snapshot-every 0")
    await must(cluster, "volume set db --snapshot-every 1m --keep 2")
    await asyncio.sleep(200)
    assert await snapshots(cluster, "wal") == [*earlier, *await snapshots(cluster, "db")]


@simulated()
async def test_incomplete_follower_is_reported_by_the_schedule(cluster: SimCluster) -> None:
    await create_group(cluster, thin=True)
    await must(cluster, f"volume set wal --label {INCOMPLETE_IMPORT}")
    await must(cluster, "volume set db --snapshot-every 1m")
    await asyncio.sleep(10)
    assert "by its schedule: volume wal: its import" in str(await cluster.status())
    assert await snapshots(cluster, "db") == []
    await must(cluster, f"volume set wal --remove-label {INCOMPLETE_IMPORT}")
    await cluster.until("there is one", 30, lambda: snapshots(cluster, "wal"))
    assert not (await cluster.status()).worst_problems


@simulated()
async def test_snapshot_is_not_dated_before_its_request(cluster: SimCluster) -> None:
    cluster.world.hosts[cluster.manager].skew_s = 5.0
    await join(cluster, "db", "", thin=True)
    await cluster.start_job(CreateSnapshot(volume="db", name="one"))
    (requested,) = cluster.state_of("db").pool.snapshots
    await cluster.until("it has a time", 30, lambda: made_s(cluster) != requested.made_s)
    assert made_s(cluster) > requested.made_s


def made_s(cluster: SimCluster) -> float:
    return cluster.state_of("db").pool.snapshots[0].made_s


@pytest.mark.parametrize("skew_s", [-5.0, 5.0])
@simulated()
async def test_independent_snapshots_are_no_instant_despite_a_wrong_clock(
    cluster: SimCluster, skew_s: float
) -> None:
    cluster.world.hosts[cluster.manager].skew_s = skew_s
    for name in MEMBERS:
        await join(cluster, name, "", thin=True)
        await must(cluster, f"volume set {name} --snapshot-every 1m")
    await cluster.until("both have one", 30, lambda: snapshots(cluster, "wal"))
    cluster.world.kill_daemon(cluster.manager, down_s=70)  # both are then due in one pass
    await asyncio.sleep(110)
    name = (await snapshots(cluster, "db"))[-1]
    assert name in await snapshots(cluster, "wal")
    await must(cluster, "volume set wal --follow db")
    await detach(cluster)
    await refused(cluster, f"snapshot rollback db@{name} --yes", "no snapshot of the same instant")


@simulated()
async def test_a_follower_shows_the_schedule_before_its_first_backup(cluster: SimCluster) -> None:
    await add_target(cluster)
    for name in MEMBERS:
        await join(cluster, name, "", thin=True)
    await must(cluster, "backup schedule db --every 7d")
    await must(cluster, "volume set wal --follow db")
    (own,), (main,) = [(await cluster.volume(name)).backups for name in ("wal", "db")]
    assert (own.target, own.every_s, own.last_backup) == (main.target, 7 * 86_400, "")
    assert "no schedule" not in await must(cluster, "backup status wal")

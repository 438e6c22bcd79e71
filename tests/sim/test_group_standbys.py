"""The standby volumes of a group are updated and promoted together."""

import asyncio

import pytest

from tests.sim.backups import simulated
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.instants import (
    back_up,
    backed_up_group,
    commits,
    join,
    refused,
)
from tests.sim.fixtures.moves import must
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from vastskyd.model.api import requests
from vastskyd.simulator.backup_targets import FakeTarget

STANDBYS = ("s", "s-wal")
WITH_INDEX = ("db", "wal", "idx")


async def with_standbys(cluster: SimCluster) -> FakeTarget:
    """The standby volumes have commit 1, and the latest backup commit 2."""
    target = await backed_up_group(cluster)
    assert "with its follower s-wal" in await must(cluster, "backup restore db s --standby")
    await back_up(cluster, 2)
    return target


@simulated()
async def test_promotion_updates_all_members_and_forms_the_group(cluster: SimCluster) -> None:
    await with_standbys(cluster)
    assert (await cluster.volume("s")).followers == ("s-wal",)
    await refused(cluster, "volume promote s-wal", "standby volume s-wal follows s")
    await refused(cluster, "backup update s-wal", "name s instead")
    assert "is promoted, with its follower s-wal" in await must(cluster, "volume promote s-wal s")
    assert cluster.state_of("s-wal").follows == cluster.state_of("s").id
    assert await commits(cluster, STANDBYS) == [2, 2]


@pytest.mark.parametrize("member", ["db", "wal"])
@pytest.mark.long
@simulated()
async def test_failed_update_of_one_member_changes_none(cluster: SimCluster, member: str) -> None:
    target = await with_standbys(cluster)
    target.damaged.add(cluster.state_of(member).id)
    await refused(cluster, "volume promote s", "--no-update")
    await must(cluster, "volume promote s --no-update")
    assert await commits(cluster, STANDBYS) == [1, 1]


@pytest.mark.long
@simulated()
async def test_promotion_discards_a_half_finished_update(cluster: SimCluster) -> None:
    target = await with_standbys(cluster)
    target.grain_s = 20.0
    job = await cluster.start_job(requests.UpdateStandby(volume="s"))
    await cluster.until("s is written", 120, lambda: cluster.state().backup_tasks[job.id].outcome)
    await must(cluster, "volume promote s --no-update")
    assert await commits(cluster, STANDBYS) == [1, 1]


@pytest.mark.long
@simulated()
async def test_members_that_the_original_gains_and_loses(cluster: SimCluster) -> None:
    await with_standbys(cluster)
    await join(cluster, "idx", thin=True)
    await back_up(cluster, 3, WITH_INDEX)
    output = await refused(cluster, "backup update s", "follower idx, which has no standby")
    assert f"backup restore {cluster.state_of('idx').id} idx --from nas --standby" in output
    await must(cluster, "backup restore idx s-idx --standby")
    await must(cluster, "volume set wal --no-follow")
    await back_up(cluster, 4, ("db", "idx"))
    await asyncio.sleep(400)
    assert (await cluster.volume("s")).followers == ("s-idx",)
    await must(cluster, "volume promote s s-wal --no-update")
    assert await commits(cluster, ("s", "s-idx", "s-wal")) == [4, 4, 3]


@pytest.mark.long
@simulated()
async def test_members_of_different_times_need_force(cluster: SimCluster) -> None:
    target = await with_standbys(cluster)
    await join(cluster, "idx", thin=True)
    await back_up(cluster, 3, WITH_INDEX)
    await must(cluster, "backup restore idx s-idx --standby")
    target.damaged.add(cluster.state_of("db").id)
    await refused(cluster, "backup update s", "damaged")
    await refused(cluster, "volume promote s --no-update", ", but s-idx equals backup idx@")
    assert "but s-idx" in await must(cluster, "volume promote s --no-update --force")


@pytest.mark.long
@simulated()
async def test_group_of_standby_volumes_survives_a_recovery(cluster: SimCluster) -> None:
    target = await with_standbys(cluster)
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    await recover(cluster)
    await cluster.do(requests.AddBackupTarget(name="nas", url="/mnt/nas", password=target.password))
    await must(cluster, "volume promote s")
    assert await commits(cluster, STANDBYS) == [2, 2]


@pytest.mark.long
@simulated()
async def test_standby_that_is_alone_stays_so(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    for name in ("db", "wal"):
        await must(cluster, f"backup restore {name} s-{name} --standby --alone")
    await back_up(cluster, 2)
    await must(cluster, "volume promote s-db")
    assert (await cluster.volume("s-wal")).origin
    assert await commits(cluster, ["s-db"]) == [2]

"""A restored group replaces its original member by member, or not at all."""

import pytest

from tests.sim.backups import add_target, simulated
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.instants import (
    back_up,
    backed_up_group,
    commit,
    commits,
    detach,
    join,
    refused,
)
from tests.sim.fixtures.moves import must

pytestmark = pytest.mark.long


@simulated()
async def test_follower_is_not_replaced_with_the_data_of_another(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    await must(cluster, "volume set wal --no-follow")
    await join(cluster, "idx", thin=True)
    await must(cluster, "backup restore db r --follower wal=r-idx")
    await detach(cluster, ("db", "idx"))
    await refused(cluster, "volume replace db r", "r-idx has the data of wal")


@simulated()
async def test_followers_are_paired_by_identity(cluster: SimCluster) -> None:
    await backed_up_group(cluster, members := ("db", "wal", "idx"))
    await commit(cluster, 7, ("wal",))
    await must(cluster, "backup create db")
    await must(cluster, "backup restore db r --follower wal=r-idx --follower idx=r-wal")
    await detach(cluster, members)
    await must(cluster, "volume replace db r")
    assert await commits(cluster, members) == [1, 7, 1]


@simulated()
async def test_follower_that_has_left_must_return(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    await commit(cluster, 2)
    await must(cluster, "volume set wal --no-follow")
    await must(cluster, "backup restore db r")
    await detach(cluster)
    await refused(cluster, "volume replace db r", "volume set wal --follow db")
    await must(cluster, "volume set wal --follow db")
    await must(cluster, "volume replace db r")
    assert await commits(cluster) == [1, 1]


@simulated()
async def test_follower_that_was_deleted_returns(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    await detach(cluster)
    await must(cluster, "volume delete wal --yes")
    await must(cluster, "backup restore db r")
    assert "r-wal replaces no volume" in await must(cluster, "volume replace db r")
    assert (await cluster.volume("db")).followers == ("r-wal",)


@simulated()
async def test_backup_from_before_the_group_is_refused(cluster: SimCluster) -> None:
    await add_target(cluster)
    await join(cluster, "db", "", thin=True)
    await back_up(cluster, 1, ("db",))
    await join(cluster, "wal", thin=True)
    await must(cluster, "backup restore db r")
    await must(cluster, "backup restore db single --alone")
    await detach(cluster)
    await refused(cluster, "volume replace db r", "r has no follower r-wal")
    assert "data of the same time" in await must(cluster, "volume replace db single")


@simulated()
async def test_one_command_undoes_the_replacement(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    await commit(cluster, 2)
    db, wal = (f"replaced-{cluster.state_of(name).id}" for name in ("db", "wal"))
    await must(cluster, "backup restore db r")
    await detach(cluster)
    assert f"wal (remains as {wal})" in await must(cluster, "volume replace db r")
    assert (await cluster.volume(db)).followers == (wal,)
    assert "warning" not in await must(cluster, f"volume replace db {db}")
    assert await commits(cluster) == [2, 2]


@simulated()
async def test_restored_group_replaces_another_group_by_name(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    await must(cluster, "backup restore db stage --follower wal=log")
    former = f"replaced-{cluster.state_of('stage').id}"
    await back_up(cluster, 2)
    await must(cluster, "backup restore db r --follower wal=r-log")
    await commit(cluster, 3)
    await must(cluster, "volume replace stage r")
    assert await commits(cluster, ("stage", "log", "db", "wal")) == [2, 2, 3, 3]
    await must(cluster, "volume detach stage")
    await must(cluster, f"volume replace stage {former}")
    assert await commits(cluster, ("stage", "log")) == [1, 1]


@simulated()
async def test_hint_takes_no_follower_from_another_group(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    await must(cluster, "backup restore db r")
    await join(cluster, "other", "", thin=True)
    await must(cluster, "volume set wal --follow other")
    await cluster.detach("db")
    assert "--follow" not in await refused(cluster, "volume replace db r", "has the data of wal")

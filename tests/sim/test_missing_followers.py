"""While a recovery misses a member, nothing takes the others for the whole group."""

import asyncio

import pytest

from tests.sim.backups import add_target
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.instants import HEAD, back_up, commit, commits, refused
from tests.sim.fixtures.moves import must
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.served import hosts
from tests.sim.shapes import simulated
from vastskyd.model.api import requests

pytestmark = pytest.mark.long

GIVE_UP = "volume set db --no-follow"


def three_hosts() -> SimCluster:
    return hosts(3)


async def recover_without(cluster: SimCluster, missing: str) -> None:
    """The snapshot `one` and the backup have commit 1, and the volumes commit 2."""
    await add_target(cluster)
    for name, option in (("db", f"--attach {HEAD}"), ("wal", "--follow db")):
        near = "n3" if name == missing else "n2"
        await must(cluster, f"volume create {name} 8M --thin --copies 1 --near {near} {option}")
    await cluster.until("wal is attached", 60, lambda: cluster.attached_on("wal"))
    await back_up(cluster, 1)
    await must(cluster, "snapshot create db@one")
    await commit(cluster, 2)
    await must(cluster, "volume detach db")
    await asyncio.sleep(RECORDED_S)
    cluster.world.power_cut("n3")
    await lose(cluster)
    await recover(cluster, without=("n3",))
    await add_target(cluster)


async def recover_again(cluster: SimCluster) -> str:
    await asyncio.sleep(RECORDED_S)
    cluster.power_on("n3")
    await cluster.ask(requests.BeginRecovery())
    return "\n".join((await recover(cluster)).notes)


@simulated(three_hosts)
async def test_commands_for_the_group_are_refused(cluster: SimCluster) -> None:
    await recover_without(cluster, "wal")
    for command in (
        "snapshot rollback db@one --yes",
        "snapshot create db@two",
        "snapshot create db@two --atomic",
        "backup create db",
    ):
        await refused(cluster, command, GIVE_UP)
    await must(cluster, "snapshot create db@two --alone")
    await must(cluster, "snapshot rollback db@two --alone --yes")
    await recover_again(cluster)
    assert await commits(cluster) == [2, 2]


@simulated(three_hosts)
async def test_follower_is_not_rolled_back_without_its_main_volume(cluster: SimCluster) -> None:
    await recover_without(cluster, "db")
    await refused(cluster, "snapshot rollback wal@one --yes", "--alone")
    await must(cluster, "snapshot rollback wal@one --alone --yes")
    await must(cluster, "volume create new 8M --thin --copies 1")
    assert "data of the same time" in await must(cluster, "volume replace wal new")


@simulated(three_hosts)
async def test_follower_that_was_given_up_does_not_rejoin(cluster: SimCluster) -> None:
    await recover_without(cluster, "wal")
    await must(cluster, GIVE_UP)
    assert "volume wal no longer follows db" in await recover_again(cluster)
    assert not (await cluster.volume("db")).followers
    await must(cluster, "volume set wal --follow db")
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    await recover(cluster)
    assert (await cluster.volume("db")).followers == ("wal",)


@simulated(three_hosts)
async def test_restored_group_replaces_a_missing_follower(cluster: SimCluster) -> None:
    await recover_without(cluster, "wal")
    await must(cluster, "backup restore db r --copies 1")
    assert "r-wal takes the place of a missing" in await must(cluster, "volume replace db r")
    assert "follower-missing" not in str(await cluster.status())
    await recover_again(cluster)
    assert (await cluster.volume("db")).followers == ("r-wal",)
    assert await commits(cluster, ("db", "r-wal", "wal")) == [1, 1, 2]


@simulated(three_hosts)
async def test_replacement_without_the_missing_follower_is_refused(cluster: SimCluster) -> None:
    await recover_without(cluster, "wal")
    await must(cluster, "backup restore db single --alone --copies 1")
    await refused(cluster, "volume replace db single", GIVE_UP)
    await refused(cluster, "volume replace single db", GIVE_UP)
    await must(cluster, GIVE_UP)
    await must(cluster, "volume replace db single")

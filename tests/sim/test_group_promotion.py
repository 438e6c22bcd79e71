"""Standby volumes join the intended group, and are not promoted apart without a word."""

import asyncio

import pytest

from tests.sim import shapes
from tests.sim.backups import add_target, simulated
from tests.sim.cluster import SimCluster
from tests.sim.fixtures import majorities
from tests.sim.fixtures.instants import (
    MEMBERS,
    back_up,
    backed_up_group,
    commits,
    join,
    labels,
    refused,
)
from tests.sim.fixtures.managers import settle_on
from tests.sim.fixtures.moves import must

pytestmark = pytest.mark.long

STANDBYS = ("s-db", "s-wal")


async def unjoined(cluster: SimCluster) -> None:
    """The volumes form no group yet, and their standby volumes have commit 1."""
    await add_target(cluster)
    for name in MEMBERS:
        await join(cluster, name, "", thin=True)
        await back_up(cluster, 1, (name,))
        await must(cluster, f"backup restore {name} s-{name} --standby --every 1h")


async def form_group(cluster: SimCluster) -> None:
    await must(cluster, "volume set wal --follow db")
    await back_up(cluster, 2)


async def standby_without_its_follower(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    await must(cluster, "backup restore db s --standby")
    await must(cluster, "volume delete s-wal --yes")


async def lose_the_leader(cluster: SimCluster) -> None:
    await majorities.copied(cluster, "n3")
    majorities.power_cut(cluster, cluster.manager)
    await asyncio.sleep(60)


@simulated()
async def test_promotion_takes_no_standby_that_it_does_not_name(cluster: SimCluster) -> None:
    await unjoined(cluster)
    await form_group(cluster)
    await refused(cluster, "volume promote s-db", "volume promote s-db s-wal")
    assert (await cluster.volume("s-wal")).origin


@simulated()
async def test_standby_joins_one_of_several_groups_by_its_name(cluster: SimCluster) -> None:
    await unjoined(cluster)
    await must(cluster, "backup restore db trial --standby --every 1h")
    await form_group(cluster)
    await refused(cluster, "volume promote trial", " trial-wal --from nas --standby")
    await refused(cluster, "backup update trial", " trial-wal --from nas --standby")
    await must(cluster, "backup restore wal trial-wal --standby --every 1h")
    await must(cluster, "backup update trial")
    assert (await cluster.volume("trial")).followers == ("trial-wal",)
    await must(cluster, "backup update s-db")
    assert (await cluster.volume("s-db")).followers == ("s-wal",)


@pytest.mark.parametrize("names", ["s-db s-wal", "s-wal s-db"])
@simulated()
async def test_members_join_while_they_are_promoted(cluster: SimCluster, names: str) -> None:
    await unjoined(cluster)
    await form_group(cluster)
    await must(cluster, f"volume promote {names}")
    assert (await cluster.volume("s-db")).followers == ("s-wal",)
    assert await commits(cluster, STANDBYS) == [2, 2]


@simulated()
async def test_follower_is_not_promoted_before_its_main_volume(cluster: SimCluster) -> None:
    await unjoined(cluster)
    await form_group(cluster)
    await refused(cluster, "volume promote s-wal", "volume promote s-db s-wal")
    assert "may be of another time" in await must(cluster, "volume promote s-wal --force")


@simulated()
async def test_standby_keeps_the_last_copy_of_an_incomplete_instant(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    await back_up(cluster, 2)
    await must(cluster, "backup restore db s --standby")
    await must(cluster, f"backup delete wal@{labels(target, 'wal')[-1]} --yes")
    await refused(cluster, "backup update s", "it keeps backup db@")
    assert "standby-failed" in str(await cluster.status())
    await refused(cluster, "volume promote s", "--no-update")
    await must(cluster, "volume promote s --no-update")
    assert await commits(cluster, ("s", "s-wal")) == [2, 2]


@simulated()
async def test_update_names_the_backup_that_it_skips(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    await must(cluster, "backup restore db s --standby")
    for number in (2, 3):
        await back_up(cluster, number)
    await must(cluster, f"backup delete wal@{(last := labels(target, 'wal')[-1])} --yes")
    for _ in ("applies the second", "finds nothing new"):
        assert f"have the later {last}" in await must(cluster, "backup update s")


@simulated()
async def test_promotion_without_a_follower_needs_force(cluster: SimCluster) -> None:
    await standby_without_its_follower(cluster)
    await refused(cluster, "volume promote s --no-update", "lacks 1 of the followers")
    assert "lacks 1 of" in await must(cluster, "volume promote s --no-update --force")


@shapes.simulated(majorities.three_hosts)
async def test_promotion_is_checked_and_forced_while_a_manager_is_down(cluster: SimCluster) -> None:
    await settle_on(cluster, "n1", "n2", "n3")
    await standby_without_its_follower(cluster)
    await lose_the_leader(cluster)
    await refused(cluster, "volume promote s --no-update", "--force")
    assert "lacks 1 of" in await must(cluster, "volume promote s --no-update --force")


@shapes.simulated(majorities.three_hosts)
async def test_a_group_is_restored_while_a_manager_is_down(cluster: SimCluster) -> None:
    """The new leader has no report from the host, which says nothing about its release."""
    await settle_on(cluster, "n1", "n2", "n3")
    await backed_up_group(cluster)
    await must(cluster, "volume detach db")
    await must(cluster, "volume delete db wal --yes")
    await lose_the_leader(cluster)
    await must(cluster, "backup restore db s --standby")
    await must(cluster, "volume promote s")
    assert cluster.state_of("s-wal").follows == cluster.state_of("s").repository

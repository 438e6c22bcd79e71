"""No advice gives up data that a rebooting host is about to bring back."""

import asyncio
import logging

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.recovery import HOSTS, PATIENT
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.units import MIB


def two_stores() -> SimCluster:
    return SimCluster(2, HOSTS, policy=PATIENT)


async def cut_off_the_head(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=8 * MIB)
    await cluster.attach(head="a")
    assert await cluster.checker.write("a", "v", 0)
    cluster.world.power_cut("a")


async def shown(cluster: SimCluster) -> str:
    return str((await cluster.status(), await cluster.volume("v")))


@simulated(two_stores)
async def test_leg_that_connects_late(cluster: SimCluster) -> None:
    await cut_off_the_head(cluster)
    for network in range(2):
        cluster.world.network.cut_data("a", "b", network)
    cluster.power_on("a")
    await asyncio.sleep(60)
    assert "a may be stale" in await shown(cluster)
    assert "--force" not in await shown(cluster)
    cluster.world.heal()
    await cluster.until("it is redundant", 60, cluster.redundant)


@pytest.mark.parametrize("moves", [False, pytest.param(True, marks=pytest.mark.long)])
@simulated(two_stores)
async def test_other_host_is_still_rebooting(cluster: SimCluster, moves: bool) -> None:
    await cut_off_the_head(cluster)
    await cluster.ask(requests.MaintainNode(node="b", for_s=1800, shutting_down=True))
    cluster.world.power_cut("b")
    cluster.power_on("a")
    await asyncio.sleep(45)
    if moves:
        with pytest.raises(AssertionError, match="wait for b") as failure:
            await cluster.do(requests.FailoverVolume(volume="v", head="m"))
        assert "--force" not in str(failure.value)
        await cluster.start_job(requests.AttachVolume(volume="v", head="m"))
    assert "--force" not in await shown(cluster)
    assert "vastskyctl node fail b" in await shown(cluster)
    await cluster.ask(requests.FailNode(node="b"))
    assert "--force" in await shown(cluster)


@pytest.mark.long
@simulated(two_stores)
async def test_the_advice_appears_where_guest_tests_search_for_it(cluster, caplog) -> None:
    caplog.set_level(logging.INFO)
    await cut_off_the_head(cluster)
    cluster.world.power_cut("b")
    cluster.power_on("a")
    await asyncio.sleep(45)
    await cluster.ask(requests.FailNode(node="b"))
    await asyncio.sleep(15)
    assert any("--force" in str(each) for each in (await cluster.status()).worst_problems)
    with pytest.raises(AssertionError):
        await cluster.do(requests.FailoverVolume(volume="v", head="m"))
    assert any(" --force" in message for message in caplog.messages)

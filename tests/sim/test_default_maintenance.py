"""The procedures of the maintenance guide, on a cluster that chooses its managers."""

import asyncio
from functools import partial

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import is_ok
from tests.sim.fixtures.hosts import maintain, shut_down, still_running
from tests.sim.fixtures.managers import (
    changes,
    have,
    managers,
    new_cluster,
    set_managers,
    settle_on,
)
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import all_roles, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.ids import NodeId

THREE = ("n1", "n2", "n3")


def hosts(count: int = 3) -> SimCluster:
    return new_cluster(all_roles(count, disks=1))


async def use(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    await attached(cluster, head="n2", pause_s=5)


async def verify(cluster: SimCluster, *wanted: str) -> None:
    await settle_on(cluster, *wanted)
    await cluster.until("the cluster is healthy", 120, partial(is_ok, cluster))
    await cluster.checker.read_all("n2", "v")
    assert cluster.state().the_cluster().auto_managers
    assert "managers-reduced" not in await cluster.events()


async def reboot(cluster: SimCluster, name: str) -> None:
    await shut_down(cluster, [name], reboots=True)
    await asyncio.sleep(40)
    cluster.power_on(name)


@pytest.mark.parametrize("count", [3, 5])
def test_a_rolling_reboot_keeps_the_managers(count: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await use(cluster)
        reboots = []
        for name in THREE:
            await cluster.do(maintain(name, until_back=True))
            assert await managers(cluster) == set(THREE)
            assert all(each.done() for each in reboots)
            reboots.append(cluster.spawn(reboot(cluster, name)))
        await asyncio.gather(*reboots)
        await verify(cluster, *THREE)
        assert len(changes(cluster)) == 1

    simulate(body, lambda: hosts(count))


@pytest.mark.parametrize("why", ["maintenance", "failure"])
@simulated(hosts)
async def test_maintenance_waits_for_an_absent_manager(cluster: SimCluster, why: str) -> None:
    await settle_on(cluster, *THREE)
    if why == "maintenance":
        await cluster.do(maintain("n2"))
    cluster.world.power_cut("n2")
    await asyncio.sleep(35)
    job = await cluster.start_job(maintain("n3"))
    assert "waiting for manager n2" in await still_running(cluster, job)
    cluster.power_on("n2")
    await cluster.ask(requests.ResumeNode(node=NodeId("n2")))
    assert (await cluster.job(job)).state is JobState.DONE
    assert len(changes(cluster)) == 1


@pytest.mark.parametrize("name", long_except(["n1", "n2", "n3", "n5"], "n3"))
@simulated(lambda: hosts(5))
async def test_a_change_of_managers_is_no_return(cluster: SimCluster, name: str) -> None:
    await settle_on(cluster, *THREE)
    await cluster.do(maintain(name, until_back=True))
    await have(cluster, "n1", "n2", "n4")
    await asyncio.sleep(10)
    assert "maintenance-ended" not in await cluster.events()
    cluster.world.kill_daemon(name)
    await cluster.until("it ends", 30, lambda: not cluster.state().node(name).maintenance)


@simulated(hosts)
async def test_a_stop_keeps_the_managers(cluster: SimCluster) -> None:
    await use(cluster)
    await cluster.do(requests.StopCluster())
    await shut_down(cluster, THREE, reboots=True)
    for name in reversed(THREE):
        cluster.power_on(name)
        await asyncio.sleep(20)
    await verify(cluster, *THREE)
    assert len(changes(cluster)) == 1


@pytest.mark.parametrize("old", long_except(["n1", "n3"], "n1"))
@simulated(lambda: hosts(4))
async def test_a_replacement_keeps_three_managers(cluster: SimCluster, old: str) -> None:
    await use(cluster)
    await cluster.do(requests.ReplaceNode(node=NodeId(old), successor="n4"))
    cluster.world.power_cut(old)
    await verify(cluster, *{*THREE, "n4"} - {old})


@simulated(hosts)
async def test_naming_fewer_managers_warns(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    assert not (await cluster.ask(set_managers(*THREE))).warnings
    (warning,) = (await cluster.ask(set_managers("n1"))).warnings
    assert "from 3 to 1" in warning

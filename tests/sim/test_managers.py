"""Several managers: when the leader is gone, another one decides."""

import asyncio

import pytest

from tests.sim.cluster import THREE_MANAGERS, SimCluster
from tests.sim.fixtures.majorities import recover_on
from tests.sim.fixtures.managers import have, leader, settle_on
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.errors import ExistsError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

DECIDED_S = 10.0


@pytest.mark.parametrize("seed", long_except(range(4), 0))
def test_a_write_waits_no_longer_than_ten_seconds(seed: int) -> None:
    """The leader's host loses its power together with one of two copies: the write needs a
    decision."""

    async def body(cluster: SimCluster) -> None:
        await cluster.create()
        head = next(name for name in ("m1", "m2") if name != leader(cluster))
        await cluster.attach(head=head)
        await cluster.until("all is well", 60, cluster.redundant)
        writing = cluster.spawn(cluster.checker.keep_writing(head, "v", 8, 0.05))
        lost = leader(cluster)
        store = (await cluster.volume("v")).segments[0].legs[0].node
        await asyncio.sleep(5)
        cluster.world.power_cut(lost)
        cluster.world.power_cut(store)
        await asyncio.sleep(0.1)
        before = cluster.checker.acknowledged
        waited_s = await cluster.until(
            "writes go on", 30, lambda: cluster.checker.acknowledged > before + 2
        )
        print(f"waited {waited_s:.1f} s")
        assert waited_s < DECIDED_S
        assert leader(cluster) != lost
        writing.cancel()
        cluster.power_on(lost, store)
        await cluster.until("all is well again", 120, cluster.redundant)
        await cluster.checker.read_all(head, "v")

    simulate(body, lambda: SimCluster(seed, THREE_MANAGERS))


@simulated(lambda: SimCluster(1, THREE_MANAGERS))
async def test_refusal_because_of_an_unreachable_host_is_not_mistaken_for_a_lost_answer(
    cluster: SimCluster,
) -> None:
    await cluster.ask(requests.SetStorageTrust(trusted=True))
    await cluster.create()
    dead = next(name for name in ("m1", "m2") if name != leader(cluster))
    cluster.world.power_cut(dead)
    await asyncio.sleep(20)
    request = requests.AttachVolume(volume="v", head=NodeId(dead))
    for host in (leader(cluster), "s1"):
        with pytest.raises(UnreachableError, match=f"node {dead} is unreachable"):
            async with asyncio.timeout(1):
                await cluster.members[host].forward(request)


@simulated(lambda: SimCluster(7, THREE_MANAGERS))
async def test_request_during_a_leader_failure_runs_once(cluster: SimCluster) -> None:
    await cluster.ask(requests.SetStorageTrust(trusted=True))
    for number in range(6):
        name = f"v{number}"
        lost = leader(cluster)
        asked = cluster.spawn(
            cluster.members["s1"].forward(requests.CreateVolume(name=name, size_bytes=16 * MIB))
        )
        await asyncio.sleep(0.01 * number)
        cluster.world.kill_daemon(lost, 10)
        try:
            answer = await asked
        except ExistsError:
            pytest.fail("it was done twice")
        assert isinstance(answer, requests.JobStarted)
        await cluster.job(answer.job)
        await cluster.delete(name)


@simulated(lambda: SimCluster(8, THREE_MANAGERS))
async def test_a_leader_that_was_cut_off_is_obeyed_by_nobody(cluster: SimCluster) -> None:
    await attached(cluster, head="m1" if leader(cluster) != "m1" else "m2")
    before = leader(cluster)
    cluster.world.freeze(before)
    await cluster.until("another leads", 15, lambda: leader(cluster) != before)
    await cluster.create("w")
    cluster.world.thaw(before)
    await asyncio.sleep(20)
    assert await cluster.find("w") is not None
    status = await cluster.status()
    assert status.manager == leader(cluster) != NodeId(before)


@pytest.mark.parametrize("seed", long_except(range(3), 0))
def test_from_one_manager_to_three_and_back(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster)
        await have(cluster, "h1", "h2", "s1")
        cluster.world.power_cut("h1")
        await cluster.until("another leads", 15, lambda: leader(cluster) != "h1")
        await cluster.create("w")
        cluster.power_on("h1")
        await cluster.until("all are there", 60, cluster._all_online)
        now = leader(cluster)
        await have(cluster, now)
        await cluster.until("all is well", 120, cluster.redundant)
        assert {volume.name for volume in cluster.state().volumes.values()} == {"v", "w"}
        await cluster.delete("w")

    simulate(body, lambda: SimCluster(seed))


@simulated(lambda: SimCluster(10, THREE_MANAGERS))
async def test_lack_of_a_majority_is_reported_promptly_with_the_missing_hosts(
    cluster: SimCluster,
) -> None:
    await attached(cluster, head="m1")
    cluster.world.power_cut("m2")
    cluster.world.power_cut("m3")
    await asyncio.sleep(10)  # whoever led has noticed
    for host in ("m1", "s1"):
        began_s = cluster.world.now_s()
        with pytest.raises(UnreachableError, match=r"no quorum \(reachable: m1; all: m1, m2, m3"):
            await cluster.members[host].forward(requests.ShowStatus())
        assert cluster.world.now_s() - began_s < 15
    acknowledged = cluster.checker.acknowledged
    await cluster.until("writes go on", 5, lambda: cluster.checker.acknowledged > acknowledged)
    cluster.power_on("m2")
    await cluster.until("it is decided again", 30, lambda: cluster.find("v"))


@simulated(lambda: SimCluster(9, THREE_MANAGERS))
async def test_last_remaining_manager_continues_alone(cluster: SimCluster) -> None:
    await attached(cluster, head="m1")
    cluster.world.power_cut("m3")
    cluster.world.power_cut("m2")
    await recover_on(cluster, "m1")
    await cluster.until("it decides", 60, lambda: cluster.find("v"))
    await cluster.create("w")
    cluster.power_on("m2", "m3")
    await settle_on(cluster, "m1", "m2", "m3")
    assert {volume.name for volume in cluster.state().volumes.values()} == {"v", "w"}

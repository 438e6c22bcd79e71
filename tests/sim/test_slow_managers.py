"""A slow etcd does not cost the leadership, and does not delay the replacement of a dead leader."""

import asyncio

import pytest

from tests.sim.cluster import THREE_MANAGERS, SimCluster
from tests.sim.fixtures.managers import leader
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except

ELECTION_S = 3  # etcd elects a new leader, which extends every lease
STALLED_S = 1000


def three_managers(seed: int = 0) -> SimCluster:
    cluster = SimCluster(seed, THREE_MANAGERS)
    cluster.world.shared.lost_answers = 0
    return cluster


@pytest.mark.parametrize("seed", long_except(range(8), 0))
@pytest.mark.parametrize(("delay_s", "lasts_s"), [(3, 60), (STALLED_S, 15)])
def test_slow_commits_do_not_end_the_term(delay_s: int, lasts_s: int, seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        term = cluster.state().term
        for name in "abc":
            cluster.world.shared.delay_s = delay_s
            creating = asyncio.create_task(cluster.create(name))
            await asyncio.sleep(lasts_s)
            cluster.world.shared.delay_s = 0
            await creating
            await asyncio.sleep(10)
        assert cluster.state().term == term

    simulate(body, lambda: three_managers(seed))


@pytest.mark.parametrize("was_slow", long_except([False, True], True))
@pytest.mark.parametrize("fault", ["power cut", "hung disk"])
@simulated(three_managers)
async def test_failed_leader_is_replaced_after_one_lease(
    cluster: SimCluster, fault: str, was_slow: bool
) -> None:
    shared, old = cluster.world.shared, leader(cluster)
    shared.delay_s = 3 * was_slow
    await asyncio.sleep(20)
    shared.delay_s = 0
    await asyncio.sleep(3)
    (cluster.world.power_cut if fault == "power cut" else shared.dead.add)(old)
    await asyncio.sleep(shared.limits.lease_s + 1 + ELECTION_S * (fault == "hung disk"))
    assert leader(cluster) != old
    if fault == "hung disk":
        await asyncio.sleep(2)
        assert cluster.members[old].manager.records is None


@simulated(three_managers)
async def test_slow_standbys_wait_for_a_hung_leader_only_briefly(cluster: SimCluster) -> None:
    old, cluster.world.shared.delay_s = leader(cluster), 2.5
    cluster.world.shared.dead.add(old)
    await cluster.until("another manager leads", 22, lambda: leader(cluster) != old)


@pytest.mark.parametrize("seed", long_except(range(4), 0))
@pytest.mark.parametrize("stays_slow", [False, True])
def test_slow_standbys_do_not_wait_for_a_leader_that_resigned(stays_slow: bool, seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        shared, old = cluster.world.shared, leader(cluster)
        shared.delay_s = 3
        await asyncio.sleep(12)
        shared.delay_s = 3 * stays_slow
        assert await cluster.members[old]._hand_over()
        await asyncio.sleep(1 + 2 * shared.delay_s)
        assert leader(cluster) != old

    simulate(body, lambda: three_managers(seed))


@simulated(three_managers)
async def test_one_slow_request_does_not_delay_a_failover(cluster: SimCluster) -> None:
    shared, old = cluster.world.shared, leader(cluster)
    shared.dead.add(old)
    for shared.delay_s, lasts_s in ((0, ELECTION_S + 2.8), (1.1, 1.5), (0, 1.5)):
        await asyncio.sleep(lasts_s)
    assert leader(cluster) != old


@simulated(three_managers)
async def test_leader_steps_down_if_its_successor_cannot_reach_it(cluster: SimCluster) -> None:
    shared, old = cluster.world.shared, leader(cluster)
    shared.dead.add(old)
    while leader(cluster) == old:  # noqa: ASYNC110
        await asyncio.sleep(0.001)
    shared.network.cut_control(old, leader(cluster))
    await asyncio.sleep(8)
    assert cluster.members[old].manager.records is None


@pytest.mark.parametrize("others_s", [0, 3])
@simulated(three_managers)
async def test_slow_leader_yields_only_to_fast_managers(cluster: SimCluster, others_s: int) -> None:
    shared, old, term = cluster.world.shared, leader(cluster), cluster.state().term
    shared.host_delay_s[old] = 1.5  # a sudden delay would cost it the lease
    await asyncio.sleep(6)
    shared.host_delay_s[old], shared.delay_s = 3, others_s
    await asyncio.sleep(50)
    assert (leader(cluster) == old) == (cluster.state().term == term) == bool(others_s)
    status = await cluster.status()
    (note,) = (each for each in status.notes if "etcd is slow" in each)
    assert {n for n in shared.votes if n in note} == ({*shared.votes} if others_s else {old})
    assert status.health == "ok"
    shared.host_delay_s, shared.delay_s = {}, 0
    await asyncio.sleep(10)
    assert note not in (await cluster.status()).notes

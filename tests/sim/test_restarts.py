"""A restart of vastskyd moves no volume, and that does not delay the failover after a crash."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from msgspec.structs import replace

from tests.sim import sharing, stores
from tests.sim.cluster import POLICY, SimCluster
from tests.sim.shapes import converged, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.state.route_faults import Symptom
from vastskyd.model.units import MIB
from vastskyd.simulator.peers import PORT

Failure = Callable[[SimCluster, str], Awaitable[None]]


def three_managers() -> SimCluster:
    return converged(1, 3, disks=1, managers=3)


async def attach(cluster: SimCluster, role: str = "follower") -> str:
    leader = cluster.state().the_cluster().manager
    head = leader if role == "leader" else min(set(cluster.heads) - {leader})
    await cluster.create(size_bytes=8 * MIB)
    await cluster.attach(head=head)
    await cluster.ask(requests.SetStandby(volume="v", heads=("any",)))
    return head


async def fails_over(cluster: SimCluster, head: str, within_s: float) -> None:
    await cluster.until(
        "the failover begins", within_s, lambda: cluster.state_of("v").attachment.head != head
    )


def epochs(cluster: SimCluster) -> dict[str, int]:
    return {volume.name: volume.epoch for volume in cluster.state().volumes.values()}


async def restart(cluster: SimCluster, *hosts: str) -> None:
    before = epochs(cluster)
    for host in hosts:
        cluster.world.kill_daemon(host, down_s=50)
    await asyncio.sleep(70)
    assert epochs(cluster) == before


@pytest.mark.parametrize("role", long_except(["follower", "leader"], "leader"))
def test_slow_restarts_move_nothing(role: str) -> None:
    async def body(cluster: SimCluster) -> None:
        head = await attach(cluster, role)
        for grain in range(2):
            await restart(cluster, head)
            assert await cluster.checker.write(head, "v", grain)

    simulate(body, three_managers)


@simulated(lambda: converged(1, 3, disks=1))
async def test_head_restarts_together_with_the_only_manager(cluster: SimCluster) -> None:
    head = await attach(cluster)
    cluster.world.kill_daemon("n1")
    await restart(cluster, head)


@simulated(three_managers)
async def test_restart_while_a_network_is_down(cluster: SimCluster) -> None:
    head = await attach(cluster)
    cluster.world.network.cut_data(head, cluster.state().the_cluster().manager, 0)
    await restart(cluster, head)


@pytest.mark.long
@stores.simulated(managers=3)
async def test_object_store_stays_while_each_host_restarts(cluster: SimCluster) -> None:
    await cluster.do(stores.new_store())
    before = stores.gateways(cluster)
    for host in cluster.heads:
        await restart(cluster, host)
    assert stores.gateways(cluster) == before


@pytest.mark.long
@sharing.simulated()
async def test_shared_volume_stays_while_its_users_restart(rig: sharing.Rig) -> None:
    await rig.start("h1", "h2")
    await restart(rig.cluster, "h1")
    await restart(rig.cluster, "h2")
    await rig.all_proceed()
    await rig.finish()


@simulated(three_managers)
async def test_stopped_daemon_is_reported_and_fails_over(cluster: SimCluster) -> None:
    head = await attach(cluster)
    cluster.world.kill_daemon(head, down_s=3600)
    await asyncio.sleep(58)
    status = await cluster.ask(requests.ShowStatus(), by=cluster.state().the_cluster().manager)
    assert "the host is running, but vastskyd is not" in str(status.problems)
    assert cluster.state_of("v").attachment.head == head
    await fails_over(cluster, head, 4)  # the host is checked once a second


async def crash(cluster: SimCluster, head: str) -> None:
    cluster.world.power_cut(head)


async def crash_and_boot_without_vastskyd(cluster: SimCluster, head: str) -> None:
    cluster.world.power_cut(head)
    await asyncio.sleep(3.1)  # a heartbeat is missed, but there is no verdict yet
    cluster.world.power_on(head)


async def reject_in_the_firewall(cluster: SimCluster, head: str) -> None:
    cluster.world.network.closed_ports[head, PORT] = Symptom.REFUSED
    for other in set(cluster.heads) - {head}:
        cluster.world.network.cut_control(head, other)


async def stop_daemon(cluster: SimCluster, head: str) -> None:
    cluster.world.kill_daemon(head, down_s=3600)
    await asyncio.sleep(15)


async def crash_during_a_restart(cluster: SimCluster, head: str) -> None:
    await stop_daemon(cluster, head)
    cluster.world.power_cut(head)


async def crash_after_a_restart(cluster: SimCluster, head: str) -> None:
    cluster.world.kill_daemon(head, down_s=2)
    await asyncio.sleep(15)
    await crash_and_boot_without_vastskyd(cluster, head)


async def declare_lost(cluster: SimCluster, head: str) -> None:
    await stop_daemon(cluster, head)
    await cluster.ask(requests.FailNode(node=head), by=cluster.state().the_cluster().manager)


async def shut_down_slowly(cluster: SimCluster, head: str) -> None:
    cluster.world.kill_daemon(head, down_s=3600)
    notice = requests.MaintainNode(node=head, for_s=600, shutting_down=True)
    await cluster.ask(notice, by=cluster.state().the_cluster().manager)


FAILURES = [
    crash,
    crash_and_boot_without_vastskyd,
    reject_in_the_firewall,
    crash_during_a_restart,
    crash_after_a_restart,
    declare_lost,
    shut_down_slowly,
]


@pytest.mark.parametrize("failure", long_except(FAILURES, crash_during_a_restart))
def test_failure_is_not_taken_for_a_restart(failure: Failure) -> None:
    async def body(cluster: SimCluster) -> None:
        head = await attach(cluster)
        await failure(cluster, head)
        await fails_over(cluster, head, 12)

    simulate(body, three_managers)


@simulated(three_managers)
async def test_new_leader_knows_that_its_predecessor_crashed(cluster: SimCluster) -> None:
    head = await attach(cluster, "leader")
    await crash_and_boot_without_vastskyd(cluster, head)
    await fails_over(cluster, head, 12)


@pytest.mark.long
@simulated(lambda: converged(1, 3, disks=1, policy=replace(POLICY, failover_delay_s=120)))
async def test_longer_failover_delay_still_applies(cluster: SimCluster) -> None:
    head = await attach(cluster)
    cluster.world.kill_daemon(head, down_s=3600)
    await asyncio.sleep(118)
    assert cluster.state_of("v").attachment.head == head
    await fails_over(cluster, head, 3)


@simulated(three_managers)
async def test_unfinished_attach_does_not_wait_for_a_restart(cluster: SimCluster) -> None:
    leader = await attach(cluster, "leader")
    head = min(set(cluster.heads) - {leader})
    await cluster.ask(requests.FailoverVolume(volume="v", head=head), by=leader)
    cluster.world.kill_daemon(head, down_s=3600)
    await fails_over(cluster, head, 6)

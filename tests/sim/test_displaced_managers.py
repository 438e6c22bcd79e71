"""Requests that work with one manager also work after the cluster has added two."""

import asyncio
from itertools import product

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.managers import (
    changes,
    have,
    leader,
    managers,
    new_cluster,
    settle_on,
)
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import all_roles, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import JOINING_ROLES, Role
from vastskyd.model.errors import ConflictError, NotLeadingError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.manager_requests import KeepCa
from vastskyd.simulator.peers import PORT

N1, N2, N3 = map(NodeId, ("n1", "n2", "n3"))
THREE = (N1, N2, N3)


def hosts(count: int = 3) -> SimCluster:
    return new_cluster(all_roles(count, disks=1))


def empty_hosts(count: int = 3) -> SimCluster:
    return new_cluster(all_roles(count, disks=0))


def rejoin(cluster: SimCluster, token: requests.Token, name: NodeId) -> peer_requests.Join:
    addresses = cluster.world.hosts[name].addresses
    return peer_requests.Join(
        secret=token.token, node=name, roles=(), addresses=addresses, port=PORT, rack="",
        csr_pem="another key", replace=True,
    )  # fmt: skip


async def admit(cluster: SimCluster, request: peer_requests.Join) -> peer_requests.Joined:
    """Repeats the request, as `vastskyctl join` does."""
    async with asyncio.timeout(45):
        while True:
            try:
                return await cluster.members[leader(cluster)].manager.admit(request)
            except UnreachableError:
                await asyncio.sleep(0.3)


@pytest.mark.parametrize("count", long_except([3, 4], 3))
@pytest.mark.parametrize("after_s", long_except([0, 2, 5, 8, 12, 40], 40))
def test_a_manager_is_removed(count: int, after_s: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.until("the change starts", 30, lambda: changes(cluster))
        await asyncio.sleep(after_s)
        async with asyncio.timeout(25):  # the default timeout of D-Bus clients
            await cluster.ask(requests.RemoveNode(node=N3, idempotency_key="k"))
        assert N3 not in cluster.state().nodes
        await settle_on(cluster, *(["n1"] if count == 3 else ["n1", "n2", "n4"]))
        if count == 3:
            await cluster.join("n4", Role.HEAD, disk_bytes=0)
            await settle_on(cluster, "n1", "n2", "n4")

    simulate(body, lambda: empty_hosts(count))


@pytest.mark.parametrize("count", long_except([3, 4], 3))
@pytest.mark.parametrize("victim", long_except([N1, N3], N3))
def test_a_dead_manager_is_removed_with_its_disks(count: int, victim: NodeId) -> None:
    async def body(cluster: SimCluster) -> None:
        await settle_on(cluster, *THREE)
        await attached(cluster, copies=3, head="n2")
        cluster.world.power_cut(victim)
        await cluster.checker.write("n2", "v", 0)
        await asyncio.sleep(45)
        await cluster.ask(requests.RemoveNode(node=victim, idempotency_key="k"))
        assert victim not in cluster.state().nodes
        await cluster.status()
        await cluster.checker.write("n2", "v", 1)
        others = sorted(cluster.state().nodes)
        await settle_on(cluster, *(others[:1] if count == 3 else others))
        await cluster.checker.read_all("n2", "v")

    simulate(body, lambda: hosts(count))


@simulated(empty_hosts)
async def test_a_vote_stays_while_another_manager_has_just_died(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    cluster.world.power_cut(N2)
    await cluster.ask(requests.RemoveNode(node=N3, idempotency_key="k"))
    await settle_on(cluster, N1)


@pytest.mark.parametrize("command", [requests.RemoveNode, requests.ReplaceNode])
@simulated(empty_hosts)
async def test_the_last_manager_has_a_working_member(cluster: SimCluster, command: type) -> None:
    await settle_on(cluster, *THREE)
    cluster.world.shared.dead.add(N1)
    await asyncio.sleep(45)
    with pytest.raises(ConflictError, match="member on n1 has failed"):
        await cluster.ask(requests.SetManagers(managers=(N1,)))
    await cluster.ask(command(node=N3, idempotency_key="k"))
    await settle_on(cluster, N2)


@pytest.mark.long
@simulated(empty_hosts)
async def test_the_leader_is_removed(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    cluster.world.power_cut(N1)
    await cluster.until("another manager leads", 30, lambda: leader(cluster) in (N2, N3))
    cluster.power_on(N1)
    await asyncio.sleep(20)
    await cluster.ask(requests.RemoveNode(node=NodeId(leader(cluster)), idempotency_key="k"))
    await settle_on(cluster, N1)


@simulated(hosts)
async def test_refusals_and_dry_runs_leave_the_managers(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    with pytest.raises(ConflictError, match="still has disks"):
        await cluster.ask(requests.RemoveNode(node=N3))
    with pytest.raises(ConflictError, match="one of the managers"):
        await cluster.ask(requests.RemoveNode(node=N1))
    await cluster.ask(requests.SetNode(node=N3, roles=(Role.STORAGE,), dry_run=True))
    assert len(changes(cluster)) == 1
    await have(cluster, *THREE)
    with pytest.raises(ConflictError, match="one of the managers"):
        await cluster.ask(requests.RemoveNode(node=N3))


@simulated(empty_hosts)
async def test_a_manager_becomes_a_storage_host(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    await cluster.do(requests.SetNode(node=N3, roles=(Role.STORAGE,)))
    assert cluster.state().nodes[N3].roles == (Role.STORAGE,)
    await settle_on(cluster, N1)


@pytest.mark.parametrize(
    "command",
    [
        requests.RemoveNode(node=N3),
        requests.SetNode(node=N3, roles=(Role.STORAGE,)),
        requests.MaintainNode(node=N3, force=True),
        requests.ReplaceNode(node=N3),
    ],
    ids=lambda command: type(command).__name__,
)
@simulated(empty_hosts)
async def test_a_command_that_reduces_the_managers_warns(
    cluster: SimCluster, command: requests.ChangeRequest
) -> None:
    await settle_on(cluster, *THREE)
    if isinstance(command, requests.MaintainNode):
        assert not (await cluster.ask(replace(command, node=N2))).warnings
    for dry_run in (True, False):
        warning, *_ = (await cluster.ask(replace(command, dry_run=dry_run))).warnings
        assert "n1 as the only manager" in warning or "the managers will be n1" in warning
    await settle_on(cluster, N1)
    assert "managers-reduced" in await cluster.events()


@pytest.mark.default_cases("n2 n3-True-3", "n2 n3-False-5")
@pytest.mark.parametrize(
    ("both", "force", "count"),
    [*product(("n2 n3", "n1 n2", "n2 n1"), [True], (3, 5)), ("n2 n3", False, 5)],
)
def test_two_managers_are_in_maintenance(both: str, force: bool, count: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await settle_on(cluster, *THREE)
        for name in both.split():
            await cluster.do(requests.MaintainNode(node=NodeId(name), force=force))
            cluster.world.power_cut(name)
        async with asyncio.timeout(60):
            assert (await managers(cluster)).isdisjoint(both.split())
        cluster.power_on(*both.split())
        await asyncio.sleep(20)
        for name in both.split():
            await cluster.ask(requests.ResumeNode(node=NodeId(name)))
        await asyncio.sleep(120)
        found = await managers(cluster)
        assert (N1 in found, len(found)) == (True, 3)

    simulate(body, lambda: empty_hosts(count))


@simulated(empty_hosts)
async def test_a_reinstalled_manager_joins_without_the_role(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    cluster.world.power_cut(N3)
    await asyncio.sleep(20)
    token = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
    joined = await admit(cluster, rejoin(cluster, token, N3))
    assert N3 not in cluster.world.shared.votes
    assert "n1 as the only manager" in joined.warnings[0]
    before = cluster.members[N3].identity
    cluster.identities[N3] = replace(before, roles=joined.roles, managers=())
    cluster.power_on(N3)
    await settle_on(cluster, *THREE)


@pytest.mark.long
@simulated(hosts)
async def test_the_first_host_is_restored_from_a_backup(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    await attached(cluster, copies=3, head="n2")
    cluster.world.power_cut(N1)
    await cluster.checker.write("n2", "v", 0)
    await asyncio.sleep(30)
    cluster.world.shared.running.pop(N1)
    cluster.identities[N1] = replace(cluster.members[N1].identity, managers=(), manager=N1)
    cluster.power_on(N1)
    await asyncio.sleep(30)
    await cluster.ask(requests.FinishRecovery(), by=N1)

    def managers() -> list[str]:
        return [n for n in THREE if Role.MANAGER in cluster.members[n].identity.roles]

    await cluster.until("the others give up their role", 30, lambda: managers() == [N1])
    await cluster.until("they are chosen again", 30, lambda: managers() == list(THREE))
    await settle_on(cluster, *THREE)
    await cluster.checker.write("n2", "v", 1)
    await cluster.checker.read_all("n2", "v")


@pytest.mark.long
@simulated(lambda: empty_hosts(4))
async def test_replacing_a_host_is_no_choice_of_managers(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    await cluster.do(requests.ReplaceNode(node=N3))
    await cluster.ask(requests.RemoveNode(node=N2, idempotency_key="k"))
    await settle_on(cluster, N1)


@simulated(empty_hosts)
async def test_a_new_leader_admits_no_host_before_it_has_the_ca(cluster: SimCluster) -> None:
    await settle_on(cluster, *THREE)
    token = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
    await cluster.members[N1].manager.execute(KeepCa(texts={}))
    cluster.world.power_cut(N1)
    asking = asyncio.create_task(cluster.ask(requests.CreateToken(roles=JOINING_ROLES)))
    await asyncio.sleep(20)
    manager = cluster.members[leader(cluster)].manager
    with pytest.raises(NotLeadingError, match="CA"):
        await manager.admit(rejoin(cluster, token, N1))
    assert not asking.done()
    await manager.execute(KeepCa(texts={}))
    async with asyncio.timeout(2):
        await asking


@pytest.mark.parametrize("victim", long_except(THREE, N3))
@pytest.mark.parametrize("after_s", long_except([0, 2, 4, 6, 8, 10], 2))
def test_a_host_dies_during_the_change(victim: NodeId, after_s: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.until("the change starts", 30, lambda: changes(cluster))
        await asyncio.sleep(after_s)
        cluster.world.power_cut(victim)
        await asyncio.sleep(200)
        if victim != N1:
            assert not (await cluster.status()).jobs_running
        cluster.power_on(victim)
        await settle_on(cluster, *THREE)

    simulate(body, empty_hosts)

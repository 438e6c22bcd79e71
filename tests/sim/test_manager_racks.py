"""Automatic choices of hosts respect racks."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import SlowStep, maintain
from tests.sim.fixtures.managers import changes, have, new_cluster, settle_on
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import all_roles, simulate, simulated
from tests.sim.shares import new_share
from vastskyd.model.api import requests
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.shared_records import FakeManagerMembers


def racks_of(letters: str) -> dict[str, str]:
    return {f"n{number}": rack for number, rack in enumerate(letters, 1)}


def racked(letters: str, disks: int = 0) -> SimCluster:
    return new_cluster(all_roles(len(letters), disks), racks=racks_of(letters))


async def set_rack(cluster: SimCluster, name: str, rack: str) -> None:
    await cluster.do(requests.SetNode(node=NodeId(name), rack=rack))


@simulated(lambda: racked("aabbcc", disks=1))
async def test_writes_continue_without_the_first_rack(cluster: SimCluster) -> None:
    await settle_on(cluster, "n1", "n3", "n5")
    await attached(cluster, head="n4", pause_s=10)
    cluster.world.power_cut("n1")
    cluster.world.power_cut("n2")
    async with asyncio.timeout(20):
        assert await cluster.checker.write("n4", "v", 7)
        await cluster.status()


@simulated(lambda: racked("abcd"))
async def test_the_role_leaves_a_shared_rack_after_a_maintenance(cluster: SimCluster) -> None:
    await settle_on(cluster, "n1", "n2", "n3")
    await cluster.do(maintain("n3"))
    await set_rack(cluster, "n2", "a")
    await asyncio.sleep(70)
    assert len(changes(cluster)) == 1
    await cluster.ask(requests.ResumeNode(node=NodeId("n3")))
    await settle_on(cluster, "n1", "n3", "n4")
    assert not (await cluster.status()).problems


@simulated(lambda: racked("abcd"))
async def test_a_failed_move_keeps_three_managers(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def never(*_: object) -> bool:
        return False

    await settle_on(cluster, "n1", "n2", "n3")
    promote = FakeManagerMembers.promote
    monkeypatch.setattr(FakeManagerMembers, "promote", never)
    await set_rack(cluster, "n2", "a")
    await cluster.until("the move is reverted", 300, lambda: len(changes(cluster)) == 3)
    await settle_on(cluster, "n1", "n2", "n3")
    token = cluster.world.shared.token
    monkeypatch.setattr(FakeManagerMembers, "promote", promote)
    await cluster.until(
        "it succeeds", 200, lambda: not cluster.state().the_cluster().managers_error
    )
    assert "n2" not in cluster.state().the_cluster().managers
    assert cluster.world.shared.token == token


@pytest.mark.parametrize("command", [requests.RemoveNode, requests.ReplaceNode])
@simulated(lambda: racked("abcac"))
async def test_a_successor_is_in_the_vacated_rack(cluster: SimCluster, command: type) -> None:
    await settle_on(cluster, "n1", "n2", "n3")
    await cluster.ask(command(node="n3", idempotency_key="k"))
    await settle_on(cluster, "n1", "n2", "n5")
    assert len(changes(cluster)) == 2


@simulated(lambda: racked("aabc"))
async def test_status_names_better_managers_than_the_chosen_ones(cluster: SimCluster) -> None:
    await have(cluster, "n1", "n2", "n3")
    await asyncio.sleep(70)
    (problem,) = (await cluster.status()).problems
    assert "rack a has a majority of the managers (n1 and n2)" in problem
    assert "`vastskyctl cluster set --manager n1 --manager n3 --manager n4`" in problem
    await have(cluster, "n1", "n3", "n4")
    assert not (await cluster.status()).problems


@pytest.mark.parametrize(("racks", "third"), [("aaab", "n4"), ("aaaa", "n3")])
def test_an_unavoidable_majority_is_no_problem(racks: str, third: str) -> None:
    async def body(cluster: SimCluster) -> None:
        await settle_on(cluster, "n1", "n2", third)
        await asyncio.sleep(70)
        status = await cluster.status()
        assert (status.problems, len(changes(cluster))) == ((), 1)
        assert any("rack a has a majority" in note for note in status.notes) is ("b" in racks)

    simulate(body, lambda: racked(racks))


@simulated(lambda: racked("aaabbc", disks=1))
async def test_standby_heads_are_in_other_racks(cluster: SimCluster) -> None:
    await settle_on(cluster, "n1", "n4", "n6")
    await cluster.do(new_share(head="n1", standby=None))
    (volume,) = cluster.state().volumes.values()
    assert volume.standby == ("n1", "n4", "n6")
    await cluster.ask(requests.ReplaceNode(node=NodeId("n4")))
    assert cluster.state_of(volume.name).standby == ("n1", "n5", "n6")


@pytest.mark.parametrize("witness", ["last of ten", "in another rack", "has its leg"])
def test_a_head_that_one_host_reaches_keeps_its_volume(witness: str) -> None:
    """The head is n2, and only n9, whose name sorts last, reaches it."""
    count = 10 if witness == "last of ten" else 11
    shape = all_roles(count, disks=0)
    store = "n9" if witness == "has its leg" else "n3"
    shape[store] = (shape[store][0], 1)
    racks = racks_of("aaaaaaaabaa") if witness == "in another rack" else None

    async def body(cluster: SimCluster) -> None:
        request = requests.CreateVolume(name="v", size_bytes=8 * MIB, copies=1, standby=("n4",))
        await cluster.do(request)
        await cluster.attach(head="n2")
        cluster.world.plan = SlowStep("n10", "peers.probe")  # as when packets are dropped
        for other in sorted(shape.keys() - {"n2", "n9"}):
            cluster.world.network.cut_control("n2", other)
        await asyncio.sleep(45)
        assert cluster.attached_on("v") == "n2"
        cluster.world.network.cut_control("n2", "n9")
        await cluster.until("it fails over", 45, lambda: cluster.attached_on("v") == "n4")

    simulate(body, lambda: SimCluster(1, shape, racks=racks))


@simulated(lambda: new_cluster(all_roles(4, 0)))
async def test_racks_that_are_set_one_at_a_time_move_no_role(cluster: SimCluster) -> None:
    await settle_on(cluster, "n1", "n2", "n3")
    for name, rack in racks_of("aabb").items():
        await set_rack(cluster, name, rack)
        await asyncio.sleep(35)
        if name == "n3":
            assert "all heads have a rack" in str((await cluster.status()).worst_problems)
    assert len(changes(cluster)) == 1


@pytest.mark.long
@simulated(lambda: racked("abcb"))
async def test_a_move_to_a_host_that_died_delays_no_later_one(cluster: SimCluster) -> None:
    await settle_on(cluster, "n1", "n2", "n3")
    cluster.world.shared.dead.add("n4")
    await set_rack(cluster, "n2", "a")
    await cluster.until("the move starts", 300, lambda: len(changes(cluster)) == 2)
    cluster.world.power_cut("n4")
    await cluster.until("the move is reverted", 300, lambda: len(changes(cluster)) == 3)
    assert cluster.state().the_cluster().managers_failures == 0

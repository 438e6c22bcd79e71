"""A manager counts only while its etcd member works, and a damaged member is rebuilt."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.managers import changes, have, leader, new_cluster, set_managers, settle_on
from tests.sim.shapes import all_roles, simulate, simulated
from vastskyd.model.api import requests
from vastskyd.model.api.views import Problem
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import ConflictError
from vastskyd.simulator.shared_records import FakeManagerMembers

THREE = ("n1", "n2", "n3")


def hosts(count: int = 3, disks: int = 1) -> SimCluster:
    cluster = new_cluster(all_roles(count, disks))
    cluster.world.shared.lost_answers = 0.0  # which would change the leader
    return cluster


async def followers(cluster: SimCluster) -> list[str]:
    await settle_on(cluster, *THREE)
    return [name for name in THREE if name != leader(cluster)]


async def problems(cluster: SimCluster, *kinds: str) -> tuple[Problem, ...]:
    """Waits until the cluster has exactly these problems."""
    async with asyncio.timeout(60):
        while True:
            found = (await cluster.status()).worst_problems
            if tuple(each.kind for each in found) == kinds:
                return found
            await asyncio.sleep(0.5)


async def is_rebuilt(cluster: SimCluster, *names: str) -> None:
    shared, votes = cluster.world.shared, dict.fromkeys(names, True)
    await cluster.until(
        "all vote", 200, lambda: not (shared.damaged or shared.unlinked) and shared.votes == votes
    )
    await problems(cluster)
    assert set((await cluster.status()).managers) == set(names)


async def keeps_its_members(cluster: SimCluster) -> None:
    for _ in range(300):
        assert cluster.world.shared.votes == dict.fromkeys(THREE, True)
        await asyncio.sleep(0.5)


@simulated(hosts)
async def test_dead_member_is_reported_and_keeps_its_data(cluster: SimCluster) -> None:
    dead, _ = await followers(cluster)
    cluster.world.shared.dead.add(dead)
    (problem,) = await problems(cluster, "manager-fails")
    assert problem.message == (
        f"manager {dead} has a failed etcd member (etcd is not running):"
        " another failure would leave no majority"
    )
    status = await cluster.status()
    assert (status.health, status.managers_down) == ("degraded", (dead,))
    await keeps_its_members(cluster)
    cluster.world.shared.dead.clear()
    await problems(cluster)


@pytest.mark.parametrize("reboots", [False, True])
def test_maintenance_waits_for_a_member_before_status_warns(reboots: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        dead, other = await followers(cluster)
        cluster.world.shared.dead.add(dead)
        if reboots:
            cluster.world.power_cut(dead)
            cluster.power_on(dead)
        await asyncio.sleep(10)
        assert (await cluster.status()).health == "ok"
        job = await cluster.start_job(requests.MaintainNode(node=other))
        await asyncio.sleep(60)
        (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
        assert f"waiting for manager {dead}, whose etcd member is down" in shown.message
        cluster.world.shared.dead.clear()
        assert (await cluster.job(job)).state is JobState.DONE

    simulate(body, hosts)


@simulated(hosts)
async def test_host_of_a_dead_member_can_be_maintained(cluster: SimCluster) -> None:
    dead, _ = await followers(cluster)
    cluster.world.shared.dead.add(dead)
    await problems(cluster, "manager-fails")
    await cluster.do(requests.MaintainNode(node=dead))


@pytest.mark.parametrize("victim", [0, 1])
@pytest.mark.parametrize("stays", [1, 3])
def test_change_of_managers_keeps_a_majority_of_working_members(victim: int, stays: int) -> None:
    async def body(cluster: SimCluster) -> None:
        cluster.world.shared.dead.add((await followers(cluster))[victim])
        await problems(cluster, "manager-fails")
        await have(cluster, *(leader(cluster), "n4", "n5")[:stays])
        await problems(cluster)

    simulate(body, lambda: hosts(5))


@pytest.mark.parametrize("fault", ["damaged", "unlinked"])
@pytest.mark.parametrize("leads", [False, True])
def test_damaged_member_is_rebuilt(fault: str, leads: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        follower, _ = await followers(cluster)
        getattr(cluster.world.shared, fault).add(leader(cluster) if leads else follower)
        await is_rebuilt(cluster, *THREE)
        assert cluster.state().the_cluster().auto_managers

    simulate(body, hosts)


@simulated(lambda: hosts(5))
async def test_two_of_five_members_are_rebuilt(cluster: SimCluster) -> None:
    await followers(cluster)
    await have(cluster, *THREE, "n4", "n5")
    cluster.world.shared.damaged |= {"n2", "n5"}
    await is_rebuilt(cluster, *THREE, "n4", "n5")


@pytest.mark.parametrize("vote", [None, False], ids=["removed", "learner"])
@pytest.mark.parametrize("crashes", ["leader", "victim"])
def test_interrupted_rebuild_continues(vote: bool | None, crashes: str) -> None:
    async def body(cluster: SimCluster) -> None:
        shared, (victim, _) = cluster.world.shared, await followers(cluster)
        shared.damaged.add(victim)
        await cluster.until("it has begun", 200, lambda: shared.votes.get(victim) is vote)
        cluster.world.power_cut(off := victim if crashes == "victim" else leader(cluster))
        await asyncio.sleep(10)
        cluster.power_on(off)
        await is_rebuilt(cluster, *THREE)

    simulate(body, hosts)


@pytest.mark.parametrize("fault", ["damaged", "unlinked"])
def test_nothing_is_deleted_unless_the_others_have_a_majority(fault: str) -> None:
    async def body(cluster: SimCluster) -> None:
        shared, (victim, other) = cluster.world.shared, await followers(cluster)
        shared.dead.add(other)
        getattr(shared, fault).add(victim)
        await keeps_its_members(cluster)
        assert getattr(shared, fault) == {victim}
        shared.dead.clear()
        await is_rebuilt(cluster, *THREE)

    simulate(body, hosts)


@simulated(lambda: hosts(4))
async def test_blocked_change_names_the_dead_member(cluster: SimCluster) -> None:
    dead, _ = await followers(cluster)
    cluster.world.shared.dead.add(dead)
    job = await cluster.start_job(set_managers(leader(cluster), dead, "n4"))
    cause = f"etcd does not work on {dead}"
    await cluster.until(cause, 60, lambda: cause in cluster.state().jobs[job.id].message)


async def fail_member(cluster: SimCluster, name: str) -> None:
    assert name in await followers(cluster)
    cluster.world.shared.dead.add(name)
    await problems(cluster, "manager-fails")


@simulated(lambda: hosts(4))
async def test_change_that_needs_a_dead_member_is_refused(cluster: SimCluster) -> None:
    await fail_member(cluster, "n3")
    replacement = requests.ReplaceNode(node="n2")
    for request in (set_managers("n1", "n3", "n4"), replacement):
        with pytest.raises(ConflictError, match="n3 is down"):
            await cluster.ask(request)
    await cluster.do(requests.ReplaceNode(node="n3"))
    await settle_on(cluster, "n1", "n2", "n4")


@simulated(lambda: hosts(4))
async def test_replacement_beside_a_dead_manager_keeps_three(cluster: SimCluster) -> None:
    await followers(cluster)
    cluster.world.power_cut("n3")
    await asyncio.sleep(60)
    with pytest.raises(ConflictError, match="n3 is down"):
        await cluster.ask(requests.ReplaceNode(node="n2"))
    await cluster.do(requests.ReplaceNode(node="n3"))
    await settle_on(cluster, "n1", "n2", "n4")


@simulated(lambda: hosts(5, disks=0))
async def test_automatic_choice_omits_a_dead_member(cluster: SimCluster) -> None:
    await fail_member(cluster, "n3")
    await cluster.ask(requests.RemoveNode(node="n2"))
    await settle_on(cluster, "n1", "n4", "n5")


@simulated(lambda: hosts(5))
async def test_move_to_another_rack_waits_for_a_dead_member(cluster: SimCluster) -> None:
    await fail_member(cluster, "n3")
    for number, rack in enumerate("aabcd", 1):
        await cluster.do(requests.SetNode(node=f"n{number}", rack=rack))
    await asyncio.sleep(70)
    assert len(changes(cluster)) == 1
    cluster.world.shared.dead.clear()
    await settle_on(cluster, "n1", "n3", "n4")


def test_hung_check_is_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: SimCluster) -> None:
        (hung, _), check = await followers(cluster), FakeManagerMembers.check
        monkeypatch.setattr(
            FakeManagerMembers,
            "check",
            lambda self: asyncio.Event().wait() if self._host == hung else check(self),
        )
        (problem,) = await problems(cluster, "manager-fails")
        assert "the system disk does not respond" in problem.message

    simulate(body, hosts)


@pytest.mark.parametrize(("count", "managers"), [(2, ("n1",)), (4, THREE)])
def test_low_space_is_reported_for_managers(count: int, managers: tuple[str, ...]) -> None:
    async def body(cluster: SimCluster) -> None:
        await settle_on(cluster, *managers)
        cluster.world.shared.nearly_full |= {managers[-1], f"n{count}"}
        (problem,) = await problems(cluster, "manager-lacks-space")
        assert problem.message.startswith(f"manager {managers[-1]} has less than")
        cluster.world.shared.nearly_full.clear()
        await problems(cluster)

    simulate(body, lambda: hosts(count))


def test_failing_copy_of_the_records_is_reported() -> None:
    async def body(cluster: SimCluster) -> None:
        await settle_on(cluster, *THREE)
        cluster.world.stores["n3"].copy_problem = "disk I/O error"
        (problem,) = await problems(cluster, "node-fails")
        assert problem.about == "n3"
        assert "disk I/O error" in problem.message
        cluster.world.stores["n3"].copy_problem = ""
        await problems(cluster)

    simulate(body, lambda: hosts(3))

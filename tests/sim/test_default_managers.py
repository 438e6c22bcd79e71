"""A new cluster gets three managers, unless its administrator has chosen otherwise."""

import asyncio

import pytest

from tests.sim import runs
from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures.managers import (
    changes,
    have,
    leader,
    managers,
    new_cluster,
    set_managers,
    settle_on,
)
from tests.sim.fixtures.releases import run_previous
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import all_roles, simulate, simulated
from tests.tiers import long_except
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import NodeId
from vastskyd.model.state.route_faults import Symptom
from vastskyd.model.units import MIB
from vastskyd.simulator.shared_records import FakeManagerMembers

THREE = ("n1", "n2", "n3")
LONG_S = 300


async def join(cluster: SimCluster, name: str = "n3") -> None:
    await cluster.join(name, Role.STORAGE, Role.HEAD, disks=1, disk_bytes=128 * MIB)


async def changes_end(cluster: SimCluster, count: int) -> None:
    def have_ended() -> bool:
        return sum(job.state is not JobState.RUNNING for job in changes(cluster)) == count

    await cluster.until("the changes of managers end", LONG_S, have_ended)


async def notes(cluster: SimCluster) -> str:
    status = await cluster.status()
    assert status.health == "ok", status.problems
    return "\n".join(status.notes)


@pytest.mark.parametrize("victim", long_except(THREE, "n1"))
def test_writes_continue_during_the_change_and_then_without_any_host(victim: str) -> None:
    async def body(cluster: SimCluster) -> None:
        head = "n2" if victim == "n1" else "n1"
        await attached(cluster, head=head)
        assert (await cluster.status()).blocking_manager == "n1"
        joining = asyncio.create_task(join(cluster))
        while not cluster.state().the_cluster().managers:
            async with asyncio.timeout(0.5):
                await cluster.checker.write(head, "v", 0)
            await asyncio.sleep(0.2)
        await joining
        await changes_end(cluster, 1)
        assert (await managers(cluster), leader(cluster)) == (set(THREE), "n1")
        assert "manager" not in await notes(cluster)
        cluster.world.power_cut(victim)
        async with asyncio.timeout(15):
            await cluster.checker.write(head, "v", 1)
        await cluster.checker.read_all(head, "v")

    simulate(body, new_cluster)


@pytest.mark.parametrize("after_s", long_except([0, 0.5, 1, 1.5, 2, 3, 5, 8, 10, 12], 0))
def test_disks_and_volumes_are_added_during_the_change(after_s: float) -> None:
    async def main() -> None:
        cluster = new_cluster(all_roles(3, disks=1))
        await cluster.until("the change starts", 30, lambda: changes(cluster))
        await asyncio.sleep(after_s)
        assert (await cluster.status()).nodes_online == len(THREE)
        for name in THREE:
            path = f"/dev/disk/by-id/{name}-0"
            await cluster.do(requests.EnrolDisk(node=NodeId(name), path=path))
        await attached(cluster, copies=3, head="n3")
        await changes_end(cluster, 1)
        assert await managers(cluster) == set(THREE)
        assert not {"leg-lost", "node-unreachable"} & {*await cluster.events()}
        cluster.world.check()

    runs.run(main())


@pytest.mark.parametrize("after_s", long_except([0, 2, 5, 8, 10, 12], 2))
@pytest.mark.parametrize("chosen", long_except(["n1", "n1 n2 n3", "n1 n3 n4"], "n1"))
def test_a_choice_during_the_change_stands(chosen: str, after_s: int) -> None:
    async def body(cluster: SimCluster) -> None:
        assert changes(cluster)
        await asyncio.sleep(after_s)
        await have(cluster, *chosen.split())
        await asyncio.sleep(35)
        assert await managers(cluster) == set(chosen.split())

    simulate(body, lambda: new_cluster(all_roles(4, disks=1)))


@pytest.mark.parametrize("why", ["chosen", "upgraded", "storage hosts", "older release"])
def test_the_only_manager_stays(why: str, monkeypatch: pytest.MonkeyPatch) -> None:
    run_previous(monkeypatch, ["n2"] if why == "older release" else [])

    async def body(cluster: SimCluster) -> None:
        if why == "chosen":
            await cluster.do(set_managers("n1"))
        if why != "storage hosts":
            await join(cluster)
        await asyncio.sleep(35)
        assert len(await managers(cluster)) == 1
        assert all(job.about == "n1" for job in changes(cluster))

    def build() -> SimCluster:
        if why == "upgraded":
            return SimCluster(0, all_roles(2, disks=1), auto_managers=False)
        return new_cluster(APART if why == "storage hosts" else None)

    simulate(body, build)


def test_the_change_waits_for_etcd(monkeypatch: pytest.MonkeyPatch) -> None:
    lacking = {"n2"}
    monkeypatch.setattr(FakeManagerMembers, "can_start", lambda self: self._host not in lacking)

    async def body(cluster: SimCluster) -> None:
        assert "etcd" not in await notes(cluster)
        await join(cluster)
        assert "install etcd (Debian: etcd-server) on n2" in await notes(cluster)
        assert not changes(cluster)
        lacking.clear()
        await changes_end(cluster, 1)
        assert await managers(cluster) == set(THREE)

    simulate(body, new_cluster)


def set_obstacle(cluster: SimCluster, fault: str) -> None:
    shared = cluster.world.shared
    shared.delay_s = 10 if fault == "slow etcd" else 0
    shared.outdated = {"n3"} if fault == "old etcd" else set()
    shared.network.closed_ports = {("n1", 8887): Symptom.SILENT} if fault == "firewall" else {}


async def fail_once(cluster: SimCluster, fault: str) -> None:
    set_obstacle(cluster, fault)
    await join(cluster)
    await changes_end(cluster, 2)


async def failure(cluster: SimCluster) -> str:
    problem, *others = (await cluster.status()).worst_problems
    assert not others
    assert (problem.kind, problem.severity) == ("managers-change-failed", "warning")
    return f"{problem.message}; {problem.hint}"


# The cause after the attempt, and after the checks.
CAUSES = {
    "old etcd": ("n3 (cannot start: incompatible with", "etcd 3.4 on n3 cannot join etcd 3.5"),
    "firewall": ("etcd needs TCP port 8887", "open TCP port 8887 on n1"),
    "slow etcd": ("on n1, etcd did not answer", "on n1, etcd did not answer"),
}


@pytest.mark.parametrize("fault", long_except(list(CAUSES), "old etcd"))
@simulated(new_cluster)
async def test_a_failed_change_is_repeated_once_its_obstacle_has_ended(
    cluster: SimCluster, fault: str
) -> None:
    await attached(cluster, head="n2")
    await fail_once(cluster, fault)
    for cause in CAUSES[fault]:
        assert cause in await failure(cluster)
        assert ("8887" in await failure(cluster)) == (fault == "firewall")
        await asyncio.sleep(200)
    assert (await managers(cluster), len(changes(cluster))) == ({"n1"}, 2)
    assert set(cluster.world.shared.running) <= {"n1"}
    set_obstacle(cluster, "")
    await asyncio.sleep(120 if fault == "slow etcd" else 0)
    await settle_on(cluster, *THREE)
    assert "manager" not in await notes(cluster)
    assert cluster.state().the_cluster().auto_managers
    await cluster.checker.read_all("n2", "v")


@pytest.mark.long
@simulated(new_cluster)
async def test_attempts_become_rare_if_no_check_finds_the_obstacle(cluster: SimCluster) -> None:
    cluster.world.shared.dead.add("n2")
    await join(cluster)
    await asyncio.sleep(2400)
    assert [job.state for job in changes(cluster)].count(JobState.FAILED) == 3
    assert "the cluster retries in " in await failure(cluster)


@pytest.mark.long
@simulated(new_cluster)
async def test_a_choice_during_the_checks_stands(cluster: SimCluster) -> None:
    await fail_once(cluster, "slow etcd")
    await asyncio.sleep(100)
    await have(cluster, "n1")
    set_obstacle(cluster, "")
    await asyncio.sleep(100)
    assert (await managers(cluster), cluster.world.shared.running) == ({"n1"}, {})
    assert (await cluster.status()).health == "ok"


@pytest.mark.long
@simulated(new_cluster)
async def test_a_slow_change_continues_while_it_makes_progress(cluster: SimCluster) -> None:
    cluster.world.shared.dead, cluster.world.shared.delay_s = {*THREE}, 3
    await cluster.join("n3", Role.HEAD, disk_bytes=0)
    for name in THREE:
        await asyncio.sleep(90)
        cluster.world.shared.dead.remove(name)
    await settle_on(cluster, *THREE)
    assert len(changes(cluster)) == 1


def test_a_change_that_an_earlier_release_gave_up_is_repeated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def give_up(context: PlanningContext, *_: object) -> None:
        context.records.update(context.records.the_cluster(), managers_error="etcd was slow")

    async def body(cluster: SimCluster) -> None:
        await join(cluster)
        await settle_on(cluster, *THREE)
        assert "manager" not in await notes(cluster)

    monkeypatch.setattr("vastskyd.manager.rules.hosts.managers.start_change", give_up)
    simulate(body, new_cluster)


@simulated(new_cluster)
async def test_a_change_is_repeated_if_its_host_returned_too_late(cluster: SimCluster) -> None:
    await cluster.join("n3", Role.HEAD, disk_bytes=0)
    await cluster.until("the change starts", 30, lambda: changes(cluster))
    cluster.world.partition("n1")
    await asyncio.sleep(114)
    cluster.world.heal()
    await settle_on(cluster, *THREE)


@simulated(new_cluster)
async def test_a_cancelled_change_is_not_repeated(cluster: SimCluster) -> None:
    await cluster.join("n3", Role.HEAD, disk_bytes=0)
    await cluster.until("the change starts", 30, lambda: changes(cluster))
    await cluster.ask(requests.CancelJob(job=changes(cluster)[0].id))
    await changes_end(cluster, 2)
    await asyncio.sleep(35)
    assert (await managers(cluster), len(changes(cluster))) == ({"n1"}, 2)


@simulated(new_cluster)
async def test_failures_are_forgotten_with_the_faulty_host(cluster: SimCluster) -> None:
    cluster.world.shared.dead.add("n3")
    await cluster.join("n3", Role.HEAD, disk_bytes=0)
    await changes_end(cluster, 2)
    assert cluster.state().the_cluster().managers_failures == 1
    await cluster.ask(requests.RemoveNode(node="n3"))
    await asyncio.sleep(5)
    assert cluster.state().the_cluster().managers_failures == 0


@pytest.mark.parametrize("faulty", long_except(["n2", "n3", "n3 n4"], "n3"))
@simulated(new_cluster)
async def test_a_retry_prefers_hosts_that_have_not_failed(cluster: SimCluster, faulty: str) -> None:
    outdated = cluster.world.shared.outdated = {*faulty.split()}
    await cluster.join("n3", Role.HEAD, disk_bytes=0)
    await changes_end(cluster, 2)
    for name in (spares := ("n4", "n5")[: len(outdated)]):
        await cluster.join(name, Role.HEAD, disk_bytes=0)
    await settle_on(cluster, *{*THREE, *spares} - outdated)
    assert len(changes(cluster)) == 3


@pytest.mark.long
@pytest.mark.parametrize("remedy", ["repair", "another host"])
@simulated(new_cluster)
async def test_a_remedy_ends_a_long_pause(
    cluster: SimCluster, remedy: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("vastskyd.manager.rules.hosts.managers._RETRY_S", (0, 86400))
    monkeypatch.setattr("vastskyd.manager.commands.managers.EXPLAINED_FAILURES_MAX", 0)
    await fail_once(cluster, "old etcd")
    if remedy == "repair":
        await asyncio.sleep(70)
        set_obstacle(cluster, "")
    else:
        await join(cluster, "n4")
    await settle_on(cluster, "n1", "n2", "n3" if remedy == "repair" else "n4")


def test_status_names_an_upgrade_that_delays_the_retry(monkeypatch: pytest.MonkeyPatch) -> None:
    def give_up(context: PlanningContext) -> None:
        context.records.update(context.records.the_cluster(), managers_error="etcd was slow")

    async def body(cluster: SimCluster) -> None:
        assert "once the upgrade is finished" in await failure(cluster)

    run_previous(monkeypatch, ["n2"])
    monkeypatch.setattr("vastskyd.manager.rules.hosts.managers._due_managers", give_up)
    simulate(body, lambda: new_cluster(all_roles(3, disks=1)))

"""The set of managers changes whichever one leads, and the job ends when the cluster works."""

import asyncio

import pytest

from tests.sim.certified import CertifiedCluster, FakeCa
from tests.sim.cluster import THREE_MANAGERS, SimCluster
from tests.sim.fixtures.managers import have, leader, managers, set_managers
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.manager.certificates import Certifier
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.errors import ConflictError, DeviceError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import ApplyDesiredState
from vastskyd.node.agent import NodeAgent
from vastskyd.ports.shared_records import SharedLimits
from vastskyd.simulator.shared_records import FakeManagerMembers, FakeSharedRecords
from vastskyd.simulator.world import Hardware


def followers(cluster: SimCluster) -> list[str]:
    return [name for name in ("m1", "m2", "m3") if name != leader(cluster)]


async def stays_healthy(cluster: SimCluster) -> None:
    for _ in range(50):
        status = await cluster.members["s1"].forward(requests.ShowStatus())
        assert (status.health, status.nodes_online) == ("ok", status.nodes), status.problems
        await asyncio.sleep(0.1)


@pytest.mark.default_cases("leader-0", "follower-1")
@pytest.mark.parametrize("seed", long_except(range(20), 0, 1))
@pytest.mark.parametrize("kept", ["leader", "follower", "follower and two new"])
def test_job_ends_with_a_healthy_cluster_and_a_chosen_leader(kept: str, seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster, head="m1")
        wanted = [leader(cluster) if kept == "leader" else followers(cluster)[0]]
        wanted += ["s1", "s2"] if "new" in kept else []
        await have(cluster, *wanted)
        await stays_healthy(cluster)
        assert (await cluster.status()).manager in wanted
        cluster.managers = wanted
        cluster.manager = wanted[0]
        await cluster.create("w")
        await cluster.checker.read_all("m1", "v")

    simulate(body, lambda: SimCluster(seed, THREE_MANAGERS))


@simulated(lambda: SimCluster(0, hardware=Hardware(shuffled_addresses=True)))
async def test_managers_are_added_and_removed_with_addresses_in_any_order(
    cluster: SimCluster,
) -> None:
    await have(cluster, "h1", "h2", "s1")
    await have(cluster, "h2")


@simulated(lambda: SimCluster(1, THREE_MANAGERS))
async def test_change_that_would_lose_the_majority_is_refused(cluster: SimCluster) -> None:
    off = followers(cluster)[0]
    cluster.world.power_cut(off)
    await asyncio.sleep(10)
    with pytest.raises(ConflictError, match=f"{off} is not online"):
        await cluster.ask(set_managers(off))
    with pytest.raises(ConflictError, match="at least one of the current managers"):
        await cluster.ask(set_managers("s1", "s2", "s3"))


@simulated(lambda: SimCluster(2, THREE_MANAGERS))
async def test_majority_is_kept_when_the_chosen_manager_dies_and_the_change_can_be_replaced(
    cluster: SimCluster,
) -> None:
    chosen, stays = followers(cluster)[0], leader(cluster)
    job = await cluster.start_job(set_managers(chosen))
    cluster.world.power_cut(chosen)
    await asyncio.sleep(30)
    (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert shown.state is JobState.RUNNING
    await have(cluster, stays)
    assert (await cluster.job(job)).state is JobState.FAILED


def test_remaining_manager_has_the_ca_before_the_shared_copy_is_deleted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    adopt, writable = FakeCa.adopt, asyncio.Event()

    async def adopt_if_writable(ca: FakeCa, texts: dict[str, str]) -> None:
        if not writable.is_set():
            raise DeviceError("no space left on device")
        await adopt(ca, texts)

    async def body(cluster: CertifiedCluster) -> None:
        await cluster.until("the CA is shared", 60, lambda: cluster.state().authority)
        await asyncio.sleep(60)  # the managers' first certificates restart etcd
        cas, texts = cluster.cas, cluster.state().authority["ca"].texts
        chosen = followers(cluster)[0]
        del cluster.ca_files[chosen]
        monkeypatch.setattr(FakeCa, "adopt", adopt_if_writable)
        job = await cluster.start_job(set_managers(chosen))
        await asyncio.sleep(40)
        assert leader(cluster) == chosen
        assert cluster.state().authority["ca"].texts == texts
        writable.set()
        assert (await cluster.job(job)).state is JobState.DONE
        assert cluster.ca_files[chosen] == cas

    simulate(body, lambda: CertifiedCluster(3, THREE_MANAGERS))


async def shows(cluster: SimCluster, job: Job, message: str) -> None:
    """Waits until the overdue job and the status name the obstacle."""

    async def is_shown() -> bool:
        (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
        problems = " ".join((await cluster.status()).problems)
        return message in shown.message and "job cancel" in shown.hint and message in problems

    await cluster.until(message, 120, is_shown)


async def cancel(cluster: SimCluster, job: Job, *restored: str) -> None:
    await cluster.ask(requests.CancelJob(job=job.id))
    assert (await cluster.job(job)).error_code == "Cancelled"
    jobs = cluster.state().jobs.values()
    undo = max((each for each in jobs if each.kind is JobKind.MANAGE), key=lambda j: j.started_s)
    await cluster.until("reverted", 120, lambda: cluster.job(undo))
    assert (await cluster.job(undo)).state is JobState.DONE
    assert await managers(cluster) == set(restored)
    await cluster.create("w")


@pytest.mark.default_cases("3")
@pytest.mark.parametrize("voters", [1, 2, 3])
def test_single_manager_repairs_while_etcd_is_too_slow(voters: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster, head="h1")
        shared = cluster.world.shared
        legs = {leg.node for leg in (await cluster.volume("v")).segments[0].legs}
        lost, other = sorted(legs)
        job = await cluster.start_job(set_managers("h1", "h2", other))
        await cluster.until("they vote", 60, lambda: sum(shared.votes.values()) == voters)
        await asyncio.sleep(2 if voters == 3 else 0)  # into the trial
        shared.delay_s = 10
        cluster.world.power_cut(lost)
        await shows(cluster, job, "on h1, etcd did not answer")
        await cluster.until("the volume is rebuilt", 300, cluster.redundant)
        await cancel(cluster, job, "h1")
        shared.delay_s = 0
        await have(cluster, "h1", "h2", other)

    simulate(body, lambda: SimCluster(voters))


@simulated(lambda: SimCluster(0))
async def test_slow_etcd_works_with_a_raised_timeout(cluster: SimCluster) -> None:
    cluster.world.shared.limits, cluster.world.shared.delay_s = SharedLimits.of(30), 6
    await cluster.do(set_managers("h1", "h2", "s1"), 400)
    await cluster.create()
    assert "manager-changed" not in await cluster.events()
    cluster.world.shared.delay_s = 0
    await cluster.create("w")


def test_nobody_leads_before_the_records_are_in_etcd(monkeypatch: pytest.MonkeyPatch) -> None:
    opened, open_records = [], FakeSharedRecords.open

    async def note_open(records: FakeSharedRecords) -> object:
        store = await open_records(records)
        opened.append(any(store.rows()))
        return store

    async def body(cluster: SimCluster) -> None:
        votes = lambda: sum(cluster.world.shared.votes.values())  # noqa: E731
        job = await cluster.start_job(set_managers("h1", "h2", "s1"))
        await cluster.until("all vote", 60, lambda: votes() == 3)
        assert not opened
        cluster.world.power_cut("h1")
        with pytest.raises(UnreachableError, match="h1 is not connected"):
            await cluster.members["s2"].forward(requests.ShowStatus())
        assert not opened
        cluster.power_on("h1")
        assert (await cluster.job(job)).state is JobState.DONE
        assert set(opened) == {True}

    monkeypatch.setattr(FakeSharedRecords, "open", note_open)
    simulate(body, lambda: SimCluster(0))


def test_member_that_cannot_start_is_named_and_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    start = FakeManagerMembers.start

    async def fail_on_s1(members: FakeManagerMembers, membership: str) -> None:
        if "s1" in membership:
            raise DeviceError("its unit is masked")
        await start(members, membership)

    async def body(cluster: SimCluster) -> None:
        job = await cluster.start_job(set_managers("m1", "m2", "s1"))
        await shows(cluster, job, "cannot start etcd on s1: its unit is masked")
        await have(cluster, "m1", "m2", "s2")
        await stays_healthy(cluster)

    monkeypatch.setattr(FakeManagerMembers, "start", fail_on_s1)
    simulate(body, lambda: SimCluster(0, THREE_MANAGERS))


@pytest.mark.parametrize(("new", "left"), [(("s1", "s2"), 4), (("s1", "s2"), 3), ((), 1)])
@simulated(lambda: SimCluster(0, THREE_MANAGERS))
async def test_late_cancellation_keeps_the_majority(
    cluster: SimCluster, new: tuple[str, ...], left: int
) -> None:
    votes = cluster.world.shared.votes
    job = await cluster.start_job(set_managers(leader(cluster), *new))
    await cluster.until(
        "members were removed", 60, lambda: all(map(votes.get, new)) and len(votes) == left
    )
    await cancel(cluster, job, "m1", "m2", "m3")
    assert cluster.world.shared.votes == dict.fromkeys(("m1", "m2", "m3"), True)


def test_change_only_needs_each_host_to_accept_the_managers_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """In a busy cluster of slow hosts, some desired state is always in flight."""
    route = NodeAgent.route

    async def slowly(agent: NodeAgent, peer: NodeId, request: object) -> object:
        await asyncio.sleep(3 if isinstance(request, ApplyDesiredState) else 0)
        return await route(agent, peer, request)

    async def keep_busy(cluster: SimCluster) -> None:
        for number in range(1000):
            await cluster.ask(requests.RenameVolume(volume=volume[0], name=f"v{number}"))
            await asyncio.sleep(1)

    async def body(cluster: SimCluster) -> None:
        await attached(cluster)
        volume.extend(cluster.state().volumes)
        monkeypatch.setattr(NodeAgent, "route", slowly)
        busy = cluster.spawn(keep_busy(cluster))
        await cluster.start_job(set_managers("h1", "h2", "s1"))
        await cluster.until("changed", 90, lambda: cluster.state().the_cluster().managers)
        busy.cancel()

    volume: list[str] = []
    simulate(body, lambda: SimCluster(0))


def test_new_manager_asks_for_its_certificate_again_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[NodeId] = []

    async def refuse(_: Certifier, node: NodeId, request: object) -> None:
        asked.append(node)
        raise UnreachableError("too slow")

    async def body(cluster: CertifiedCluster) -> None:
        await cluster.start_job(set_managers("h1", "h2", "s1"))
        await cluster.until("h2 keeps asking", 60, lambda: asked.count(NodeId("h2")) > 6)

    monkeypatch.setattr(Certifier, "issue", refuse)
    simulate(body, lambda: CertifiedCluster(0))


@simulated(lambda: SimCluster(0, THREE_MANAGERS))
async def test_error_names_the_slow_etcd_and_not_the_last_host_tried(cluster: SimCluster) -> None:
    last = leader(cluster)
    cluster.world.shared.delay_s = 10
    await cluster.until("it steps down", 35, lambda: not cluster.members[last].manager.records)
    for host in (last, "s1"):
        with pytest.raises(UnreachableError, match=f"on {last}, etcd did not answer") as raised:
            await cluster.members[host].forward(requests.ShowStatus())
        assert raised.value.hint


@pytest.mark.parametrize("seed", long_except(range(4), 0))
@pytest.mark.parametrize("wanted", long_except(["three", "one"], "three"))
def test_restarting_manager_is_not_removed_while_another_is_down(wanted: str, seed: int) -> None:
    """It has no session for a moment, but without its vote there would be no majority."""

    async def body(cluster: SimCluster) -> None:
        dead, leaving = sorted(followers(cluster), reverse=bool(seed % 2))
        cluster.world.power_cut(dead)
        await asyncio.sleep(10)
        others = (dead, "s1") if wanted == "three" else ()
        job = await cluster.start_job(set_managers(leader(cluster), *others))
        cluster.world.kill_daemon(leaving, down_s=5)
        if others:  # etcd adds no member until all voters are back
            await asyncio.sleep(30)
            assert leaving in cluster.world.shared.votes
            cluster.power_on(dead)
        await cluster.until(
            "the job is done", 200, lambda: cluster.state().jobs[job.id].state is JobState.DONE
        )

    simulate(body, lambda: SimCluster(seed, THREE_MANAGERS))

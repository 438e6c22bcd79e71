"""Tests that hosts can be switched off on purpose, one after the other, and nothing is rebuilt."""

import asyncio
from collections.abc import Collection
from functools import partial

import pytest
from msgspec.structs import replace

from tests.sim.cluster import APART, LEG_TIMEOUT_S, POLICY, REBUILD_DELAY_S, TOGETHER, SimCluster
from tests.sim.fixtures.hosts import begin_shutdown, maintain, node
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

MOVED = {"leg-replaced", "leg-moving", "node-unreachable"}
_HEAD = ((Role.HEAD,), 0)
OWN_MANAGER = {**APART, "h1": _HEAD, "h3": _HEAD, "m": ((Role.MANAGER, Role.HEAD), 0)}


async def extents(cluster: SimCluster) -> Collection[str]:
    return {leg.extent for _, _, leg in cluster.state().legs()}


@pytest.mark.parametrize("seed", long_except(range(3), 0))
def test_each_host_is_switched_off_in_turn_while_a_volume_is_written_to(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        cluster.world.slow_commits = 0  # writes wait for those, too
        await attached(cluster)
        before = await extents(cluster)
        for name in ("s1", "s2", "s3"):
            job = await cluster.do(maintain(name, for_s=7200.0))
            assert f"{name} can be switched off; for 2 h" in job.message
            acknowledged = cluster.checker.acknowledged
            # At a shutdown vastskyd and its export servers end first.
            cluster.world.kill_daemon(name, down_s=600.0)
            cluster.world.hosts[name].kill_export_server(NodeId("h1"), asked=True)
            waited_s = await cluster.until(
                "writes go on", 20, partial(has_written, cluster, acknowledged + 2)
            )
            print(f"{name}: writes waited for {waited_s:.1f} s")
            assert waited_s < LEG_TIMEOUT_S / 2
            cluster.world.power_cut(name)
            await asyncio.sleep(2 * REBUILD_DELAY_S)
            assert cluster.checker.acknowledged > acknowledged + 5
            cluster.power_on(name)
            await cluster.ask(requests.ResumeNode(node=NodeId(name)))
            await cluster.until("whole again", 60, cluster.redundant)
        assert await extents(cluster) == before
        assert not MOVED & set(await cluster.events())
        await cluster.checker.read_all("h1", "v")

    simulate(body, lambda: SimCluster(seed, APART))


def has_written(cluster: SimCluster, count: int) -> bool:
    return cluster.checker.acknowledged > count


@simulated(lambda: SimCluster(11, APART))
async def test_idle_volume_moves_to_its_standby_head(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h2"),)))
    await cluster.attach(head="h1")
    job = await cluster.do(maintain("h1"))
    assert job.state is JobState.DONE
    assert await is_attached_on(cluster, "h2")
    assert "Not yet running" not in job.message
    await cluster.ask(requests.ResumeNode(node=NodeId("h1")))
    assert cluster.state_of("v").attachment is not None
    assert (await cluster.volume("v")).head == "h2"


async def lose_standby(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h2"),)))
    await cluster.attach(head="h1")
    cluster.world.power_cut("h2")  # unnoticed so far


@simulated(lambda: SimCluster(11, APART))
async def test_volume_returns_until_its_standby_head_is_back(cluster: SimCluster) -> None:
    await lose_standby(cluster)
    assert "Still attached there: v" in (await cluster.do(maintain("h1"))).message
    assert await is_attached_on(cluster, "h1")
    cluster.power_on("h2")
    await cluster.until("it has moved", 30, partial(is_attached_on, cluster, "h2"))


@simulated(lambda: SimCluster(11, APART))
async def test_volume_does_not_return_to_a_released_head(cluster: SimCluster) -> None:
    await lose_standby(cluster)
    await cluster.do(maintain("h1", force=True))
    await asyncio.sleep(30)
    assert (await cluster.volume("v")).head == "h2"


@simulated(lambda: SimCluster(11, APART))
async def test_volume_does_not_return_to_a_head_that_shuts_down(cluster: SimCluster) -> None:
    await lose_standby(cluster)
    await cluster.start_job(maintain("h1"))
    await cluster.until("it has left", 5, lambda: head_of(cluster) == "h2")
    begin_shutdown(cluster, "h1")
    await asyncio.sleep(15)
    assert head_of(cluster) == "h2"


@simulated(lambda: SimCluster(11, APART))
async def test_failover_returns_a_volume_after_the_maintenance(cluster: SimCluster) -> None:
    await lose_standby(cluster)
    await cluster.do(maintain("h1", force=True))
    await cluster.ask(requests.ResumeNode(node=NodeId("h1")))
    await cluster.do(requests.FailoverVolume(volume="v", head=NodeId("h1")))
    assert await is_attached_on(cluster, "h1")


async def cut_power_during_attach(cluster: SimCluster, head: str) -> None:
    async with asyncio.timeout(10):
        while head_of(cluster) != head:  # noqa: ASYNC110 - the attach takes only milliseconds
            await asyncio.sleep(0.002)
    cluster.world.power_cut(head)


@simulated(lambda: SimCluster(11, APART))
async def test_shared_volume_falls_back_from_a_dead_head(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, shared=True))
    await cluster.attach(head="h1")
    await cluster.do(maintain("h1"))
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h2"),)))
    await cut_power_during_attach(cluster, "h2")
    await cluster.until("it has returned", 200, partial(is_attached_on, cluster, "h1"))


async def move_to_a_dying_head(cluster: SimCluster) -> None:
    """The volume leaves h1. Its only user, h3, cannot take it over."""
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, shared=True))
    await cluster.attach(head="h3")
    await cluster.do(requests.MoveVolume(volume="v", head=NodeId("h1")))
    await cluster.do(maintain("h3"))
    assert await cluster.checker.write("h3", "v", 0)
    await cluster.start_job(requests.MoveVolume(volume="v", head=NodeId("h2")))
    await cut_power_during_attach(cluster, "h2")


@simulated(lambda: SimCluster(11, OWN_MANAGER))
async def test_shared_volume_falls_back_to_a_head_that_is_no_user(cluster: SimCluster) -> None:
    await move_to_a_dying_head(cluster)
    await cluster.until("it has returned", 200, partial(is_attached_on, cluster, "h1"))
    assert await cluster.checker.write("h3", "v", 1)
    await cluster.checker.read_all("h3", "v")


@simulated(lambda: SimCluster(11, OWN_MANAGER))
async def test_hand_over_does_not_fence_the_only_user(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, shared=True))
    await cluster.attach(head="h1")
    cluster.spawn(cluster.start_job(requests.MoveVolume(volume="v", head=NodeId("h2"))))
    async with asyncio.timeout(10):
        while not cluster.state_of("v").attachment.then:  # noqa: ASYNC110 - as short as the attach
            await asyncio.sleep(0.001)
    cluster.world.kill_daemon("h1", down_s=10.0)
    await cluster.until("it has moved", 60, partial(is_attached_on, cluster, "h2"))
    assert "head-fenced" not in await cluster.events()
    assert await cluster.checker.write("h1", "v", 0)


@simulated(lambda: SimCluster(11, OWN_MANAGER))
async def test_volume_does_not_return_to_a_dead_head(cluster: SimCluster) -> None:
    await move_to_a_dying_head(cluster)
    cluster.world.power_cut("h1")
    await asyncio.sleep(20)
    assert head_of(cluster) == "h2"


@simulated(lambda: SimCluster(11, OWN_MANAGER))
async def test_hand_over_survives_the_loss_of_both_heads(cluster: SimCluster) -> None:
    await move_to_a_dying_head(cluster)
    cluster.world.power_cut("h1")
    await asyncio.sleep(POLICY.attach_timeout_s + 10)
    cluster.power_on("h1")
    await cluster.until("it has returned", 30, partial(is_attached_on, cluster, "h1"))
    assert await cluster.checker.write("h3", "v", 1)
    await cluster.checker.read_all("h3", "v")


def head_of(cluster: SimCluster) -> str:
    return cluster.state_of("v").attachment.head


@simulated(lambda: SimCluster(11, APART, policy=replace(POLICY, failover_delay_s=600)))
async def test_wait_for_a_moved_volume_is_bounded(cluster: SimCluster) -> None:
    await lose_standby(cluster)
    job = await cluster.start_job(maintain("h1"))

    async def current():
        return next(j for j in (await cluster.ask(requests.ListJobs())).jobs if j.id == job.id)

    async def has_failed() -> bool:
        return (await current()).state is JobState.FAILED

    await asyncio.sleep(20)
    assert "v to start on h2" in (await current()).message
    await cluster.until("the job ends", 200, has_failed)
    assert "h2 is unreachable" in (await current()).message
    repeated = await cluster.job(await cluster.start_job(maintain("h1")))
    assert (repeated.state, "not attached: v on h2" in repeated.message) == (JobState.FAILED, True)
    forced = await cluster.do(requests.MaintainNode(node="h1", force=True))
    assert "Not yet running on the new head: v" in forced.message


async def is_attached_on(cluster: SimCluster, head: str) -> bool:
    view = await cluster.volume("v")
    return (view.head, view.attachment) == (head, "attached")


@simulated(lambda: SimCluster(12, APART))
async def test_a_volume_in_use_stays_and_is_named(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h2"),)))
    await cluster.attach(head="h1")
    cluster.world.hosts["h1"].mount("v")
    job = await cluster.do(maintain("h1"))
    assert "Still attached there: v (mounted on /srv)" in job.message
    assert await is_attached_on(cluster, "h1")


@simulated(lambda: SimCluster(13, APART))
async def test_the_only_copy_is_not_switched_off_by_mistake(cluster: SimCluster) -> None:
    await cluster.create(copies=1)
    (leg,) = (await cluster.volume("v")).segments[0].legs
    with pytest.raises(ConflictError, match="has the only copy of v"):
        await cluster.ask(maintain(leg.node))
    assert not (await node(cluster, leg.node)).maintenance
    await cluster.do(maintain(leg.node, force=True))
    assert (await node(cluster, leg.node)).maintenance


@simulated(lambda: SimCluster(14, APART))
async def test_maintenance_waits_for_a_running_rebuild(cluster: SimCluster) -> None:
    await attached(cluster)
    first, second = sorted({leg.node for leg in (await cluster.volume("v")).segments[0].legs})
    cluster.world.power_cut(first)
    await cluster.until("degraded", 30, lambda: lacks_copy(cluster))
    job = await cluster.start_job(maintain(second))
    await asyncio.sleep(10)
    (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert shown.state is JobState.RUNNING
    assert "no other complete copy of v" in shown.message
    cluster.power_on(first)
    assert (await cluster.job(job)).state is JobState.DONE
    await cluster.until("whole again", 20, cluster.redundant)


@pytest.mark.parametrize("until_back", [False, True])
@simulated(lambda: SimCluster(22, APART))
async def test_script_stops_if_the_host_never_became_ready(
    cluster: SimCluster, until_back: bool
) -> None:
    """Its time is over, or it was switched off all the same: the job fails."""
    await attached(cluster)
    first, second = sorted({leg.node for leg in (await cluster.volume("v")).segments[0].legs})
    cluster.world.power_cut(first)
    await cluster.until("degraded", 30, lambda: lacks_copy(cluster))
    job = await cluster.start_job(maintain(second, for_s=20.0, until_back=until_back))
    if until_back:
        cluster.world.power_cut(second)
        await asyncio.sleep(8)
        cluster.power_on(second)
    ended = await cluster.job(job)
    assert (ended.state, ended.error_code) == (JobState.FAILED, "Conflict")
    cluster.power_on(first)


@simulated(lambda: SimCluster(23, APART))
async def test_a_volume_that_is_detached_while_it_moves_stays_detached(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h2"),)))
    await cluster.attach(head="h1")
    await cluster.ask(maintain("h1"))
    await cluster.until("it moves", 5, lambda: is_moving(cluster))
    await cluster.detach()
    await asyncio.sleep(20)
    assert cluster.state_of("v").attachment is None


async def is_moving(cluster: SimCluster) -> bool:
    on = cluster.state_of("v").attachment
    return on is not None and on.then == "h2"


async def lacks_copy(cluster: SimCluster) -> bool:
    return (await cluster.volume("v")).health == "degraded"


@simulated(lambda: SimCluster(15, APART))
async def test_a_host_is_emptied_first(cluster: SimCluster) -> None:
    await attached(cluster)
    emptied = (await cluster.volume("v")).segments[0].legs[0].node
    job = await cluster.do(maintain(emptied, empty=True))
    assert job.done_bytes == job.total_bytes > 0
    assert emptied not in {
        leg.node for segment in (await cluster.volume("v")).segments for leg in segment.legs
    }
    assert await cluster.redundant()


@simulated(lambda: SimCluster(16, APART))
async def test_nothing_new_is_placed_on_a_host_in_maintenance(cluster: SimCluster) -> None:
    await cluster.do(maintain("s1"))
    for name in ("v", "w", "x"):
        await cluster.create(name, size_bytes=16 * MIB)
    assert "s1" not in {
        cluster.state().disks[extent.disk].node for extent in cluster.state().extents.values()
    }


@simulated(lambda: SimCluster(17, APART))
async def test_copies_are_rebuilt_when_maintenance_expires(cluster: SimCluster) -> None:
    await attached(cluster)
    lost = (await cluster.volume("v")).segments[0].legs[0].node
    await cluster.do(maintain(lost, for_s=2 * REBUILD_DELAY_S))
    cluster.world.power_cut(lost)
    await asyncio.sleep(1.5 * REBUILD_DELAY_S)
    assert await lacks_copy(cluster)
    await cluster.until("rebuilt elsewhere", 60, cluster.redundant)
    assert "maintenance-ended" in await cluster.events()


@simulated(lambda: SimCluster(18, TOGETHER))
async def test_a_host_that_says_that_it_shuts_down_is_waited_for_until_it_is_back(
    cluster: SimCluster,
) -> None:
    await attached(cluster, head="n1")
    await cluster.ask(maintain("n2", for_s=1800.0, shutting_down=True))
    cluster.world.power_cut("n2")
    await asyncio.sleep(2 * REBUILD_DELAY_S)
    assert "shut down" in (await node(cluster, "n2")).maintenance
    assert "node-unreachable" not in await cluster.events()
    cluster.power_on("n2")
    await cluster.until("it is forgotten", 30, lambda: is_normal(cluster, "n2"))
    await cluster.until("whole again", 60, cluster.redundant)


@simulated(lambda: SimCluster(19, APART))
async def test_managers_own_host_shuts_down_and_returns(cluster: SimCluster) -> None:
    """Nobody sees that it is away: it returns with another boot id."""
    await cluster.ask(maintain("h1", for_s=1800.0, shutting_down=True))
    cluster.world.power_cut("h1")
    await asyncio.sleep(60)
    cluster.power_on("h1")
    await cluster.until("it is forgotten", 30, lambda: is_normal(cluster, "h1"))


def test_a_script_that_reboots_all_hosts_does_not_take_the_next_one_too_early() -> None:
    """`ssh HOST reboot` returns at once, when the host is still there."""

    rebooted: list[str] = []

    async def reboot(cluster: SimCluster, name: str) -> None:
        await asyncio.sleep(5)
        cluster.world.power_cut(name)
        await asyncio.sleep(30)
        cluster.power_on(name)
        rebooted.append(name)

    async def body(cluster: SimCluster) -> None:
        await attached(cluster, copies=3)
        before = await extents(cluster)
        hosts = ["s1", "s2", "s3"]
        for number, name in enumerate(hosts):
            await cluster.do(maintain(name, until_back=True))
            assert rebooted == hosts[:number]
            cluster.spawn(reboot(cluster, name))
        await asyncio.sleep(60)
        await cluster.until("whole again", 60, cluster.redundant)
        assert await extents(cluster) == before
        assert not MOVED & set(await cluster.events())

    simulate(body, lambda: SimCluster(20, APART))


@simulated(lambda: SimCluster(21, APART))
async def test_a_head_that_dies_while_its_volume_moves_is_replaced(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach(head="h2")
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h1"),)))
    await cluster.ask(maintain("h2"))
    cluster.world.power_cut("h2")
    await cluster.until("it has moved", 60, lambda: is_attached_on(cluster, "h1"))


async def is_normal(cluster: SimCluster, name: str) -> bool:
    return not (await node(cluster, name)).maintenance


@simulated(lambda: SimCluster(31, TOGETHER))
async def test_forced_maintenance_postpones_the_rebuild_of_an_unreachable_host(
    cluster: SimCluster,
) -> None:
    await attached(cluster, head="n1")
    before = await extents(cluster)
    legs = (await cluster.volume("v")).segments[0].legs
    lost = next(leg.node for leg in legs if leg.node != "n1")
    cluster.world.power_cut(lost)
    await asyncio.sleep(10)
    job = await cluster.do(maintain(lost, force=True, until_back=True), within_s=60)
    assert "its rebuild is postponed" in job.message
    await asyncio.sleep(2 * REBUILD_DELAY_S)
    cluster.power_on(lost)
    await cluster.until("the maintenance has ended", 30, lambda: is_normal(cluster, lost))
    await cluster.until("whole again", 60, cluster.redundant)
    assert await extents(cluster) == before

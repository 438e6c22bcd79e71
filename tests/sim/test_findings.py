"""What random seasons and storms found, each as a script."""

import asyncio

import pytest

from tests.sim.accidents import Plots
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import media_of
from tests.sim.fixtures.volumes import at_the_end, attached, health, legs_on
from tests.sim.shapes import simulate, simulated
from vastskyd.head.legs.connections import retry_pause_s
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind


@simulated(lambda: SimCluster(51))
async def test_a_volume_that_waits_for_its_leg_is_detached_once_the_leg_is_back(
    cluster: SimCluster,
) -> None:
    """Its user is a write that waits for the leg, and so it stays in use until somebody connects
    the leg again: nobody did, once the job had been given up."""
    await cluster.create(size_bytes=16 * MIB, copies=1)
    await cluster.attach(head="h2")
    (store,) = [name for name in ("s1", "s2", "s3") if await legs_on(cluster, name)]
    cluster.world.power_cut(store)
    await asyncio.sleep(1)
    waiting = cluster.spawn(cluster.checker.write("h2", "v", 1))
    await asyncio.sleep(20)
    detach = await cluster.start_job(requests.DetachVolume(volume="v"))
    cluster.world.partition("h2")
    assert (await cluster.job(detach)).error_code == "Unreachable"
    cluster.world.heal()
    await asyncio.sleep(20)
    assert not waiting.done()
    cluster.power_on(store)
    await cluster.until("it is detached", 60, lambda: not cluster.owner("v"))
    assert waiting.result()
    await cluster.attach()
    await cluster.checker.read_all("h1", "v")
    await cluster.detach()
    await cluster.delete()
    await cluster.nothing_left()


def test_failed_only_copy_returns_errors_and_can_be_detached() -> None:
    """It waited for ever for a disk that would not be used again."""

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=16 * MIB, copies=1)
        await cluster.attach(head="h2")
        assert await cluster.checker.write("h2", "v", 1)
        (store,) = [name for name in ("s1", "s2", "s3") if await legs_on(cluster, name)]
        plots = Plots()
        for _ in range(4):
            plots.next(store, "disks.write_slot", Fault(FaultKind.FAIL))
        cluster.world.plan = plots
        await cluster.start_job(requests.CreateVolume(name="w", size_bytes=16 * MIB, copies=3))
        await cluster.until("the disk failed", 120, lambda: "disk-failed" in said(cluster))
        assert await cluster.checker.write("h2", "v", 1)  # as long as it can
        await cluster.until(
            "that is said", 5, lambda: problem(cluster, "which has failed: back up")
        )
        cluster.world.power_cut(store)
        await asyncio.sleep(10)
        for number in (1, 2):
            assert not await asyncio.wait_for(cluster.checker.write("h2", "v", number), 30)
        await cluster.until("that is said", 5, lambda: problem(cluster, "v is unavailable"))
        await cluster.detach()
        deleting = await cluster.start_job(requests.DeleteVolume(volume="v"))
        cluster.power_on(store)
        await cluster.job(deleting)
        await cluster.insist(requests.DeleteVolume(volume="w"))
        (failed,) = [
            disk for disk in cluster.state().disks.values() if disk.state is DiskState.FAILED
        ]
        await cluster.do(requests.RetireDisk(disk=failed.id))
        await cluster.nothing_left()

    async def problem(cluster: SimCluster, words: str) -> bool:
        return any(words in line for line in (await cluster.status()).problems)

    def said(cluster: SimCluster) -> list[str]:
        return [event.kind for event in cluster.state().events.values()]

    simulate(body, lambda: SimCluster(53))


@simulated(lambda: SimCluster(54))
async def test_volume_without_its_only_disk_is_released_by_a_move(cluster: SimCluster) -> None:
    """Its programs wait for a disk that may come back, and hold the volume; where it moves away
    they get errors."""
    await cluster.create(size_bytes=16 * MIB, copies=1)
    await cluster.attach(head="h2")
    (store,) = [name for name in ("s1", "s2", "s3") if await legs_on(cluster, name)]
    (disk,) = [each for each in cluster.state().disks.values() if each.node == store]
    cluster.world.power_cut(store)
    waiting = cluster.spawn(cluster.checker.write("h2", "v", 1))
    await asyncio.sleep(1)
    cluster.world.hosts[store].pull(disk.serial)
    cluster.power_on(store)
    await asyncio.sleep(60)
    detach = await cluster.start_job(requests.DetachVolume(volume="v"))
    assert (await cluster.job(detach)).error_code == "Busy"
    assert not waiting.done()
    await cluster.ask(requests.FailoverVolume(volume="v", head=NodeId("h1")))
    assert not await asyncio.wait_for(waiting, 60)
    await cluster.insist(requests.DetachVolume(volume="v"))
    await cluster.until("it is detached", 60, lambda: not cluster.owner("v"))
    await cluster.delete()
    await cluster.do(requests.RetireDisk(disk=disk.id))
    await cluster.nothing_left()


@simulated(lambda: SimCluster(55))
async def test_idle_single_copy_volume_is_unhealthy_without_its_host(cluster: SimCluster) -> None:
    """No I/O had failed yet, so the leg whose paths had gone was said to be at work (liveness
    63005)."""
    await cluster.create(size_bytes=16 * MIB, copies=1)
    await cluster.attach(head="h2")
    (store,) = [name for name in ("s1", "s2", "s3") if await legs_on(cluster, name)]
    cluster.world.power_cut(store)
    await cluster.until("it is said", 12, lambda: health(cluster, "stalled"))
    cluster.power_on(store)
    await cluster.until("it is well again", 30, cluster.redundant)


def test_dead_path_is_retried_for_ever_with_a_delay() -> None:
    """After 1075 tries, an hour, the pause was more than a number can hold: there was none."""
    pauses_s = [retry_pause_s(failures) for failures in (1, 2, 3, 1074, 1075, 100_000)]
    assert pauses_s[:3] == [0.2, 0.4, 0.8]
    assert set(pauses_s[3:]) == {3.0}


@pytest.mark.parametrize("skew_s", [-3600.0, 3600.0])
@simulated(lambda: SimCluster(52))
async def test_clock_jump_does_not_affect_job_timeouts(cluster: SimCluster, skew_s: float) -> None:
    """How long an attach may try was reckoned by the wall clock."""
    await cluster.create(size_bytes=16 * MIB)
    legs = [name for name in ("s1", "s2", "s3") if await legs_on(cluster, name)]
    for name in legs:
        cluster.world.power_cut(name)
    await asyncio.sleep(10)
    attach = await cluster.start_job(requests.AttachVolume(volume="v", head=NodeId("h2")))
    await asyncio.sleep(5)
    cluster.world.hosts["h1"].skew_s += skew_s
    await asyncio.sleep(5)
    assert cluster.state().jobs[attach.id].state is JobState.RUNNING
    timeout_s = cluster.policy.attach_timeout_s
    await cluster.until(
        "it ends",
        timeout_s,
        lambda: cluster.state().jobs[attach.id].state is JobState.FAILED,
    )
    assert "legs reachable" in cluster.state().jobs[attach.id].message
    cluster.power_on(*legs)
    await cluster.until("detached", 30, lambda: not cluster.owner("v"))
    await cluster.delete()
    await cluster.nothing_left()


def test_manager_with_a_full_disk_reports_it_and_continues() -> None:
    """It ended, and the head and the storage of its host with it."""

    async def body(cluster: SimCluster) -> None:
        await attached(cluster, copies=3)
        cluster.world.full_stores["h1"] = None
        with pytest.raises(NoSpaceError, match="full"):
            await cluster.ask(requests.CreateVolume(name="w", size_bytes=16 * MIB))
        status = await cluster.status()
        assert status.health == "critical"
        assert "h1 cannot write its records" in status.problems[0]
        assert "free some space" in status.worst_problems[0].hint
        cluster.world.power_cut("s1")
        await asyncio.sleep(30)
        assert "leg-lost" not in await cluster.events()  # nothing could be decided
        before = cluster.checker.acknowledged
        cluster.world.kill_daemon("h1")  # nor can it begin anew
        await asyncio.sleep(30)
        assert cluster.checker.acknowledged > before
        cluster.world.full_stores.clear()
        await cluster.until("it is known", 20, lambda: _recorded(cluster))
        cluster.power_on("s1")
        await cluster.until("redundant", 60, cluster.redundant)
        await at_the_end(cluster)

    async def _recorded(cluster: SimCluster) -> bool:
        return "leg-lost" in await cluster.events()

    simulate(body, lambda: SimCluster(53))


def test_disk_too_slow_for_its_metadata_is_used_again_once_it_recovers() -> None:
    """A call that was late counted as a refusal, and the second made the disk failed for good."""
    names = ("w1", "w2", "w3")

    async def body(cluster: SimCluster) -> None:
        await attached(cluster)
        media = media_of(cluster, "s1")
        media.slow_s = 45.0
        for name in names:
            await cluster.start_job(requests.CreateVolume(name=name, size_bytes=16 * MIB, copies=3))
        await asyncio.sleep(180)
        media.slow_s = 0.0
        await asyncio.sleep(60)
        assert "disk-failed" not in await cluster.events()
        states = {disk.state for disk in cluster.state().disks.values()}
        assert states == {DiskState.ONLINE}
        await cluster.until("redundant", 60, cluster.redundant)
        for name in names:
            await cluster.delete(name)
        await at_the_end(cluster)

    simulate(body, lambda: SimCluster(54))


@pytest.mark.parametrize("killed", [False, True])
@simulated(lambda: SimCluster(55))
async def test_write_of_a_timed_out_call_does_not_persist(
    cluster: SimCluster, killed: bool
) -> None:
    """Nobody wanted it any more, and so nothing was written after it (liveness 72037)."""
    media = media_of(cluster, "s1")
    media.slow_s = 45.0
    create = await cluster.start_job(requests.CreateVolume(name="v", size_bytes=16 * MIB, copies=3))
    await asyncio.sleep(12)
    await cluster.delete()
    assert cluster.state().jobs[create.id].state is JobState.FAILED
    await asyncio.sleep(10)
    if killed:
        cluster.world.kill_daemon("s1")
    await asyncio.sleep(50)
    media.slow_s = 0.0
    await cluster.nothing_left()

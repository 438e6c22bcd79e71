"""Snapshots that cannot be created at once: how they are shown, and that they block nothing."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.pools import TWO_STORES, attach_idle, attach_thin, problems, spacious, stall
from tests.sim.fixtures.snapshots import (
    GRAINS,
    HEAD,
    busy,
    delay_next_step,
    fail_steps,
    make,
    message_of,
    take,
)
from tests.sim.fixtures.volumes import at_the_end
from tests.sim.shapes import simulated
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.record import Record
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.devicemapper.pools import FakeThinPools
from vastskyd.simulator.loop import EPOCH_S


def tight() -> SimCluster:
    """Returns a cluster with space for a volume and its first snapshot, but not for growth."""
    return SimCluster(66, TWO_STORES, disk_bytes=140 * MIB)


def wall_s() -> float:
    return EPOCH_S + asyncio.get_running_loop().time()


async def only_snapshot(cluster: SimCluster) -> views.SnapshotView:
    (snapshot,) = (await cluster.volume("v")).snapshots
    return snapshot


@pytest.mark.parametrize(
    "request_", [take(), requests.CloneVolume(volume="v", name="w")], ids=["snapshot", "clone"]
)
@simulated(spacious)
async def test_volume_is_not_resized_before_an_earlier_snapshot(
    cluster: SimCluster, request_: Record
) -> None:
    """The snapshot has the size at its request, and would truncate a file system that has grown."""
    await attach_thin(cluster, 2, 40 * MIB)
    fail_steps(cluster, 12)
    job = await cluster.start_job(request_)
    step = cluster.state_of("v").pool.last
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=80 * MIB))
    assert all(each.number > step for each in cluster.state_of("v").pool.steps)
    assert (await cluster.job(job)).state is JobState.DONE


@simulated(spacious)
async def test_snapshot_is_pending_until_it_exists(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    delay_next_step(cluster, 20.0)
    job = await cluster.start_job(take())
    assert (await only_snapshot(cluster)).pending
    assert "preparing extents" in await message_of(cluster, job)
    await cluster.until("it has space", 20, lambda: cluster.state_of("v").pool.mapped)
    await asyncio.sleep(10)
    assert (await only_snapshot(cluster)).pending
    assert HEAD in await message_of(cluster, job)
    assert "snapshot-created" not in await cluster.events()
    assert await cluster.checker.write(HEAD, "v", 0)
    written_s = wall_s()
    assert (await cluster.job(job)).state is JobState.DONE
    snapshot = await only_snapshot(cluster)
    assert not snapshot.pending
    assert written_s < snapshot.made_s <= wall_s()
    assert (await cluster.events()).count("snapshot-created") == 1


@simulated(spacious)
async def test_pending_snapshot_is_no_rollback_target(cluster: SimCluster) -> None:
    await cluster.create()
    job = await cluster.start_job(take())
    with pytest.raises(ConflictError, match="does not exist yet"):
        await cluster.ask(requests.RollBackVolume(volume="v", snapshot="monday"))
    await cluster.job(job)
    assert not (await only_snapshot(cluster)).pending


@simulated(tight)
async def test_snapshot_of_a_stalled_volume_is_refused(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    await make(cluster)
    await stall(cluster)
    for request in (take("two"), requests.CloneVolume(volume="v", name="w")):
        with pytest.raises(NoSpaceError, match="is full, and cannot grow"):
            await cluster.ask(request)
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="monday"))
    await cluster.until("writes continue", 30, lambda: not busy(cluster))
    await at_the_end(cluster, HEAD)


@simulated(tight)
async def test_pending_snapshot_fails_when_its_pool_fills(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    await make(cluster)
    delay_next_step(cluster, 20.0)
    job = await cluster.start_job(take("two"))
    await stall(cluster)
    async with asyncio.timeout(30):
        assert (await cluster.job(job)).error_code == NoSpaceError.code
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="monday"))
    await cluster.until("writes continue", 60, lambda: not busy(cluster))
    assert not (await cluster.volume("v")).snapshots
    await at_the_end(cluster, HEAD)


@pytest.mark.parametrize(
    "request_", [take("two"), requests.CloneVolume(volume="v", name="w")], ids=["snapshot", "clone"]
)
@simulated(lambda: spacious(TWO_STORES))
async def test_full_pool_waits_for_the_first_reports_to_a_manager(
    cluster: SimCluster, request_: Record
) -> None:
    """The pool can grow, but the new manager does not know that yet."""
    await attach_idle(cluster)
    await make(cluster)
    delay_next_step(cluster, 20.0)
    job = await cluster.start_job(request_)
    cluster.world.kill_daemon(cluster.manager)
    for host in ("s1", "s2"):
        cluster.world.kill_daemon(host, down_s=15)
    for number in range(GRAINS):
        cluster.spawn(cluster.checker.write(HEAD, "v", number))
    await asyncio.sleep(10)
    assert (await cluster.volume("v")).health == "stalled"
    assert (await cluster.job(job)).state is JobState.DONE


@simulated(tight)
async def test_schedule_reports_once_that_it_cannot_create_a_snapshot(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    await make(cluster)
    await stall(cluster)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=60))
    await asyncio.sleep(130)
    assert "gets no snapshots by its schedule: its pool is full" in await problems(cluster)
    assert (await cluster.events()).count("snapshot-failed") == 1
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="monday"))

    async def is_created() -> bool:
        return (await cluster.events()).count("snapshot-created") == 2

    await cluster.until("the schedule continues", 60, is_created)
    assert "gets no snapshots" not in await problems(cluster)


@simulated(tight)
async def test_deletion_passes_a_clone_that_waits_for_space(cluster: SimCluster) -> None:
    """The snapshot is attached, and has to be detached first."""
    await cluster.join("s3", *TWO_STORES["s1"][0], disks=1, disk_bytes=64 * MIB)
    await attach_idle(cluster)
    await make(cluster)
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot="monday"))
    delay_next_step(cluster, 20.0)
    clone = await cluster.start_job(requests.CloneVolume(volume="v", name="w", copies=1))
    await stall(cluster)
    await cluster.do(requests.DetachSnapshot(volume="v", snapshot="monday"), 60)
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="monday"))
    await cluster.until("writes continue", 30, lambda: not busy(cluster))
    async with asyncio.timeout(120):
        assert (await cluster.job(clone)).state is JobState.DONE


@simulated(spacious)
async def test_snapshot_keeps_its_time_when_the_manager_learns_of_it_late(
    cluster: SimCluster,
) -> None:
    await attach_idle(cluster)
    await make(cluster, "first")
    delay_next_step(cluster, 5.0)
    requested_s = wall_s()
    job = await cluster.start_job(take())
    await asyncio.sleep(2)
    cluster.world.power_cut(cluster.manager)
    await asyncio.sleep(60)
    cluster.power_on(cluster.manager)
    await cluster.job(job)
    made_s = (await cluster.volume("v")).snapshots[1].made_s
    assert requested_s + 5 <= made_s < requested_s + 10


@simulated(spacious)
async def test_attach_of_a_snapshot_waits_for_its_link(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await attach_idle(cluster)
    await make(cluster, "s")
    create, linked = FakeThinPools.ensure_thin, []

    async def with_slow_udev(*arguments, **options):
        device = await create(*arguments, **options)
        await asyncio.sleep(3)
        linked.append(device)
        return device

    monkeypatch.setattr(FakeThinPools, "ensure_thin", with_slow_udev)
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot="s"))
    assert linked


@simulated(spacious)
async def test_status_says_that_the_head_has_not_extended_a_full_pool(cluster: SimCluster) -> None:
    async def is_said() -> bool:
        return "its head has not added it yet" in await problems(cluster)

    await attach_idle(cluster)
    await make(cluster)
    calls = ((HEAD, "pools.ensure_pool", number) for number in range(1, 100))
    cluster.world.plan = ScriptedFaults(dict.fromkeys(calls, Fault(FaultKind.FAIL)))
    for number in range(40):
        cluster.spawn(cluster.checker.write(HEAD, "v", number))
    await cluster.until("status names the cause", 60, is_said)
    assert "delete an older snapshot" in await problems(cluster)
    cluster.world.plan = ScriptedFaults({})
    await cluster.until("writes continue", 90, lambda: not busy(cluster))

"""Clones of thin volumes, which are thin themselves."""

import asyncio
import logging
from functools import partial

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.pools import TWO_STORES, attach_thin, spacious
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.snapshots import HEAD, OTHER, at_the_end, copied, fail_steps, make, write_to
from tests.sim.shapes import converged, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.api.changed_ranges import RangeCollector
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.devicemapper import pools

SIZE = 900 * MIB
WRITTEN = (0, 1, 7, 450, 899)


def small() -> SimCluster:
    """Returns a cluster that has no space for all of the volume."""
    return SimCluster(90, disk_bytes=512 * MIB)


async def write_source(cluster: SimCluster, size_bytes: int = SIZE) -> None:
    await attach_thin(cluster, 2, size_bytes)
    for number in WRITTEN:
        assert await cluster.checker.write(HEAD, "v", number % (size_bytes // MIB))
    cluster.checker.grain("v", 3)  # it has to read as zeros


@simulated(small)
async def test_clone_of_a_thin_volume_is_thin_and_usable_at_once(cluster: SimCluster) -> None:
    await write_source(cluster)
    job = await cluster.checker.snapshots.clone("v", "w", OTHER)
    assert cluster.state().jobs[job.id].state is JobState.RUNNING
    await cluster.checker.read_all(OTHER, "w")
    for number in (7, 8, 600):
        assert await cluster.checker.write(OTHER, "w", number)
        assert await cluster.checker.write(HEAD, "v", number + 1)
    await copied(cluster, job)
    view = await cluster.volume("w")
    assert view.thin
    assert view.space_bytes <= (await cluster.volume("v")).space_bytes < SIZE

    async def is_freed() -> bool:
        return (await cluster.volume("v")).space_used_bytes <= 9 * MIB

    await cluster.until("the source deletes what the clone used", 30, is_freed)
    assert (await cluster.checker.snapshots.make("w", "monday")).state is JobState.DONE
    await at_the_end(cluster, v=HEAD, w=OTHER)


@simulated(small)
async def test_thin_clone_of_a_snapshot_of_a_detached_volume(cluster: SimCluster) -> None:
    await write_source(cluster)
    await make(cluster)
    then = cluster.checker.snapshots.acknowledged("v")
    assert await cluster.checker.write(HEAD, "v", 3)
    await cluster.detach()
    await cluster.do(requests.CloneVolume(volume="v", snapshot="monday", name="w"), 600)
    await cluster.delete()
    await cluster.attach("w", OTHER)
    host = cluster.world.hosts[OTHER]
    assert {number: await host.read("w", number) for number in then} == then


@pytest.mark.parametrize("after_s", long_except([0.0, 0.05, 0.1, 0.3, 1.0, 3.0, 8.0], 3.0))
@simulated(small)
async def test_thin_clone_survives_a_failover_of_its_source(
    cluster: SimCluster, after_s: float
) -> None:
    await write_source(cluster)
    cloning = cluster.spawn(cluster.checker.snapshots.clone("v", "w", OTHER))
    await asyncio.sleep(after_s)
    if cloning.done():
        write_to(cluster, OTHER, "w")
        await asyncio.sleep(1)
    cluster.world.power_cut(HEAD)
    await cluster.insist(requests.FailoverVolume(volume="v", head=OTHER))
    cluster.power_on(HEAD)
    await copied(cluster, await cloning)
    await at_the_end(cluster, v=OTHER, w=OTHER)


@pytest.mark.long
@pytest.mark.parametrize("kind", [FaultKind.POWER_CUT, FaultKind.CRASH])
@pytest.mark.parametrize(
    ("point", "count"),
    [
        ("pools.delete_thin", 1),
        ("pools.take_step.copy", 1),
        ("pools.write_packed_metadata", 1),
        ("pools.take_step", 3),
        ("pools.ensure_thin", 2),
        *(("pools.take_step.number", count) for count in range(1, 5)),
    ],
)
@simulated(small)
async def test_thin_clone_and_deletion_survive_a_fault(
    cluster: SimCluster, point: str, count: int, kind: FaultKind
) -> None:
    await write_source(cluster, 200 * MIB)
    for name in ("deleted", "kept"):
        await make(cluster, name)
    then, head = cluster.checker.snapshots.acknowledged("v"), HEAD
    cluster.world.plan = plan = ScriptedFaults({(HEAD, point, count): Fault(kind)})
    job = await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="deleted"))
    await cluster.until("the fault", 60, lambda: plan.passed.get((HEAD, point), 0) >= count)
    if kind is FaultKind.POWER_CUT:
        head = OTHER
        await cluster.insist(requests.FailoverVolume(volume="v", head=head))
        cluster.power_on(HEAD)
    await cluster.attach("w", OTHER)
    await copied(cluster, job)
    host = cluster.world.hosts[OTHER]
    assert {number: await host.read("w", number) for number in then} == then
    await cluster.checker.snapshots.check_all(head, "v")


@simulated(small)
async def test_thin_clone_survives_the_loss_of_the_database(cluster: SimCluster) -> None:
    await write_source(cluster)
    await cluster.checker.snapshots.clone("v", "w", HEAD)
    assert await cluster.checker.write(HEAD, "w", 8)
    await lose(cluster)
    await recover(cluster)
    await cluster.until("it is copied", 600, lambda: not cluster.state_of("v").pool.clones)
    await at_the_end(cluster, v=HEAD, w=HEAD)


def slow_copies() -> SimCluster:
    policy = replace(POLICY, sync_rate_min_kib_s=64, sync_rate_max_kib_s=64)
    return SimCluster(90, policy=policy, disk_bytes=512 * MIB)


@pytest.mark.default_cases("False")
@pytest.mark.parametrize("is_database_lost", [False, True])
@simulated(slow_copies)
async def test_pool_of_a_clone_grows_before_its_first_segment_is_copied(
    cluster: SimCluster, is_database_lost: bool
) -> None:
    await write_source(cluster, 200 * MIB)
    await cluster.checker.snapshots.clone("v", "w", OTHER)
    before = cluster.state_of("w").segments
    async with asyncio.timeout(30):
        for number in range(10, 50):
            assert await cluster.checker.write(OTHER, "w", number)
    grown = cluster.state_of("w").segments
    assert len(grown) > len(before)
    assert grown[0].legs == before[0].legs
    if is_database_lost:
        await lose(cluster)
        await recover(cluster)
        assert len(cluster.state_of("w").segments) >= len(grown)
    await cluster.until("it is copied", 900, lambda: not cluster.state_of("v").pool.clones)
    await at_the_end(cluster, v=HEAD, w=OTHER)


async def outgrow(cluster: SimCluster) -> Job:
    """Starts a clone, and writes more to its source than it has space for before the snapshot."""
    await write_source(cluster, 200 * MIB)
    fail_steps(cluster, 30)
    job = await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
    for number in range(10, 50):
        assert await cluster.checker.write(HEAD, "v", number)
    return job


@pytest.mark.parametrize("meanwhile", ["nothing", "attaching", "database lost"])
def test_clone_that_its_source_outgrew_is_extended(meanwhile: str, caplog) -> None:
    async def body(cluster: SimCluster) -> None:
        await outgrow(cluster)
        then, pool = cluster.checker.snapshots.acknowledged("v"), cluster.state_of("v").pool
        if meanwhile == "attaching":
            await cluster.start_job(requests.AttachVolume(volume="w", head=OTHER))
        await cluster.until(
            "it is extended", 300, lambda: cluster.state_of("v").pool.clones != pool.clones
        )
        assert await cluster.checker.write(HEAD, "v", 10)
        await cluster.attach("w", OTHER)
        if meanwhile == "database lost":
            await lose(cluster)
            await recover(cluster)
        await cluster.until("it is copied", 600, lambda: not cluster.state_of("v").pool.clones)
        host = cluster.world.hosts[OTHER]
        assert {number: await host.read("w", number) for number in then} == then
        await cluster.detach("w")
        await cluster.delete("w")
        await at_the_end(cluster, v=HEAD)

    caplog.set_level(logging.INFO, "vastskyd.head.batch_runner")
    simulate(body, small)
    overflows = [each for each in caplog.records if "needs more space" in each.message]
    assert {each.levelname for each in overflows} == {"INFO"}


def test_clone_of_a_fragmented_volume_includes_merged_gaps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pools, "RangeCollector", partial(RangeCollector, 2))

    async def body(cluster: SimCluster) -> None:
        await attach_thin(cluster, 2, 200 * MIB)
        for number in (0, 20, 40, 60, 199):
            assert await cluster.checker.write(HEAD, "v", number)
        cluster.checker.grain("v", 30)  # it has to read as zeros
        await copied(cluster, await cluster.checker.snapshots.clone("v", "w", OTHER))
        await at_the_end(cluster, v=HEAD, w=OTHER)

    simulate(body, small)


@simulated(lambda: converged(1, 2))
async def test_clone_is_not_deleted_while_a_storage_host_reconnects(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=24 * MIB, thin=True))
    await cluster.attach(head="n1")
    for number in range(13):
        assert await cluster.checker.write("n1", "v", number)
    job = await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
    cluster.world.kill_daemon(cluster.manager)
    await copied(cluster, job)


@simulated(lambda: spacious(TWO_STORES))
async def test_clone_that_cannot_be_extended_fails_and_blocks_nothing(cluster: SimCluster) -> None:
    job = await outgrow(cluster)
    await cluster.do(requests.MaintainNode(node="s1", force=True))
    async with asyncio.timeout(300):
        ended = await cluster.job(job)
    assert ended.state is JobState.FAILED
    assert "s1 is in maintenance" in ended.message
    assert await cluster.find("w") is None
    await cluster.ask(requests.ResumeNode(node="s1"))
    await make(cluster)
    await at_the_end(cluster, v=HEAD)


@pytest.mark.long
@simulated(lambda: spacious(TWO_STORES))
async def test_deleted_source_is_kept_if_its_clone_fails(cluster: SimCluster) -> None:
    job = await outgrow(cluster)
    name = f"deleted-{cluster.state_of('v').id}"
    then = cluster.checker.snapshots.acknowledged("v")
    await cluster.detach("v")
    await cluster.do(requests.DeleteVolume(volume="v", when_unused=True))
    await cluster.do(requests.MaintainNode(node="s1", force=True))
    async with asyncio.timeout(300):
        ended = await cluster.job(job)
    assert ended.state is JobState.FAILED
    assert not cluster.state_of(name).deleting
    assert "is kept" in ended.message
    await cluster.ask(requests.ResumeNode(node="s1"))
    await cluster.attach(name, HEAD)
    host = cluster.world.hosts[HEAD]
    assert {number: await host.read(name, number) for number in then} == then

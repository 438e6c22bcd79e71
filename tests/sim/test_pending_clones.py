"""Clones whose source has not created their snapshot yet."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.pools import TWO_STORES, attach_idle, spacious, stall
from tests.sim.fixtures.snapshots import HEAD, delay_next_step, fail_steps, make, message_of
from tests.sim.shapes import converged, simulate, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.errors import DeviceError, NoSpaceError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB, MIB

ATTACH_TIMEOUT_S = 120


async def clone_and_attach(cluster: SimCluster, head: str) -> tuple[Job, Job]:
    clone = await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
    return clone, await cluster.start_job(requests.AttachVolume(volume="w", head=NodeId(head)))


def other_head(cluster: SimCluster) -> str:
    return next(each for each in cluster.heads if each != HEAD)


@pytest.mark.parametrize("is_attached", [True, False])
@simulated(lambda: converged(1, 2, disks=1, disk_bytes=1024 * GIB))
async def test_attach_waits_while_a_large_source_gets_its_pool(
    cluster: SimCluster, is_attached: bool
) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=256 * GIB), 3600)
    if is_attached:
        await cluster.attach(head="n1")
    for host in cluster.world.hosts.values():
        host.media[0].zero_bytes_s = 3 * MIB  # for more than 500 MiB of thin metadata
    jobs = await clone_and_attach(cluster, "n2")
    await asyncio.sleep(ATTACH_TIMEOUT_S + 10)
    view = await cluster.volume("w")
    assert view.clone_pending
    assert not view.clone_obstacle
    assert "it waits for its snapshot of volume v" in view.message
    for job in jobs:
        message = await message_of(cluster, job)
        assert message == ("source v: preparing extents on n1, n2; 1.1 GiB remaining to be zeroed")
    attach = await cluster.job(jobs[1])
    assert attach.state is JobState.DONE, attach.message
    assert not (await cluster.volume("w")).clone_pending


@simulated(spacious)
async def test_attach_waits_for_a_slow_snapshot(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    delay_next_step(cluster, ATTACH_TIMEOUT_S + 30)
    jobs = await clone_and_attach(cluster, other_head(cluster))
    await asyncio.sleep(ATTACH_TIMEOUT_S + 10)
    for job in jobs:
        expected = f"source v: waiting for {HEAD} to update the thin pool"
        assert await message_of(cluster, job) == expected
    assert (await cluster.job(jobs[1])).state is JobState.DONE


@simulated(spacious)
async def test_clone_has_no_write_that_follows_the_end_of_pending(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    source, head = cluster.world.hosts[HEAD], other_head(cluster)
    assert await cluster.checker.write(HEAD, "v", 0)
    before = await source.read("v", 0)
    delay_next_step(cluster, 20.0)
    await cluster.start_job(requests.CloneVolume(volume="v", name="w"))

    async def exists() -> bool:
        return not (await cluster.volume("w")).clone_pending

    await cluster.until("the snapshot exists", 60, exists)
    assert await cluster.checker.write(HEAD, "v", 0)
    await cluster.attach("w", head)
    assert await cluster.world.hosts[head].read("w", 0) == before != await source.read("v", 0)


@pytest.mark.parametrize("fault", ["head", "step"])
@simulated(spacious)
async def test_attach_fails_with_the_fault_of_the_source(cluster: SimCluster, fault: str) -> None:
    await attach_idle(cluster)
    fail_steps(cluster, 1000)
    _, job = await clone_and_attach(cluster, other_head(cluster))
    if fault == "head":
        cluster.world.power_cut(HEAD)
    async with asyncio.timeout(2 * ATTACH_TIMEOUT_S):
        job = await cluster.job(job)
    assert job.state is JobState.FAILED
    reason = f"its head {HEAD} is unreachable" if fault == "head" else "pools.take_step"
    assert "its source v is unavailable: " in job.message
    assert reason in job.message
    assert "volume show v" in job.hint
    assert job.error_code == (UnreachableError if fault == "head" else DeviceError).code
    assert reason in (await cluster.volume("w")).clone_obstacle


def test_attach_fails_when_the_pool_of_the_source_fills() -> None:
    async def body(cluster: SimCluster) -> None:
        await attach_idle(cluster)
        await make(cluster)
        delay_next_step(cluster, 20.0)
        clone = await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
        await stall(cluster)
        job = await cluster.start_job(requests.AttachVolume(volume="w", head=NodeId(HEAD)))
        async with asyncio.timeout(2 * ATTACH_TIMEOUT_S):
            job = await cluster.job(job)
        assert job.error_code == NoSpaceError.code
        assert "is full, and cannot grow" in (await cluster.volume("w")).clone_obstacle
        await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="monday"))
        assert (await cluster.job(clone)).state is JobState.DONE

    # The disks hold the volume, its first pool and the clone, but no extension.
    simulate(body, lambda: SimCluster(66, TWO_STORES, disk_bytes=196 * MIB))

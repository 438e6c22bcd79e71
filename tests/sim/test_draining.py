"""A disk that is retired while it is in use: its legs move elsewhere first."""

import asyncio
from functools import partial

import pytest

from tests.sim.cluster import SimCluster, data_grain
from tests.sim.fixtures.disks import SPREAD, Redundancy, is_of_one_size, is_ok, media_of, says
from tests.sim.fixtures.volumes import at_the_end, attached, legs_on
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.api import views as answers
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.errors import CancelledError, ExistsError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.disks import FakeMedia

HEAD = "h1"
DISK = "s1:/dev/disk/by-id/s1-0"
DRAINED_S = 240


def spread() -> SimCluster:
    return SimCluster(62, SPREAD, disk_bytes=256 * MIB)


def state_of(cluster: SimCluster) -> str:
    disks = cluster.state().disks.values()
    return next((disk.state.value for disk in disks if disk.serial == "s1-0"), "")


async def shown(cluster: SimCluster, job: Job) -> Job:
    answer: answers.JobList = await cluster.ask(requests.ShowJob(job=job.id))
    return answer.jobs[0]


async def is_empty(cluster: SimCluster, host: str, *names: str) -> bool:
    views = [await cluster.volume(name) for name in names]
    return not any(leg.node == host for v in views for s in v.segments for leg in s.legs)


async def others(cluster: SimCluster) -> None:
    """A volume that nobody has, and one that nobody ever had."""
    await cluster.create("idle")
    await cluster.attach("idle", "h2")
    for number in range(40):
        await cluster.checker.write("h2", "idle", number)
    await cluster.detach("idle")
    await cluster.create("new", copies=3)


@pytest.mark.parametrize("copies", long_except([2, 3], 2))
@simulated(spread)
async def test_a_disk_in_use_is_emptied_and_then_retired(cluster: SimCluster, copies: int) -> None:
    await attached(cluster, copies, HEAD)
    await others(cluster)
    assert await legs_on(cluster, "s1")
    await asyncio.sleep(8)
    looks = Redundancy(cluster, copies)
    look = cluster.spawn(looks.run())
    job = await cluster.start_job(requests.RetireDisk(disk=DISK))
    assert job.state is JobState.RUNNING
    assert (await cluster.start_job(requests.RetireDisk(disk=DISK))).id == job.id
    assert state_of(cluster) == "draining"
    node, path = DISK.split(":", 1)
    with pytest.raises(ExistsError, match=r"enrolled already, .* and is draining"):
        await cluster.ask(requests.EnrolDisk(node=NodeId(node), path=path))
    assert await is_ok(cluster)
    seen = set[int]()
    while (now := await shown(cluster, job)).state is JobState.RUNNING:
        seen.add(now.done_bytes)
        assert now.total_bytes
        assert now.message
        await asyncio.sleep(0.1)
    assert (now.state, now.message) == (JobState.DONE, f"{DISK} retired")
    assert len(seen) > 2
    look.cancel()
    assert state_of(cluster) == ""
    assert await is_empty(cluster, "s1", "v", "idle", "new")
    assert looks.most == copies + 1
    await cluster.until("no place is left over", 30, lambda: is_of_one_size(cluster))
    events = await cluster.events()
    assert {"disk-draining", "leg-moving", "volume-mended", "disk-retired"} <= set(events)
    assert "leg-lost" not in events
    await cluster.until("all is well", 30, lambda: is_ok(cluster))
    await cluster.attach("idle", "h2")
    await cluster.checker.read_all("h2", "idle")
    await cluster.detach("idle")
    for name in ("idle", "new"):
        await cluster.delete(name)
    cluster.world.hosts["s1"].pull("s1-0")
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(7))
async def test_lack_of_space_is_reported_until_it_is_resolved(cluster: SimCluster) -> None:
    await attached(cluster, 3, HEAD)
    job = await cluster.start_job(requests.RetireDisk(disk=DISK))
    said = "no other storage host is available for the legs of v"
    await cluster.until("it is said", 10, lambda: says(cluster, f"cannot be emptied: {said}"))
    await asyncio.sleep(60)
    now = await shown(cluster, job)
    assert (now.state, now.done_bytes) == (JobState.RUNNING, 0)
    assert said in now.message
    cluster.world.hosts["s1"].insert(FakeMedia("fresh", media_of(cluster, "s1").size_bytes))
    await asyncio.sleep(5)
    await cluster.do(requests.EnrolDisk(node=NodeId("s1"), path="/dev/disk/by-id/fresh"))
    async with asyncio.timeout(DRAINED_S):
        assert (await cluster.job(job)).state is JobState.DONE
    cluster.world.hosts["s1"].pull("s1-0")
    await at_the_end(cluster, HEAD)


@pytest.mark.parametrize("after_s", long_except([0.0, 0.1, 0.3], 0.1))
@simulated(spread)
async def test_cancelled_retirement_keeps_the_disk_in_use(
    cluster: SimCluster, after_s: float
) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.start_job(requests.RetireDisk(disk=DISK))
    await asyncio.sleep(after_s)
    await cluster.ask(requests.CancelJob(job=job.id))
    ended = await cluster.job(job)
    assert (ended.state, ended.error_code) == (JobState.FAILED, CancelledError.code)
    assert state_of(cluster) == DiskState.ONLINE
    await cluster.until("all is well", 60, lambda: is_ok(cluster))
    legs = [len(segment.legs) for segment in cluster.state_of("v").segments]
    await cluster.until("no leg too many", 60, lambda: set(legs) == {2} or _two(cluster))
    await at_the_end(cluster, HEAD)


def _two(cluster: SimCluster) -> bool:
    return all(len(segment.legs) == 2 for segment in cluster.state_of("v").segments)


@pytest.mark.parametrize("back", [True, False])
@simulated(spread)
async def test_disk_is_lost_while_it_is_emptied(cluster: SimCluster, back: bool) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.start_job(requests.RetireDisk(disk=DISK))
    await asyncio.sleep(2)
    media = cluster.world.hosts["s1"].pull("s1-0")
    await asyncio.sleep(5)
    if back:
        cluster.world.hosts["s1"].insert(media)
    async with asyncio.timeout(DRAINED_S):
        assert (await cluster.job(job)).state is JobState.DONE
    assert state_of(cluster) == ""
    if back:
        cluster.world.hosts["s1"].pull("s1-0")
    await at_the_end(cluster, HEAD)


@pytest.mark.parametrize("whom", long_except(["m", "s1", HEAD], HEAD))
@simulated(spread)
async def test_vastskyd_is_killed_while_a_disk_is_emptied(cluster: SimCluster, whom: str) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.start_job(requests.RetireDisk(disk=DISK))
    for _ in range(6):
        await asyncio.sleep(2)
        cluster.world.kill_daemon(whom)
    await cluster.until("it is retired", DRAINED_S, lambda: not state_of(cluster))
    assert (await cluster.job(job)).state is JobState.DONE
    cluster.world.hosts["s1"].pull("s1-0")
    await at_the_end(cluster, HEAD)


@simulated(spread)
async def test_an_only_copy_is_moved(cluster: SimCluster) -> None:
    await cluster.create("w", copies=1, size_bytes=16 * MIB)
    await cluster.attach("w", HEAD)
    assert await cluster.checker.write(HEAD, "w", 3)
    for is_attached in (True, False):
        (segment,) = cluster.state_of("w").segments
        disk = cluster.state().disk_of(segment.legs[0].extent).id
        if not is_attached:
            await cluster.detach("w")
        await cluster.do(requests.RetireDisk(disk=disk))
        assert disk not in cluster.state().disks
    await cluster.attach("w", HEAD)
    assert await cluster.checker.read(HEAD, "w", 3)
    assert cluster.state_of("w").copies == 1


@simulated(spread)
async def test_an_unreadable_only_copy_ends_the_retirement(cluster: SimCluster) -> None:
    await cluster.create("w", copies=1, size_bytes=16 * MIB)
    await cluster.attach("w", HEAD)
    extent = cluster.state().extents[cluster.state_of("w").segments[0].legs[0].extent]
    disk = cluster.state().disks[extent.disk]
    media = next(m for m in cluster.world.hosts[disk.node].media if m.serial == disk.serial)
    media.unreadable[data_grain(extent) + 3] = None
    job = await cluster.start_job(requests.RetireDisk(disk=disk.id))
    await cluster.until("it is copied", 30, lambda: cluster.state_of("w").segments[0].change)
    await cluster.until("the new leg is released", 60, lambda: len(cluster.state().extents) == 1)
    (job,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert (job.state, job.message) == (JobState.FAILED, "the only copy of w cannot be read")
    await asyncio.sleep(1)  # the head passes errors through until it has reloaded the leg
    assert await cluster.checker.write(HEAD, "w", 0)


@simulated(spread)
async def test_an_only_copy_waits_for_space(cluster: SimCluster) -> None:
    await cluster.create("w", copies=1, size_bytes=16 * MIB)
    last = cluster.state().disk_of(cluster.state_of("w").segments[0].legs[0].extent).id
    for disk in set(cluster.state().disks) - {last}:
        await cluster.do(requests.RetireDisk(disk=disk))
    job = await cluster.start_job(requests.RetireDisk(disk=last))
    await asyncio.sleep(30)
    (job,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert "for the legs of w, which continue to use it" in job.message
    await cluster.ask(requests.CancelJob(job=job.id))


@simulated(spread)
async def test_nothing_is_placed_on_a_draining_disk(cluster: SimCluster) -> None:
    await attached(cluster, 3, HEAD)
    job = await cluster.start_job(requests.RetireDisk(disk=DISK))
    await cluster.create("w", copies=3, size_bytes=16 * MIB)
    assert await is_empty(cluster, "s1", "w")
    assert (await shown(cluster, job)).state is JobState.RUNNING
    await cluster.until("retired", DRAINED_S, partial(_is_done, cluster, job))
    await cluster.delete("w")
    cluster.world.hosts["s1"].pull("s1-0")
    await at_the_end(cluster, HEAD)


async def _is_done(cluster: SimCluster, job: Job) -> bool:
    return (await shown(cluster, job)).state is JobState.DONE

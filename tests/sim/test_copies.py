"""Volumes that get more or fewer copies, while programs use them or nobody does."""

import asyncio

import pytest

from tests.sim.cluster import APART, TOGETHER, Shape, SimCluster
from tests.sim.fixtures.legs import made_of, released
from tests.sim.fixtures.volumes import at_the_end, attached
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.disks import ExtentState
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import InvalidError, NoSpaceError
from vastskyd.model.ids import JobId
from vastskyd.model.units import MIB

LAYOUTS = (Layout.RAID1, Layout.MIRROR)
STEPS = [(2, 3), (3, 2), (2, 1), (1, 2), (3, 1), (1, 3)]


async def with_copies(cluster: SimCluster, copies: int) -> None:
    """A volume in use, of a layout that keeps copies even if it has one."""
    await attached(cluster, max(2, copies))
    if copies == 1:
        await cluster.do(requests.SetCopies(volume="v", copies=1))


def legs(cluster: SimCluster) -> set[int]:
    return {len(segment.legs) for segment in cluster.state_of("v").segments}


@pytest.mark.parametrize("layout", long_except(LAYOUTS, Layout.RAID1))
@pytest.mark.parametrize("shape", long_except([APART, TOGETHER], APART), ids=["apart", "together"])
@pytest.mark.parametrize(("before", "after"), long_except(STEPS, (2, 3), (2, 1)))
def test_copies_change_online(before: int, after: int, shape: Shape, layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        head = cluster.heads[0]
        await attached(cluster, max(2, before), head)
        if before == 1:
            await cluster.do(requests.SetCopies(volume="v", copies=1))
        acknowledged = cluster.checker.acknowledged
        await cluster.do(requests.SetCopies(volume="v", copies=after))
        assert (await cluster.volume("v")).copies == after
        assert legs(cluster) == {after}
        assert await cluster.redundant()
        await cluster.until("its space is free", 60, lambda: released(cluster))
        await cluster.until(
            "writes go on", 5, lambda: cluster.checker.acknowledged > acknowledged + 1
        )
        assert "leg-lost" not in await cluster.events()
        await at_the_end(cluster, head)

    simulate(body, lambda: made_of(layout, 21, shape))


@pytest.mark.parametrize("layout", long_except(LAYOUTS, Layout.MIRROR))
@pytest.mark.parametrize(("before", "after"), long_except(STEPS, (3, 2), (1, 2)))
def test_copies_of_a_detached_volume_change(before: int, after: int, layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        await with_copies(cluster, before)
        for task in cluster.checker.tasks:
            task.cancel()
        await asyncio.sleep(1)
        await cluster.detach()
        await cluster.do(requests.SetCopies(volume="v", copies=after))
        assert legs(cluster) == {after}
        await cluster.until("no head has it", 30, lambda: not cluster.mended_on("v"))
        await cluster.until("its space is free", 60, lambda: released(cluster))
        for head in cluster.heads:
            await cluster.attach(head=head)
            await cluster.checker.read_all(head, "v")
            await cluster.detach()
        await cluster.delete()
        await cluster.nothing_left()

    simulate(body, lambda: made_of(layout, 22))


@pytest.mark.parametrize("layout", LAYOUTS)
def test_copies_of_an_unwritten_volume_change_at_once(layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create(copies=2)
        for copies in (3, 1, 2):
            await cluster.do(requests.SetCopies(volume="v", copies=copies), within_s=5)
            assert legs(cluster) == {copies}
        await cluster.attach()
        await at_the_end(cluster)

    simulate(body, lambda: made_of(layout, 23))


@pytest.mark.parametrize("lost", [0, 1])
@pytest.mark.parametrize("since_s", [0, 20])
@simulated(lambda: made_of(Layout.RAID1, 23))
async def test_unwritten_volume_keeps_its_reachable_copy(
    cluster: SimCluster, lost: int, since_s: int
) -> None:
    await cluster.create(size_bytes=16 * MIB, copies=2)
    (segment,) = (await cluster.volume("v")).segments
    cluster.world.power_cut(segment.legs[lost].node)
    await asyncio.sleep(since_s)
    await cluster.do(requests.SetCopies(volume="v", copies=1))
    (after,) = (await cluster.volume("v")).segments
    assert [leg.node for leg in after.legs] == [segment.legs[1 - lost].node]


@simulated(lambda: SimCluster(24))
async def test_later_change_supersedes_the_running_one(cluster: SimCluster) -> None:
    await attached(cluster)
    first = await cluster.start_job(requests.SetCopies(volume="v", copies=3))
    again = await cluster.start_job(requests.SetCopies(volume="v", copies=3))
    assert again.id == first.id
    assert first.total_bytes > 0
    await cluster.do(requests.SetCopies(volume="v", copies=2))
    ended = await cluster.job(first)
    assert ended.state is JobState.FAILED
    assert ended.message == ("volume v: superseded by a later request for 2 copies of layout raid1")
    assert legs(cluster) == {2}
    there = await cluster.do(requests.SetCopies(volume="v", copies=2))
    assert there.message == "volume v has 2 copies of layout raid1 already"
    await at_the_end(cluster)


@simulated(lambda: SimCluster(25))
async def test_invalid_changes_are_refused_with_a_hint(cluster: SimCluster) -> None:
    await cluster.create(copies=2)
    with pytest.raises(NoSpaceError, match="2 other storage hosts are needed") as refused:
        await cluster.ask(requests.SetCopies(volume="v", copies=4))
    assert "enrol a disk on another host" in refused.value.hint
    assert legs(cluster) == {2}
    assert (await cluster.volume("v")).copies == 2
    with pytest.raises(InvalidError, match="cannot have 6 copies"):
        await cluster.ask(requests.SetCopies(volume="v", copies=6))


@simulated(lambda: SimCluster(26, disk_bytes=256 * MIB))
async def test_change_reports_that_it_waits_for_space(cluster: SimCluster) -> None:
    """There is enough for the first segment, but not for the second."""
    await cluster.create(size_bytes=8 * MIB)
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=32 * MIB))
    await cluster.attach()
    others = []
    while await has_room(cluster, f"other{len(others)}"):
        others.append(f"other{len(others)}")
    await cluster.delete(others.pop())
    await cluster.until("its space is free", 30, lambda: all_ready(cluster))
    job = await cluster.start_job(requests.SetLayout(volume="v", layout=Layout.MIRROR))
    note = "of contiguous free space on each of 2 hosts; delete volumes or enrol disks"

    async def waits() -> bool:
        shown: views.JobList = await cluster.ask(requests.ShowJob(job=JobId(job.id)))
        return note in shown.jobs[0].message

    await cluster.until("the job says so", 60, waits)
    assert note in (await cluster.volume("v")).message
    for name in others:
        await cluster.delete(name)
    assert (await cluster.job(job)).state is JobState.DONE


def all_ready(cluster: SimCluster) -> bool:
    return all(e.state is ExtentState.READY for e in cluster.state().extents.values())


async def has_room(cluster: SimCluster, name: str) -> bool:
    """Makes a small volume, if there is room for it."""
    try:
        await cluster.create(name, size_bytes=8 * MIB)
    except NoSpaceError:
        return False
    return True


@pytest.mark.parametrize("layout", LAYOUTS)
def test_least_valuable_leg_is_removed(layout: Layout) -> None:
    """One on a disk that fails, and one whose host is gone."""

    async def body(cluster: SimCluster) -> None:
        await attached(cluster, 3)
        await cluster.ask(requests.FailDisk(disk="s1:/dev/disk/by-id/s1-0"))
        await cluster.do(requests.SetCopies(volume="v", copies=2))
        assert await on(cluster) == {"s2", "s3"}
        cluster.world.power_cut("s2")
        await cluster.do(requests.SetCopies(volume="v", copies=1))
        assert await on(cluster) == {"s3"}
        await cluster.ask(requests.FailDisk(disk="s1:/dev/disk/by-id/s1-0", undo=True))
        cluster.power_on("s2")
        await at_the_end(cluster)

    async def on(cluster: SimCluster) -> set[str]:
        view = await cluster.volume("v")
        return {leg.node for segment in view.segments for leg in segment.legs}

    simulate(body, lambda: made_of(layout, 26))


@pytest.mark.parametrize(
    "change",
    [
        requests.SetCopies(volume="v", copies=1),
        requests.SetLayout(volume="v", layout=Layout.MIRROR),
    ],
)
@simulated(lambda: SimCluster(27))
async def test_a_scrub_ends_when_there_is_nothing_to_compare_any_more(
    cluster: SimCluster, change: requests.ChangeRequest
) -> None:
    await attached(cluster)
    scrub = await cluster.start_job(requests.ScrubVolume(volume="v"))
    await cluster.do(change)
    async with asyncio.timeout(10):
        ended = await cluster.job(scrub)
    assert ended.state is JobState.FAILED
    assert "cannot be compared any more" in ended.message
    await at_the_end(cluster)

"""Volumes that grow, while programs use them or nobody does, and while hosts fail; and volumes that
get another name."""

import asyncio

import pytest

from tests.sim.accidents import Plots
from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.volumes import at_the_end, attached
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout, Segment
from vastskyd.model.errors import ConflictError, DeviceError, ExistsError, NoSpaceError
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind, NoFaults

HEAD, OTHER = "h2", "h1"
BEFORE, AFTER = 40 * MIB, 72 * MIB
GROW = requests.GrowVolume(volume="v", size_bytes=AFTER)
NEW = AFTER // MIB - 1
"""The last place in the volume."""


def made_of(layout: Layout) -> SimCluster:
    cluster = SimCluster(31, APART)
    cluster.layout = layout
    return cluster


def seen_bytes(cluster: SimCluster, head: str) -> int:
    """The size of the volume's device, as programs see it."""
    (device,) = [
        block
        for block in cluster.world.hosts[head].kernel.blocks.values()
        if getattr(block, "dm_name", "") == "vastsky-volume-v"
    ]
    return int(device.size_bytes)


@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.MIRROR, Layout.LINEAR])
def test_a_volume_in_use_grows(layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster, 1 if layout is Layout.LINEAR else 2, HEAD)
        acknowledged = cluster.checker.acknowledged
        assert not await cluster.checker.write(HEAD, "v", NEW)
        await cluster.do(GROW)
        assert (await cluster.volume("v")).size_bytes == AFTER
        assert seen_bytes(cluster, HEAD) == AFTER
        assert await cluster.checker.write(HEAD, "v", NEW)
        assert cluster.checker.acknowledged > acknowledged + 1
        await cluster.do(requests.GrowVolume(volume="v", size_bytes=AFTER + 16 * MIB))
        await at_the_end(cluster, HEAD)

    simulate(body, lambda: made_of(layout))


@simulated(lambda: SimCluster(32))
async def test_a_detached_volume_grows_at_once(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.do(GROW)
    await cluster.attach(head=OTHER)
    assert seen_bytes(cluster, OTHER) == AFTER
    assert await cluster.checker.write(OTHER, "v", NEW)
    await at_the_end(cluster, OTHER)


@simulated(lambda: SimCluster(33))
async def test_refused_growth_changes_nothing(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    extents = set(cluster.state().extents)
    for size_bytes, error, words in (
        (BEFORE - MIB, ConflictError, "cannot shrink"),
        (BEFORE // 2, ConflictError, "cannot shrink"),
        (1 << 50, NoSpaceError, "too large for a volume"),
    ):
        with pytest.raises(error, match=words):
            await cluster.ask(requests.GrowVolume(volume="v", size_bytes=size_bytes))
    assert set(cluster.state().extents) == extents
    assert (await cluster.volume("v")).size_bytes == BEFORE
    await at_the_end(cluster, HEAD)


def new_hosts(cluster: SimCluster) -> list[str]:
    """The storage hosts of the segments that are being prepared."""
    state = cluster.state()
    disks = [state.disk_of(leg.extent) for s in state_growing(cluster) for leg in s.legs]
    return sorted({disk.node for disk in disks if disk is not None})


def state_growing(cluster: SimCluster) -> tuple[object, ...]:
    return cluster.state_of("v").growing


@simulated(lambda: SimCluster(34))
async def test_a_volume_that_grows_can_fail_over(cluster: SimCluster) -> None:
    """Nothing depends on the new segments before they are ready."""
    await attached(cluster, 2, HEAD)
    job = await cluster.start_job(GROW)
    slow = new_hosts(cluster)[0]
    cluster.world.power_cut(slow)
    cluster.world.power_cut(HEAD)
    await cluster.insist(requests.FailoverVolume(volume="v", head=OTHER))
    await cluster.until("it fails over", 60, lambda: cluster.attached_on("v") == OTHER)
    assert cluster.state_of("v").growing
    cluster.power_on(slow, HEAD)
    assert (await cluster.job(job)).state is JobState.DONE
    assert await cluster.checker.write(OTHER, "v", NEW)
    await at_the_end(cluster, OTHER)


@simulated(lambda: SimCluster(35))
async def test_disk_failure_aborts_the_growth(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    plots = Plots()
    for _ in range(4):
        plots.next("s1", "disks.write_slot", Fault(FaultKind.FAIL))
    cluster.world.plan = plots
    ended = await cluster.job(await cluster.start_job(GROW))
    assert (ended.state, ended.error_code) == (JobState.FAILED, DeviceError.code)
    assert (await cluster.volume("v")).size_bytes == BEFORE
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=BEFORE + 16 * MIB))
    (failed,) = [disk for disk in cluster.state().disks.values() if disk.state is DiskState.FAILED]
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    await cluster.do(requests.RetireDisk(disk=failed.id))
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(36))
async def test_growth_can_be_cancelled(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.start_job(GROW)
    with pytest.raises(ConflictError, match="growing already"):
        await cluster.ask(requests.GrowVolume(volume="v", size_bytes=AFTER + MIB))
    await cluster.ask(requests.CancelJob(job=job.id))
    assert (await cluster.job(job)).state is JobState.FAILED
    assert (await cluster.volume("v")).size_bytes == BEFORE
    await at_the_end(cluster, HEAD)


@pytest.mark.parametrize("after_s", long_except([0.0, 0.2, 0.5, 1.0, 2.0, 4.0], 0.5))
@simulated(lambda: SimCluster(37))
async def test_the_records_may_be_lost_at_any_moment(cluster: SimCluster, after_s: float) -> None:
    """Afterwards the volume has its old size or its new one, and all that was acknowledged."""
    await attached(cluster, 2, HEAD)
    await cluster.start_job(GROW)
    await asyncio.sleep(after_s)
    if not await cluster.checker.write(HEAD, "v", NEW):
        del cluster.checker.grains["v"][NEW]  # it was beyond the end
    await lose(cluster)
    await recover(cluster)
    await cluster.until("it is whole", 60, cluster.redundant)
    assert (await cluster.volume("v")).size_bytes in (BEFORE, AFTER)
    await at_the_end(cluster, HEAD)


def wide_cluster() -> SimCluster:
    return SimCluster(31, APART | {f"s{n}": APART["s1"] for n in range(4, 11)})


@pytest.mark.default_cases("1-running", "2-none")
@pytest.mark.parametrize("head", ["running", "restarted", "none"])
@pytest.mark.parametrize("recorded_legs", [1, 2])
@simulated(wide_cluster)
async def test_records_are_lost_when_only_the_last_new_segment_is_on_disks(
    cluster: SimCluster, recorded_legs: int, head: str
) -> None:
    def hosts_of(segment: Segment) -> list[str]:
        return [cluster.state().disk_of(leg.extent).node for leg in segment.legs]

    class OthersCrash:
        def at(self, host: str, point: str, now_s: float) -> Fault | None:
            if point != "disks.write_slot" or not (new := cluster.state_of("v").growing):
                return None
            return None if host in hosts_of(new[-1])[:recorded_legs] else Fault(FaultKind.CRASH)

    await attached(cluster, 2, HEAD)
    if head == "none":
        await cluster.detach()
    cluster.world.plan = OthersCrash()
    await cluster.start_job(GROW)
    first, last = map(hosts_of, cluster.state_of("v").growing)
    assert set(first).isdisjoint(last)
    await asyncio.sleep(0.5)
    cluster.world.plan = NoFaults()
    await lose(cluster)
    if head == "restarted":
        cluster.world.power_cut(HEAD)
        cluster.power_on(HEAD)
    assert not (await recover(cluster)).missing
    assert (await cluster.volume("v")).size_bytes == BEFORE
    await cluster.attach(head=HEAD)
    await cluster.do(GROW)
    await at_the_end(cluster, HEAD)


def first_hosts(cluster: SimCluster) -> set[str]:
    state = cluster.state()
    return {state.disk_of(leg.extent).node for leg in state.volume("v").segments[0].legs}


@simulated(wide_cluster)
async def test_new_segment_is_not_written_before_the_first_counts_it(cluster: SimCluster) -> None:
    class FirstDisksAreLate:
        def at(self, host: str, point: str, now_s: float) -> Fault | None:
            is_late = point == "disks.write_slot" and host in hosts
            return Fault(FaultKind.CRASH) if is_late else None

    await cluster.create(size_bytes=8 * MIB)
    await cluster.attach(head=HEAD)
    hosts, cluster.world.plan = first_hosts(cluster), FirstDisksAreLate()
    job = await cluster.start_job(requests.GrowVolume(volume="v", size_bytes=16 * MIB))
    await cluster.until("it has grown", 10, lambda: len(cluster.state_of("v").segments) == 2)
    await asyncio.sleep(5)
    assert seen_bytes(cluster, HEAD) == 8 * MIB
    cluster.world.plan = NoFaults()
    assert (await cluster.job(job)).state is JobState.DONE
    assert seen_bytes(cluster, HEAD) == 16 * MIB


@simulated(wide_cluster)
async def test_finished_growth_on_missing_hosts_is_not_omitted(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await cluster.do(GROW)
    await cluster.detach()
    state = cluster.state()
    hosts = {state.disk_of(leg.extent).node for leg in state.volume("v").segments[-1].legs}
    await lose(cluster)
    for host in hosts:
        cluster.world.power_cut(host)
    assert "no leg of segment" in " ".join((await recover(cluster, without=tuple(hosts))).missing)
    assert (await cluster.volume("v")).size_bytes == AFTER


@simulated(lambda: SimCluster(39, disk_bytes=256 * MIB))
async def test_layout_cannot_change_during_growth(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.start_job(GROW)
    to_mirror = requests.SetLayout(volume="v", layout=Layout.MIRROR)
    with pytest.raises(ConflictError, match="is growing, with segments of layout raid1"):
        await cluster.ask(to_mirror)
    more = await cluster.start_job(requests.SetCopies(volume="v", copies=3))
    for each in (job, more):
        assert (await cluster.job(each)).state is JobState.DONE
    assert {len(segment.legs) for segment in cluster.state_of("v").segments} == {3}
    assert await cluster.checker.write(HEAD, "v", NEW)
    await at_the_end(cluster, HEAD)


def named(cluster: SimCluster, head: str) -> set[str]:
    blocks = cluster.world.hosts[head].kernel.blocks.values()
    names = (getattr(block, "dm_name", "") for block in blocks)
    return {name for name in names if name.startswith("vastsky-volume-")}


@simulated(lambda: SimCluster(38))
async def test_volume_is_renamed_online_and_back(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await cluster.create("other", 16 * MIB)
    with pytest.raises(ExistsError, match="there is a volume other already"):
        await cluster.ask(requests.RenameVolume(volume="v", name="other"))
    for old, new in (("v", "w"), ("w", "v")):
        await cluster.ask(requests.RenameVolume(volume=old, name=new))
        await cluster.until(
            "its device has the name",
            10,
            lambda name=new: named(cluster, HEAD) == {f"vastsky-volume-{name}"},
        )
    acknowledged = cluster.checker.acknowledged
    await cluster.until("writes go on", 10, lambda: cluster.checker.acknowledged > acknowledged + 1)
    await cluster.delete("other")
    await at_the_end(cluster, HEAD)

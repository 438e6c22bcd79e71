"""Thin pools that need space while hosts are unreachable or in maintenance, or disks are full."""

import asyncio

import msgspec
import pytest

from tests.sim.cluster import APART, POLICY, REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.pools import (
    TWO_STORES,
    attach_idle,
    attach_thin,
    overwrite,
    problems,
    spacious,
    stall,
)
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.snapshots import GRAINS, HEAD, busy, make, take
from tests.sim.fixtures.volumes import at_the_end
from tests.sim.shapes import converged, simulate, simulated
from tests.tiers import long_except
from vastskyd.manager.state.first_reports import FIRST_CONTACT_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import NoSpaceError, UnreachableError
from vastskyd.model.units import GIB, MIB, TIB
from vastskyd.simulator.faults import Fault, FaultKind


async def maintain(cluster: SimCluster, node: str = "s1") -> None:
    await cluster.do(requests.MaintainNode(node=node, force=True))


def hosts_of(cluster: SimCluster) -> set[str]:
    state, volume = cluster.state(), cluster.state_of("v")
    disks = (state.disk_of(leg.extent) for each in volume.all_segments() for leg in each.legs)
    return {disk.node for disk in disks if disk is not None}


@pytest.mark.default_cases("2-raid1")
@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.MIRROR])
@pytest.mark.parametrize("copies", long_except([2, 3], 2))
def test_pool_grows_degraded_while_a_host_is_down(copies: int, layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        await attach_idle(cluster, copies)
        await make(cluster)
        cluster.world.power_cut("s1")
        await overwrite(cluster)
        assert len(cluster.state_of("v").segments[-1].legs) == copies - 1
        assert (await cluster.volume("v")).health == "degraded"
        assert "enrol" not in await problems(cluster)
        cluster.power_on("s1")
        await cluster.until("the missing copy is added", 120, cluster.redundant)
        assert {len(each.legs) for each in cluster.state_of("v").segments} == {copies}
        await cluster.checker.snapshots.check_all(HEAD, "v")
        await at_the_end(cluster, HEAD)

    simulate(body, lambda: spacious(TWO_STORES if copies == 2 else APART, layout))


@simulated(spacious)
async def test_thin_volume_grows_degraded_during_maintenance(cluster: SimCluster) -> None:
    await attach_thin(cluster, 3)
    await maintain(cluster)
    await overwrite(cluster)
    view = await cluster.volume("v")
    assert view.health == "degraded"
    assert "s1 is in maintenance" in view.message
    await cluster.ask(requests.ResumeNode(node="s1"))
    await at_the_end(cluster, HEAD)


@pytest.mark.default_cases("maintenance")
@pytest.mark.parametrize("is_down", [True, False], ids=["down", "maintenance"])
@simulated(lambda: spacious(TWO_STORES))
async def test_first_snapshot_succeeds_without_one_host(cluster: SimCluster, is_down: bool) -> None:
    await attach_idle(cluster)
    if is_down:
        cluster.world.power_cut("s1")
    else:
        await maintain(cluster)
    async with asyncio.timeout(30):
        await make(cluster)
    await overwrite(cluster)
    if is_down:
        cluster.power_on("s1")
    await cluster.ask(requests.ResumeNode(node="s1"))
    await cluster.checker.snapshots.check_all(HEAD, "v")
    await at_the_end(cluster, HEAD)


@simulated(spacious)
async def test_first_snapshot_does_not_wait_for_an_uninvolved_host(cluster: SimCluster) -> None:
    await attach_idle(cluster, size_bytes=16 * MIB)
    (spare,) = {"s1", "s2", "s3"} - hosts_of(cluster)
    cluster.world.power_cut(spare)
    job = await cluster.start_job(take())
    assert spare in hosts_of(cluster)
    async with asyncio.timeout(20):
        assert (await cluster.job(job)).state is JobState.DONE
    assert spare not in hosts_of(cluster)
    assert {len(each.legs) for each in cluster.state_of("v").segments} == {2}
    cluster.power_on(spare)
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(62, TWO_STORES, disk_bytes=64 * MIB))
async def test_first_snapshot_fails_rather_than_degrade_a_redundant_volume(
    cluster: SimCluster,
) -> None:
    """Only the unreachable host, which has no copy of the volume, has space for a second copy."""
    await attach_idle(cluster)
    await cluster.join("s3", *APART["s1"][0], disks=1, disk_bytes=256 * MIB)
    await cluster.join("s4", *APART["s1"][0], disks=1, disk_bytes=256 * MIB)
    cluster.world.power_cut("s3")
    ended = await cluster.job(await cluster.start_job(take()))
    assert ended.error_code == UnreachableError.code
    assert "s3 is unreachable" in ended.message
    assert not (await cluster.volume("v")).snapshots
    with pytest.raises(NoSpaceError, match="s3 is unreachable"):
        await cluster.ask(take())
    assert await cluster.redundant()


@simulated(lambda: SimCluster(63, TWO_STORES, disk_bytes=96 * MIB))
async def test_full_disks_do_not_reduce_redundancy(cluster: SimCluster) -> None:
    await cluster.join("s3", *APART["s1"][0], disks=1, disk_bytes=512 * MIB)
    await attach_thin(cluster, 3)
    message = await stall(cluster, 80)
    assert "disks have no free space" in message
    assert "snapshots" not in message
    assert {len(each.legs) for each in cluster.state_of("v").segments} == {3}


@pytest.mark.parametrize("copies", [1, 2])
@simulated(lambda: converged(62, hosts=1))
async def test_pool_grows_on_its_only_host_during_maintenance(
    cluster: SimCluster, copies: int
) -> None:
    """Otherwise a file system could not be unmounted before the host is switched off."""
    request = requests.CreateVolume(name="v", size_bytes=200 * MIB, copies=copies, thin=True)
    await cluster.do(request)
    await cluster.attach(head="n1")
    await maintain(cluster, "n1")
    for number in range(GRAINS):
        write = cluster.spawn(cluster.checker.write("n1", "v", number))
        await cluster.until("the write completes", 60, write.done)
        assert write.result()
    assert {len(each.legs) for each in cluster.state_of("v").segments} == {copies}


@simulated(lambda: spacious(TWO_STORES))
async def test_stall_during_maintenance_names_the_host(cluster: SimCluster) -> None:
    await attach_thin(cluster, 2)
    for node in ("s1", "s2"):
        await maintain(cluster, node)
    assert "s1 and s2 are in maintenance" in await stall(cluster)
    assert "enrol" not in await problems(cluster)
    await cluster.ask(requests.ResumeNode(node="s1"))
    await cluster.until("writes continue", 30, lambda: not busy(cluster))


@simulated(spacious)
async def test_refusals_during_maintenance_name_the_host(cluster: SimCluster) -> None:
    await attach_idle(cluster, 3)
    await maintain(cluster)
    await maintain(cluster, "s2")
    for request in (
        requests.GrowVolume(volume="v", size_bytes=48 * MIB),
        requests.CloneVolume(volume="v", name="w"),
        requests.CreateVolume(name="w", size_bytes=16 * MIB, copies=3),
        requests.CreateVolume(name="w", size_bytes=GIB, copies=3, thin=True),
    ):
        with pytest.raises(NoSpaceError, match="s1 and s2 are in maintenance") as refused:
            await cluster.ask(request)
        assert "node resume s1" in refused.value.hint
        assert "enrol" not in refused.value.hint


@simulated(lambda: SimCluster(64, TWO_STORES, restart_s=3.0, disk_bytes=512 * MIB))
async def test_daemon_restart_does_not_degrade_new_segments(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    await make(cluster)
    cluster.world.kill_daemon("s1")
    await overwrite(cluster)
    assert "leg-added" not in await cluster.events()
    assert {len(each.legs) for each in cluster.state_of("v").segments} == {2}


@simulated(lambda: SimCluster(64, TWO_STORES, restart_s=3.0, disk_bytes=250 * MIB))
async def test_restart_of_a_full_host_does_not_degrade_a_full_pool(cluster: SimCluster) -> None:
    await attach_thin(cluster, 2)
    explain = requests.ExplainPlacement(size_bytes=16 * MIB, copies=2)
    await cluster.create("filler", (await cluster.ask(explain)).largest_bytes)
    await cluster.join("s4", *APART["s1"][0], disks=1, disk_bytes=2 * GIB)
    await stall(cluster, 200)
    disks = (await cluster.ask(requests.ListDisks())).disks
    assert [disk.free_bytes for disk in disks if disk.node == "s1"] == [0]
    cluster.world.kill_daemon("s1")
    await asyncio.sleep(20)
    assert {len(each.legs) for each in cluster.state_of("v").segments} == {2}


@simulated(spacious)
async def test_full_pool_does_not_await_a_dead_host_after_a_managers_start(
    cluster: SimCluster,
) -> None:
    await attach_thin(cluster, 3)
    cluster.world.power_cut("s1")
    cluster.world.kill_daemon("h1", down_s=1)
    async with asyncio.timeout(FIRST_CONTACT_S - 5):
        assert all(await asyncio.gather(*(cluster.checker.write(HEAD, "v", n) for n in range(60))))
    assert len(cluster.state_of("v").segments[-1].legs) == 2


@simulated(spacious)
async def test_volume_growth_moves_off_a_host_that_stays_down(cluster: SimCluster) -> None:
    await attach_idle(cluster, size_bytes=16 * MIB)
    (spare,) = {"s1", "s2", "s3"} - hosts_of(cluster)
    cluster.world.power_cut(spare)
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=32 * MIB), 2 * REBUILD_DELAY_S)
    assert spare not in hosts_of(cluster)


def test_large_thin_volume_fits_a_small_cluster() -> None:
    async def body(cluster: SimCluster) -> None:
        await attach_thin(cluster, 2, 10 * TIB)
        assert await cluster.checker.write(HEAD, "v", 10 * TIB // MIB - 1)
        await cluster.checker.read_all(HEAD, "v")
        for request in (
            requests.CreateVolume(name="w", size_bytes=129 * TIB, thin=True),
            requests.GrowVolume(volume="v", size_bytes=129 * TIB),
        ):
            with pytest.raises(NoSpaceError, match="too large for a thin volume"):
                await cluster.ask(request)

    policy = msgspec.structs.replace(POLICY, segment_max_bytes=64 * GIB)
    simulate(body, lambda: SimCluster(65, policy=policy, disk_bytes=256 * MIB))


DURING_EXTENSION = {
    "grow": requests.GrowVolume(volume="v", size_bytes=56 * MIB),
    "mirror": requests.SetLayout(volume="v", layout=Layout.MIRROR),
    "linear": requests.SetLayout(volume="v", layout=Layout.LINEAR, copies=1),
}


@pytest.mark.default_cases("grow-False")
@pytest.mark.parametrize("thin", long_except([False, True], False))
@pytest.mark.parametrize("change", long_except(DURING_EXTENSION, "grow", "mirror"))
@simulated(spacious)
async def test_volume_is_changed_while_its_pool_is_extended(
    cluster: SimCluster, change: str, thin: bool
) -> None:
    if thin:
        await attach_thin(cluster, 2, 40 * MIB)
    else:
        await attach_idle(cluster)
        await cluster.do(requests.CreateSnapshot(volume="v", name="a"))
    disks = [media for host in cluster.world.hosts.values() for media in host.media]
    for media in disks:
        media.zero_bytes_s = 4 * MIB
    writing = cluster.spawn(overwrite(cluster, 40))
    await cluster.until("the pool is extended", 30, lambda: cluster.state_of("v").growing)
    await cluster.do(DURING_EXTENSION[change], 600)
    await writing
    volume = cluster.state_of("v")
    assert [each.index for each in volume.all_segments()] == [*range(len(volume.all_segments()))]
    assert not any(each.layout for each in volume.all_segments())
    assert await cluster.checker.write(HEAD, "v", volume.size_bytes // MIB - 1)
    await cluster.detach()
    await cluster.attach(head=HEAD)
    await cluster.checker.read_all(HEAD, "v")
    assert "leg-lost" not in await cluster.events()


@simulated(lambda: spacious(TWO_STORES))
async def test_wipes_that_queue_on_a_slow_disk_do_not_time_out(
    cluster: SimCluster, caplog: pytest.LogCaptureFixture
) -> None:
    """A failed wipe would make the layout change take new extents, until the disks are full."""
    await attach_thin(cluster, 2, 40 * MIB)
    for host in cluster.world.hosts.values():
        for media in host.media:
            media.zero_bytes_s = 2 * MIB
    for number in range(30):
        cluster.spawn(cluster.checker.write(HEAD, "v", number))
    await cluster.until("the pool is extended", 30, lambda: cluster.state_of("v").growing)
    await cluster.start_job(DURING_EXTENSION["mirror"])
    await asyncio.sleep(30)
    assert "wipe of extent" not in caplog.text
    events = await cluster.events()
    assert events.count("layout-changing") <= events.count("layout-changed") + 1


@simulated(spacious)
async def test_pool_grows_if_the_database_is_lost_before_a_new_array_exists(
    cluster: SimCluster,
) -> None:
    await attach_thin(cluster, 2)
    point = (HEAD, "md.create")
    cluster.world.plan = plan = ScriptedFaults({(*point, 1): Fault(FaultKind.CRASH)})
    for number in range(30):
        cluster.spawn(cluster.checker.write(HEAD, "v", number))
    await cluster.until("the head is killed", 60, lambda: plan.passed.get(point))
    await lose(cluster)
    await recover(cluster)
    await cluster.until("the writes complete", 60, lambda: not busy(cluster))
    await overwrite(cluster)

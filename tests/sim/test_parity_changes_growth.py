"""Tests growth, thin pools, clones, restores and other transports of volumes with parity."""

import asyncio

import pytest

from tests.sim import backups
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.layout_changes import (
    HEAD,
    RAID1,
    RAID5,
    RAID6,
    as_soon_as,
    check_geometry,
    converted,
    in_use,
    refusal,
)
from tests.sim.fixtures.snapshots import at_the_end as all_at_the_end
from tests.sim.fixtures.volumes import at_the_end
from tests.sim.parity import create_parity, fill, hosts_of, parity_cluster
from tests.sim.shapes import simulate, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Encryption, Layout, Transport
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

GROW = requests.GrowVolume(volume="v", size_bytes=48 * MIB)


@pytest.mark.long
@simulated(lambda: parity_cluster(30))
async def test_a_volume_grows_and_is_renamed_online(cluster: SimCluster) -> None:
    await in_use(cluster, segments=1)
    await cluster.do(GROW)
    check_geometry(cluster, RAID5, 3)
    for old, new in (("v", "w"), ("w", "v")):
        await cluster.ask(requests.RenameVolume(volume=old, name=new))
        await cluster.until("renamed", 20, lambda new=new: cluster.checker.read(HEAD, new, 47))
    assert await cluster.checker.write(HEAD, "v", 47)
    await at_the_end(cluster, HEAD)


@pytest.mark.long
@pytest.mark.parametrize("hosts", [3, 4])
def test_growth_needs_a_host_for_each_leg(hosts: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await create_parity(cluster, legs=3)
        job = await cluster.start_job(GROW)
        victim = max(hosts_of(cluster, cluster.state_of("v").growing[-1]))
        cluster.world.power_cut(victim)
        ended = await cluster.job(job)
        assert (ended.state is JobState.DONE) == (hosts == 4), ended.message
        if hosts == 3:
            assert f"while {victim} is unreachable" in await refusal(cluster, GROW)
        check_geometry(cluster, RAID5, 3)
        cluster.power_on(victim)
        await cluster.delete()
        await cluster.nothing_left()

    simulate(body, lambda: parity_cluster(31, hosts))


@simulated(lambda: parity_cluster(32))
async def test_cancelled_growth_releases_its_journals(cluster: SimCluster) -> None:
    await create_parity(cluster)
    await cluster.ask(requests.CancelJob(job=(await cluster.start_job(GROW)).id))
    check_geometry(cluster, RAID5, 3)
    await cluster.until("the extents are free", 20, lambda: len(cluster.state().extents) == 5)


@pytest.mark.long
@pytest.mark.parametrize(
    ("layout", "hosts", "meanwhile"),
    [(RAID5, 3, (RAID1, 2)), (RAID5, 4, (RAID5, 3)), (RAID6, 5, (RAID1, 3))],
)
def test_a_thin_pool_grows_while_a_host_is_down(
    layout: Layout, hosts: int, meanwhile: tuple[Layout, int]
) -> None:
    async def body(cluster: SimCluster) -> None:
        await create_parity(cluster, size_bytes=48 * MIB, layout=layout, thin=True)
        await cluster.attach(head=HEAD)
        cluster.world.power_cut("n3")
        async with asyncio.timeout(90):
            await fill(cluster)
        last = cluster.state_of("v").segments[-1]
        assert (last.layout, len(last.legs)) == meanwhile
        cluster.power_on("n3")
        await converted(cluster, layout, hosts)
        await at_the_end(cluster, HEAD)

    simulate(body, lambda: parity_cluster(33, hosts))


@pytest.mark.long
@pytest.mark.parametrize("cut", ["never", "before", "meanwhile"])
@simulated(lambda: parity_cluster(34))
async def test_the_first_snapshot_needs_no_host_for_each_leg(cluster: SimCluster, cut: str) -> None:
    await in_use(cluster, segments=1)
    if cut == "before":
        cluster.world.power_cut("n3")
        await asyncio.sleep(30)
    making = cluster.spawn(cluster.checker.snapshots.make("v", "s"))
    await as_soon_as(lambda: cluster.state_of("v").growing)
    if cut == "meanwhile":
        cluster.world.power_cut("n3")
    assert (await making).state is JobState.DONE
    assert cluster.state_of("v").segments[-1].layout is (None if cut == "never" else RAID1)
    await fill(cluster)
    if cut != "never":
        cluster.power_on("n3")
    await converted(cluster, RAID5, 3)
    await cluster.checker.snapshots.check(HEAD, "v", "s")
    await at_the_end(cluster, HEAD)


@pytest.mark.long
@pytest.mark.parametrize("thin", [False, True], ids=["thick", "thin"])
@pytest.mark.parametrize(("copies", "geometry"), [(0, (RAID5, 3)), (2, (RAID1, 2))])
@simulated(lambda: parity_cluster(35))
async def test_a_clone_has_parity_unless_copies_are_requested(
    cluster: SimCluster, copies: int, geometry: tuple[Layout, int], thin: bool
) -> None:
    await in_use(cluster, thin=thin)
    job = await cluster.checker.snapshots.clone("v", "w", "n3", copies)
    assert await cluster.checker.write("n3", "w", 7)
    assert (await cluster.job(job)).state is JobState.DONE
    check_geometry(cluster, *geometry, "w")
    await all_at_the_end(cluster, v=HEAD, w="n3")


@pytest.mark.long
@backups.simulated(lambda: parity_cluster(36, 4))
async def test_a_restore_adapts_to_the_number_of_hosts(cluster: SimCluster) -> None:
    await create_parity(cluster)
    await cluster.attach(head="n1")
    await backups.write(cluster, *range(backups.GRAINS))
    await backups.add_target(cluster)
    await cluster.do(backups.BACK_UP, 900)
    expected = backups.contents(cluster)
    await cluster.detach()
    await cluster.delete()
    for hosts, layout in ((4, RAID5), (3, RAID5), (2, RAID1), (1, Layout.LINEAR)):
        job = await cluster.do(requests.RestoreBackup(backup="v", name="r"), 900)
        assert ("it had 4 legs of layout raid5" in job.message) == (hosts < 4)
        check_geometry(cluster, layout, hosts, "r")
        await backups.assert_contents(cluster, "r", expected)
        await cluster.delete("r")
        await cluster.do(requests.MaintainNode(node=NodeId(f"n{hosts}"), for_s=86_400))


@pytest.mark.long
@simulated(lambda: parity_cluster(37, encryption=Encryption.NONE))
async def test_journals_change_their_transport_too(cluster: SimCluster) -> None:
    def used() -> set[Transport]:
        segments = cluster.state_of("v").active_segments()
        return {leg.transport for segment in segments for leg in segment.legs}

    await in_use(cluster)
    await cluster.ask(requests.SetVolumeTransport(volume="v", transport=Transport.NVME))
    await cluster.until("all legs use NVMe", 120, lambda: used() == {Transport.NVME})
    assert "leg-lost" not in await cluster.events()
    await at_the_end(cluster, HEAD)

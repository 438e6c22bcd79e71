"""Tests where volumes with parity are placed, and which requests are refused."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.layout_changes import RAID1, RAID5, RAID6, check_geometry, new, refusal, to
from tests.sim.parity import create_parity, parity_cluster
from tests.sim.shapes import converged, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB


@pytest.mark.parametrize(
    ("hosts", "layout", "legs"),
    long_except([(3, RAID5, 3), (9, RAID5, 8), (5, RAID6, 5), (11, RAID6, 10)], (5, RAID6, 5)),
)
def test_a_new_volume_uses_all_hosts(hosts: int, layout: Layout, legs: int) -> None:
    async def body(cluster: SimCluster) -> None:
        job = await cluster.do(new(layout, 32 * MIB))
        check_geometry(cluster, layout, legs, "w")
        extents = cluster.state().extents.values()
        assert job.total_bytes == sum(extent.length_bytes for extent in extents)
        assert f"legs of layout {layout}, {job.total_bytes / MIB} MiB on disks" in job.message
        await cluster.delete("w")
        await cluster.nothing_left()

    simulate(body, lambda: parity_cluster(1, hosts))


@simulated(parity_cluster)
async def test_contradictory_options_are_refused(cluster: SimCluster) -> None:
    await create_parity(cluster)
    for request, words in (
        (new(copies=3), "use --legs with 3 to 8 in place of --copies"),
        (new(RAID1, legs=3), "use --copies, or --layout raid5"),
        (new(RAID1, auto_legs=True), "use --copies, or --layout raid5"),
        (new(legs=3, auto_legs=True), "both fixed and automatic"),
        (new(legs=2), "ask for 3 to 8"),
        (new(legs=-1), "ask for 3 to 8"),
        (new(RAID6, legs=11), "ask for 5 to 10"),
        (new(size_bytes=MIB), "too small"),
        (to(RAID5, copies=2), "in place of --copies"),
        (to(RAID1, legs=3), "use --copies"),
        (to(RAID6, legs=4), "ask for 5 to 10"),
    ):
        assert words in await refusal(cluster, request, InvalidError)
    await cluster.create("mirrored", 8 * MIB)
    scrub = requests.ScrubVolume(volume="mirrored", rewrite_parity=True)
    assert "no parity to rewrite" in await refusal(cluster, scrub, ConflictError)
    more = requests.SetCopies(volume="v", copies=2)
    assert "--layout raid1 --copies 2" in await refusal(cluster, more, ConflictError)
    assert "has 2+1 legs" in await refusal(cluster, to(Layout.LINEAR), ConflictError)
    check_geometry(cluster, RAID5, 3)


@simulated(lambda: parity_cluster(2, 4))
async def test_refusals_name_the_missing_hosts(cluster: SimCluster) -> None:
    await create_parity(cluster, legs=3)
    said = await refusal(cluster, new(RAID6))
    assert "3+2 legs need 5 storage hosts; 4 are available" in said
    assert "use --layout raid5" in said
    assert "ask for --legs 4" in await refusal(cluster, new(legs=6))
    assert "4+1 legs need 5 storage hosts, and 4 have" in await refusal(cluster, to(RAID5, legs=5))
    await cluster.do(requests.MaintainNode(node=NodeId("n4"), for_s=600))
    said = await refusal(cluster, new())
    assert "in 3+1 legs while n4 is in maintenance" in said
    assert "node resume n4`, or ask for --legs 3" in said
    assert "n4 is in maintenance" in await refusal(cluster, to(RAID5, legs=4))
    cluster.world.power_cut("n3")
    await asyncio.sleep(10)
    said = await refusal(cluster, new(legs=3))
    assert "n3 is unreachable" in said
    assert "use --layout raid1" in said


@pytest.mark.long
@simulated(parity_cluster)
async def test_a_head_without_raid456_only_stores_legs(cluster: SimCluster) -> None:
    cluster.world.hosts["n3"].kernel.has_raid456 = False
    cluster.world.kill_daemon("n3")
    await asyncio.sleep(10)
    await create_parity(cluster)
    await cluster.create("m")
    await cluster.attach("m", "n3")
    for request in (
        requests.AttachVolume(volume="v", head=NodeId("n3")),
        requests.SetLayout(volume="m", layout=RAID5),
    ):
        assert "on n3: `modprobe raid456`" in await refusal(cluster, request, ConflictError)


@simulated(lambda: parity_cluster(3, disk_bytes=128 * MIB))
async def test_the_largest_size_of_a_refusal_fits(cluster: SimCluster) -> None:
    said = await refusal(cluster, new(size_bytes=400 * MIB))
    assert "each leg needs 205.0 MiB on a separate host" in said
    assert "raid1" not in said
    assert "volume explain 400M --layout raid5 --legs 3" in said
    explain = requests.ExplainPlacement(size_bytes=400 * MIB, layout=RAID5)
    largest_bytes = (await cluster.ask(explain)).largest_bytes
    assert "journal" in await refusal(cluster, new(size_bytes=largest_bytes + MIB))
    await cluster.do(new(size_bytes=largest_bytes))
    check_geometry(cluster, RAID5, 3, "w")


@pytest.mark.long
@simulated(lambda: parity_cluster(4, disk_bytes=768 * MIB))
async def test_a_small_host_gets_no_leg_unless_it_is_requested(cluster: SimCluster) -> None:
    await create_parity(cluster, size_bytes=160 * MIB, auto_legs=True)
    await cluster.join("n4", Role.STORAGE, disks=1, disk_bytes=64 * MIB)
    await asyncio.sleep(5)
    check_geometry(cluster, RAID5, 3)
    said = await refusal(cluster, to(RAID5, legs=4))
    assert "it needs 100.0 MiB on each of 4 storage hosts" in said
    assert "MiB on n4" in said
    assert "or ask for --legs 3" in await refusal(cluster, new(size_bytes=160 * MIB))
    await cluster.do(new(size_bytes=160 * MIB, auto_legs=True))
    check_geometry(cluster, RAID5, 3, "w")


@pytest.mark.long
@simulated(lambda: converged(5, 1, disks=4))
async def test_a_single_host_spreads_the_legs_over_its_disks(cluster: SimCluster) -> None:
    await create_parity(cluster)
    state, volume = cluster.state(), cluster.state_of("v")
    disks = [{state.extents[leg.extent].disk for leg in s.legs} for s in volume.active_segments()]
    assert list(map(len, disks)) == [4, 2]


@pytest.mark.long
@simulated(lambda: parity_cluster(6, 5))
async def test_a_volume_that_was_never_attached_is_converted_at_once(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=32 * MIB)
    for request, legs in (
        (to(RAID5), 5),
        (to(RAID5, legs=3), 3),
        (to(RAID6), 5),
        (to(RAID1), 3),
        (to(RAID5, legs=4), 4),
        (to(Layout.LINEAR, copies=1), 1),
    ):
        await cluster.do(request, 10)
        check_geometry(cluster, request.layout, legs)
    await cluster.delete()
    await cluster.nothing_left()

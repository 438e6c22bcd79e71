"""The set never shrinks to a copy that may be dead already."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.legs import host_of, made_of, segment
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import MIB


async def two_copies(cluster: SimCluster) -> tuple[str, str]:
    """The hosts of the two legs of a volume in use."""
    await cluster.create(size_bytes=8 * MIB)
    await cluster.attach()
    assert await cluster.checker.write("h1", "v", 0)
    first, second = (host_of(cluster, leg.extent) for leg in segment(cluster).legs)
    return first, second


@pytest.mark.parametrize("later_s", long_except([0.5, 1.5, 2.5, 3.2], 2.5))
@simulated(lambda: SimCluster(81))
async def test_writes_continue_on_the_host_that_only_paused(
    cluster: SimCluster, later_s: float
) -> None:
    """One storage host pauses, the other loses its power seconds later, for good."""
    paused, lost = await two_copies(cluster)
    cluster.world.freeze(paused)
    writing = cluster.spawn(cluster.checker.write("h1", "v", 1))
    await asyncio.sleep(later_s)
    cluster.world.power_cut(lost)
    await asyncio.sleep(13 - later_s)
    cluster.world.thaw(paused)
    await cluster.until("it is written to again", 20, writing.done)
    assert writing.result()
    await cluster.checker.read_all("h1", "v")


@pytest.mark.parametrize("later_s", [0.5, 1.6])
@simulated(lambda: SimCluster(84))
async def test_unreachable_copy_does_not_become_the_last_one(
    cluster: SimCluster, later_s: float
) -> None:
    """Its host lives, and the manager reaches it: that alone is of no use to the head."""
    paused, cut_off = await two_copies(cluster)
    cluster.world.freeze(paused)
    writing = cluster.spawn(cluster.checker.write("h1", "v", 1))
    await asyncio.sleep(later_s)
    for network in (0, 1):
        cluster.world.network.cut_data("h1", cut_off, network)
    await asyncio.sleep(13 - later_s)
    cluster.world.thaw(paused)
    await cluster.until("it is written to again", 20, writing.done)
    assert writing.result()
    await cluster.checker.read_all("h1", "v")


@simulated(lambda: SimCluster(82))
async def test_a_head_that_waits_for_all_copies_says_so(cluster: SimCluster) -> None:
    """It is not the manager that is missing."""
    first, second = await two_copies(cluster)
    cluster.world.power_cut(first)
    cluster.world.power_cut(second)
    cluster.spawn(cluster.checker.write("h1", "v", 1))
    await asyncio.sleep(10)
    (shown,) = cluster.members["h1"].local_volumes()
    assert shown.state == "stalled"
    assert f"the leg on {first}" in shown.message
    assert f"the leg on {second}" in shown.message
    assert "when an up-to-date copy is reachable again" in shown.message
    assert "manager" not in shown.message


@simulated(lambda: SimCluster(83))
async def test_writes_continue_on_a_copy_whose_daemon_is_dead(cluster: SimCluster) -> None:
    kept, lost = await two_copies(cluster)
    cluster.world.kill_daemon(kept, 900)
    await asyncio.sleep(10)
    cluster.world.power_cut(lost)
    async with asyncio.timeout(15):
        assert await cluster.checker.write("h1", "v", 1)


@pytest.mark.parametrize("layout", long_except([Layout.RAID1, Layout.MIRROR], Layout.RAID1))
@pytest.mark.parametrize("fault", long_except(["failed", "pulled"], "failed"))
@pytest.mark.parametrize("detached", [False, True], ids=["attached", "detached"])
@pytest.mark.parametrize(("before", "after"), long_except([(2, 1), (3, 1), (3, 2)], (2, 1), (3, 2)))
def test_reducing_copies_keeps_the_leg_whose_disk_works(
    before: int, after: int, detached: bool, fault: str, layout: Layout
) -> None:
    """The volume is idle, so nobody has noticed that the disks of the preferred legs are dead."""

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=8 * MIB, copies=before)
        await cluster.attach()
        assert await cluster.checker.write("h1", "v", 0)
        if detached:
            await cluster.detach()
        await asyncio.sleep(20)
        *dead, good = (leg.extent for leg in segment(cluster).legs)
        for extent in dead:
            host = cluster.world.hosts[host_of(cluster, extent)]
            if fault == "pulled":
                host.pull(host.media[0].serial)
            else:
                host.media[0].failed = True
        await cluster.ask(requests.SetCopies(volume="v", copies=after))
        await asyncio.sleep(60)
        assert good in segment(cluster).in_sync()
        if before == 2:  # of three legs, one is not a quorum
            if detached:
                await cluster.attach()
            await cluster.checker.read_all("h1", "v")
            assert [leg.extent for leg in segment(cluster).legs] == [good]

    simulate(body, lambda: made_of(layout, 85))

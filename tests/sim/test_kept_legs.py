"""Tests that a replaced leg keeps its data until its replacement is in sync."""

import asyncio

import pytest

from tests.sim.cluster import APART, REBUILD_DELAY_S, SimCluster, data_grain
from tests.sim.fixtures.disks import says
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.replicas import GRAINS, Replica, apart, replaced, replicas
from tests.sim.parity import fill
from tests.sim.shapes import LARGE_POLICY, converged, simulated
from vastskyd.manager.rules.legs.copy_budget import CopyBudget
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import MIB

LONG = pytest.mark.long


async def stuck_rebuild(cluster: SimCluster, **fields: object) -> tuple[Replica, Replica]:
    """Scrubs two legs with one bad sector each. Returns the replaced one and the other."""
    first, second, *_ = await replicas(cluster, **fields)
    cluster.world.hosts["h1"].kernel.has_dm_integrity = False
    first.damage(1)
    second.damage(3)
    await cluster.start_job(requests.ScrubVolume(volume="v"))
    old = await replaced(cluster, first, second)
    return old, second if old is first else first


async def assert_kept(cluster: SimCluster, old: Replica) -> None:
    await asyncio.sleep(20)
    assert old.is_intact()
    (kept,) = (await cluster.volume("v")).segments[0].kept
    assert (kept.disk_path, kept.offset_bytes) == (old.disk.path, old.extent.offset_bytes)
    servers = cluster.world.hosts[old.disk.node].servers.values()
    assert not any(old.extent.id in each.exports for each in servers)


async def assert_freed(cluster: SimCluster, old: Replica) -> None:
    await cluster.until("it is freed", 120, lambda: old.extent.id not in cluster.state().extents)
    assert not any(old.contents())


@pytest.mark.parametrize("layout", [Layout.RAID1, pytest.param(Layout.RAID5, marks=LONG)])
@simulated(apart)
async def test_a_scrub_keeps_the_only_good_copy(cluster: SimCluster, layout: Layout) -> None:
    old, source = await stuck_rebuild(cluster, layout=layout)
    await assert_kept(cluster, old)
    assert "volume discard-kept v" in "".join((await cluster.status()).problems)
    source.media.unreadable.clear()
    await assert_freed(cluster, old)
    assert "leg-in-sync" in await cluster.events()
    await cluster.until("it is redundant", 60, cluster.redundant)
    await cluster.checker.read_all("h1", "v")


@simulated(apart)
async def test_a_retirement_waits_until_the_leg_is_discarded(cluster: SimCluster) -> None:
    old, _ = await stuck_rebuild(cluster)
    job = await cluster.start_job(requests.RetireDisk(disk=old.disk.id))
    await assert_kept(cluster, old)
    jobs = (await cluster.ask(requests.ListJobs())).jobs
    assert "volume discard-kept v" in next(each.message for each in jobs if each.id == job.id)
    await cluster.ask(requests.DiscardKeptLegs(volume="v"))
    await assert_freed(cluster, old)


@pytest.mark.parametrize("is_offline", [False, pytest.param(True, marks=LONG)])
@simulated(apart)
async def test_a_database_rebuild_keeps_the_leg(cluster: SimCluster, is_offline: bool) -> None:
    old, source = await stuck_rebuild(cluster)
    await assert_kept(cluster, old)
    if is_offline:
        cluster.world.power_cut(old.disk.node)
        await asyncio.sleep(20)
        await cluster.ask(requests.BeginRecovery())
        await recover(cluster, without=(old.disk.node,))
        cluster.power_on(old.disk.node)
        await asyncio.sleep(20)
    else:
        await lose(cluster)
        await recover(cluster)
    await assert_kept(cluster, old)
    source.media.unreadable.clear()
    await assert_freed(cluster, old)


@simulated(apart)
async def test_a_host_returns_late_after_the_last_leg_has_died(cluster: SimCluster) -> None:
    old, last = await replicas(cluster)
    cluster.world.power_cut(old.disk.node)
    assert await cluster.checker.write("h1", "v", 0)
    await cluster.detach()
    cluster.world.power_cut(last.disk.node)
    await asyncio.sleep(2 * REBUILD_DELAY_S)
    cluster.power_on(old.disk.node)
    await cluster.until("it can be used", 60, lambda: says(cluster, "continue with the older"))
    assert old.is_intact()
    await cluster.delete()
    await assert_freed(cluster, old)


@LONG
@simulated(apart)
async def test_a_leg_fails_during_its_evacuation(cluster: SimCluster) -> None:
    first, second = await replicas(cluster)
    cluster.world.hosts["h1"].kernel.has_dm_integrity = False
    first.damage(1)
    second.damage(3)
    await cluster.ask(requests.FailDisk(disk=first.disk.id))
    await assert_kept(cluster, await replaced(cluster, first, second))


@LONG
@simulated(apart)
async def test_failed_replacements_are_not_kept(cluster: SimCluster) -> None:
    old, source = await replicas(cluster)
    for host in cluster.world.hosts.values():
        for media in (each for each in host.media if each is not source.media):
            grains = range(data_grain(old.extent) + GRAINS // 2, media.size_bytes // MIB)
            media.unwritable.update(dict.fromkeys(grains[:: old.extent.length_bytes // MIB]))
    assert await cluster.checker.write("h1", "v", GRAINS // 2)

    async def has_retried() -> bool:
        return (await cluster.events()).count("leg-replaced") >= 3

    await cluster.until("replacements fail", 120, has_retried)
    assert [e.id for e in cluster.state().extents.values() if e.kept_at] == [old.extent.id]
    assert old.is_intact()
    for host in cluster.world.hosts.values():
        for media in host.media:
            media.unwritable.clear()
    await assert_freed(cluster, old)


@LONG
@simulated(lambda: converged(1, 3, disks=1, managers=3))
async def test_a_leg_is_freed_although_another_cannot_be_replaced(cluster: SimCluster) -> None:
    legs = await replicas(cluster, copies=3)
    old, absent = [each for each in legs if each.disk.node != "n1"]
    cluster.world.power_cut(absent.disk.node)
    old.media.bad[data_grain(old.extent) + 1] = None
    assert await cluster.checker.write("n1", "v", 1)
    await replaced(cluster, old)
    old.media.bad.clear()
    await assert_freed(cluster, old)
    assert len(cluster.state_of("v").segments[0].in_sync()) == 2


@LONG
@simulated(lambda: SimCluster(1, APART, disk_bytes=64 * MIB, policy=LARGE_POLICY))
async def test_a_rebuild_that_needs_the_kept_space_says_so(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=32 * MIB, copies=2))
    await cluster.attach("v", "h1")
    await fill(cluster)
    hosts = {cluster.state().disks[each.disk].node for each in cluster.state().extents.values()}
    old, (new,) = min(hosts), {"s1", "s2", "s3"} - hosts

    async def lacks_space() -> bool:
        return "has space for a rebuild" in (await cluster.volume("v")).message

    with monkeypatch.context() as patch:
        patch.setattr(CopyBudget, "take", lambda *_: False)
        cluster.world.power_cut(old)
        assert await cluster.checker.write("h1", "v", 0)
        await cluster.until("it is kept", 200, lambda: cluster.state().indexes.kept)
        cluster.power_on(old)
        cluster.world.power_cut(new)
        await cluster.until("the new leg is lost too", 200, lacks_space)
    assert "volume discard-kept v" in (await cluster.volume("v")).message
    await cluster.ask(requests.DiscardKeptLegs(volume="v"))
    await cluster.until("it is redundant", 120, cluster.redundant)
    await cluster.checker.read_all("h1", "v")

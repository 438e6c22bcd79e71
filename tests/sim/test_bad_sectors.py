"""Tests that a bad sector is rewritten from another leg, and costs no leg."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import APART, POLICY, SimCluster, data_grain
from tests.sim.fixtures.replicas import GRAINS, apart, masks, replaced, replicas, unreadable
from tests.sim.shapes import simulate, simulated
from vastskyd.manager.rules.legs import bad_sectors
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.errors import NotFoundError
from vastskyd.model.protocol.peer_requests import FindBadSectors

LONG = pytest.mark.long


@pytest.mark.parametrize("layout", [Layout.RAID1, pytest.param(Layout.RAID5, marks=LONG)])
@simulated(apart)
async def test_a_scrub_repairs_each_leg_from_the_other(cluster: SimCluster, layout: Layout) -> None:
    first, second, *_ = await replicas(cluster, layout=layout)
    first.damage(1)
    second.damage(3)
    await cluster.do(requests.ScrubVolume(volume="v"))
    assert first.media.unreadable == second.media.unreadable == {}
    assert not await unreadable(cluster)
    assert "leg-lost" not in await cluster.events()
    await cluster.until("the masks are gone", 10, lambda: not masks(cluster))
    assert (await cluster.events()).count("sector-repaired") == 2


@LONG
@simulated(apart)
async def test_a_repair_is_reported_on_a_leg_that_is_never_idle(cluster: SimCluster) -> None:
    async def write(grain: int) -> None:
        while "sector-repaired" not in await cluster.events():
            assert await cluster.checker.write("h1", "v", grain)

    leg, _ = await replicas(cluster)
    leg.media.slow_s = 0.3
    leg.damage(1)
    await cluster.start_job(requests.ScrubVolume(volume="v"))
    await asyncio.wait_for(asyncio.gather(write(6), write(7)), 60)
    assert not leg.media.unreadable


@pytest.mark.parametrize("is_own", [True, pytest.param(False, marks=LONG)])
def test_a_disk_with_many_bad_sectors_is_evacuated(
    monkeypatch: pytest.MonkeyPatch, is_own: bool
) -> None:
    async def body(cluster: SimCluster) -> None:
        leg = next(each for each in await replicas(cluster) if (each.disk.node == "n1") is is_own)
        for grain in (0, 2):
            assert cluster.state().disks[leg.disk.id].state == "online"
            leg.damage(grain)
            if not is_own:  # reads prefer the head's disk
                await cluster.do(requests.ScrubVolume(volume="v"))
            assert not await unreadable(cluster, "n1")
            await asyncio.sleep(65)
        assert cluster.state().disks[leg.disk.id].reason == "it has had 2 bad sectors"
        await replaced(cluster, leg)
        assert "sector-repaired" in await cluster.events()

    monkeypatch.setattr(bad_sectors, "BAD_SECTORS_MAX", 1)
    simulate(body, lambda: SimCluster(1, {"n1": (tuple(Role), 2), "n2": ((Role.STORAGE,), 2)}))


@pytest.mark.parametrize("hosts", [1, pytest.param(2, marks=LONG)])
def test_a_read_repairs_the_heads_own_sata_disk(hosts: int) -> None:
    async def body(cluster: SimCluster) -> None:
        own = next(leg for leg in await replicas(cluster) if leg.disk.node == "n1")
        own.media.plain_errors = True
        own.damage(2)
        assert not await unreadable(cluster, "n1")
        assert not own.media.unreadable
        assert "leg-lost" not in await cluster.events()

    domain = FailureDomain.DISK if hosts == 1 else FailureDomain.HOST
    shape = {"n1": (tuple(Role), 2), "n2": ((Role.STORAGE,), 1)}
    simulate(body, lambda: SimCluster(1, dict([*shape.items()][:hosts]), copies_apart=domain))


@simulated(apart)
async def test_an_only_copy_loses_one_block_until_it_is_overwritten(cluster: SimCluster) -> None:
    (leg,) = await replicas(cluster, copies=1)
    leg.media.unreadable[data_grain(leg.extent, with_array=False) + 2] = None
    read = cluster.spawn(cluster.checker.read("h1", "v", 2))
    async with asyncio.timeout(3):
        while not read.done():
            assert await cluster.checker.write("h1", "v", GRAINS - 1)
    assert await unreadable(cluster) == {2}
    asked = FindBadSectors(extent=leg.extent.id, epoch=cluster.state_of("v").epoch, effort_s=1)
    with pytest.raises(NotFoundError):
        await cluster.members[leg.disk.node]._route("h2", asked)
    await cluster.detach()
    await cluster.until("the mask is gone", 10, lambda: not masks(cluster))
    await cluster.attach("v", "h1")
    assert await unreadable(cluster) == {2}
    assert await cluster.checker.write("h1", "v", 2)
    assert not await unreadable(cluster)


@simulated(apart)
async def test_a_leg_that_fails_slowly_returns_with_its_mask(cluster: SimCluster) -> None:
    slow, _ = await replicas(cluster)
    slow.media.error_s = 7
    slow.damage(2)
    assert not await unreadable(cluster, limit_s=25)
    await cluster.until("it is masked", 150, lambda: masks(cluster))
    await cluster.until("it is back", 60, cluster.redundant)
    assert not await unreadable(cluster)
    assert cluster.state().leg_of(slow.extent)
    assert not slow.media.unreadable


@pytest.mark.parametrize("slow_s", [0, pytest.param(2, marks=LONG)])
@simulated(apart)
async def test_a_sector_that_cannot_be_rewritten_costs_the_leg(
    cluster: SimCluster, slow_s: int
) -> None:
    leg, _ = await replicas(cluster)
    leg.media.bad[data_grain(leg.extent) + 2] = None
    leg.media.slow_s = slow_s
    assert not await unreadable(cluster, limit_s=30 if slow_s else 4)
    await replaced(cluster, leg)
    assert "sector-repaired" not in await cluster.events()


@LONG
@simulated(apart)
async def test_parity_without_redundancy_gets_no_mask(cluster: SimCluster) -> None:
    first, second, *_ = await replicas(cluster, layout=Layout.RAID5)
    cluster.world.power_cut(first.disk.node)
    assert await cluster.checker.write("h1", "v", 0)
    second.damage(2)
    read = cluster.spawn(unreadable(cluster, limit_s=90))
    await asyncio.sleep(20)
    assert not read.done()
    second.media.unreadable.clear()
    assert not await read


@pytest.mark.parametrize("thin", [False, pytest.param(True, marks=LONG)])
@simulated(lambda: SimCluster(1, APART, policy=replace(POLICY, scrub_interval_s=900)))
async def test_a_detached_volume_is_scrubbed(cluster: SimCluster, thin: bool) -> None:
    leg, _ = await replicas(cluster, thin=thin)
    await cluster.detach()
    leg.damage(3)
    await cluster.until("it is scrubbed", 1300, lambda: cluster.state_of("v").scrubbed)
    await cluster.until("it is detached", 20, lambda: not cluster.state_of("v").attachment)
    assert not cluster.state_of("v").scrubbed.skipped
    assert not leg.media.unreadable
    assert "volume-mended" not in await cluster.events()


@LONG
@simulated(apart)
async def test_an_error_that_the_kernel_did_not_log_is_repeated(cluster: SimCluster) -> None:
    leg, _ = await replicas(cluster)
    for grain in (0, 1, 2, 7):
        leg.damage(grain)
    for _ in range(3):  # it falls behind while it waits, and returns with a mask
        assert not await unreadable(cluster, limit_s=10)
        await cluster.until("it is in sync", 30, cluster.redundant)
    assert not leg.media.unreadable
    assert "leg-replaced" not in await cluster.events()


@simulated(apart)
async def test_a_leg_stays_in_sync_during_a_slow_search(cluster: SimCluster) -> None:
    slow, _ = await replicas(cluster)
    slow.media.error_s = 2
    slow.damage(2)
    revision = cluster.state_of("v").segments[0].revision
    assert not await unreadable(cluster, limit_s=12)
    assert not slow.media.unreadable
    assert cluster.state_of("v").segments[0].revision == revision

"""Tests bad sectors of disks that retry a read for seconds, with the default timeouts."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim import liveness
from tests.sim.cluster import APART, POLICY, TUNING, SimCluster, data_grain
from tests.sim.fixtures.pauses import Writers, measure
from tests.sim.fixtures.replicas import GRAINS, Replica, replaced, replicas, unreadable
from tests.sim.fixtures.transports import only_nbd, transport  # noqa: F401 - a fixture
from tests.sim.shapes import simulated
from vastskyd.head.legs.bitmap_delays import USUAL_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode, Layout, Transport
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.disks import DiskBlock

LONG = pytest.mark.long
SCRUB = requests.ScrubVolume(volume="v")
layouts = pytest.mark.parametrize("layout", [Layout.RAID1, pytest.param(Layout.RAID5, marks=LONG)])


def with_timeout(leg_timeout_s: float = 5) -> SimCluster:
    policy = replace(POLICY, rebuild_delay_s=600)
    return SimCluster(1, APART, policy=policy, tuning=replace(TUNING, leg_timeout_s=leg_timeout_s))


async def damaged(cluster: SimCluster, layout: Layout, error_s: float) -> list[Replica]:
    legs = (await replicas(cluster, layout=layout))[:2]
    for leg, grain in zip(legs, (0, 2), strict=True):
        leg.media.error_s = error_s
        leg.damage(grain)
    return legs


async def longest_write_s(cluster: SimCluster, during: asyncio.Task, volume: str = "v") -> float:
    now_s, longest_s = asyncio.get_running_loop().time, 0.0
    while not during.done():
        began_s = now_s()
        assert await cluster.checker.write("h1", volume, GRAINS - 1)
        longest_s = max(longest_s, now_s() - began_s)
        await asyncio.sleep(1)
    await during
    return longest_s


async def expect_repaired(cluster: SimCluster, legs: list[Replica]) -> None:
    assert not any(leg.media.unreadable for leg in legs)
    assert not await unreadable(cluster)
    assert "leg-lost" not in await cluster.events()


@layouts
@pytest.mark.parametrize("error_s", [7, *(pytest.param(s, marks=LONG) for s in (3, 5, 12))])
@simulated(with_timeout)
async def test_a_scrub_beside_a_writer(cluster: SimCluster, layout: Layout, error_s: int) -> None:
    legs = await damaged(cluster, layout, error_s)
    assert await longest_write_s(cluster, cluster.spawn(cluster.do(SCRUB, 200))) < 30
    await expect_repaired(cluster, legs)


@layouts
@simulated(with_timeout)
async def test_a_scrub_of_an_idle_volume_waits_longer(cluster: SimCluster, layout: Layout) -> None:
    legs = await damaged(cluster, layout, 30)
    await cluster.do(SCRUB, 200)
    await expect_repaired(cluster, legs)


@LONG
@layouts
@simulated(lambda: with_timeout(30))
async def test_a_longer_leg_timeout_covers_slower_disks(
    cluster: SimCluster, layout: Layout
) -> None:
    legs = await damaged(cluster, layout, 30)
    await longest_write_s(cluster, cluster.spawn(cluster.do(SCRUB, 200)))
    await expect_repaired(cluster, legs)


@layouts
@simulated(with_timeout)
async def test_a_read_costs_no_leg(cluster: SimCluster, layout: Layout) -> None:
    await damaged(cluster, layout, 7)
    reading = cluster.spawn(unreadable(cluster, limit_s=30))
    assert await longest_write_s(cluster, reading) < 30
    assert not await reading
    events = await cluster.events()
    assert "leg-lost" not in events
    # A parity array's repairs are counted only by their masks.
    assert "sector-repaired" in events or (layout, cluster.transport) == (
        Layout.RAID5,
        Transport.NVME,
    )


@pytest.mark.default_cases("nbd-2-7")
@pytest.mark.parametrize("error_s", range(3, 8))
@pytest.mark.parametrize("count", [2, 3, 4])
def test_concurrent_reads_of_bad_sectors_end(count: int, error_s: int) -> None:
    async def body(writers: Writers) -> None:
        cluster, (name,) = writers.cluster, writers.names
        for grain in range(16):
            assert await cluster.checker.write("h1", name, grain)
        first = cluster.state_of(name).segments[0].legs[0]
        leg = Replica(cluster, cluster.state().extents[first.extent])
        leg.media.error_s = error_s

        async def read(grain: int) -> None:
            leg.damage(grain)
            for _ in range(3):  # md alternates between the legs
                assert await cluster.checker.read("h1", name, grain)

        reads = asyncio.gather(*(read(4 * n) for n in range(count)))
        assert await longest_write_s(cluster, cluster.spawn(asyncio.wait_for(reads, 60)), name) < 30

    measure(body, ["two"])


@pytest.mark.parametrize("error_s", [0, pytest.param(7, marks=LONG)])
@pytest.mark.parametrize("slow_s", [0, pytest.param(0.3, marks=LONG)])
@only_nbd
@simulated(with_timeout)
async def test_a_scrub_suspends_write_back(
    cluster: SimCluster, error_s: int, slow_s: float
) -> None:
    async def is_cached() -> bool:
        return all(leg.write_back for leg in (await cluster.volume("v")).segments[0].legs)

    async def is_explained() -> bool:
        return "being scrubbed" in (await cluster.volume("v")).cache_note

    legs = await replicas(cluster, cache=CacheMode.WRITE_BACK)
    await cluster.until("it uses write-back", 10, is_cached)
    for leg, grain in zip(legs, (0, 2), strict=True):
        leg.media.error_s, leg.media.slow_s = error_s, slow_s
        leg.damage(grain)
    explained = cluster.spawn(cluster.until("the view explains it", 10, is_explained))
    await cluster.do(SCRUB, 200)
    await expect_repaired(cluster, legs)
    await explained
    await cluster.until("it uses write-back again", 10, is_cached)


@layouts
@pytest.mark.parametrize("idle_s", [pytest.param(0, marks=LONG), 10])
@simulated(with_timeout)
async def test_a_disk_hangs_in_a_scrub(cluster: SimCluster, layout: Layout, idle_s: int) -> None:
    await damaged(cluster, layout, 600)
    await cluster.start_job(SCRUB)
    await asyncio.sleep(idle_s)
    assert await longest_write_s(cluster, cluster.spawn(asyncio.sleep(10))) < 20


@LONG
@simulated(with_timeout)
async def test_slower_disks_fall_behind_and_are_repaired_later(cluster: SimCluster) -> None:
    legs = await damaged(cluster, Layout.RAID1, 30)
    await asyncio.sleep(3 * USUAL_S)  # or a returning leg would get the damaged blocks again
    assert await longest_write_s(cluster, cluster.spawn(cluster.do(SCRUB, 400))) < 20
    assert not any(leg.media.unreadable for leg in legs)
    assert not await unreadable(cluster)


@LONG
@simulated(with_timeout)
async def test_a_scrub_ends_if_a_lost_block_keeps_costing_a_leg(cluster: SimCluster) -> None:
    liveness.waive("each attempt to read the lost block makes its disk hang")
    await damaged(cluster, Layout.RAID1, 30)
    scrub = cluster.spawn(cluster.job(await cluster.start_job(SCRUB)))
    async with asyncio.timeout(1200):
        await longest_write_s(cluster, scrub)
    assert "its legs kept falling behind" in scrub.result().message
    await cluster.until("both legs are in sync", 600, lambda: has_both_legs(cluster))
    assert await unreadable(cluster, limit_s=120) == {2}


def has_both_legs(cluster: SimCluster) -> bool:
    return len(cluster.state_of("v").segments[0].in_sync()) == 2


@LONG
@layouts
@pytest.mark.parametrize("error_s", [7, 600])
@simulated(with_timeout)
async def test_another_volume_on_the_disk(
    cluster: SimCluster, layout: Layout, error_s: int
) -> None:
    await cluster.do(requests.CreateVolume(name="w", size_bytes=GRAINS * MIB, layout=Layout.RAID5))
    await cluster.attach("w", "h1")
    legs = await damaged(cluster, layout, error_s)
    await cluster.start_job(SCRUB)
    assert await longest_write_s(cluster, cluster.spawn(asyncio.sleep(40)), "w") < 20
    if error_s < 600:
        await expect_repaired(cluster, legs)


@pytest.mark.parametrize("search_s", [12, pytest.param(20, marks=LONG)])
@simulated(with_timeout)
async def test_fruitless_searches_share_their_time(
    cluster: SimCluster, search_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(DiskBlock, "find_bad_sectors", lambda *_: asyncio.sleep(search_s, ()))
    leg, _ = await replicas(cluster)
    leg.media.unwritable[data_grain(leg.extent) + GRAINS - 1] = None
    assert await longest_write_s(cluster, cluster.spawn(asyncio.sleep(1))) < 16
    await replaced(cluster, leg)


@LONG
@layouts
@simulated(with_timeout)
async def test_the_search_meets_the_sector_twice(
    cluster: SimCluster, layout: Layout, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def twice(disk: DiskBlock, *arguments, find=DiskBlock.find_bad_sectors):
        await asyncio.sleep(disk.retry(7))
        return await find(disk, *arguments)

    monkeypatch.setattr(DiskBlock, "find_bad_sectors", twice)
    legs = await damaged(cluster, layout, 7)
    assert await longest_write_s(cluster, cluster.spawn(cluster.do(SCRUB))) < 30
    await expect_repaired(cluster, legs)

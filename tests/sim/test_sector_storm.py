"""Sectors go bad at random while a volume is written, scrubbed, rebuilt and interrupted."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.sim.cluster import APART, SimCluster, data_grain
from tests.sim.fixtures.pauses import Writers, measure
from tests.sim.fixtures.replicas import GRAINS, Replica, replicas, unreadable
from tests.sim.fixtures.saturation import keep_busy
from tests.sim.shapes import simulate
from tests.tiers import long_except, regression_seeds
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Transport
from vastskyd.model.ids import NodeId


async def storm(cluster: SimCluster) -> None:
    """No read is wrong, and only a block that had a bad sector since its last write may fail."""
    world, checker, rng = cluster.world, cluster.checker, cluster.world.rng("sectors")
    await replicas(cluster, copies=rng.choice((2, 2, 3)))
    await cluster.detach()
    await cluster.attach("v", "h2")
    damaged: set[int] = set()
    for _ in range(25):
        state, number = cluster.state(), rng.randrange(GRAINS)
        extent = state.extents[rng.choice(cluster.state_of("v").segments[0].legs).extent]
        disk = state.disks[extent.disk]
        (media,) = (each for each in world.hosts[disk.node].media if each.serial == disk.serial)
        media.unreadable[data_grain(extent) + number] = None
        damaged.add(number)
        read = cluster.spawn(checker.read("h2", "v", number))
        written = rng.choice((number, rng.randrange(GRAINS)))
        write = cluster.spawn(late_write(cluster, written, rng.uniform(0, 0.3)))
        await asyncio.sleep(rng.uniform(0, 0.3))
        host, drawn = rng.choice((disk.node, "h2")), rng.random()
        if drawn < 0.2:
            world.kill_daemon(host, rng.uniform(0, 2))
        elif drawn < 0.4:
            world.power_cut(host)
            await asyncio.sleep(rng.uniform(1, 15))
            cluster.power_on(host)
        elif drawn < 0.5 and not cluster.state_of("v").scrub:
            await cluster.start_job(requests.ScrubVolume(volume="v"))
        await asyncio.wait_for(asyncio.gather(read, write), 30)
        damaged -= {written} if write.result() else set()
        await cluster.until("it is attached", 60, lambda: cluster.attached_on("v"))
    await asyncio.sleep(30)
    await cluster.until("it is redundant", 120, cluster.redundant)
    assert await unreadable(cluster, "h2", 10) <= damaged
    for number in range(GRAINS):
        assert await checker.write("h2", "v", number)
    assert not await unreadable(cluster, "h2")
    await cluster.until("nothing is lost", 10, lambda: not cluster.state_of("v").lost_ranges)


async def late_write(cluster: SimCluster, number: int, delay_s: float) -> bool:
    await asyncio.sleep(delay_s)
    return await cluster.checker.write("h2", "v", number)


@pytest.mark.long
@pytest.mark.parametrize("seed", [*range(11), *regression_seeds(11, 23)])
def test_a_bad_sector_costs_at_most_its_block(seed: int) -> None:
    simulate(storm, lambda: SimCluster(seed, APART))


async def slow_storm(writers: Writers) -> None:
    """One leg's disk fails reads slowly, is busy or hangs, and its connections die."""
    cluster, world, rng = writers.cluster, writers.cluster.world, writers.cluster.world.rng("slow")
    name = await writers.add(rng.choice(("two", "three")))
    for number in range(GRAINS):
        assert await cluster.checker.write("h1", name, number)

    async def request(act: Callable[..., Awaitable[object]], number: int) -> None:
        await asyncio.sleep(rng.uniform(0, 3))
        for _ in range(3):  # md alternates between the legs
            assert await asyncio.wait_for(act("h1", name, number), 34)

    for _ in range(4):
        extent = rng.choice(cluster.state_of(name).segments[0].legs).extent
        leg = Replica(cluster, cluster.state().extents[extent])
        host, bad = world.hosts[leg.disk.node], rng.sample(range(GRAINS - 1), rng.randint(1, 4))
        leg.media.error_s = rng.uniform(0, 10)
        for number in bad:
            leg.damage(number)
        reads = (request(cluster.checker.read, number) for number in bad)
        work = asyncio.gather(*reads, request(cluster.checker.write, GRAINS - 1))
        await asyncio.sleep(rng.uniform(0, 15))
        if (drawn := rng.random()) < 0.3:
            await keep_busy(host, wait_s=1, for_s=5)
        elif drawn < 0.6:
            host.kill_export_server(NodeId("h1"))
        elif drawn < 0.8:
            leg.media.slow_s = 60
        await work
        leg.media.slow_s = 0
        leg.media.unreadable.clear()
        await writers.verify()


@pytest.mark.parametrize("seed", long_except(range(12), 1))
def test_requests_end_in_time_beside_a_healthy_replica(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SimCluster, "transport", list(Transport)[seed % len(Transport)])
    measure(slow_storm, [], seed=seed)

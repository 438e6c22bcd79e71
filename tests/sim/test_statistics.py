"""Volume statistics are read from the head, whichever host is asked."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulate, simulated
from vastskyd.model.api import requests
from vastskyd.model.api.statistics import ShowStatistics
from vastskyd.model.errors import ConflictError, NotFoundError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

REQUEST = ShowStatistics(volume="v")


@simulated(lambda: SimCluster(1))
async def test_counters_follow_io_and_restart_after_failover(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach()
    head = cluster.world.hosts["h1"]
    for grain in range(3):
        await head.read("v", grain)
    first = await cluster.ask(REQUEST, by="h2")
    assert (first.head, first.reads, first.read_bytes, first.writes) == ("h1", 3, 3 * MIB, 0)
    assert first.read_s > 0
    assert (first.data_bytes, first.snapshot_bytes) == (None, None)
    await cluster.do(requests.FailoverVolume(volume="v", head=NodeId("h2")))
    second = await cluster.ask(REQUEST)
    assert (second.head, second.reads) == ("h2", 0)
    assert second.epoch > first.epoch


@simulated(lambda: SimCluster(2))
async def test_snapshots_use_space_only_for_overwritten_blocks(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach()
    await cluster.do(requests.CreateSnapshot(volume="v", name="one"))
    before = await cluster.ask(REQUEST)
    assert (before.data_bytes, before.snapshot_bytes) == (40 * MIB, 0)
    for grain in (3, 4):
        await cluster.world.hosts["h1"].write("v", grain, 7)
    after = await cluster.ask(REQUEST)
    assert (after.data_bytes, after.snapshot_bytes, after.writes) == (40 * MIB, 2 * MIB, 2)


def test_refused_without_a_head_that_answers() -> None:

    async def body(cluster: SimCluster) -> None:
        with pytest.raises(NotFoundError):
            await cluster.ask(REQUEST)
        await cluster.create()
        with pytest.raises(ConflictError, match="not attached"):
            await cluster.ask(REQUEST)
        await cluster.attach(head="h2")
        manager = cluster.members[cluster.manager].manager
        cluster.world.power_cut("h2")
        with pytest.raises(UnreachableError):
            async with asyncio.timeout(10):
                await manager.execute(REQUEST)

    simulate(body, lambda: SimCluster(3))

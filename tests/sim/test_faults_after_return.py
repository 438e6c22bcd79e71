"""A leg has another fault within seconds of its return."""

import asyncio

import pytest

from tests.sim.fixtures.pauses import STORES, Writers, measure
from tests.sim.fixtures.replicas import Replica
from vastskyd.model.ids import NodeId
from vastskyd.simulator.kernel.raid1 import Raid1Array


@pytest.mark.parametrize("error_s", [0, 7])
def test_a_bad_sector_after_an_outage_of_all_legs_costs_no_leg(error_s: int) -> None:
    async def body(writers: Writers) -> None:
        cluster, (name,) = writers.cluster, writers.names
        assert await cluster.checker.write("h1", name, 0)
        first = cluster.state_of(name).segments[0].legs[0]
        leg = Replica(cluster, cluster.state().extents[first.extent])
        for host in STORES:
            for network in (0, 1):
                cluster.world.network.cut_data("h1", host, network)
        await asyncio.sleep(40)
        leg.media.error_s = error_s
        leg.damage(0)
        cluster.world.network.heal()
        for _ in range(3):  # md alternates between the legs
            assert await cluster.checker.read("h1", name, 0)
        assert not await writers.lost_legs()
        await cluster.until("it is repaired", 10, lambda: not leg.media.unreadable)

    measure(body, ["two"])


def test_a_dropped_leg_that_is_still_slow_gets_no_second_timeout() -> None:
    async def body(writers: Writers) -> None:
        async def rewrite() -> None:
            while True:
                assert await writers.cluster.checker.write("h1", "raid5-0", 0)
                await asyncio.sleep(0.5)

        writers.cluster.spawn(rewrite())
        await asyncio.sleep(7)
        writers.slow_down(2, "s1")
        await asyncio.sleep(40)
        assert await writers.lost_legs()
        assert writers.longest_s() < 9

    measure(body, ["raid5"])


def test_an_unstable_leg_is_not_added_while_it_counts_as_failed() -> None:
    async def body(writers: Writers) -> None:
        cluster, (name,) = writers.cluster, writers.names
        first = cluster.state_of(name).segments[0].legs[0]
        host = cluster.world.hosts[cluster.state().disk_of(first.extent).node]
        blocks = cluster.world.hosts["h1"].kernel.blocks.values()
        (array,) = (each for each in blocks if isinstance(each, Raid1Array))
        before = array.events
        for _ in range(4):
            host.kill_export_server(NodeId("h1"))
            await asyncio.sleep(3)
        await cluster.until("it is redundant", 30, lambda: len(array.in_sync()) == 2)
        assert await writers.lost_legs()
        assert array.events - before < 20

    measure(body, ["two"])

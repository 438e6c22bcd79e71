"""One slow or hung disk is dropped in time; uniformly slow disks keep their legs.

A simulated write accesses its disk twice, so it takes twice the latency.
"""

import asyncio

import pytest

from tests.sim.fixtures.hosts import SlowStep
from tests.sim.fixtures.pauses import STORES, Writers, measure
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

KINDS = ("two", "three", "raid5")


@pytest.mark.parametrize("latency_s", long_except([1.4, 1.55, 2.5, 3.5], 2.5))
def test_uniformly_slow_disks_keep_their_legs(latency_s: float) -> None:
    async def body(writers: Writers) -> None:
        await asyncio.sleep(70)
        await writers.start()
        writers.slow_down(latency_s, *STORES)
        await asyncio.sleep(60 * latency_s)
        assert writers.longest_s() < 40 * latency_s
        assert not await writers.lost_legs()

    measure(body, KINDS)


@pytest.mark.parametrize(
    ("kind", "latency_s"),
    long_except([("two", 3.5), ("raid5", 1.55), ("raid5", 2.5)]),
)
def test_slow_disk_does_not_pause_writes_continuously(kind: str, latency_s: float) -> None:
    """Its reads may succeed, so that its leg can be added again."""

    async def body(writers: Writers) -> None:
        checker, host = writers.cluster.checker, writers.hosts_of(f"{kind}-0")[0]
        await writers.start(pause_s=1)
        writers.slow_down(latency_s, host)
        await asyncio.sleep(300)
        assert checker.acknowledged > 150
        assert writers.longest_s() < 30
        writers.slow_down(0, host)
        await writers.verify()

    measure(body, [kind])


@pytest.mark.parametrize("interval_s", long_except([2, 7, 13, 30], 13))
@pytest.mark.parametrize("all_hosts", long_except([False, True], False))
def test_lost_connections_do_not_prolong_a_later_hang(interval_s: int, all_hosts: bool) -> None:
    async def body(writers: Writers) -> None:
        world, host = writers.cluster.world, writers.hosts_of("two-0")[0]
        await writers.start(pause_s=2)
        for _ in range(5):
            for each in STORES if all_hosts else (host,):
                world.hosts[each].kill_export_server(writers.cluster.state().nodes["h1"].id)
            await asyncio.sleep(interval_s)
        await writers.cluster.until("redundant", 60, lambda: writers.cluster.redundant("two-0"))
        await asyncio.sleep(30)
        writers.reset()
        writers.slow_down(600, host)
        await asyncio.sleep(60)
        assert writers.longest_s() < (30 if all_hosts else 12)

    measure(body, ["two"])


@pytest.mark.parametrize("after_s", long_except([0, 1, 2, 4], 1))
def test_leg_is_released_while_md_waits_to_add_another(after_s: int) -> None:
    """md adds a member only when no write is in flight, and those wait for the crashed host."""

    async def body(writers: Writers) -> None:
        cluster = writers.cluster
        returns, crashes, _ = writers.hosts_of("three-0")
        await writers.start(pause_s=0.1)
        cluster.world.power_cut(returns)
        await asyncio.sleep(15)
        writers.reset()
        cluster.world.power_cut(crashes)
        await asyncio.sleep(after_s)
        cluster.power_on(returns)
        await asyncio.sleep(40)
        assert writers.longest_s() < 7
        cluster.power_on(crashes)
        await writers.verify()

    measure(body, ["three"])


def test_leg_gets_a_new_path_while_another_action_of_its_volume_is_running() -> None:
    async def body(writers: Writers) -> None:
        cluster = writers.cluster
        await writers.start(pause_s=0.1)
        cluster.world.plan = slow = SlowStep("h1", "dm.ensure_linear")
        await cluster.start_job(requests.GrowVolume(volume="three-0", size_bytes=64 * MIB))
        await cluster.until("the table is being reloaded", 60, lambda: slow.hits)
        writers.reset()
        cluster.world.hosts[writers.hosts_of("three-0")[0]].kill_export_server(NodeId("h1"))
        await asyncio.sleep(30)
        assert writers.longest_s() < 3
        assert "leg-lost" not in await cluster.events()

    measure(body, ["three"])


def test_segments_are_released_before_md_is_told() -> None:
    async def body(writers: Writers) -> None:
        cluster = writers.cluster
        name = await writers.add("three", size_bytes=160 * MIB)
        cluster.world.plan = SlowStep("h1", "md.fail")
        cluster.world.power_cut("s1")
        async with asyncio.timeout(7):
            writes = (cluster.checker.write("h1", name, grain) for grain in range(0, 160, 16))
            assert all(await asyncio.gather(*writes))

    measure(body, [])

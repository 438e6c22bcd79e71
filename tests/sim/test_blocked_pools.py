"""A thin pool whose commit waits for a leg delays neither the head nor its other volumes."""

import asyncio

import pytest

from tests.sim.fixtures.pauses import Writers, measure
from tests.tiers import long_except


async def block_commits(writers: Writers) -> str:
    """Cuts the power of a storage host between the first write to each pool and its commit."""
    world, host = writers.cluster.world, writers.hosts_of(writers.names[0])[0]
    thin = [name for name in writers.names if name.startswith("thin")]
    await asyncio.gather(*(world.hosts["h1"].write(name, 15, 0) for name in thin))
    world.power_cut(host)
    return host


def test_restarted_head_drops_a_leg_that_blocks_a_commit() -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        host = await block_commits(writers)
        await asyncio.sleep(1.2)
        writers.cluster.world.kill_daemon("h1")
        await asyncio.sleep(20)
        assert writers.longest_s() < 10
        writers.cluster.power_on(host)
        await writers.verify()

    measure(body, ["thin", "three"])


@pytest.mark.parametrize("pools", long_except([6, 100], 6))
def test_blocked_pools_do_not_delay_the_head(pools: int) -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        await block_commits(writers)
        await asyncio.sleep(12)
        assert writers.longest_s() < 7

    measure(body, [*["thin"] * pools, "three"], disk_bytes=16 << 30)

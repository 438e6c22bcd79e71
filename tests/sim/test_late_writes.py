"""Writes that a disk holds while their connection is given up: they are never done last."""

import asyncio
from collections.abc import Iterator

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.test_cluster import legs_on, simulate
from tests.sim.test_matrix_more import spread
from tests.tiers import long_except


def first_held(held_s: float) -> Iterator[float]:
    yield held_s
    while True:
        yield 0.0


@pytest.mark.parametrize("copies", [1, 2])
@pytest.mark.parametrize("held_s", long_except([4.0, 8.0, 25.0], 8.0))
def test_a_write_is_not_overtaken_by_its_first_try(copies: int, held_s: float) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create(copies=copies)
        await cluster.attach(head="h1")
        await cluster.checker.write("h1", "v", 5)
        for host in cluster.world.hosts.values():
            host.late = first_held(held_s).__next__
        await cluster.checker.write("h1", "v", 5)
        await cluster.checker.write("h1", "v", 5)
        await asyncio.sleep(2 * held_s)
        await cluster.until("redundant", 120, cluster.redundant)
        await cluster.detach()
        await cluster.attach(head="h2")
        await cluster.checker.read_all("h2", "v")

    simulate(body, spread)


@pytest.mark.parametrize(("copies", "slow_s", "within_s"), [(2, 15.0, 25.0), (1, 4.0, 60.0)])
def test_a_disk_too_slow_for_any_request_does_not_stop_writes_for_ever(
    copies: int, slow_s: float, within_s: float
) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create(copies=copies)
        await cluster.attach(head="h1")
        await cluster.checker.write("h1", "v", 5)
        (slow, *_) = [name for name in ("s1", "s2", "s3", "s4") if await legs_on(cluster, name)]
        for media in cluster.world.hosts[slow].media:
            media.slow_s = slow_s
        async with asyncio.timeout(within_s):
            for grain in range(0, 40, 8):
                await cluster.checker.write("h1", "v", grain)

    simulate(body, spread)

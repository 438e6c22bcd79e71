"""A head that restarts while no manager runs still reconnects and drops legs."""

import asyncio

import pytest

from tests.sim.fixtures.pauses import STORES, Writers, measure
from tests.tiers import long_except


async def restart_without_manager(writers: Writers) -> None:
    await writers.start()
    writers.cluster.world.power_cut("m")
    writers.cluster.world.kill_daemon("h1")
    await asyncio.sleep(3)


@pytest.mark.parametrize("kind", long_except(["two", "cached", "raid5", "mirror"], "two"))
def test_legs_move_to_the_other_network(kind: str) -> None:
    async def body(writers: Writers) -> None:
        await restart_without_manager(writers)
        for store in STORES:
            writers.cluster.world.network.cut_data("h1", store, 0)
        await asyncio.sleep(10)
        assert 1 < writers.longest_s() < 3

    measure(body, [kind])


def test_leg_is_dropped_only_with_a_quorum() -> None:
    async def body(writers: Writers) -> None:
        host = writers.hosts_of("two-0")[0]
        await restart_without_manager(writers)
        writers.cluster.world.power_cut(host)
        await asyncio.sleep(12)
        assert writers.longest_s("three") < 4 < 11 < writers.longest_s("two")
        writers.cluster.power_on("m", host)
        await writers.verify()

    measure(body, ["two", "three"])

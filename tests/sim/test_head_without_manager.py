"""A head that restarts while no manager runs still reconnects and drops legs."""

import asyncio

import pytest

from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.pauses import STORES, Writers, measure
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.simulator.faults import Fault, FaultKind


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


@pytest.mark.parametrize("kind", long_except(["three", "raid5"], "raid5"))
def test_detach_waits_until_a_dropped_leg_is_recorded(kind: str) -> None:
    """Otherwise the detached volume would count a stale leg as in sync."""

    async def body(writers: Writers) -> None:
        cluster, name = writers.cluster, f"{kind}-0"
        journals = (await cluster.volume(name)).journals
        victim = min(set(STORES) - {leg.node for journal in journals for leg in journal.legs})
        cluster.world.plan = ScriptedFaults({("h1", "dm.holders", 1): Fault(FaultKind.DELAY, 20)})
        await cluster.start_job(requests.DetachVolume(volume=name))
        await asyncio.sleep(1)
        cluster.world.power_cut("m")
        cluster.world.power_cut(victim)
        assert await cluster.checker.write("h1", name, 0)
        assert writers.longest_s() < 15, "the write has waited for the detach"
        await asyncio.sleep(25)
        cluster.power_on("m")
        await cluster.until("it is detached", 20, lambda: not cluster.owner(name))
        assert len(cluster.state_of(name).segments[0].in_sync()) == 2

    measure(body, [kind])

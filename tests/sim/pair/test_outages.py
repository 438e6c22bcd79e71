"""No outage of the network ends with both hosts off, or costs a host that answers again."""

import asyncio

import pytest

from tests.sim import runs
from tests.sim.pair.site import OTHER, PairSite, paired
from vastskyd.manager.leadership.pair.fencer import Fencer
from vastskyd.simulator import loop
from vastskyd.simulator.pair import FakeFenceAgents

fenced = paired(fenced=True)
devices = pytest.mark.parametrize("take_s", [0.2, 1, 3, 6])
# Each run tries five outages, which begin at different moments of a poll.
SPANS = {f"{first} to {first + 4} s": range(first, first + 5) for first in range(1, 61, 5)}
spans = pytest.mark.parametrize("span", SPANS)


@runs.decorator
def without_volumes(story):
    """Volumes would only slow the sweeps down; the fault matrix watches them."""

    async def main():
        site = PairSite()
        site.world.slow_commits = 0
        await site.set_up(fenced=True, volumes=False)
        await story(site)
        await site.await_health()

    loop.run(main())


async def survive(site, outage, take_s):
    """Returns the time of each order, counted from the end of the outage."""
    orders_s = []
    site.devices.take_s = lambda: orders_s.append(site.world.now_s()) or (take_s, 2.0)
    site.devices.fences.clear()
    await outage
    ended_s = site.world.now_s()
    await asyncio.sleep(20)
    assert len(set(site.devices.fences)) < 2, f"both hosts were switched off: {orders_s}"
    await site.until("the pair has resumed", 120, site.is_synchronized)
    await site.until("both hosts poll", 30, lambda: quiet_s(site) < 1)
    return [each - ended_s for each in orders_s]


@pytest.mark.default_cases("16 to 20 s-1-same switch")
@pytest.mark.parametrize("is_behind", [True, False], ids=["same switch", "own network"])
@devices
@spans
@without_volumes()
async def test_an_outage_costs_no_host_that_answers_again(site, span, take_s, is_behind):
    for outage_s in SPANS[span]:
        await asyncio.sleep(0.23)
        late_s = await survive(site, site.outage(outage_s, with_devices=is_behind), take_s)
        assert max(late_s, default=0) < 2, outage_s
        assert not (is_behind and late_s), outage_s


@pytest.mark.default_cases("6 to 10 s-6")
@pytest.mark.parametrize("take_s", [1, 6])
@pytest.mark.parametrize("span", list(SPANS)[:8])
@without_volumes()
async def test_orders_do_not_cross_if_the_devices_return_before_the_network(site, span, take_s):
    async def outage(devices_s):
        clock = asyncio.get_running_loop()
        clock.call_later(devices_s, site.devices.dead.clear)
        await site.outage(50, with_devices=True)

    for devices_s in SPANS[span]:
        await asyncio.sleep(0.23)
        await survive(site, outage(devices_s), take_s)


@pytest.mark.default_cases("5.5")
@pytest.mark.parametrize("outage_s", [5.5, 6.5, 7.5])
@fenced
async def test_a_poll_during_the_power_off_does_not_prolong_the_hold(site, outage_s):
    site.devices.take_s = lambda: (3.0, 1.0)
    await site.until("a poll has just arrived", 2, lambda: quiet_s(site) < 0.11)
    assert await site.longest_pause_s(site.outage(outage_s)) < 16
    assert site.devices.fences == ["n1"]


def quiet_s(site):
    pair = site.members[site.manager].pair
    return pair.active._standing().quiet_s


@fenced
async def test_an_agent_that_loses_its_device_is_stopped_when_the_host_answers(site, monkeypatch):
    power_cycle = Fencer.power_cycle

    async def lose_devices(fencer, *arguments):
        site.devices.dead.update(OTHER)
        asyncio.get_running_loop().call_later(5.5, site.world.heal)
        asyncio.get_running_loop().call_later(5.5, site.devices.dead.clear)
        return await power_cycle(fencer, *arguments)

    monkeypatch.setattr(Fencer, "power_cycle", lose_devices)
    site.world.partition("n1")
    await asyncio.sleep(60)
    assert not site.devices.fences


@pytest.mark.default_cases("7.5")
@pytest.mark.parametrize("down_s", [2, 6.5, 7.5, 8.5, 23.5])
@without_volumes()
async def test_orders_do_not_cross_if_the_manager_restarts_during_an_outage(site, down_s):
    await site.until("a poll has just arrived", 2, lambda: quiet_s(site) < 0.11)
    site.world.kill_daemon(site.manager, down_s)
    await survive(site, site.outage(50), take_s=3)


@pytest.mark.default_cases("manager-5-1", "standby-2.9-0")
@pytest.mark.parametrize(
    ("role", "query_s", "stores"),
    [("standby", 2.9, 0), ("manager", 2.9, 0), ("manager", 5, 0), ("manager", 5, 1)],
)
def test_a_slow_query_does_not_cost_the_first_turn(role, query_s, stores, monkeypatch):
    """A busy host needs seconds to start an agent. The storage host fails with the manager."""
    is_on = FakeFenceAgents.is_on

    async def query(*arguments):
        await asyncio.sleep(query_s)
        return await is_on(*arguments)

    async def main():
        site = PairSite(stores=stores)
        await site.set_up(fenced=True, volumes=False)
        monkeypatch.setattr(FakeFenceAgents, "is_on", query)
        victim = getattr(site, role)
        for host in (victim, *["s1"] * stores):
            site.world.freeze(host)
        within_s = 15 if role == "manager" else 7
        await site.until("the host is switched off", within_s, lambda: site.devices.fences)
        assert site.devices.fences == [victim]

    loop.run(main())

"""Shows which events cost a fence although no host has failed. n2 is the manager."""

import asyncio

import pytest

from tests.sim.pair.site import LONG_S, NETWORK, OTHER, paired
from vastskyd.simulator.faults import Fault, FaultKind, NoFaults

fenced = paired(fenced=True)
either_host = pytest.mark.parametrize("host", ["n2", "n1"], ids=["manager", "standby"])


async def expect_fences(site, *hosts, manager="n2"):
    await asyncio.sleep(LONG_S)
    await site.await_health()
    assert (site.devices.fences, site.manager) == (list(hosts), manager)


def set_carrier(site, *hosts, is_up):
    for host in hosts:
        site.world.hosts[host].kernel.without_carrier = set() if is_up else {NETWORK}


@pytest.mark.parametrize("down_s", [0, LONG_S])
@either_host
@fenced
async def test_a_restart_of_vastskyd_costs_no_fence(site, host, down_s):
    await site.stop_daemon(host, down_s)
    await asyncio.sleep(down_s)
    for name in ("a", "b"):
        assert await site.write_on(site.attached_on(name), name) < 1
    await expect_fences(site)


@either_host
@fenced
async def test_a_killed_vastskyd_that_restarts_in_time_costs_no_fence(site, host):
    site.world.kill_daemon(host, down_s=15)
    await expect_fences(site)


@fenced
async def test_a_standby_that_has_stopped_unheard_costs_no_fence(site):
    await site.stop_daemon("n2", down_s=10)
    await site.stop_daemon("n1", down_s=LONG_S)
    await expect_fences(site)


@pytest.mark.default_cases("manager-10")
@pytest.mark.parametrize("apart_s", [0, 10, 60])
@either_host
@fenced
async def test_an_upgrade_costs_no_fence(site, host, apart_s):
    for each in (host, OTHER[host]):
        await site.stop_daemon(each, down_s=20)
        await asyncio.sleep(apart_s)
    await expect_fences(site)


@pytest.mark.default_cases("30")
@pytest.mark.parametrize("outage_s", [10, 30, LONG_S])
@fenced
async def test_a_reboot_of_the_switch_costs_no_fence_if_it_drops_the_carrier(site, outage_s):
    set_carrier(site, *OTHER, is_up=False)
    site.world.partition("n1")
    await asyncio.sleep(outage_s)
    set_carrier(site, *OTHER, is_up=True)
    site.world.heal()
    await expect_fences(site)


@pytest.mark.parametrize("outage_s", [30, LONG_S])
@fenced
async def test_a_reboot_of_the_switch_costs_no_fence_if_the_devices_are_behind_it(site, outage_s):
    site.devices.dead.update(OTHER)
    site.world.partition("n1")
    await asyncio.sleep(outage_s)
    site.devices.dead.clear()
    site.world.heal()
    await expect_fences(site)


@pytest.mark.parametrize(("outage_s", "fences"), [(4, ()), (10, ("n1",)), (LONG_S, ("n1",))])
@fenced
async def test_a_switch_that_keeps_the_carrier_costs_the_standby_after_5_s(site, outage_s, fences):
    site.world.partition("n1")
    await asyncio.sleep(outage_s)
    site.world.heal()
    await expect_fences(site, *fences)


class Overload:
    """Delays everything that the host's vastskyd does. Its kernel still answers."""

    def __init__(self, host, delay_s):
        self._host, self._fault = host, Fault(FaultKind.DELAY, delay_s)

    def at(self, host, point, now_s):
        return self._fault if host == self._host else None


@pytest.mark.default_cases("manager-20", "standby-20")
@pytest.mark.parametrize("delay_s", [2, 20])
@either_host
@fenced
async def test_an_overloaded_host_costs_no_fence(site, host, delay_s):
    site.world.plan = Overload(host, delay_s)
    await asyncio.sleep(2 * LONG_S)
    site.world.plan = NoFaults()
    await expect_fences(site)


@pytest.mark.parametrize(
    ("host", "frozen_s", "is_fenced"),
    [("n1", 4, False), ("n1", 8, True), ("n2", 11, False), ("n2", 20, True)],
)
@fenced
async def test_a_frozen_standby_is_fenced_after_5_s_and_a_manager_after_13_s(
    site, host, frozen_s, is_fenced
):
    site.world.freeze(host)
    await asyncio.sleep(frozen_s)
    site.world.thaw(host)
    await expect_fences(site, *[host] * is_fenced, manager=OTHER[host] if is_fenced else "n2")


@fenced
async def test_a_manager_without_a_carrier_loses_to_its_standby(site):
    set_carrier(site, "n2", is_up=False)
    site.world.partition("n2")
    assert await site.write_on("n1", "a", "b") < 24
    site.world.heal()
    await expect_fences(site, "n2", manager="n1")


@fenced
async def test_a_standby_without_a_carrier_does_not_fence(site):
    set_carrier(site, "n1", is_up=False)
    site.world.freeze("n2")
    await site.stays_passive("n1")
    set_carrier(site, "n1", is_up=True)
    site.world.thaw("n2")
    await expect_fences(site)

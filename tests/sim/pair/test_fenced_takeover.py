"""With fence devices, either host continues once it has switched the other off. After the tests of
the devices, n2 is the manager and n1 its standby."""

import asyncio

import pytest

from tests.sim.fixtures.hosts import shut_down
from tests.sim.pair.site import LONG_S, OTHER, paired
from vastskyd.model.api import requests
from vastskyd.model.protocol.pair_requests import HOLD_S, POLL_S, WINDOW_S

fenced = paired(fenced=True)


@fenced
async def test_the_standby_takes_over_after_a_crash_of_the_manager(site):
    site.world.power_cut("n2")
    assert await site.write_on("n1", "a", "b") < 24
    assert site.devices.fences == ["n2"]


@fenced
async def test_the_manager_continues_after_a_crash_of_the_standby(site):
    site.world.power_cut("n1")
    assert await site.write_on("n2", "a", "b") < 12
    assert site.devices.fences == ["n1"]


@fenced
async def test_a_manager_that_loses_power_with_its_device_needs_the_command(site):
    site.world.power_cut("n2")
    site.devices.dead.add("n2")
    await site.stays_passive("n1")
    assert not (await site.answer("n1", requests.TakeOver())).risks
    assert await site.write_on("n1", "a", "b") < 6
    site.devices.dead.clear()
    site.boot("n2")


@fenced
async def test_the_manager_holds_its_commits_if_the_standby_cannot_be_fenced(site):
    site.world.power_cut("n1")
    site.devices.dead.add("n1")
    assert HOLD_S - 2 * POLL_S < await site.write_on("n2", "a") < HOLD_S + 3
    await site.write_on("n2", "b")
    site.devices.dead.clear()
    site.boot("n1")


@pytest.mark.parametrize("host", ["n2", "n1"], ids=["manager", "standby"])
@fenced
async def test_a_planned_shutdown_costs_no_fence(site, host):
    assert await site.longest_pause_s(shut_down(site, [host])) < 1
    assert await site.leads(OTHER[host])
    await asyncio.sleep(LONG_S)
    assert not site.devices.fences
    site.boot(host)


@fenced
async def test_the_manager_wins_after_a_cable_cut_and_the_loser_waits(site):
    site.world.partition("n1")
    assert await site.write_on("n2", "a", "b") < 12
    await site.until("n1 boots", 30, lambda: site.world.hosts["n1"].powered)
    await site.stays_passive("n1")
    assert site.devices.fences == ["n1"]
    site.world.heal()


@fenced
async def test_the_standby_wins_after_a_cable_cut_if_it_cannot_be_fenced(site):
    site.world.partition("n1")
    site.devices.dead.add("n1")
    site.world.spawn(site.ledger.write("n2", "a", 5))
    assert await site.write_on("n1", "a", "b") < 24
    site.devices.dead.clear()
    await site.until("n2 boots", 30, lambda: site.world.hosts["n2"].powered)
    await site.stays_passive("n2")
    assert site.devices.fences == ["n2"]
    site.world.heal()


@fenced
async def test_no_takeover_follows_if_the_manager_dies_after_the_window(site):
    site.world.partition("n1")
    site.devices.dead.update(OTHER)
    assert await site.write_on("n2", "a", "b") > WINDOW_S
    site.devices.dead.clear()
    site.world.power_cut("n2")
    await site.stays_passive("n1")
    assert not site.devices.fences
    site.world.heal()
    site.boot("n2")


@fenced
async def test_a_power_off_that_comes_after_the_window_is_no_takeover(site):
    """The order reaches the device in time, but it acts only when the manager has written alone."""
    site.world.partition("n1")
    site.devices.dead.add("n1")
    site.devices.take_s = lambda: (HOLD_S, 1.0)
    await site.write_on("n2", "a")
    await site.stays_passive("n1")
    assert site.devices.fences == ["n2"]
    site.devices.dead.clear()
    site.world.heal()
    site.boot("n2")


@fenced
async def test_a_standby_that_is_frozen_during_its_fence_does_not_take_over(site):
    site.world.partition("n1")
    site.devices.dead.add("n1")
    ordered = asyncio.Event()
    site.devices.take_s = lambda: ordered.set() or (HOLD_S, 0.0)
    await ordered.wait()
    await asyncio.sleep(1)
    site.world.freeze("n1")
    await site.write_on("n2", "a")
    await site.until("the device acts", HOLD_S, lambda: site.devices.fences)
    await asyncio.sleep(1)
    site.world.thaw("n1")
    await site.stays_passive("n1")
    site.devices.dead.clear()
    site.world.heal()
    site.boot("n2")


@pytest.mark.parametrize("restarts", ["host", "vastskyd"])
@fenced
async def test_a_survivor_that_has_restarted_does_not_fence(site, restarts):
    site.world.power_cut("n2")
    if restarts == "host":
        await site.reboot("n1")
    else:
        site.world.kill_daemon("n1")
    await site.stays_passive("n1")
    assert not site.devices.fences
    site.boot("n2")


@fenced
async def test_a_manager_that_starts_alone_after_a_crash_of_both_waits_for_force(site):
    site.world.power_cut("n1")
    await site.reboot("n2")
    await site.stays_passive("n2")
    assert not site.devices.fences
    await site.take_over("n2", force=True)
    await site.write_on("n2", "b")
    site.boot("n1")


@pytest.mark.parametrize("victim", ["n2", "n1"], ids=["manager", "standby"])
@fenced
async def test_the_survivor_starts_alone_after_a_fence(site, victim):
    survivor, site.devices.switch_on = OTHER[victim], lambda _: None
    site.world.power_cut(victim)
    await site.write_on(survivor, "a", "b")
    await site.reboot(survivor)
    assert await site.write_on(survivor, "a", "b") < 15
    site.boot(victim)


async def suspend_standby_until_manager_dies(site, *, stops_wall_clock):
    """The standby's monotonic clock stands still, while the manager continues alone."""
    clock, frozen_s = site.world.daemons["n1"].ports.clock, site.world.now_s()
    site.devices.dead.add("n1")
    site.world.freeze("n1")
    await site.write_on("n2", "a", "b")
    site.world.power_cut("n2")
    site.devices.dead.clear()
    lost_s, monotonic_s = site.world.now_s() - frozen_s, clock.monotonic_s
    clock.monotonic_s = lambda: monotonic_s() - lost_s
    site.world.hosts["n1"].skew_s += 0 if stops_wall_clock else lost_s
    site.world.thaw("n1")


@fenced
async def test_a_suspended_standby_does_not_take_over_late(site):
    await suspend_standby_until_manager_dies(site, stops_wall_clock=False)
    await site.stays_passive("n1")
    assert not site.devices.fences
    site.boot("n2")


@paired(fenced=True, unexpected=())
async def test_a_late_takeover_with_both_clocks_stopped_ends_in_second_volumes(site):
    await suspend_standby_until_manager_dies(site, stops_wall_clock=True)
    await site.write_on("n1", "a", "b")
    for name in ("a", "b"):
        other, kept = await site.second_volume(name)
        assert kept == site.last_write("n2", name)
        await site.ctl(f"volume delete {other}")

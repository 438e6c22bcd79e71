"""Without fence devices, the standby manager takes over on a command, and the former manager
returns without one."""

import asyncio

import pytest

from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.hosts import shut_down
from tests.sim.pair.site import LONG_S, OTHER, paired
from vastskyd.model.api import requests
from vastskyd.model.errors import UnreachableError, VastskyError
from vastskyd.model.protocol.pair_requests import PATIENCE_S
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.array import FakeArray
from vastskyd.simulator.loop import EPOCH_S

WEEK_S = 7 * 24 * 3600


@paired()
async def test_a_command_continues_after_a_crash_of_the_manager(site):
    site.world.power_cut("n1")
    await site.stays_passive("n2")
    advice = await site.refusal("n2", requests.ShowStatus(), UnreachableError)
    assert "cluster take-over" in advice
    taken = await site.answer("n2", requests.TakeOver())
    assert not taken.risks
    assert await site.write_on("n2", "a", "b") < 6
    site.boot("n1")
    await site.await_health()
    assert (await site.shown_status()).standby_manager == "n1"


@paired()
async def test_the_manager_continues_after_a_crash_of_the_standby(site):
    site.world.power_cut("n2")
    own_s, moved_s = await asyncio.gather(site.write_on("n1", "a"), site.write_on("n1", "b"))
    assert own_s < 5
    assert moved_s < 12
    site.boot("n2")


@pytest.mark.parametrize("host", ["n1", "n2"])
@paired()
async def test_a_planned_reboot_needs_no_command(site, host):
    assert await site.longest_pause_s(shut_down(site, [host], reboots=True)) < 1
    assert await site.leads(OTHER[host])
    site.boot(host)


@paired()
async def test_the_manager_continues_after_a_cable_cut(site):
    site.world.partition("n2")
    assert await site.write_on("n1", "a", "b") < 12
    await site.stays_passive("n2")
    site.world.heal()


@paired()
async def test_the_question_shows_the_gap_if_the_manager_dies_after_a_cable_cut(site):
    site.world.partition("n2")
    cut_s = EPOCH_S + site.world.now_s()
    await site.write_on("n1", "a", "b")
    await asyncio.sleep(LONG_S)
    site.world.power_cut("n1")
    site.world.heal()
    asked = await site.answer("n2", requests.TakeOver(dry_run=True))
    first_alone_s = min(EPOCH_S + site.last_write("n1", each).began_s for each in "ab")
    assert cut_s - PATIENCE_S < asked.last_answer_s <= cut_s <= first_alone_s
    assert asked.complete_until_s <= cut_s + PATIENCE_S
    assert asked.volumes == ("a", "b")
    assert not await site.leads("n2")
    site.boot("n1")


@paired()
async def test_a_rebooted_survivor_needs_force(site):
    site.world.power_cut("n1")
    await site.reboot("n2")
    refusal = await site.refusal("n2", requests.TakeOver())
    assert "n2 has rebooted" in refusal
    assert "--force" in refusal
    taken = await site.take_over("n2", force=True)
    assert taken.risks
    assert taken.volumes == ("a", "b")
    await site.write_on("n2", "a")
    site.boot("n1")


@paired()
async def test_a_former_manager_that_boots_behind_a_cut_cable_waits(site):
    site.world.power_cut("n1")
    await site.take_over("n2")
    await site.write_on("n2", "a", "b")
    site.world.partition("n1")
    site.boot("n1")
    await site.stays_passive("n1")
    (problem,) = site.local_view("n1").problems
    assert "waits for its standby manager n2" in problem
    assert "cluster take-over --force" in problem
    site.world.heal()


@paired()
async def test_a_manager_that_continued_alone_waits_after_a_boot(site):
    """It cannot know whether the administrator has given a wrong answer meanwhile."""
    site.world.partition("n2")
    await site.write_on("n1", "a", "b")
    await site.reboot("n1")
    await site.stays_passive("n1")
    site.world.heal()


@pytest.mark.parametrize(("first", "other_volume"), [("n1", "b"), ("n2", "a")])
@paired()
async def test_a_host_that_starts_alone_after_a_crash_of_both_waits_for_force(
    site, first, other_volume
):
    site.world.power_cut(OTHER[first])
    await site.reboot(first)
    await site.stays_passive(first)
    assert "--force" in await site.refusal(first, requests.TakeOver())
    await site.take_over(first, force=True)
    await site.write_on(first, other_volume)
    site.boot(OTHER[first])


@pytest.mark.parametrize("order", [("n1", "n2"), ("n2", "n1")], ids="-".join)
@paired()
async def test_both_hosts_start_without_a_command_after_a_crash_of_both(site, order):
    for host in order:
        site.world.power_cut(host)
    for host in order:
        site.boot(host)
        await asyncio.sleep(30)
    await site.await_health()
    assert site.manager == "n1"


@paired()
async def test_the_survivor_starts_alone_after_its_takeover(site):
    site.world.power_cut("n1")
    await site.take_over("n2")
    await site.write_on("n2", "a", "b")
    await site.reboot("n2")
    assert await site.write_on("n2", "a", "b") < 15
    site.boot("n1")


@paired()
async def test_a_restart_of_vastskyd_does_not_wait_for_the_standby(site):
    site.world.power_cut("n2")
    site.world.kill_daemon("n1")
    assert await site.write_on("n1", "a") < 6
    await site.write_on("n1", "b")
    site.boot("n2")


@pytest.mark.default_cases("again-store.renew.done-crash", "n1 returns-pair.lead.done-power-cut")
@pytest.mark.parametrize("kind", [FaultKind.CRASH, FaultKind.POWER_CUT, FaultKind.FAIL])
@pytest.mark.parametrize("point", ["pair.ca", "store.renew", "store.renew.done", "pair.lead.done"])
@pytest.mark.parametrize("then", ["again", "n1 returns"])
@paired()
async def test_an_interrupted_takeover_changes_nothing(site, then, point, kind):
    site.world.power_cut("n1")
    site.world.plan = ScriptedFaults({("n2", point, 1): Fault(kind)})
    await site.refusal("n2", requests.TakeOver(), VastskyError)
    site.boot("n2")
    await site.stays_passive("n2", 10)
    if then == "again":
        await site.take_over("n2", force=kind is FaultKind.POWER_CUT)
        await site.write_on("n2", "a")
    site.boot("n1")
    await site.await_health()
    await site.crash_and_take_over()


@paired()
async def test_the_former_manager_returns_after_a_week_with_a_bitmap_resync(site, monkeypatch):
    await site.ctl("volume create large 256M --standby n1 --standby n2 --attach n1")
    await site.write_on("n1", "large")
    await asyncio.sleep(2 * LONG_S)  # md clears the bitmap of the new array
    site.world.power_cut("n1")
    await site.take_over("n2")
    await site.write_on("n2", "a", "b", "large")
    await asyncio.sleep(site.policy.rebuild_delay_s + 60)
    for host in site.world.hosts.values():
        host.skew_s += WEEK_S
    copied, walk = [], FakeArray._walk

    async def counted(array, mask):
        async for grain in walk(array, mask):
            copied.append(grain)
            yield grain

    monkeypatch.setattr(FakeArray, "_walk", counted)
    site.boot("n1")
    await site.await_health()
    assert 0 < len(copied) < 64
    assert site.ledger.heads_of("large") == ["n2"]
    await site.ledger.check("large", "n2")

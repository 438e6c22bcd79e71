"""Fence devices are checked at set-up, tested once, and then queried. Their options stay secret."""

import asyncio
import itertools
import logging

import msgspec
import pytest

from tests.sim.fixtures.releases import run_previous
from tests.sim.pair.site import LONG_S, OTHER, device_of, paired
from vastskyd.model.api import requests
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.errors import ConflictError, DeniedError, InvalidError, VastskyError
from vastskyd.simulator.pair import FakeFenceAgents

PDU = "fence_apc_snmp"
SECRET = "secret-of-the-device"


async def set_devices(site, host, *devices):
    await site.answer(site.manager, requests.SetFenceDevices(node=host, devices=devices))


async def pass_test(site, host):
    await site.ctl(f"node fence {host}", OTHER[host])
    await site.until(f"{host} is back", 120, site.is_synchronized)
    await asyncio.sleep(30)
    site.devices.fences.clear()


@pytest.mark.parametrize("role", ["manager", "standby"])
@paired(fenced=True)
async def test_the_second_device_is_used_if_the_first_is_dead(site, role):
    for host in ("n1", "n2"):
        await set_devices(site, host, device_of(host), device_of(host, PDU))
        await pass_test(site, host)
    await site.await_health()
    victim = getattr(site, role)
    site.devices.dead_agents.add("fence_ipmilan")
    await site.await_problem("fence-fails")
    assert (await site.shown_status()).automatic_takeover
    site.world.freeze(victim)
    assert await site.write_on(OTHER[victim], "a", "b") < 18
    assert site.devices.fences == [victim]
    site.devices.dead_agents.clear()


@pytest.mark.parametrize("host", ["n1", "n2"], ids=["manager", "standby"])
@paired(stores=1)
async def test_a_wrong_outlet_fails_its_test(site, host):
    await set_devices(site, host, device_of("s1"))
    await asyncio.sleep(2)
    assert f"{host} still answers" in await site.refusal(OTHER[host], requests.FenceNode(node=host))
    assert site.devices.fences == ["s1"]
    assert not site.state().the_pair().tested_steps(host)
    assert await site.leads("n1")
    await set_devices(site, host)


@pytest.mark.parametrize("victim", ["n2", "n1"], ids=["manager", "standby"])
@paired(fenced=True)
async def test_an_untested_device_is_reported_and_not_used(site, victim):
    await set_devices(site, victim, device_of(victim, PDU))
    assert f"node fence {victim}" in (await site.await_problem("fence-untested")).hint
    assert not (await site.shown_status()).automatic_takeover
    site.world.power_cut(victim)
    await asyncio.sleep(LONG_S)
    assert not site.devices.fences
    site.boot(victim)
    await site.until(f"{victim} is back", 120, site.is_synchronized)
    await asyncio.sleep(30)
    await pass_test(site, victim)


@paired(fenced=True)
async def test_a_new_password_needs_no_new_test(site):
    device = FenceDevice(agent="fence_ipmilan", options={"plug": "n2", "password": "another"})
    await set_devices(site, "n2", device)
    site.world.power_cut("n2")
    assert await site.write_on("n1", "a", "b") < 24


@paired(fenced=True)
async def test_without_its_devices_the_pair_needs_the_command_again(site):
    for host in OTHER:
        await site.ctl(f"node set {host} --no-fence")
    await site.await_health()
    site.world.power_cut("n1")
    assert await site.write_on("n2", "a") < 5
    assert not site.devices.fences
    site.boot("n1")


@pytest.mark.parametrize("host", ["n2", "n1"], ids=["manager", "standby"])
@paired(fenced=True)
async def test_a_failing_device_is_reported_until_it_works(site, host):
    site.devices.dead.add(host)
    problem = await site.await_problem("fence-fails", within_s=75)
    assert f"device of {host} fails on {OTHER[host]}" in problem.message
    assert (await site.shown_status()).health == "degraded"
    assert (await site.shown_status()).automatic_takeover == (host != site.manager)
    site.devices.dead.clear()
    await site.await_health(within_s=65)


@pytest.mark.default_cases("manager-slow cut", "standby-late cut")
@pytest.mark.parametrize(
    ("take_s", "expected"),
    [((8, 1), "more than the 6 s"), ((1, 30), "within 11 s"), ((30, 1), "within 11 s")],
    ids=["slow cut", "late confirmation", "late cut"],
)
@pytest.mark.parametrize("host", ["n1", "n2"], ids=["manager", "standby"])
@paired()
async def test_a_slow_device_fails_its_test_and_restores_the_power(site, host, take_s, expected):
    await set_devices(site, host, device_of(host))
    await asyncio.sleep(2)
    site.devices.take_s = lambda: take_s
    refusal = await site.refusal(OTHER[host], requests.FenceNode(node=host), VastskyError)
    assert expected in refusal
    assert "switched on again" in refusal
    await site.until("the device acts", 30, lambda: site.devices.fences)
    await site.until("the host runs again", 60, lambda: site.world.hosts[host].powered)
    await site.until("it has rejoined", 120, site.is_synchronized)
    assert not site.state().the_pair().tested_steps(host)
    await set_devices(site, host)


@paired()
async def test_a_device_with_slow_queries_is_refused_before_it_cuts_the_power(site):
    await set_devices(site, "n2", device_of("n2"))
    site.devices.login_s = 14
    for request in (
        requests.FenceNode(node="n2"),
        requests.SetFenceDevices(node="n1", devices=(device_of("n1"),)),
    ):
        refusal = await site.refusal("n1", request)
        assert "needs 14.0 s" in refusal
        assert "cipher=3" in refusal
    assert not site.devices.fences
    await set_devices(site, "n2")


@paired(fenced=True)
async def test_refused_logins_become_rare_enough_for_a_lockout_to_end(site, monkeypatch):
    logins_s, is_on = [], FakeFenceAgents.is_on

    async def query(agents, device, timeout_s):
        if device.options["plug"] == "n1":
            logins_s.append(site.world.now_s())
        return await is_on(agents, device, timeout_s)

    monkeypatch.setattr(FakeFenceAgents, "is_on", query)
    site.devices.passwords["n1"] = "new"
    await site.until("five logins have failed", 1000, lambda: len(logins_s) == 5)
    assert logins_s[4] - logins_s[3] > 300
    assert "refused the login" in (await site.await_problem("fence-fails")).message
    await set_devices(site, "n1", with_options(plug="n1", password="new"))
    await site.await_health(within_s=10)


def outlets(host):
    return [FenceDevice(agent=PDU, options={"plug": host, "ip": ip}) for ip in ("left", "right")]


@pytest.mark.default_cases("manager")
@pytest.mark.parametrize("role", ["manager", "standby"])
@paired(fenced=True)
async def test_the_outlets_of_two_supplies_are_tested_and_used_together(site, role):
    for host in ("n1", "n2"):
        site.devices.supplies[host] = {"left", "right"}
        await set_devices(site, host, device_of(host), *outlets(host))
        await pass_test(site, host)
    await site.await_health()
    victim = getattr(site, role)
    site.devices.dead_agents.add("fence_ipmilan")
    site.world.freeze(victim)
    assert await site.write_on(OTHER[victim], "a", "b") < 18
    assert site.devices.fences == [victim]
    site.devices.dead_agents.clear()
    await site.until("both outlets are on", 10, lambda: not site.devices.outlets_off)


@paired()
async def test_outlets_are_combined_only_when_both_hosts_are_upgraded(site, monkeypatch):
    older = {"n2"}
    run_previous(monkeypatch, older)
    site.world.kill_daemon("n2")
    await asyncio.sleep(10)
    request = requests.SetFenceDevices(node="n1", devices=tuple(outlets("n1")))
    assert "upgrade" in await site.refusal("n1", request, VastskyError)
    older.clear()
    site.world.kill_daemon("n2")
    await asyncio.sleep(10)
    await site.answer("n1", request)
    assert site.state().minimum_level
    await set_devices(site, "n1")


@paired(fenced=True)
async def test_outlets_that_were_never_off_together_confirm_nothing(site):
    def restore_left_before_right():
        if next(orders) % 2:
            clock.call_later(2, site.devices.outlets_off.discard, ("n2", "left"))
            return 1.0, 0.1
        return 3.0, 0.1

    orders, clock = itertools.count(1), asyncio.get_running_loop()
    site.devices.supplies["n2"] = {"left", "right"}
    await set_devices(site, "n2", *outlets("n2"))
    await pass_test(site, "n2")
    await site.crash_and_take_over()
    assert site.manager == "n2"
    site.devices.take_s = restore_left_before_right
    site.devices.dead.add("n1")
    site.world.partition("n1")
    await site.stays_passive("n1")
    assert next(orders) > 2
    site.devices.dead.clear()
    site.world.heal()


@paired(fenced=True)
async def test_a_failed_takeover_names_the_error_of_the_device(site):
    site.devices.dead.add("n2")
    site.world.power_cut("n2")
    await asyncio.sleep(LONG_S)
    assert "cannot switch n2 off: fence_ipmilan" in (await site.run("n1", "status")).output
    site.devices.dead.clear()
    site.boot("n2")


def with_options(**options):
    return FenceDevice(agent="fence_ipmilan", options={"password": SECRET, **options})


WRONG = {
    "has no option pasword": (with_options(plug="n1", pasword=SECRET),),
    "needs the option plug": (with_options(),),
    "printable characters": (with_options(plug="n1", ip=f"{SECRET}\naction=reboot"),),
    "invalid name": (with_options(**{f"ip={SECRET}": ""}),),
    "not the name of a fence agent": (device_of("n1", "/tmp/fence_ipmilan"),),
    "are the same": (device_of("n1"), device_of("n1")),
    "at most 5": tuple(FenceDevice(agent=PDU, options={"plug": each}) for each in "abcdef"),
    "at most 2": tuple(device_of("n1", f"fence_{each}") for each in "abc"),
    "cannot connect": (with_options(plug=SECRET),),
}


@paired()
async def test_wrong_devices_are_refused_without_quoting_a_value(site, caplog):
    caplog.set_level(logging.DEBUG)
    for node in OTHER:
        for expected, devices in WRONG.items():
            request = requests.SetFenceDevices(node=node, devices=devices)
            refusal = await site.refusal(node, request, (InvalidError, ConflictError))
            assert expected in refusal
            assert SECRET not in refusal
    assert not site.state().the_pair().fences
    assert SECRET not in caplog.text


@paired(stores=1)
async def test_only_the_two_heads_have_and_set_devices(site):
    request = requests.SetFenceDevices(node="s1", devices=(device_of("s1"),))
    assert "needs no fence device" in await site.refusal("n1", request)
    request = requests.SetFenceDevices(node="n1", devices=(device_of("n1"),))
    await site.refusal("s1", request, DeniedError)
    assert "itself" in await site.refusal("n1", requests.FenceNode(node="n1"), InvalidError)
    assert "only n2" in await site.refusal("n1", requests.FenceNode(node="s1"), InvalidError)
    assert "no fence device" in await site.refusal("n1", requests.FenceNode(node="n2"))


def test_no_option_value_is_shown_or_logged(caplog):
    @paired(fenced=True)
    async def fail_and_fence(site):
        site.devices.dead.add("n1")
        await site.await_problem("fence-fails")
        shown = [await site.shown_status(), *map(site.local_view, OTHER)]
        site.devices.dead.clear()
        site.world.power_cut("n2")
        await site.write_on("n1", "a", "b")
        await site.await_health()
        for command in ("status", "status --local", "node list", "node show n2", "events"):
            shown.append(await site.ctl(command))
        for request in (requests.ListNodes(), requests.ListEvents(), requests.ShowStatus()):
            shown.append(await site.answer("n1", request))
        assert SECRET.encode() not in msgspec.json.encode(shown)
        holders = {kind for kind, _, content in site.records.rows() if SECRET.encode() in content}
        assert holders == {"pair"}

    caplog.set_level(logging.DEBUG)
    fail_and_fence()
    assert "fence_ipmilan" in caplog.text
    assert SECRET not in caplog.text

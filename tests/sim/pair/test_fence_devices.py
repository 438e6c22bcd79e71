"""Fence devices are checked at set-up, tested once, and then queried. Their options stay secret."""

import asyncio
import logging

import msgspec
import pytest

from tests.sim.pair.site import LONG_S, OTHER, device_of, paired
from vastskyd.model.api import requests
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.errors import ConflictError, DeniedError, InvalidError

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
    site.world.power_cut(victim)
    assert await site.write_on(OTHER[victim], "a", "b") < 35
    assert site.devices.fences == [victim]
    site.devices.dead_agents.clear()


@pytest.mark.parametrize("host", ["n1", "n2"], ids=["manager", "standby"])
@paired(stores=1)
async def test_a_wrong_outlet_fails_its_test(site, host):
    await set_devices(site, host, device_of("s1"))
    await asyncio.sleep(2)
    assert f"{host} still answers" in await site.refusal(OTHER[host], requests.FenceNode(node=host))
    assert site.devices.fences == ["s1"]
    assert not site.state().the_pair().tested_devices(host)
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
    problem = await site.await_problem("fence-fails", within_s=110)
    assert f"device of {host} fails on {OTHER[host]}" in problem.message
    assert (await site.shown_status()).health == "degraded"
    site.devices.dead.clear()
    await site.await_health(within_s=65)


def with_options(**options):
    return FenceDevice(agent="fence_ipmilan", options={"password": SECRET, **options})


WRONG = {
    "has no option pasword": (with_options(plug="n1", pasword=SECRET),),
    "needs the option plug": (with_options(),),
    "printable characters": (with_options(plug="n1", ip=f"{SECRET}\naction=reboot"),),
    "invalid name": (with_options(**{f"ip={SECRET}": ""}),),
    "not the name of a fence agent": (device_of("n1", "/tmp/fence_ipmilan"),),
    "are the same": (device_of("n1"), device_of("n1")),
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

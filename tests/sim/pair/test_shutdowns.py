"""Planned shutdowns of one host or both need no command, and cost no fence."""

import asyncio

import pytest

from tests.sim.fixtures.hosts import shut_down
from tests.sim.fixtures.ups import power_off
from tests.sim.pair.site import OTHER, scenario
from vastskyd.model.api import requests

both_modes = pytest.mark.parametrize("fenced", [False, True], ids=["manual", "fenced"])
either_first = pytest.mark.parametrize("first", ["manager", "standby"])


async def write_anywhere(site):
    for name in ("a", "b"):
        await site.until(f"{name} is attached", 120, lambda name=name: site.ledger.heads_of(name))
        await site.write_on(site.ledger.heads_of(name)[0], name)


@both_modes
def test_each_host_is_maintained_and_rebooted_in_turn(fenced):
    async def story(site):
        for host in ("n1", "n2", "n1", "n2"):
            await site.ctl(f"node maintain {host}", host)
            await shut_down(site, [host], reboots=True)
            assert await site.write_on(OTHER[host], "a", "b") < 1
            await asyncio.sleep(30)
            site.boot(host)
            await site.until(f"{host} is back", 60, site.is_synchronized)
            await site.ctl(f"node resume {host}", host)
            await site.await_health()
        assert not site.devices.fences

    scenario(story, fenced=fenced)


@both_modes
@either_first
@pytest.mark.parametrize("starts_first", ["manager", "standby"])
@pytest.mark.parametrize("how", ["cluster stop", "at once", "5 s apart", "60 s apart"])
@pytest.mark.default_cases("cluster stop-standby-manager-fenced", "at once-manager-standby-fenced")
def test_both_hosts_stop_and_start_in_any_order(fenced, first, starts_first, how):
    async def story(site):
        stopping, starting = getattr(site, first), getattr(site, starts_first)
        if how == "cluster stop":
            await site.ctl("cluster stop")
        apart_s = float(how.split()[0]) if "apart" in how else 0.0
        await asyncio.gather(
            power_off(site, stopping), power_off(site, OTHER[stopping], after_s=apart_s)
        )
        for host in (starting, OTHER[starting]):
            await asyncio.sleep(100)
            site.boot(host)
        await write_anywhere(site)
        await site.await_health()
        assert not site.devices.fences

    scenario(story, fenced=fenced)


@pytest.mark.default_cases("manager-fenced", "standby-manual")
@both_modes
@either_first
def test_the_host_that_stopped_last_starts_alone(fenced, first):
    async def story(site):
        early, last = getattr(site, first), OTHER[getattr(site, first)]
        await shut_down(site, [early])
        await asyncio.sleep(30)
        await site.write_on(last, "a", "b")
        await shut_down(site, [last])
        site.boot(last)
        await site.write_on(last, "a", "b")
        site.boot(early)

    scenario(story, fenced=fenced)


@pytest.mark.default_cases("manager-fenced", "standby-manual")
@both_modes
@either_first
def test_the_host_that_stopped_first_waits_alone(fenced, first):
    async def story(site):
        early, last = getattr(site, first), OTHER[getattr(site, first)]
        await shut_down(site, [early])
        await asyncio.sleep(30)
        await site.write_on(last, "a", "b")
        await shut_down(site, [last])
        site.boot(early)
        await site.stays_passive(early)
        assert "--force" in await site.refusal(early, requests.TakeOver())
        assert not site.devices.fences
        site.boot(last)

    scenario(story, fenced=fenced)


@both_modes
@pytest.mark.parametrize("alone", ["manager", "standby"])
def test_either_host_continues_alone_after_a_joint_shutdown(fenced, alone):
    """It needs the command unless the other host has passed the lead to it."""

    async def story(site):
        host = getattr(site, alone)
        await asyncio.gather(*(power_off(site, each) for each in OTHER))
        site.boot(host)
        await asyncio.sleep(30)
        if not await site.leads(host):
            assert "cluster take-over" in (await site.run(host, "status")).output
            await site.take_over(host, force=True)
        await site.write_on(host, "a", "b", within_s=120)
        site.boot(OTHER[host])

    scenario(story, fenced=fenced)

"""Further storage hosts follow a takeover, and prevent one that they know to be wrong."""

import asyncio

from tests.sim.fixtures.hosts import shut_down
from tests.sim.pair.site import LONG_S, paired
from vastskyd.model.api import requests


def cut_between(site, one, other):
    site.world.network.cut_control(one, other)
    for network in (0, 1):
        site.world.network.cut_data(one, other, network)


async def add_volume_on_all_hosts(site):
    await site.ctl("volume create all 16M --copies 3 --standby n1 --standby n2 --attach n1")
    await site.write_on("n1", "all")


@paired(stores=1)
async def test_a_storage_host_follows_each_takeover(site):
    await add_volume_on_all_hosts(site)
    for former, new in (("n1", "n2"), ("n2", "n1")):
        site.world.power_cut(former)
        await site.take_over(new)
        assert await site.write_on(new, "a", "b", "all") < 10
        assert (await site.answer("s1", requests.ShowStatus())).manager == new
        site.boot(former)
        await site.await_health()
    await site.ledger.check("all", "n1")


@paired(stores=1)
async def test_a_storage_host_follows_a_planned_shutdown(site):
    await add_volume_on_all_hosts(site)
    await shut_down(site, ["n1"])
    assert await site.write_on("n2", "a", "b", "all") < 1
    await site.until("n2 leads", 15, lambda: site.leads("n2"))
    await site.ctl("volume create new 16M --attach n2")
    site.boot("n1")


@paired(stores=1)
async def test_a_storage_host_cannot_take_over(site):
    assert "on n1 or n2" in await site.refusal("s1", requests.TakeOver(force=True))


@paired(stores=1)
async def test_a_storage_host_that_reaches_the_manager_prevents_the_command(site):
    cut_between(site, "n1", "n2")
    await asyncio.sleep(5)
    assert "it answers s1" in await site.refusal("n2", requests.TakeOver(force=True))
    site.world.heal()


@paired(stores=1, fenced=True)
async def test_a_storage_host_that_reaches_the_manager_prevents_its_fence(site):
    site.devices.dead.add("n1")
    cut_between(site, "n1", "n2")
    await asyncio.sleep(LONG_S)
    assert not site.devices.fences
    assert await site.leads("n2")
    site.devices.dead.clear()
    site.world.heal()


@paired(stores=1)
async def test_a_storage_host_that_knows_later_commits_prevents_a_wrong_answer(site):
    await add_volume_on_all_hosts(site)
    site.world.partition("n2")
    await site.write_on("n1", "all")
    await asyncio.sleep(10)
    site.world.power_cut("n1")
    site.world.heal()
    assert "s1 has followed later records" in await site.refusal("n2", requests.TakeOver())
    await site.reboot("s1")
    assert "s1 has followed later records" in await site.refusal("n2", requests.TakeOver())
    site.boot("n1")


@paired(stores=1)
async def test_a_storage_host_that_was_absent_is_readmitted(site):
    await add_volume_on_all_hosts(site)
    site.world.power_cut("s1")
    site.world.power_cut("n1")
    await site.take_over("n2")
    assert site.state().node("s1").unseen
    site.boot("s1")
    await site.until("s1 is readmitted", 60, lambda: not site.state().node("s1").unseen)
    await site.write_on("n2", "a", "b", "all")
    site.boot("n1")
    await site.await_health()
    await site.ledger.check("all", "n2")


@paired(stores=1)
async def test_a_storage_host_that_missed_two_takeovers_is_readmitted(site):
    await add_volume_on_all_hosts(site)
    site.world.power_cut("s1")
    for former, new in (("n1", "n2"), ("n2", "n1")):
        await asyncio.sleep(15)
        site.world.power_cut(former)
        await site.take_over(new)
        site.boot(former)
        await site.until("it is the standby", 90, site.is_synchronized)
        await asyncio.sleep(30)
    site.boot("s1")


@paired(stores=2, unexpected=("split-brain",))
async def test_rebuilds_wait_the_usual_delay_for_the_former_manager(site):
    await add_volume_on_all_hosts(site)
    assert any(site.state().legs_on(disk.id) for disk in site.state().disks_of("n1"))
    site.world.power_cut("n1")
    await site.take_over("n2")
    delay_s = site.policy.rebuild_delay_s
    waited_s = await site.until(
        "a rebuild begins", delay_s + 60, lambda: "leg-replaced" in site.event_kinds()
    )
    assert waited_s > delay_s - 10
    for name in ("a", "b", "all"):
        await site.until(f"{name} is redundant", 120, lambda name=name: site.redundant(name))
    site.boot("n1")

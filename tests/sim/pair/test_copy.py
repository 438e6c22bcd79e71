"""The standby's copy survives faults of the manager's database, and never stops the manager."""

import asyncio

import pytest

from tests.sim import backups
from tests.sim.disaster.images import DatabaseImage
from tests.sim.pair.site import paired
from vastskyd.manager.leadership.pair import record_feed
from vastskyd.model.api import requests

HUNG_S = 400.0


async def spoil_database(site, fault, *, reboots):
    """Adds a backup target, which no disk stores, before n1's database suffers the fault."""
    image, store = DatabaseImage(site), site.world.stores["n1"]
    await backups.add_target(site)
    await site.ctl("volume create later 16M")
    site.world.power_cut("n1") if reboots else site.world.kill_daemon("n1")
    if fault == "rolled back":
        image.restore()
    elif fault == "lost":
        store.lose()
    else:
        store.damage = "file is not a database"
    site.boot("n1")
    await asyncio.sleep(60)


@pytest.mark.default_cases("rolled back-boot", "lost-restart")
@pytest.mark.parametrize("reboots", [True, False], ids=["boot", "restart"])
@pytest.mark.parametrize("fault", ["rolled back", "lost", "damaged"])
@paired()
async def test_the_copy_replaces_a_database_that_was(site, fault, reboots):
    await spoil_database(site, fault, reboots=reboots)
    for host in ("n1", "n2"):
        assert "cluster take-over" in (await site.run(host, "status")).output
    site.world.power_cut("n1")
    assert not (await site.take_over("n2", force=True)).needs_recovery
    await site.write_on("n2", "a", "b")
    site.boot("n1")
    await site.await_health()
    await site.crash_and_take_over()
    assert site.state().find_volume("later")
    assert list(site.state().backup_targets) == ["nas"]


@pytest.mark.default_cases("lost")
@pytest.mark.parametrize("fault", ["lost", "damaged"])
@paired()
async def test_a_recovery_without_the_copy_ends_the_pair(site, fault):
    await spoil_database(site, fault, reboots=True)
    assert "cluster take-over" in (await site.ctl("cluster recover", "n1"))
    await site.write_on("n1", "a")
    await site.until("n2 discards its copy", 30, lambda: not site.world.pair_disks["n2"].state)
    await site.ctl("cluster set --standby-manager n2")
    await site.await_health()
    await site.crash_and_take_over()


@paired()
async def test_a_recovery_of_a_rolled_back_database_replaces_the_copy(site):
    await spoil_database(site, "rolled back", reboots=False)
    assert "cluster take-over" in (await site.ctl("cluster recover", "n1"))
    await site.await_health()
    await site.crash_and_take_over()
    assert site.state().find_volume("later")


@pytest.mark.parametrize("fenced", [False, True], ids=["manual", "fenced"])
def test_recovering_again_keeps_the_pair(fenced):
    @paired(fenced=fenced)
    async def recover_again(site):
        assert "take-over" not in await site.ctl("cluster recover --again")
        await site.await_health()
        assert (await site.shown_status()).automatic_takeover == fenced
        await site.crash_and_take_over()

    recover_again()


def spoil_system_disk(site, host, fault):
    if fault == "full":
        site.world.full_stores[host] = None
    else:
        site.world.pair_disks[host].store_s = lambda: {"slow": 8.0, "hung": HUNG_S}[fault]


def repair_system_disk(site, host):
    site.world.full_stores.clear()
    site.world.pair_disks[host].store_s = lambda: 0.005


async def longest_commit_s(site, count):
    longest_s = 0.0
    for number in range(count):
        began_s = site.world.now_s()
        await site.answer(site.manager, requests.SetClusterCopies(copies=1 + number % 2))
        longest_s = max(longest_s, site.world.now_s() - began_s)
        await asyncio.sleep(3)
    return longest_s


async def keep_managing(site, fault, *, reboots, within_s):
    site.world.slow_commits = 0
    manager, standby = site.manager, site.standby
    spoil_system_disk(site, standby, fault)
    assert await longest_commit_s(site, 30) < within_s
    if reboots:
        site.world.power_cut(manager)
        await asyncio.sleep(8)
        site.boot(manager)
        await site.until("the manager leads", 10, lambda: site.leads(manager))
        await site.write_on(manager, "a")
    problem = await site.await_problem("standby-manager-outdated", 10)
    assert ("full" if fault == "full" else "slow") in problem.message
    assert any("outdated copy" in each for each in site.local_view(standby).problems)
    assert not site.devices.fences
    repair_system_disk(site, standby)
    await site.await_health(HUNG_S + 120)
    await site.crash_and_take_over()


@pytest.mark.default_cases("full-running", "full-booting", "hung-running")
@pytest.mark.parametrize("reboots", [False, True], ids=["running", "booting"])
@pytest.mark.parametrize("fault", ["full", "slow", "hung"])
@paired()
async def test_a_faulty_system_disk_of_the_standby_does_not_stop_the_manager(site, fault, reboots):
    await keep_managing(site, fault, reboots=reboots, within_s=3.5)


@pytest.mark.default_cases("slow")
@pytest.mark.parametrize("fault", ["full", "slow", "hung"])
@paired(fenced=True)
async def test_a_faulty_system_disk_of_the_standby_costs_no_fence(site, fault):
    await keep_managing(site, fault, reboots=False, within_s=6)


@paired()
async def test_status_shows_a_synchronized_copy_only_when_it_needs_no_force(site):
    disk = site.world.pair_disks["n2"]
    site.world.power_cut("n2")
    await site.write_on("n1", "a", "b")
    disk.store_s = lambda: 2.0
    site.boot("n2")
    await site.until("the copy is synchronized", 60, site.is_synchronized)
    assert disk.state.is_synchronous


@paired()
async def test_a_copy_of_several_pages_is_complete(site, monkeypatch):
    offsets, page = [], record_feed.RecordFeed.page

    def counted(feed, term, batch, offset):
        offsets.append(offset)
        return page(feed, term, batch, offset)

    monkeypatch.setattr(record_feed, "PAGE_BYTES", 200)
    monkeypatch.setattr(record_feed.RecordFeed, "page", counted)
    site.world.kill_daemon("n2")
    await site.until("the copy has begun", 10, lambda: any(offsets))
    await site.ctl("volume create meanwhile 16M")
    await site.await_health()
    assert len(set(offsets)) > 10
    copy = site.world.pair_disks["n2"].copy
    await site.until("the copy is equal", 5, lambda: copy.load() == site.records.load())
    await site.crash_and_take_over()
    assert site.state().find_volume("meanwhile")

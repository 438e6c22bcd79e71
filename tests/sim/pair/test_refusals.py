"""`cluster take-over` refuses while the manager may be running, or may have later records."""

import asyncio

import pytest

from tests.sim.fixtures.hosts import shut_down
from tests.sim.pair.site import paired
from vastskyd.model.api import requests


@pytest.mark.parametrize("fault", ["none", "vastskyd is down", "one network is left"])
@paired()
async def test_a_running_manager_is_not_replaced(site, fault):
    if fault == "vastskyd is down":
        site.world.kill_daemon("n1", down_s=30)
    if fault == "one network is left":
        site.world.network.cut_control("n1", "n2")
        site.world.network.cut_data("n1", "n2", 0)
    await asyncio.sleep(5)
    assert "n1 is running" in await site.refusal("n2", requests.TakeOver(force=True))
    site.world.heal()


@paired()
async def test_the_command_changes_nothing_on_the_manager(site):
    assert not (await site.answer("n1", requests.TakeOver(force=True))).changed


@paired()
async def test_a_dry_run_changes_nothing(site):
    site.world.power_cut("n1")
    await site.ctl("cluster take-over --dry-run", "n2")
    await site.stays_passive("n2", 20)
    site.boot("n1")
    await site.await_health()
    assert site.manager == "n1"


@paired()
async def test_a_booted_manager_is_not_forced_while_its_standby_answers(site):
    site.world.power_cut("n1")
    await site.take_over("n2")
    site.world.kill_daemon("n2", down_s=30)
    site.boot("n1")
    await asyncio.sleep(5)
    assert "n2 answers" in await site.refusal("n1", requests.TakeOver(force=True))


@paired()
async def test_a_standby_that_has_shut_down_needs_force(site):
    await shut_down(site, ["n2"])
    await site.write_on("n1", "a", "b")
    site.world.power_cut("n1")
    site.boot("n2")
    await asyncio.sleep(5)
    assert "n2 has shut down" in await site.refusal("n2", requests.TakeOver())
    asked = await site.answer("n2", requests.TakeOver(dry_run=True))
    assert asked.unavailable == ("a", "b")
    site.boot("n1")


@paired()
async def test_a_standby_without_a_copy_is_refused(site):
    site.world.power_cut("n1")
    site.world.power_cut("n2")
    site.world.pair_disks["n2"].state = None
    site.boot("n2")
    await asyncio.sleep(5)
    assert "n2 has no copy" in await site.refusal("n2", requests.TakeOver(force=True))
    site.boot("n1")


@paired()
async def test_a_copy_that_becomes_readable_is_used(site):
    """SQLite cannot open it on a full disk."""
    disk = site.world.pair_disks["n2"]
    state, disk.state = disk.state, None
    site.world.power_cut("n1")
    site.world.kill_daemon("n2")
    await asyncio.sleep(5)
    disk.state = state
    await site.take_over("n2")
    await site.write_on("n2", "a", "b")
    site.boot("n1")


@paired()
async def test_a_volume_whose_local_leg_is_behind_waits_for_the_former_manager(site):
    for network in (0, 1):
        site.world.network.cut_data("n1", "n2", network)
    await site.write_on("n1", "a")
    site.world.power_cut("n1")
    site.world.heal()
    assert "a" in (await site.take_over("n2")).unavailable
    await asyncio.sleep(60)
    assert "n2" not in site.ledger.heads_of("a")
    site.boot("n1")


@paired()
async def test_an_outdated_copy_needs_force_and_leads_to_a_recovery(site):
    site.world.full_stores["n2"] = None
    await site.ctl("volume create later 16M --attach n2")
    await site.write_on("n2", "later")
    site.world.power_cut("n1")
    site.world.full_stores.clear()
    assert "n2 has followed later records" in await site.refusal("n2", requests.TakeOver())
    assert (await site.take_over("n2", force=True)).needs_recovery
    problem = (await site.await_problem("database")).message
    assert "cluster recover" in problem
    assert "outdated copy" in problem
    await asyncio.sleep(20)
    assert "rollback" not in problem + await site.ctl("cluster recover --allow-missing", "n2")
    for name in ("b", "later"):
        await site.ctl(f"volume attach {name} n2 --force", "n2")
    await site.write_on("n2", "b", "later")
    site.boot("n1")
    await site.await_health()
    await site.ledger.check("later", "n2")
    await site.crash_and_take_over()


@paired()
async def test_a_recovery_from_an_outdated_copy_names_the_services_that_stay_stopped(site):
    site.world.full_stores["n2"] = None
    await site.ctl("volume create later 16M --attach n2")
    site.world.power_cut("n1")
    site.world.full_stores.clear()
    await site.reboot("n2")
    await site.take_over("n2", force=True)
    await asyncio.sleep(20)
    shown = await site.ctl("cluster recover --allow-missing", "n2")
    assert "volume later stays detached" not in shown
    site.boot("n1")
    await site.await_health()
    for name in ("a", "b"):
        assert f"`vastskyctl volume attach {name} HEAD`" in shown
        await site.ctl(f"volume attach {name} n2")

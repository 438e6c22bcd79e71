"""The pair ends when its hosts change, and can be set up again."""

import asyncio
from functools import partial

import pytest

from tests.sim import backups, shares
from tests.sim.fixtures.managers import settle_on
from tests.sim.pair.site import NETWORK, OTHER, paired
from vastskyd.model.api import requests
from vastskyd.model.ca_change import CaStep
from vastskyd.model.errors import InvalidError

either_role = pytest.mark.parametrize("role", ["manager", "standby"])


async def join(site, host, options="", token=""):
    token = token or (await site.ctl("cluster token")).split()[-1]
    site.world.hosts[host].kernel.networks = (NETWORK,)
    await site.ctl(f"join {token} {options}", host)


async def enrol(site, host):
    return not (await site.run(host, f"disk enrol /dev/disk/by-id/{host}-0")).code


async def add_head(site, token=""):
    host = site.add_spare(site.manager)
    await join(site, host, token=token)
    await site.until("its disk is enrolled", 60, partial(enrol, site, host))
    return host


def has_pair_files(site, *hosts):
    return any(each.state or each.lead for each in map(site.world.pair_disks.get, hosts))


async def pair_with(site, standby):
    """Also replaces the CA if a host has left with its key."""
    if any(each.kind == "ca-exposed" for each in (await site.shown_status()).worst_problems):
        await site.answer(site.manager, requests.RenewCa())
    await site.ctl(f"cluster set --standby-manager {standby}")
    for name in ("a", "b"):
        await site.ctl(f"volume set {name} --standby {site.manager} --standby {standby}")
    await site.await_health()
    await site.crash_and_take_over()


@pytest.mark.default_cases("n2")
@pytest.mark.parametrize("crashes", ["n1", "n2"])
@paired(fenced=True)
async def test_a_third_head_ends_the_pair_and_brings_three_managers(site, crashes):
    await add_head(site)
    await settle_on(site, "n1", "n2", "n3")
    site.is_paired = False
    await site.await_health()
    assert not site.state().pair
    assert not has_pair_files(site, *OTHER)
    site.world.power_cut(crashes)
    await site.write_on(OTHER[crashes], "a", "b")
    assert not site.devices.fences
    site.manager = OTHER[crashes]
    site.boot(crashes)


@pytest.mark.default_cases("manager")
@either_role
@paired(unexpected=("split-brain",))
async def test_either_host_is_replaced(site, role):
    await site.crash_and_take_over()
    old = getattr(site, role)
    new = await add_head(site)
    await settle_on(site, "n1", "n2", new)
    await site.do(requests.ReplaceNode(node=old, successor=new), 900)
    site.world.power_cut(old)
    site.destroyed.add(old)
    (site.manager,) = (each.id for each in site.state().nodes.values() if "manager" in each.roles)
    await pair_with(site, ({OTHER[old], new} - {site.manager}).pop())


@pytest.mark.default_cases("former manager")
@pytest.mark.parametrize("lost", ["n1", "n2"], ids=["former manager", "standby"])
@paired(unexpected=("split-brain",))
async def test_a_lost_host_is_removed_and_a_new_one_becomes_the_standby(site, lost):
    site.world.power_cut(lost)
    site.destroyed.add(lost)
    if lost == "n1":
        await site.take_over("n2")
    await site.write_on(OTHER[lost], "a", "b")
    await asyncio.sleep(40)
    assert "no longer the standby manager" in await site.ctl(f"node remove {lost}")
    await asyncio.sleep(5)
    await site.reboot(OTHER[lost])
    await site.write_on(OTHER[lost], "a", "b")
    await pair_with(site, await add_head(site))


@paired(unexpected=("split-brain",))
async def test_a_lost_former_manager_is_replaced_by_a_new_standby(site):
    site.world.power_cut("n1")
    site.destroyed.add("n1")
    await site.take_over("n2")
    await site.write_on("n2", "a", "b")
    await asyncio.sleep(40)
    new = await add_head(site)
    await site.do(requests.ReplaceNode(node="n1", successor=new), 900)
    assert not site.state().pair
    await pair_with(site, new)


@paired(stores=2, unexpected=("split-brain",))
async def test_removing_the_running_standby_ends_the_pair(site):
    await site.crash_and_take_over()
    for name in ("a", "b"):
        await site.ctl(f"volume set {name} --no-standby")
    await site.ctl("disk retire n1:/dev/disk/by-id/n1-0")
    assert "no longer the standby manager" in await site.ctl("node remove n1")
    await site.answer("n2", requests.RenewCa())
    site.destroyed.add("n1")
    site.is_paired = False
    await site.await_health()
    await site.reboot("n2")
    await site.write_on("n2", "a", "b")


@paired(fenced=True)
async def test_a_former_standby_does_not_fence_the_manager(site):
    await site.ctl("cluster set --no-standby-manager")
    site.world.partition("n1")
    await site.write_on("n2", "a", "b")
    await site.stays_passive("n1")
    assert not site.devices.fences
    site.world.heal()
    site.is_paired = False


@paired()
async def test_the_manager_is_not_removed(site):
    await site.refusal("n1", requests.RemoveNode(node="n1"))
    assert "still has disks" in await site.refusal("n1", requests.RemoveNode(node="n2"))


@pytest.mark.default_cases("former manager")
@pytest.mark.parametrize("host", ["n1", "n2"], ids=["former manager", "standby"])
@paired(unexpected=("split-brain",))
async def test_a_reinstalled_host_joins_and_becomes_the_standby_again(site, host):
    site.world.power_cut(host)
    if host == "n1":
        await site.take_over("n2")
    await site.write_on(OTHER[host], "a", "b")
    site.reinstall(host)
    await asyncio.sleep(40)
    await join(site, host, "--replace")
    assert not site.state().the_cluster().standby_manager
    await asyncio.sleep(30)
    await pair_with(site, host)


@pytest.mark.parametrize("fenced", [False, True], ids=["manual", "fenced"])
def test_the_pair_is_ended_and_set_again(fenced):
    @paired(fenced=fenced)
    async def end_and_set(site):
        await site.crash_and_take_over()
        manager, standby = site.manager, site.standby
        await site.ctl("cluster set --no-standby-manager")
        await site.until("no files remain", 30, lambda: not has_pair_files(site, *OTHER))
        assert standby not in site.ca_files
        site.world.power_cut(standby)
        await site.write_on(manager, "a", "b")
        await site.reboot(manager)
        await site.write_on(manager, "a", "b")
        site.boot(standby)
        await asyncio.sleep(30)
        assert "no standby manager" in await site.refusal(standby, requests.TakeOver(force=True))
        await pair_with(site, standby)
        assert not site.state().the_pair().fences

    end_and_set()


@paired()
async def test_a_standby_that_missed_the_end_of_the_pair_needs_force(site):
    site.world.power_cut("n2")
    await site.write_on("n1", "a", "b")
    await site.ctl("cluster set --no-standby-manager")
    site.world.power_cut("n1")
    site.boot("n2")
    await asyncio.sleep(5)
    assert "--force" in await site.refusal("n2", requests.TakeOver())
    site.is_paired = False
    site.boot("n1")
    await site.await_health()
    assert not has_pair_files(site, "n2")


@pytest.mark.parametrize("step", list(CaStep))
@paired()
async def test_the_ca_is_renewed_across_a_takeover(site, step):
    def ca():
        return site.state().the_cluster().ca

    await site.crash_and_take_over()
    first = site.ca_files[site.manager].signing.key
    await site.answer(site.manager, requests.RenewCa())
    await site.until(f"the step is {step}", 600, lambda: ca().step is step and not ca().wanted)
    await site.crash_and_take_over()
    await site.until("the CA is renewed", 900, lambda: ca().step is CaStep.NONE and not ca().wanted)
    await site.crash_and_take_over()
    assert site.ca_files[site.manager].signing.key != first
    assert not site.strangers()


@paired(stores=1)
async def test_only_the_other_head_becomes_the_standby(site):
    request = requests.SetStandbyManager
    assert "head role" in await site.refusal("n1", request(node="s1"))
    assert not (await site.answer("n1", request(node="n2"))).changed
    await site.answer("n1", request(node=""))
    await asyncio.sleep(10)
    assert "is the manager" in await site.refusal("n1", request(node="n1"), InvalidError)
    site.is_paired = False


@paired(fenced=True)
async def test_the_command_that_set_the_pair_up_is_repeatable_after_a_takeover(site):
    assert site.manager == "n2"
    shown = await site.ctl("cluster set --standby-manager n2")
    assert "n1 is the standby manager" in shown
    assert "nothing changed" in shown
    assert not (await site.answer("n1", requests.SetStandbyManager(node="n2"))).changed
    assert site.state().the_pair().is_fenced


@paired()
async def test_settings_users_targets_keys_and_tokens_survive_a_takeover(site):
    for head in OTHER:
        await site.load_key(head)
    await site.ctl("volume create secret 16M --encrypt --standby n1 --standby n2 --attach n1")
    await site.write_on("n1", "secret")
    await site.do(shares.new_share(head="n1", standby=("n2",), address="192.0.2.20/24"))
    await site.answer("n1", shares.add_user())
    await backups.add_target(site)
    await site.do(requests.CreateBackup(volume="b"))
    await site.ctl("cluster set --copies-apart disk")
    token = (await site.ctl("cluster token")).split()[-1]
    share, ca = shares.served(site, "n1").serving.share, site.ca_files["n1"]

    site.world.power_cut("n1")
    await site.ctl("cluster take-over", "n2")
    await site.write_on("n2", "a", "b", "secret")
    await site.ledger.check("secret", "n2")
    await site.until("n2 serves the share", 30, lambda: shares.served(site, "n2"))
    assert shares.served(site, "n2").serving.share == share
    assert "alice" in await site.ctl("share show docs")
    await site.do(requests.CreateBackup(volume="b"))
    assert (await site.shown_status()).copies_apart == "disk"
    assert site.ca_files["n2"] == ca
    await join(site, site.add_spare("n2"), token=token)
    site.is_paired = False
    site.boot("n1")


async def fail_to_add_tiebreaker(site, fault):
    if fault == "etcd":
        site.world.shared.outdated = {"n3"}
    await join(site, site.add_spare(site.manager), "--role head")
    await site.until("the change begins", 30, lambda: site.state().the_pair().suspended)
    if fault == "power":
        site.world.power_cut("n3")


@pytest.mark.default_cases("power")
@pytest.mark.parametrize("fault", ["power", "etcd"])
@paired(fenced=True)
async def test_the_pair_resumes_with_its_devices_after_a_tiebreaker_has_failed(site, fault):
    async def is_automatic():
        return (status := await site.shown_status()) and status.automatic_takeover

    manager, standby = site.manager, site.standby
    await fail_to_add_tiebreaker(site, fault)
    await site.until("the pair resumes", 400, is_automatic)
    site.world.power_cut("n3")
    site.world.power_cut(manager)
    assert await site.write_on(standby, "a", "b") < 24
    await site.until("the former manager is back", 120, site.is_synchronized)
    await site.ctl("node remove n3")
    await site.answer(site.manager, requests.RenewCa())
    site.destroyed.add("n3")


@paired(fenced=True)
async def test_a_suspended_pair_that_is_ended_does_not_resume(site):
    await fail_to_add_tiebreaker(site, "power")
    await asyncio.sleep(10)
    await site.ctl("cluster set --no-standby-manager")
    await site.until("the change ends", 400, lambda: not site.state().the_cluster().new_managers)
    await asyncio.sleep(60)
    assert not site.state().pair
    site.boot("n3")
    await site.until("there are three managers", 900, lambda: site.state().the_cluster().managers)
    site.is_paired = False

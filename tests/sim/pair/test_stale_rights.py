"""No old database, hand-over or hold lets a host lead, or keeps the manager from leading."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.fixtures.hosts import begin_shutdown, shut_down
from tests.sim.pair.site import LONG_S, PairSite, scenario
from vastskyd.manager.state.cluster_state import load
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import LegState
from vastskyd.model.errors import UnreachableError
from vastskyd.simulator import loop


def test_a_former_manager_does_not_lead_with_its_database_when_a_third_head_joins():
    async def main():
        site = PairSite()
        await site.set_up()
        site.world.power_cut("n1")
        await site.take_over("n2")
        site.boot("n1")
        await site.await_health()
        await site.ctl("volume create late 16M")
        token = max((await site.ctl("cluster token")).split(), key=len)
        await site.ctl(f"join {token}", site.add_spare("n2"))
        await site.until("there are three managers", 300, lambda: site.world.shared.leader)
        for host in ("n1", "n2", "n3"):
            assert "late" in await site.ctl("volume list", host)
            assert not site.world.pair_disks[host].former.records
        site.world.check()

    loop.run(main())


def test_a_hand_over_does_not_outlast_a_reboot_of_the_standby():
    async def story(site):
        await shut_down(site, ["n1"])
        site.world.power_cut("n2")
        assert site.world.pair_disks["n2"].state.handed_over
        site.boot("n1")
        await asyncio.sleep(5)
        await site.take_over("n1", force=True)
        await shut_down(site, ["n1"])
        site.boot("n2")
        await site.stays_passive("n2")
        assert "has rebooted" in await site.refusal("n2", requests.TakeOver())
        site.boot("n1")

    scenario(story)


def test_a_standby_that_shuts_down_too_does_not_take_over_later():
    async def story(site):
        for host in ("n1", "n2"):
            begin_shutdown(site, host, reboots=False)
        await asyncio.gather(shut_down(site, ["n1"]), shut_down(site, ["n2"]))
        site.boot("n2")
        await site.stays_passive("n2")
        site.boot("n1")

    scenario(story)


@pytest.mark.parametrize("delay_s", [0, 0.05])
def test_a_commit_during_the_hand_over_does_not_undo_it(delay_s):
    async def story(site):
        former, member = site.manager, site.members[site.manager]
        leave = member.departure.leave_pair

        def force_commit():
            member.manager._current._store.error = "the next pass commits to check it"
            member.manager._current._due.set()

        async def leave_during_commit():
            asyncio.get_running_loop().call_later(delay_s, force_commit)
            await leave()

        member.departure.leave_pair = leave_during_commit
        site.world.pair_disks[site.standby].store_s = lambda: 0.1
        await shut_down(site, [former])
        await asyncio.sleep(LONG_S)
        assert site.manager != former
        assert not site.devices.fences
        site.boot(former)

    scenario(story, fenced=True)


class LosesLargeAnswers:
    def __init__(self, peers):
        self._peers = peers

    async def call(self, node, request, timeout_s):
        answer = await self._peers.call(node, request, timeout_s)
        if getattr(answer, "changes", None):
            await asyncio.sleep(timeout_s)
            raise UnreachableError("the call has timed out")
        return answer


def test_polls_that_confirm_nothing_do_not_hold_commits_for_ever():
    async def story(site):
        copy = site.members[site.standby].pair.standby.copy
        peers, copy._peers = copy._peers, LosesLargeAnswers(copy._peers)
        async with asyncio.timeout(25):
            await site.answer(site.manager, requests.SetClusterCopies(copies=1))
        assert "do not reach it" in (await site.await_problem("standby-manager-outdated")).message
        assert not site.devices.fences
        copy._peers = peers

    scenario(story, fenced=True)


def test_a_booted_manager_does_not_wait_for_a_standby_that_awaits_its_readmission():
    async def story(site):
        site.world.power_cut("n2")
        await site.write_on("n1", "a", "b")
        await site.ctl("cluster recover --again --allow-missing --yes")
        await site.until("n1 leads", 60, lambda: site.leads("n1"))
        await site.reboot("n1")
        site.boot("n2")

    scenario(story)


def test_a_booted_manager_does_not_wait_for_a_standby_that_has_forgotten_the_pair():
    async def story(site):
        site.world.power_cut("n1")
        site.identities["n2"] = replace(site.identities["n2"], standby_manager="")  # as `join` does
        site.world.kill_daemon("n2")
        site.boot("n1")
        assert await site.write_on("n1", "a") < 30

    scenario(story)


def test_stopping_the_standby_s_daemon_ends_the_long_hold_and_costs_no_fence():
    async def story(site):
        standby = site.standby
        await site.stop_daemon(standby, down_s=3600)
        async with asyncio.timeout(5):
            await site.answer(site.manager, requests.SetClusterCopies(copies=1))
        site.world.power_cut(standby)
        await site.write_on(site.manager, "a", "b")
        assert not site.devices.fences
        site.boot(standby)

    scenario(story, fenced=True)


def test_a_commit_that_the_fenced_manager_never_acted_on_causes_no_second_volume(monkeypatch):
    monkeypatch.setattr("vastskyd.storage.disk_ages.ADVANCE_S", 3600.0)  # it would be committed

    async def story(site):
        former, standby = site.manager, site.standby
        site.devices.dead.add(standby)
        await asyncio.sleep(LONG_S + 10)  # so that no other commit comes first
        site.world.partition(former)
        site.world.spawn(site.ledger.write(former, "a", 0))
        await site.write_on(standby, "a", "b")
        legs = load(site.world.stores[former].load()).volume("a").segments[0].legs
        assert LegState.BEHIND in {leg.state for leg in legs}
        site.devices.dead.clear()
        site.world.heal()

    scenario(story, fenced=True)

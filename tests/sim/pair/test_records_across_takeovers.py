"""A takeover keeps what the records know, and `status` says what would endanger the next one."""

import asyncio

import pytest

from tests.sim.fixtures.hosts import shut_down
from tests.sim.pair.site import PairSite, scenario
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.errors import NoSpaceError
from vastskyd.simulator import loop
from vastskyd.simulator.pair import FakePairFiles


def on_pair(story, **options):
    """Runs a story after which the pair is not healthy."""

    async def main():
        site = PairSite(**options)
        await site.set_up()
        await story(site)
        site.world.check()

    loop.run(main())


async def reboot_manager(site):
    await shut_down(site, ["n1"], reboots=True)
    await site.until("n2 leads", 30, lambda: site.leads("n2"))
    site.boot("n1")
    await site.until("n1 is the standby", 120, site.is_synchronized)


def test_a_disk_that_was_reported_as_failing_stays_so():
    async def story(site):
        await site.ctl("disk fail n1:/dev/disk/by-id/n1-0 --reason clicking")
        await reboot_manager(site)
        assert "clicking" in (await site.await_problem("disk-failing")).message

    on_pair(story)


@pytest.mark.parametrize("returns", [False, True])
def test_a_missing_disk_stays_missing_unless_it_returns_with_its_host(returns):
    async def story(site):
        def state():
            return site.state().disks_of("n1")[0].state

        host = site.world.hosts["n1"]
        media = host.media[0]
        host.pull(media.serial)
        await site.until("the disk is missing", 60, lambda: state() is DiskState.MISSING)
        await shut_down(site, ["n1"], reboots=True)
        await site.until("n2 leads", 30, lambda: site.leads("n2"))
        site.boot("n1")
        if returns:
            host.insert(media)
            await site.await_health()
        await site.until("n1 is the standby", 120, site.is_synchronized)
        assert state() is (DiskState.ONLINE if returns else DiskState.MISSING)

    on_pair(story)


def test_a_manager_with_a_full_disk_does_not_claim_that_it_never_ran_alone(monkeypatch):
    def fail(*_):
        raise NoSpaceError("lead.json cannot be written")

    async def story(site):
        assert site.world.pair_disks["n1"].lead.is_replicated
        monkeypatch.setattr(FakePairFiles, "save_lead", fail)
        site.world.partition("n2")
        await site.write_on("n1", "a")
        assert not site.world.pair_disks["n1"].lead.is_replicated

    on_pair(story)


def test_status_says_that_the_manager_would_wait_for_a_crashed_standby():
    async def story(site):
        site.world.power_cut("n2")
        await site.write_on("n1", "a", "b")
        assert any("n1 would wait for n2" in each for each in (await site.shown_status()).notes)
        await site.ctl("cluster set --no-standby-manager")
        await asyncio.sleep(5)
        await site.reboot("n1")
        await site.until("n1 leads", 30, lambda: site.leads("n1"))

    on_pair(story)


def test_a_standby_disk_just_below_the_time_limit_is_reported():
    async def story(site):
        disk = site.world.pair_disks[site.standby]
        fast, disk.store_s = disk.store_s, lambda: 4.5
        await site.ctl("volume create c 16M")
        assert "too slow" in (await site.await_problem("standby-manager-outdated")).message
        disk.store_s = fast

    scenario(story, fenced=True)


def test_a_superseded_manager_does_not_report_a_takeover_as_done():
    async def story(site):
        site.world.power_cut("n1")
        await site.take_over("n2")
        await site.write_on("n2", "a", "b")
        await asyncio.sleep(10)
        site.world.power_cut("n2")
        site.boot("n1")
        await asyncio.sleep(20)
        assert "cannot lead" in await site.refusal("n1", requests.TakeOver(force=True))

    on_pair(story, stores=1)

"""The standby manager takes over on a command, and the former manager returns without one."""

import asyncio

import pytest

from tests.sim.fixtures.hosts import shut_down
from tests.sim.pair.site import PairSite
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.simulator import loop


def scenario(story, **options):
    async def main():
        site = PairSite(stores=options.pop("stores", 0))
        await site.set_up(**options)
        await site.write_on(site.manager, "a")
        await site.write_on(site.standby, "b")
        await story(site)
        await site.await_health()
        await site.check_writes()
        assert not {"split-brain", "leg-replaced"} & set(site.event_kinds())

    loop.run(main())


@pytest.mark.parametrize("stores", [0, 1])
def test_a_command_continues_after_a_crash_of_the_manager(stores):
    async def story(site):
        site.world.power_cut("n1")
        await asyncio.sleep(60)
        with pytest.raises(UnreachableError) as refusal:
            await site.answer("n2", requests.ShowStatus())
        assert "cluster take-over" in refusal.value.hint
        taken = await site.answer("n2", requests.TakeOver())
        assert not taken.risks
        assert await site.write_on("n2", "a", "b") < 10
        site.boot("n1")

    scenario(story, stores=stores)


@pytest.mark.parametrize("host", ["n1", "n2"])
def test_a_planned_reboot_needs_no_command(host):
    async def story(site):
        await shut_down(site, [host], reboots=True)
        other = "n2" if host == "n1" else "n1"
        assert await site.write_on(other, "a", "b") < 1
        await site.until(
            "it leads", 15, site.shown_status if host == "n2" else lambda: site.manager == other
        )
        site.boot(host)

    scenario(story)


def test_a_running_manager_is_not_replaced():
    async def story(site):
        site.world.kill_daemon("n1", down_s=30)
        await asyncio.sleep(5)
        with pytest.raises(ConflictError, match="n1 is running"):
            await site.answer("n2", requests.TakeOver(force=True))

    scenario(story)


@pytest.mark.parametrize("victim", ["manager", "standby"])
def test_fencing_continues_without_a_command(victim):
    async def story(site):
        host = getattr(site, victim)
        other = "n2" if host == "n1" else "n1"
        site.world.power_cut(host)
        pause_s = await site.write_on(other, "a", "b")
        print(victim, pause_s)
        assert pause_s < (24 if victim == "manager" else 12)
        assert site.devices.fences == [host]

    scenario(story, fenced=True)

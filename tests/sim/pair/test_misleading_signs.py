"""Neither a device that misreports the power nor a host that only seems silent causes a fence."""

import asyncio

import pytest

from tests.sim.pair.site import PairSite, scenario
from vastskyd.simulator import loop
from vastskyd.simulator.peers import PORT, SimPeers


def test_a_device_that_shows_a_running_host_as_off_is_reported_and_not_used():
    async def main():
        site = PairSite()
        await site.set_up(fenced=True)
        manager, standby = site.manager, site.standby
        site.devices.confused.update((manager, standby))

        async def are_reported():
            return (
                sum("running host as off" in p for p in (await site.shown_status()).problems) == 2
            )

        await site.until("both devices are reported", 90, are_reported)
        site.world.partition(standby)
        assert await site.write_on(manager, "a", "b", within_s=90) > 40
        await asyncio.sleep(120)
        assert site.manager == manager
        site.world.heal()
        site.devices.confused.clear()
        await site.await_health()
        await site.check_writes()

    loop.run(main())


@pytest.mark.parametrize("hung", ["manager", "standby"])
def test_a_full_backlog_does_not_hasten_the_fence_of_a_hung_daemon(hung, monkeypatch):
    is_silent = SimPeers.is_silent

    async def ignores_the_daemon_s_port(peers, addresses, port, for_s):
        return (
            await asyncio.sleep(for_s, True)
            if port == PORT
            else await is_silent(peers, addresses, port, for_s)
        )

    async def story(site):
        monkeypatch.setattr(SimPeers, "is_silent", ignores_the_daemon_s_port)
        site.world.kill_daemon(getattr(site, hung), down_s=15)
        await asyncio.sleep(60)
        monkeypatch.undo()
        assert not site.devices.fences

    scenario(story, fenced=True)

"""Some fence agents confirm a power-off whenever they do not understand their device."""

import asyncio

from tests.sim.pair.site import PairSite
from vastskyd.simulator import loop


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

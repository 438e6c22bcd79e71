"""A query of a fence device runs a program, which must not delay the failover after a takeover."""

from tests.sim.pair.site import PairSite
from vastskyd.simulator import loop
from vastskyd.simulator.pair import FakeFenceAgents


def test_a_new_manager_queries_the_fence_device_only_after_the_failover(monkeypatch):
    async def main():
        site, is_on, managers = PairSite(), FakeFenceAgents.is_on, []

        async def query(*arguments):
            managers.append(site.manager)
            return await is_on(*arguments)

        await site.set_up(fenced=True)
        failing, survivor = site.manager, site.standby
        await site.write_on(failing, "a")
        monkeypatch.setattr(FakeFenceAgents, "is_on", query)
        site.world.power_cut(failing)
        await site.write_on(survivor, "a")
        assert survivor not in managers
        await site.until("the device is queried", 15, lambda: survivor in managers)

    loop.run(main())

"""A service returns to its home after that host was fenced, also if it was the manager."""

from tests.sim.pair.site import paired
from vastskyd.manager.rules.attachment import failback


@paired(fenced=True)
async def test_service_returns_after_a_takeover(site):
    home = site.manager
    await site.ctl("volume set a --failback")
    site.world.power_cut(home)
    await site.until("it has left", 120, lambda: site.attached_on("a") not in ("", home))
    await site.await_health()
    await site.write_on(site.manager, "a")
    waited_s = await site.until("it is back", 700, lambda: site.attached_on("a") == home)
    assert waited_s > failback.WAITS_S[0] / 2
    assert site.manager != home
    await site.write_on(home, "a")

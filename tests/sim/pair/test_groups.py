"""A group of volumes comes through the failures of a pair as one, and the messages stay true."""

import asyncio

from tests.sim.pair.site import PairSite, paired
from vastskyd.model.cluster.jobs import JobState
from vastskyd.simulator import loop


async def add_follower(site):
    await site.ctl("volume create wal 16M --follow a")
    await site.ctl("volume serve wal --mount --mkfs")
    await site.write_on(site.manager, "wal")


@paired(unexpected=())
async def test_a_forced_attach_includes_the_followers(site):
    await add_follower(site)
    for host in ("n1", "n2"):
        site.world.power_cut(host)
    site.boot("n1")
    await asyncio.sleep(30)
    await site.take_over("n1", force=True)
    await asyncio.sleep(60)
    async with asyncio.timeout(20):
        await site.ctl("volume attach a n1 --force")
    await site.write_on("n1", "a", "wal")
    assert site.event_kinds().count("attach-forced") == 2
    site.boot("n2")


@paired(fenced=True)
async def test_the_failover_of_a_group_leaves_no_failed_job(site):
    await add_follower(site)
    site.world.power_cut(site.manager)
    await asyncio.sleep(60)
    jobs = site.state().jobs.values()
    assert not [(each.about, each.message) for each in jobs if each.state is JobState.FAILED]


def test_a_host_that_is_off_is_not_taken_for_a_lost_block():
    async def main():
        site = PairSite()
        await site.set_up()
        site.world.hosts["n1"].media[0].failed = True
        await site.write_on("n1", "a")
        await site.write_on("n2", "b")
        await asyncio.sleep(120)
        site.world.power_cut("n2")
        await asyncio.sleep(60)
        shown = " ".join((await site.run("n1", "status")).output.split())
        assert "whose only in-sync leg is unreachable on n2" in shown
        assert "lost block" not in shown
        assert "salvage" not in shown

    loop.run(main())

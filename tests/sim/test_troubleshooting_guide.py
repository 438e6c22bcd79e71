"""Runs the commands of docs/guide/troubleshooting.md, and compares the output."""

from tests.sim.disaster.site import Site
from tests.sim.fixtures.guides import Guide
from tests.sim.fixtures.majorities import power_cut, read, written
from tests.sim.shapes import simulated

GUIDE = Guide("troubleshooting")
follow = GUIDE.follow
on_three_hosts = simulated(lambda: Site(1, hosts=3))


def test_every_section_with_commands_is_followed():
    assert not GUIDE.unfollowed(__file__)


@on_three_hosts
async def test_head_failure(site):
    await written(site, "n1", "data", without="n1")
    power_cut(site, "n1")
    await follow(site, "Head failure")
    assert await read(site, "n2", "data") == {1}


@on_three_hosts
async def test_manager_failure(site):
    await written(site, "n1", "data")
    site.world.shared.dead.add("n3")

    async def is_reported():
        return (await site.status()).problems

    await site.until("the member is reported", 60, is_reported)
    await follow(site, "Manager failure")

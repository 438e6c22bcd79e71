"""Runs the commands of docs/guide/recovery.md with the real vastskyctl, and compares the output."""

import asyncio

from tests.sim.disaster.site import Site
from tests.sim.fixtures.guides import Guide
from tests.sim.fixtures.majorities import (
    become_whole,
    power_cut,
    preview,
    read,
    recover_on,
    write,
    written,
)
from tests.sim.fixtures.managers import leader
from tests.sim.shapes import simulated
from vastskyd.manager.state.context import DEAD_S

GUIDE = Guide("recovery")
follow = GUIDE.follow
on_three_hosts = simulated(lambda: Site(1, hosts=3))


def test_every_section_with_commands_is_followed():
    """tests/node/test_reinstallation.py follows the one that needs real certificates."""
    assert GUIDE.unfollowed(__file__) == {"Recovering from the data disks alone"}


async def lose_most_managers(site):
    await written(site, "n3", "data", without="n2")
    await written(site, "n1", "logs", without="n3")
    await written(site, "n1", "mail", copies=3)
    power_cut(site, "n1", "n2")
    site.manager = "n3"
    await follow(site, "Most managers are lost")
    await write(site, "n3", 2, "data")


@on_three_hosts
async def test_lost_hosts_return(site):
    await lose_most_managers(site)
    site.power_on("n1", "n2")
    await become_whole(site)
    await follow(site, "Lost hosts return")
    assert await read(site, "n3", "data") == {2}


@on_three_hosts
async def test_lost_hosts_are_replaced(site):
    await lose_most_managers(site)
    await asyncio.sleep(DEAD_S)  # as the guide says
    site.add_spare("n3")
    site.add_spare("n3")
    await follow(site, "Replacing the lost hosts")
    await become_whole(site)
    assert await read(site, "n3", "data") == {2}


@on_three_hosts
async def test_split_brain(site):
    await written(site, "n3", "data", without="n1", standby=("n2",))
    site.world.partition("n3")
    await site.until("it fails over", 120, lambda: site.attached_on("data") == "n2")
    await write(site, "n2", 3, "data")
    await recover_on(site, "n3")
    await site.attach("data", "n3", force=True)
    await write(site, "n3", 2, "data")
    site.world.heal()
    await become_whole(site, "split-brain")
    await follow(site, "Split brain", (await site.status()).worst_problems[0].about)
    assert await read(site, "n3", "data") == {3}


@on_three_hosts
async def test_damaged_record(site):
    await written(site, "n3", "data")
    rows = site.world.shared.records.records["volumes"]
    rows.update({key: content[:20] for key, content in rows.items()})
    site.world.kill_daemon(leader(site))
    await preview(site, "n1")
    status = await site.status()
    assert (len(status.managers), status.trust_storage_hosts) == (3, False)
    await follow(site, "Rebuilding the database")
    await become_whole(site)

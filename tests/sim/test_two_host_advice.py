"""Clusters with too few hosts for three managers get advice that they can follow."""

import asyncio
import re

import pytest

from tests.sim.disaster.site import Site
from tests.sim.fixtures.hosts import shut_down
from tests.sim.fixtures.majorities import power_cut, write, written
from tests.sim.fixtures.managers import settle_on
from tests.sim.fixtures.recovery import RECORDED_S
from tests.sim.shapes import simulated

JOIN = "`vastskyctl join TOKEN --role head`"
PLANNED = "shut down or in maintenance"

on_two_hosts = simulated(lambda: Site(1, hosts=2))
on_three_hosts = simulated(lambda: Site(1, hosts=3))


async def output(site: Site, command: str, host: str = "n2") -> str:
    return (await site.run(host, command)).output


async def attach_on_n2(site: Site, options: str = "") -> None:
    await output(site, f"volume create db 8M --attach n2 {options}")
    await write(site, "n2", 1, "db")
    await asyncio.sleep(RECORDED_S)


@on_two_hosts
async def test_advice_that_needs_three_managers_names_the_tiebreaker(site: Site) -> None:
    await attach_on_n2(site)
    for command in (
        "status",
        "node remove n1",
        "cluster set --manager n2",
        "cluster set --manager n1 --manager n2",
        "node set n2 --role manager --role head --role storage",
    ):
        shown = await output(site, command)
        assert re.search(f"tiebreaker.*{JOIN}", shown), shown


@on_two_hosts
async def test_host_that_a_founding_has_missed_is_counted(site: Site) -> None:
    await attach_on_n2(site)
    power_cut(site, "n1")
    await output(site, "cluster init --from-disks")
    await output(site, "cluster recover --allow-missing")
    await asyncio.sleep(10)
    shown = await output(site, "cluster set --manager n1 --manager n2")
    assert "add n1 again as `vastskyctl status` describes, and join a third host" in shown
    assert "second host" not in shown


@simulated(lambda: Site(1, hosts=1))
async def test_second_host_is_not_advised_to_join_without_storage(site: Site) -> None:
    shown = await output(site, "node remove n1", "n1")
    assert re.search(f"second host with `vastskyctl join TOKEN`, .*tiebreaker.*{JOIN}", shown)


@pytest.mark.parametrize("is_chosen", [False, True])
@on_two_hosts
async def test_following_the_note_gives_three_managers(site: Site, is_chosen: bool) -> None:
    await attach_on_n2(site)
    if is_chosen:
        await output(site, "cluster set --manager n1")
    assert ("cluster set --manager" in await output(site, "status")) == is_chosen
    token = (await output(site, "cluster token")).split()[-1]
    assert not (await site.run(site.add_spare("n1"), f"join {token} --role head")).code
    if is_chosen:
        assert "tiebreaker" not in await output(site, "status")
        await output(site, "cluster set --manager n1 --manager n2 --manager n3")
    await settle_on(site, "n1", "n2", "n3")
    assert "only manager" not in await output(site, "status")


@pytest.mark.parametrize("options", ["", "--layout mirror", "--cache write-back", "--thin"])
@on_two_hosts
async def test_orderly_shutdown_of_the_only_manager(site: Site, options: str) -> None:
    await attach_on_n2(site, options)
    promise = await output(site, "node maintain n1 --until-online")
    assert "writes to db block unless it is shut down cleanly" in promise
    await shut_down(site, ["n1"])
    await asyncio.sleep(60)
    await write(site, "n2", 2, "db")
    shown = await output(site, "status")
    assert f"hint: n1 last reported that it is {PLANNED}: if it is off, start it" in shown


@on_two_hosts
async def test_host_that_missed_the_end_of_a_maintenance_gets_the_network_hint(site: Site) -> None:
    await output(site, "node maintain n1")
    await asyncio.sleep(5)
    site.world.partition("n2")
    await asyncio.sleep(30)
    await output(site, "node resume n1", "n1")
    await asyncio.sleep(60)
    assert re.search("last reported.*if that host is running.*ufw", await output(site, "status"))


@on_three_hosts
async def test_orderly_shutdown_of_the_last_majority(site: Site) -> None:
    await written(site, "n2", "db", without="n3")
    await output(site, "cluster set --manager n1 --manager n2 --manager n3")
    power_cut(site, "n3")
    await asyncio.sleep(30)
    promise = await output(site, "node maintain n1 --force")
    assert "no majority" in promise
    assert "writes to db block unless it is shut down cleanly" in promise
    await shut_down(site, ["n1"])
    await asyncio.sleep(60)
    await write(site, "n2", 2, "db")


@on_two_hosts
async def test_crash_after_a_reboot_is_not_taken_for_a_shutdown(site: Site) -> None:
    await shut_down(site, ["n1"])
    await asyncio.sleep(30)
    assert PLANNED in await output(site, "status")
    site.boot("n1")
    await site.until("it is back", 120, lambda: site.state().node("n1").maintenance is None)
    await asyncio.sleep(5)
    power_cut(site, "n1")
    await asyncio.sleep(30)
    assert PLANNED not in await output(site, "status")

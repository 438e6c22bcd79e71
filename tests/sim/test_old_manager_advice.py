"""After a founding from disks, no message advises to start a host that may be the old manager."""

import asyncio
import re

from tests.sim.disaster.site import Site
from tests.sim.fixtures.majorities import power_cut, read, write
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.shapes import simulated

INVITATION = re.compile(
    r"\b(start (their|its|any missing|the missing|these|the) (hosts?|head)|restore the missing"
    r"|back online|when it returns|have to join)",
    re.I,
)
CAUTION = "move its /var/lib/vastsky away"

on_two_hosts = simulated(lambda: Site(1, hosts=2))


async def output(site: Site, command: str) -> str:
    return (await site.run("n2", command)).output


async def assert_cautious(site: Site, command: str) -> None:
    shown = await output(site, command)
    assert CAUTION in shown, shown
    assert [
        line for line in shown.splitlines() if INVITATION.search(line) and CAUTION not in line
    ] == []


async def lose_the_manager(site: Site) -> None:
    """Leaves a volume of n1, one of n2, and a detached one."""
    for name, head in (("web", "n1"), ("db", "n2")):
        await output(site, f"volume create {name} 8M --attach {head} --standby any")
        await write(site, head, 1, name)
    await output(site, "volume create idle 8M --attach n2")
    await output(site, "volume detach idle")
    await asyncio.sleep(RECORDED_S)
    power_cut(site, "n1")
    await output(site, "cluster init --from-disks")


@on_two_hosts
async def test_advice_during_and_after_the_founding(site: Site) -> None:
    await lose_the_manager(site)
    await assert_cautious(site, "cluster recover")
    await assert_cautious(site, "cluster recover --allow-missing")
    await asyncio.sleep(60)
    for command in ("status", "volume show web", "volume grow idle 16M", "volume attach idle n2"):
        await assert_cautious(site, command)
    assert "recover --again" not in await output(site, "status")


@on_two_hosts
async def test_advice_outlasts_further_recoveries(site: Site) -> None:
    await lose_the_manager(site)
    await output(site, "cluster recover --allow-missing")
    await asyncio.sleep(10)
    assert "was rebuilt" in await output(site, "cluster recover --again --allow-missing")
    await asyncio.sleep(10)
    await assert_cautious(site, "status")
    await lose(site)
    await recover(site, without=("n1",))
    await asyncio.sleep(10)
    await assert_cautious(site, "status")


@on_two_hosts
async def test_following_the_advice_brings_the_old_manager_back(site: Site) -> None:
    await lose_the_manager(site)
    await output(site, "cluster recover --allow-missing")
    await asyncio.sleep(10)
    assert "`vastskyctl join TOKEN --replace`" in await output(site, "status")
    site.reinstall("n1")
    token = (await output(site, "cluster token")).split()[-1]
    assert not (await site.run("n1", f"join {token} --replace")).code

    async def is_healthy() -> bool:
        return (await site.status()).health == "ok" and site.attached_on("web") == "n1"

    await site.until("the cluster is healthy", 200, is_healthy)
    assert await read(site, "n1", "web") == {1}


@on_two_hosts
async def test_member_that_an_ordinary_recovery_has_missed_may_start(site: Site) -> None:
    await output(site, "volume create web 8M --attach n2")
    await asyncio.sleep(RECORDED_S)
    await lose(site)
    power_cut(site, "n2")
    await recover(site, without=("n2",))
    shown = (await site.run("n1", "status")).output
    assert "when it returns, add it" in shown
    assert CAUTION not in shown

"""Each way of recovering the database names the attached volumes that may lack later writes."""

import asyncio
import copy

import pytest

from tests.sim.disaster.images import DatabaseImage
from tests.sim.disaster.site import Site
from tests.sim.fixtures.hosts import shut_down
from tests.sim.fixtures.majorities import (
    heads_of,
    power_cut,
    preview,
    read,
    recover_on,
    rejoined,
    write,
    written,
)
from tests.sim.fixtures.managers import leader, settle_on
from tests.sim.fixtures.recovery import RECORDED_S, lose
from tests.sim.fixtures.reversions import DETECTED_S
from tests.sim.shapes import simulated
from vastskyd.model.api import requests

WARNING = "volume db stays attached on n2, but lacks its leg on n1"
ABSENT_WARNING = "volume db is attached on the missing head n4, and lacks its leg on n1"
PRECAUTION = "reboot n4 before it reconnects"
OLD, NEW = 1, 2

on_two_hosts = simulated(lambda: Site(1, hosts=2))
on_three_hosts = simulated(lambda: Site(1, hosts=3))
on_four_hosts = simulated(lambda: Site(1, hosts=4))


async def run(site: Site, host: str, command: str) -> str:
    """Returns what the administrator has read before the last confirmation."""
    result = await site.run(host, command)
    assert not result.code, result.output
    return result.confirmed


async def attach_on_n2(site: Site) -> None:
    await run(site, "n1", "volume create db 8M --attach n2 --standby n1")
    await write(site, "n2", OLD, "db")
    await asyncio.sleep(RECORDED_S)


async def fail_over_unnoticed(site: Site) -> None:
    site.world.partition("n2")
    await site.until("it fails over", 120, lambda: site.attached_on("db") == "n1")
    await write(site, "n1", NEW, "db")


async def found_on_n2(site: Site) -> str:
    power_cut(site, "n1")
    await run(site, "n2", "cluster init --from-disks")
    return await run(site, "n2", "cluster recover --allow-missing")


@on_two_hosts
async def test_founding_warns_and_the_writes_return_as_a_second_volume(site: Site) -> None:
    await attach_on_n2(site)
    await fail_over_unnoticed(site)
    assert WARNING in await found_on_n2(site)
    await write(site, "n2", OLD, "db")
    site.reinstall("n1")
    site.world.heal()
    token = (await site.run("n2", "cluster token")).output.split()[-1]
    await run(site, "n1", f"join {token} --replace")
    await site.until("it has a second volume", 120, lambda: len(site.state().volumes) == 2)
    (second,) = (each.name for each in site.state().volumes.values() if each.name != "db")
    await run(site, "n2", f"volume attach {second} n1")
    assert await read(site, "n1", second) == {NEW}


@pytest.mark.parametrize("database", ["lost", "restored", "rolled back"])
@on_two_hosts
async def test_manager_loses_its_database_and_its_disk(site: Site, database: str) -> None:
    await attach_on_n2(site)
    backup, image = copy.deepcopy(site.records.load()), DatabaseImage(site)
    await run(site, "n1", "volume create later 8M")  # shows n2 that those records are outdated
    await asyncio.sleep(DETECTED_S)
    await fail_over_unnoticed(site)
    power_cut(site, "n1")
    site.world.hosts["n1"].media.clear()
    if database == "rolled back":
        image.restore()
    else:
        site.world.stores["n1"].lose()
        site.world.stores["n1"].restored = backup if database == "restored" else {}
    site.world.heal()
    site.boot("n1")
    await asyncio.sleep(DETECTED_S)
    assert WARNING in await run(site, "n1", "cluster recover --allow-missing")
    assert await read(site, "n2", "db") == {OLD}


@on_three_hosts
async def test_majority_is_lost_after_a_failover(site: Site) -> None:
    await written(site, "n2", "db", without="n3", standby=("n1",))
    await fail_over_unnoticed(site)
    power_cut(site, "n1", "n3")
    await preview(site, "n2")
    assert WARNING in await run(site, "n2", "cluster recover --again --allow-missing")
    assert await read(site, "n2", "db") == {OLD}


@on_three_hosts
async def test_fenced_head_returns_after_the_recovery(site: Site) -> None:
    await written(site, "n2", "db", without="n3", standby=("n1",))
    await fail_over_unnoticed(site)
    power_cut(site, "n1")
    await recover_on(site, "n3")
    site.world.heal()
    await rejoined(site, "n2")
    assert WARNING in (await site.run("n3", "events --severity warning")).output
    assert await read(site, "n2", "db") == {OLD}


@pytest.mark.parametrize("founds", [False, True])
@on_three_hosts
async def test_head_of_a_volume_that_was_not_found_is_warned_of(site: Site, founds: bool) -> None:
    """The records on n3 name the new head, and its disks know neither."""
    await written(site, "n2", "db", without="n3", standby=("n1",))
    if founds:
        await run(site, "n1", "cluster set --manager n1")
        await asyncio.sleep(60)
    await fail_over_unnoticed(site)
    power_cut(site, "n1")
    if founds:
        await run(site, "n3", "cluster init --from-disks")
        shown = await run(site, "n3", "cluster recover --allow-missing")
        assert "any host that has not joined was only cut off, reboot it" in shown
        return
    await preview(site, "n3")
    shown = await run(site, "n3", "cluster recover --again --allow-missing")
    assert "if n1 or n2 was only cut off, reboot it before it reconnects" in shown
    assert "failed over meanwhile, such as db" in shown
    await asyncio.sleep(10)
    assert "may resume volume db with stale data: reboot n2" in await output(site, "status")
    power_cut(site, "n2")
    site.boot("n2")
    site.world.heal()
    await rejoined(site, "n2")
    await asyncio.sleep(60)
    assert heads_of(site, "db") == []


async def attach_on_n4_without_a_leg(site: Site) -> None:
    """The legs are on n1 and n3."""
    await settle_on(site, "n1", "n2", "n3")
    for host in ("n2", "n4"):
        await run(site, "n1", f"node maintain {host} --no-wait")
    await run(site, "n1", "volume create db 8M --standby n1")
    for host in ("n2", "n4"):
        await run(site, "n1", f"node resume {host}")
    await run(site, "n1", "volume attach db n4")
    await write(site, "n4", OLD, "db")
    await asyncio.sleep(RECORDED_S)


async def recover_without_the_fenced_head(site: Site, *, founds: bool = False) -> str:
    await attach_on_n4_without_a_leg(site)
    if founds:
        await run(site, "n1", "cluster set --manager n1")
        await asyncio.sleep(60)
    site.world.partition("n3", "n4")
    await site.until("it fails over", 120, lambda: site.attached_on("db") == "n1")
    await write(site, "n1", NEW, "db")
    power_cut(site, "n1", "n2")
    site.world.heal()
    site.world.partition("n4")
    if founds:
        await run(site, "n3", "cluster init --from-disks")
    else:
        await preview(site, "n3")
    shown = await run(site, "n3", f"cluster recover {'' if founds else '--again'} --allow-missing")
    await asyncio.sleep(10)
    return shown


async def output(site: Site, command: str) -> str:
    return (await site.run("n3", command)).output


@pytest.mark.parametrize("founds", [False, True])
@on_four_hosts
async def test_missing_head_without_a_leg_is_warned_of(site: Site, founds: bool) -> None:
    shown = await recover_without_the_fenced_head(site, founds=founds)
    assert ABSENT_WARNING in shown
    assert PRECAUTION in shown
    (line,) = (each for each in (await output(site, "status")).splitlines() if PRECAUTION in each)
    assert line.startswith("  node n4 ")
    assert f"volume db with stale data: {PRECAUTION}" in line


@pytest.mark.parametrize("founds", [False, True])
@on_four_hosts
async def test_fenced_head_without_a_leg_returns(site: Site, founds: bool) -> None:
    await recover_without_the_fenced_head(site, founds=founds)
    site.world.heal()
    if founds:
        await run(site, "n4", f"join {(await output(site, 'cluster token')).split()[-1]}")

    async def has_rejoined() -> bool:
        return "node n4 has rejoined" in await output(site, "events")

    await site.until("n4 has rejoined", 90, has_rejoined)
    events = await output(site, "events --severity warning")
    assert events.count("volume db stays attached on n4, but lacks its leg on n1") == 1
    assert await read(site, "n4", "db") == {OLD}


@on_four_hosts
async def test_after_the_advised_reboot_the_volume_needs_force(site: Site) -> None:
    await recover_without_the_fenced_head(site)
    power_cut(site, "n4")
    site.boot("n4")
    site.world.heal()
    await rejoined(site, "n4")
    await asyncio.sleep(60)
    assert heads_of(site, "db") == []
    assert "stays attached" not in await output(site, "events")
    await run(site, "n3", "volume attach db n4 --force")
    assert await read(site, "n4", "db") == {OLD}


@on_four_hosts
async def test_forced_attach_elsewhere_ends_the_warnings_about_the_head(site: Site) -> None:
    await recover_without_the_fenced_head(site)
    await run(site, "n3", "volume attach db n3 --force")
    assert "resume volume db" not in await output(site, "status")
    site.world.heal()
    await rejoined(site, "n4")
    assert "stays attached" not in await output(site, "events")


@on_three_hosts
async def test_no_warning_if_the_missing_leg_returns_with_its_head(site: Site) -> None:
    await written(site, "n2", "db", without="n1")
    power_cut(site, "n1", "n2")
    view = await recover_on(site, "n3")
    assert not any("db" in each.split() for each in view.warnings)
    assert "resume volume db" not in await output(site, "status")


@on_three_hosts
async def test_no_warning_of_the_only_missing_host(site: Site) -> None:
    await written(site, "n2", "db", without="n3")
    host = leader(site)
    power_cut(site, "n3" if host == "n2" else "n2")
    await site.ask(requests.BeginRecovery())
    assert "reboot" not in " ".join((await preview(site, host)).warnings)


@on_two_hosts
async def test_no_warning_if_the_missing_leg_was_known_to_be_stale(site: Site) -> None:
    await attach_on_n2(site)
    await shut_down(site, ["n1"])
    assert "stays attached" not in await found_on_n2(site)
    assert heads_of(site, "db") == ["n2"]


@on_two_hosts
async def test_no_warning_if_all_legs_are_found(site: Site) -> None:
    await attach_on_n2(site)
    await lose(site)
    assert (await preview(site, "n1")).warnings == ()


@on_two_hosts
async def test_no_warning_if_current_records_confirm_the_attachment(site: Site) -> None:
    await run(site, "n1", "volume create db 8M --attach n1")
    await write(site, "n1", OLD, "db")
    await asyncio.sleep(RECORDED_S)
    power_cut(site, "n2")
    await site.ask(requests.BeginRecovery())
    view = await preview(site, "n1")
    assert ("node n2" in view.missing, view.warnings) == (True, ())

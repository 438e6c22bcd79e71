"""After any recovery, a volume that may have failed over takes no writes until it is forced."""

import asyncio
import copy
from collections.abc import Callable

import pytest

from tests.sim.disaster.images import DatabaseImage
from tests.sim.disaster.site import Site
from tests.sim.fixtures.hosts import shut_down
from tests.sim.fixtures.majorities import (
    become_whole,
    heads_of,
    power_cut,
    preview,
    read,
    recover_on,
    rejoined,
    write,
    written,
)
from tests.sim.fixtures.managers import settle_on
from tests.sim.fixtures.recovery import RECORDED_S, lose
from tests.sim.fixtures.reversions import DETECTED_S
from tests.sim.shapes import simulated
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ondisk.disk_metadata import ExtentRecord
from vastskyd.model.ondisk.disk_metadata_slots import choose

FORCE = "volume attach db n2 --force"
# Longer than the delay before a rebuild.
WAITED_S = 700
DOWN_S = 300
OLD, NEW, LATEST = 1, 2, 3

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


async def blocked_write(site: Site, head: str) -> asyncio.Task[None]:
    """Returns a flushed write that the volume has not acknowledged for a long time."""

    async def flushed_write() -> None:
        await site.world.hosts[head].write("db", 0, LATEST)
        await site.world.hosts[head].flush("db")

    task = asyncio.create_task(flushed_write())
    await asyncio.wait([task], timeout=WAITED_S)
    assert not task.done()
    return task


async def check_waits_until_forced(site: Site, head: str = "n2") -> None:
    task, epoch = await blocked_write(site, head), site.state_of("db").epoch
    force = f"volume attach db {head} --force"
    assert force in (await site.run(head, "status")).output
    assert "continues on" in (await site.run(head, force)).output
    await asyncio.wait_for(task, 60)
    assert (await read(site, head, "db"), site.state_of("db").epoch) == ({LATEST}, epoch)
    assert "the last writes may be lost" in (await site.run(head, "events")).output


async def recover_without_the_majority(site: Site, *, failed_over: bool = True) -> str:
    await written(site, "n2", "db", without="n3", standby=("n1",))
    if failed_over:
        await fail_over_unnoticed(site)
    power_cut(site, "n1", "n3")
    await preview(site, "n2")
    return await run(site, "n2", "cluster recover --again --allow-missing")


async def return_to_n2(site: Site) -> None:
    site.world.heal()
    site.boot("n1")
    site.boot("n3")
    await become_whole(site)


@on_two_hosts
async def test_after_founding_and_force_the_writes_return_as_a_second_volume(site: Site) -> None:
    await attach_on_n2(site)
    await fail_over_unnoticed(site)
    assert FORCE in await found_on_n2(site)
    await check_waits_until_forced(site)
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
    assert FORCE in await run(site, "n1", "cluster recover --allow-missing")
    await check_waits_until_forced(site)


@pytest.mark.parametrize("recoveries", [1, 2])
@on_three_hosts
async def test_majority_is_lost_after_a_failover(site: Site, recoveries: int) -> None:
    shown = await recover_without_the_majority(site)
    for _ in range(1, recoveries):
        await asyncio.sleep(60)
        shown = await run(site, "n2", "cluster recover --again --allow-missing")
    assert FORCE in shown
    await check_waits_until_forced(site)


@on_three_hosts
async def test_force_right_after_the_recovery_keeps_the_programs(site: Site) -> None:
    await recover_without_the_majority(site, failed_over=False)
    assert "continues on n2" in (await site.run("n2", FORCE)).output
    await write(site, "n2", NEW, "db")


@pytest.mark.default_cases("volume detach db")
@pytest.mark.parametrize(
    "command",
    [
        "volume attach db n2",
        "volume detach db",
        "volume set db --copies 1",
        "node fail n1",
        "node remove n1",
        "node maintain n2 --force",
        "disk fail DISK",
        "disk retire DISK",
        "cluster stop",
    ],
)
@on_three_hosts
async def test_no_other_command_releases_the_writes(site: Site, command: str) -> None:
    await recover_without_the_majority(site)
    task, (disk,) = await blocked_write(site, "n2"), site.state().disks_of("n1")
    other = asyncio.create_task(site.run("n2", command.replace("DISK", disk.id)))
    await asyncio.sleep(WAITED_S)
    assert not other.done() or "Usage:" not in other.result().output
    assert not task.done()
    await run(site, "n2", FORCE)
    await asyncio.wait_for(task, 60)
    other.cancel()


@on_three_hosts
async def test_returning_disks_bring_the_later_writes_without_a_second_volume(site: Site) -> None:
    await recover_without_the_majority(site)
    task = await blocked_write(site, "n2")
    await return_to_n2(site)
    assert not task.done() or task.exception()
    task.cancel()
    assert [each.name for each in site.state().volumes.values()] == ["db"]
    assert await read(site, site.attached_on("db"), "db") == {NEW}


@on_three_hosts
async def test_unfenced_head_keeps_its_programs_when_the_disks_return(
    site: Site,
) -> None:
    await recover_without_the_majority(site, failed_over=False)
    task, epoch = await blocked_write(site, "n2"), site.state_of("db").epoch
    await return_to_n2(site)
    await asyncio.wait_for(task, 60)
    assert [(each.name, each.epoch) for each in site.state().volumes.values()] == [("db", epoch)]
    assert await read(site, "n2", "db") == {LATEST}


@on_three_hosts
async def test_deletion_by_the_other_side_does_not_release_the_writes(site: Site) -> None:
    await written(site, "n2", "db", without="n3", standby=("n1",))
    await fail_over_unnoticed(site)
    for command in ("volume detach db", "volume delete db"):
        await run(site, "n1", command)
    await asyncio.sleep(RECORDED_S)
    power_cut(site, "n1", "n3")
    await recover_on(site, "n2")
    task = await blocked_write(site, "n2")
    await return_to_n2(site)
    assert not task.done() or task.exception()
    task.cancel()
    assert not site.state().volumes


@pytest.mark.parametrize("was_found", [False, True])
@on_three_hosts
async def test_fenced_head_returns_after_the_recovery(site: Site, was_found: bool) -> None:
    await written(
        site, "n2", "db", without="" if was_found else "n3", standby=("n1",), copies=2 + was_found
    )
    await fail_over_unnoticed(site)
    power_cut(site, "n1")
    await recover_on(site, "n3")
    site.world.heal()
    await rejoined(site, "n2")
    if was_found:  # n3 knows the later epoch
        await site.until("n2 is fenced", 60, lambda: "n2" not in heads_of(site, "db"))
    else:
        await check_waits_until_forced(site)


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


async def join_n3(site: Site, host: str) -> None:
    await run(site, host, f"join {(await output(site, 'cluster token')).split()[-1]}")


async def has_rejoined(site: Site) -> bool:
    return "node n4 has rejoined" in await output(site, "events")


@pytest.mark.parametrize("founds", [False, True])
@on_four_hosts
async def test_fenced_head_without_a_leg_returns(site: Site, founds: bool) -> None:
    assert "db HEAD --force" in await recover_without_the_fenced_head(site, founds=founds)
    site.world.heal()
    if founds:
        await join_n3(site, "n4")
    await site.until("n4 has rejoined", 90, lambda: has_rejoined(site))
    await check_waits_until_forced(site, "n4")


@on_four_hosts
async def test_rebooted_head_needs_force_too(site: Site) -> None:
    await recover_without_the_fenced_head(site)
    power_cut(site, "n4")
    site.boot("n4")
    site.world.heal()
    await rejoined(site, "n4")
    await asyncio.sleep(60)
    assert heads_of(site, "db") == []
    await run(site, "n3", "volume attach db n4 --force")
    assert await read(site, "n4", "db") == {OLD}


@on_four_hosts
async def test_head_returns_that_had_dropped_one_of_three_legs(site: Site) -> None:
    """The two disks that were found still list all three legs, but the failover fenced only n1."""
    await settle_on(site, "n1", "n2", "n3")
    await run(site, "n1", "cluster set --manager n1")
    await run(site, "n1", "node maintain n4 --no-wait")
    await run(site, "n1", "volume create db 8M --copies 3")
    await run(site, "n1", "node resume n4")
    await run(site, "n1", "volume attach db n4")
    await write(site, "n4", OLD, "db")
    await asyncio.sleep(RECORDED_S)
    site.world.kill_daemon("n2", down_s=DOWN_S)
    power_cut(site, "n3")
    await write(site, "n4", OLD, "db")
    await site.until(
        "it is dropped", 60, lambda: len(site.state_of("db").segments[0].in_sync()) == 2
    )
    site.world.partition("n4")
    await run(site, "n1", "volume failover db n1")
    await write(site, "n1", NEW, "db")
    power_cut(site, "n1")
    site.boot("n3")
    await asyncio.sleep(DOWN_S)
    await run(site, "n3", "cluster init --from-disks")
    await join_n3(site, "n2")
    assert "--force" not in await run(site, "n3", "cluster recover --allow-missing")
    site.world.heal()
    await join_n3(site, "n4")
    await site.until("n4 has rejoined", 90, lambda: has_rejoined(site))
    await check_waits_until_forced(site, "n4")


@on_three_hosts
async def test_volume_with_two_of_three_legs_continues(site: Site) -> None:
    await written(site, "n2", "db", copies=3)
    power_cut(site, "n1")
    await asyncio.sleep(DETECTED_S)
    assert "--force" not in await run(site, "n2", "cluster recover --again --allow-missing")
    await write(site, "n2", NEW, "db")


@on_two_hosts
async def test_volume_continues_if_the_missing_leg_was_known_to_be_stale(site: Site) -> None:
    await attach_on_n2(site)
    await shut_down(site, ["n1"])
    assert "--force" not in await found_on_n2(site)
    await write(site, "n2", NEW, "db")


@on_two_hosts
async def test_volume_continues_if_all_legs_are_found(site: Site) -> None:
    await attach_on_n2(site)
    await lose(site)
    assert "--force" not in await run(site, "n1", "cluster recover")
    await write(site, "n2", NEW, "db")


@on_two_hosts
async def test_volume_continues_if_the_missing_host_still_serves_its_leg(site: Site) -> None:
    await run(site, "n1", "volume create db 8M --attach n1")
    await asyncio.sleep(RECORDED_S)
    site.world.kill_daemon("n2", down_s=DOWN_S)
    await run(site, "n1", "cluster recover --again --allow-missing")
    await write(site, "n1", NEW, "db")
    assert "--force" not in (await site.run("n1", "status")).output


def records_on(site: Site, host: str) -> tuple[ExtentRecord, ...]:
    return choose(tuple(site.world.hosts[host].media[0].slots)).description.extents


def has_joining_leg(site: Site) -> bool:
    return any(leg.state is LegState.JOINING for e in records_on(site, "n2") for leg in e.legs)


def has_new_segment(site: Site) -> bool:
    return all(any(each.segment for each in records_on(site, host)) for host in ("n2", "n3"))


@pytest.mark.parametrize(
    ("command", "is_half_done"),
    [("set db --copies 3", has_joining_leg), ("grow db 16M", has_new_segment)],
    ids=["joining", "growing"],
)
@on_three_hosts
async def test_failover_does_not_need_the_new_legs(
    site: Site, command: str, is_half_done: Callable[[Site], bool]
) -> None:
    await written(site, "n2", "db", without="n3", standby=("n1",))
    await run(site, "n1", "cluster set --manager n1")
    await run(site, "n1", "volume create filler 32M --copies 1 --near n1")  # repels the new legs
    await asyncio.sleep(60)
    change = asyncio.create_task(site.run("n1", f"volume {command}"))
    async with asyncio.timeout(10):
        while not is_half_done(site):  # noqa: ASYNC110 - `until` would miss that moment
            await asyncio.sleep(0.0002)
    site.world.partition("n2", "n3")
    await site.until("it fails over", 120, lambda: site.attached_on("db") == "n1")
    await write(site, "n1", NEW, "db")
    change.cancel()
    power_cut(site, "n1")
    await run(site, "n3", "cluster init --from-disks")
    await join_n3(site, "n2")
    assert FORCE in await run(site, "n3", "cluster recover --allow-missing")
    await check_waits_until_forced(site)


@on_three_hosts
async def test_force_on_the_main_volume_releases_its_follower(site: Site) -> None:
    await settle_on(site, "n1", "n2", "n3")
    await run(site, "n1", "node maintain n3 --no-wait")
    for command in ("create main 8M", "create db 8M --follow main", "attach main n2"):
        await run(site, "n1", f"volume {command}")
    await asyncio.sleep(RECORDED_S)
    power_cut(site, "n1", "n3")
    await recover_on(site, "n2")
    task, epoch = await blocked_write(site, "n2"), site.state_of("db").epoch
    await run(site, "n2", "volume attach main n2 --force")
    await asyncio.wait_for(task, 60)
    assert site.state_of("db").epoch == epoch

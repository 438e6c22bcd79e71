"""Tests that a service has a home, and that each move has a cause and a time."""

import asyncio
import re
from collections.abc import Awaitable, Callable

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.groups import start_group, until_group_on
from tests.sim.fixtures.homes import home_note, leave_by_crash, leave_for_maintenance, place
from tests.sim.fixtures.hosts import declare_lost, shut_down
from tests.sim.fixtures.moves import (
    FIRST,
    NETWORK,
    SECOND,
    SOURCE,
    STANDBY,
    break_services,
    ctl,
    must,
    start,
    three_hosts,
    until_on,
)
from tests.sim.served import UNIT, kernel_of
from tests.sim.shapes import simulated
from vastskyd.model.cluster.jobs import JobKind


async def reboot(cluster: SimCluster) -> None:
    await shut_down(cluster, [SOURCE], reboots=True)
    await until_on(cluster, FIRST)
    cluster.power_on(SOURCE)


async def fail_service(cluster: SimCluster) -> None:
    break_services(cluster, SOURCE)
    await until_on(cluster, FIRST, 180)


@pytest.mark.parametrize(
    ("leave", "cause"),
    [
        (leave_by_crash, f"{SOURCE} was unreachable"),
        (leave_for_maintenance, f"{SOURCE} was in maintenance"),
        (reboot, f"{SOURCE} was shutting down"),
        (fail_service, f"it did not run on {SOURCE}: "),
    ],
    ids=["crash", "maintenance", "reboot", "failure"],
)
@simulated(three_hosts)
async def test_automatic_move_has_a_cause_and_keeps_the_home(
    cluster: SimCluster, leave: Callable[[SimCluster], Awaitable[None]], cause: str
) -> None:
    await start(cluster, "service")
    before = await cluster.volume("v")
    assert (before.home, before.moved_s, before.move_cause) == (SOURCE, 0, "")
    assert not await home_note(cluster)
    await leave(cluster)
    await asyncio.sleep(40)
    assert "home: v;" in await home_note(cluster)
    view = await cluster.volume("v")
    assert (view.head, view.home) == (FIRST, SOURCE)
    assert view.moved_s > view.created_s
    assert f"attached on {FIRST}, because {cause}" in await must(cluster, "events --subject v")
    assert f"away from {SOURCE}: {cause}" in await must(cluster, "volume list --served")
    assert re.search(rf"Last move:? +\S+ \S+: {cause}", await must(cluster, "volume show v"))


@pytest.mark.parametrize("kind", ["share", "iscsi"])
@simulated(three_hosts)
async def test_home_outlasts_several_moves(cluster: SimCluster, kind: str) -> None:
    await start(cluster, kind)
    await must(cluster, f"node maintain {SOURCE}")
    assert (await cluster.volume("v")).home_obstacle == f"{SOURCE} is in maintenance"
    assert not await home_note(cluster)
    await must(cluster, f"node resume {SOURCE}")
    await must(cluster, f"volume set v --standby {FIRST} --standby {SECOND} --standby {SOURCE}")
    await must(cluster, f"node maintain {FIRST}")
    assert await place(cluster) == (SECOND, SOURCE)


@simulated(three_hosts)
async def test_volume_without_services_has_a_cause_but_no_home(cluster: SimCluster) -> None:
    await start(cluster, "plain")
    await leave_for_maintenance(cluster)
    view = await cluster.volume("v")
    assert (view.home, view.move_cause) == ("", f"{SOURCE} was in maintenance")
    await must(cluster, "volume serve v --mount --mkfs")
    assert await place(cluster) == (FIRST, FIRST)


@simulated(three_hosts)
async def test_administrator_chooses_the_home(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await must(cluster, f"volume move v {SECOND}")
    assert await place(cluster) == (SECOND, SECOND)
    assert (await cluster.volume("v")).move_cause == f"an administrator moved it from {SOURCE}"
    await must(cluster, f"volume failover v {SOURCE} --yes")
    assert await place(cluster) == (SOURCE, SOURCE)
    for command in ("move", "attach"):
        await leave_for_maintenance(cluster)
        await must(cluster, f"volume {command} v {FIRST}")
        assert await place(cluster) == (FIRST, FIRST)
        await must(cluster, "volume detach v")
        assert await place(cluster) == ("", "")
        await must(cluster, f"volume attach v {SOURCE}")
        await until_on(cluster, SOURCE)


@simulated(three_hosts)
async def test_failed_move_changes_no_home(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await leave_for_maintenance(cluster)
    break_services(cluster, SECOND)
    assert (await ctl(cluster, f"volume move v {SECOND}")).code
    await until_on(cluster, FIRST)
    await asyncio.sleep(20)
    assert await place(cluster) == (FIRST, SOURCE)
    assert (await cluster.volume("v")).move_cause.startswith(f"it did not run on {SECOND}")


@simulated(three_hosts)
async def test_former_standby_head_is_no_home(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await must(cluster, f"volume set v --standby {SOURCE} --standby {FIRST}")
    await leave_for_maintenance(cluster)
    await must(cluster, f"volume set v --standby {FIRST} --standby {SECOND}")
    assert await place(cluster) == (FIRST, FIRST)
    assert not await home_note(cluster)


@simulated(lambda: three_hosts(hosts=4))
async def test_successor_of_a_home_becomes_the_home(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await leave_for_maintenance(cluster)
    await must(cluster, f"node replace {SOURCE} --with n4")
    assert await place(cluster) == (FIRST, "n4")


@simulated(lambda: three_hosts(hosts=4))
async def test_removed_home_is_forgotten(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await declare_lost(cluster, SOURCE)
    await until_on(cluster, FIRST)
    assert (await cluster.volume("v")).home_obstacle == f"{SOURCE} is offline"
    assert not await home_note(cluster)
    await must(cluster, f"node replace {SOURCE}")
    assert await place(cluster) == (FIRST, FIRST)


@simulated(three_hosts)
async def test_maintenance_names_its_moves_and_a_group_has_one_home(cluster: SimCluster) -> None:
    await start_group(cluster)
    planned = await must(cluster, f"node maintain {SOURCE} --dry-run")
    assert f"would move volumes v, raw, wal to {FIRST}" in planned
    assert f"Moved to {FIRST}: raw, v, wal" in await must(cluster, f"node maintain {SOURCE}")
    await until_group_on(cluster, FIRST)
    await must(cluster, f"node resume {SOURCE}")
    assert "home: v;" in await home_note(cluster)
    follower = await cluster.volume("wal")
    assert (follower.home, follower.move_cause) == ("", "it follows v")
    assert "Moved to" not in await must(cluster, f"node maintain {SOURCE}")


@simulated(three_hosts)
async def test_terminal_shows_homes_and_times(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await start(cluster, "service")
    await leave_for_maintenance(cluster)
    monkeypatch.setattr("vastskyd.cli.output.volume.has_screen", lambda: True)
    titles, row = (await must(cluster, "volume list --served")).splitlines()
    assert titles.split()[2:5] == ["HEAD", "HOME", "MOVED"]
    assert re.search(rf"{FIRST} +{SOURCE} +\d\d-\d\d \d\d:\d\d ", row)


@simulated(three_hosts)
async def test_services_return_one_at_a_time_unless_their_home_is_unable(
    cluster: SimCluster,
) -> None:
    await start_group(cluster)
    for name, home, number in (("a", SOURCE, 21), ("b", SECOND, 22)):
        served = f"--address 192.0.2.{number}/24 --head {home} --standby {FIRST}"
        await must(cluster, f"share create {name} 64M --nfs {NETWORK} {served}")
    assert "no service has to" in await must(cluster, "volume move --home")
    await leave_for_maintenance(cluster)
    await asyncio.sleep(20)
    await must(cluster, f"node maintain {SECOND}")
    planned = await must(cluster, "volume move --home wal --dry-run")
    assert f"would move volume v from {FIRST} to {SOURCE}" in planned
    assert await place(cluster) == (FIRST, SOURCE)
    result = await ctl(cluster, "volume move --home")
    assert result.code == 4
    assert f"volume b stays on {FIRST}: {SECOND} is in maintenance" in result.output
    assert f"volumes v, raw, wal attached on {SOURCE}" in result.output
    assert await place(cluster) == await place(cluster, "a") == (SOURCE, SOURCE)
    jobs = [each for each in cluster.state().jobs.values() if each.kind is JobKind.ATTACH]
    first, second = (max(e.ended_s for e in jobs if e.about == name) for name in "av")
    assert first <= max(e.started_s for e in jobs if e.about == "v") < second
    await must(cluster, f"node resume {SECOND}")
    await must(cluster, "volume move --home b a")
    assert not await home_note(cluster)


@simulated(three_hosts)
async def test_service_does_not_return_to_a_home_that_is_not_ready(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await leave_for_maintenance(cluster)
    kernel_of(cluster, SOURCE).not_installed.add(UNIT)
    await asyncio.sleep(120)
    result = await ctl(cluster, "volume move --home v")
    assert (result.code, f"{SOURCE} lacks the unit {UNIT}" in result.output) == (4, True)


@simulated(three_hosts)
async def test_service_is_not_taken_from_a_mount_that_it_may_need(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await must(cluster, f"volume create log 8M {STANDBY} --attach {SOURCE}")
    await must(cluster, "volume serve log --mount --mkfs")
    await leave_for_maintenance(cluster)
    result = await ctl(cluster, "volume move --home")
    assert (result.code, "may have to stay with log" in result.output) == (4, True)
    assert await place(cluster) == await place(cluster, "log") == (FIRST, SOURCE)


@simulated(three_hosts)
async def test_mistaken_arguments_of_a_move_are_refused(cluster: SimCluster) -> None:
    await start(cluster, "plain")
    codes = {"": 2, "v": 2, "v n1 n2": 2, "--home --no-wait": 2, "--home w": 3, "--home v": 4}
    assert {each: (await ctl(cluster, f"volume move {each}")).code for each in codes} == codes

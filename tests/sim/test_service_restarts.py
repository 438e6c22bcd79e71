"""Tests how restarts of a volume's services are counted and reported."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.disaster.terminal import vastskyctl
from tests.sim.fixtures.moves import (
    FIRST,
    SECOND,
    SOURCE,
    heads_so_far,
    must,
    start,
    three_hosts,
    volumes,
)
from tests.sim.served import UNIT, problem_kinds, service, steps_on, until_state
from tests.sim.shapes import simulated
from vastskyd.head.services import restarts
from vastskyd.manager.rules.attachment import services
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.events import Event, Severity

APART_S = 70.0


async def crash(cluster: SimCluster, restarter: str = "systemd", name: str = "v") -> None:
    """Returns when the service has run for long enough to stay on its head."""
    steps = steps_on(cluster, cluster.owner(name), name)
    if restarter == "systemd":
        steps.restarts += 1
    else:
        steps.running = False
    await asyncio.sleep(APART_S + 5)


async def status(cluster: SimCluster) -> str:
    async def answer(request: requests.UserRequest) -> object:
        if isinstance(request, requests.ShowLocal):
            return views.LocalView(
                version="", node=SOURCE, cluster_name="", roles=(), connected=True
            )
        return await cluster.ask(request)

    result = await vastskyctl(answer, "status")
    assert result.code == 0, result.output
    return result.output


async def restart_events(cluster: SimCluster) -> list[Event]:
    events = (await cluster.ask(requests.ListEvents(limit=1000))).events
    return [each for each in events if each.kind == "service-restarted"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "restarter"),
    [("service", "systemd"), *((each, "head") for each in ("service", "share", "iscsi", "store"))],
)
@simulated(three_hosts)
async def test_third_restart_is_a_warning(cluster: SimCluster, kind: str, restarter: str) -> None:
    await start(cluster, kind)
    name = volumes(cluster)[0].name
    for count in (1, 2, 3):
        assert not await problem_kinds(cluster)
        await crash(cluster, restarter, name)
        assert (await service(cluster, name)).restarts == count
    (event,) = await restart_events(cluster)
    assert event.severity is Severity.INFO
    (problem,) = (await cluster.status()).worst_problems
    assert (problem.kind, problem.about) == ("service-unstable", name)
    assert f"on {SOURCE} (3 times in the last hour)" in problem.message
    assert f"journalctl -u {UNIT if kind == 'service' else 'vastsky-'}" in problem.hint
    assert cluster.owner(name) == SOURCE


@pytest.mark.parametrize("end", ["move", "no-units"])
@simulated(three_hosts)
async def test_warning_ends_with_the_head_or_the_unit(cluster: SimCluster, end: str) -> None:
    await start(cluster, "service")
    steps_on(cluster, SOURCE).restarts += 3
    await asyncio.sleep(10)
    assert "service-unstable" in await problem_kinds(cluster)
    move, change = f"volume move v {FIRST}", "volume serve v --mount --no-units --no-wait"
    await must(cluster, move if end == "move" else change)
    await asyncio.sleep(10)
    assert not await problem_kinds(cluster)
    assert (await service(cluster)).restarts == 0


@pytest.mark.long
@simulated(three_hosts)
async def test_each_period_has_one_event(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in (restarts, services):
        monkeypatch.setattr(module, "RESTART_WINDOW_S", 200.0)
    await start(cluster, "service")
    for events in (1, 1, 1, 2):
        await crash(cluster)
        assert len(await restart_events(cluster)) == events
    assert "service-unstable" in await problem_kinds(cluster)
    await asyncio.sleep(200)
    assert not await problem_kinds(cluster)
    assert (await service(cluster)).restarts == 0
    assert len(await restart_events(cluster)) == 2


@simulated(three_hosts)
async def test_restarts_of_vastskyd_neither_count_nor_repeat_the_event(cluster: SimCluster) -> None:
    await start(cluster, "service")
    steps_on(cluster, SOURCE).restarts += 5
    await asyncio.sleep(10)
    for host in (FIRST, SECOND, SOURCE):
        cluster.world.kill_daemon(host)
        await asyncio.sleep(25)
    assert (await until_state(cluster, "serving")).restarts == 0
    assert len(await restart_events(cluster)) == 1
    assert not await problem_kinds(cluster)


@pytest.mark.long
@simulated(three_hosts)
async def test_changes_and_moves_are_no_restarts(cluster: SimCluster) -> None:
    await start(cluster, "service")
    for number, head in enumerate((FIRST, SECOND, SOURCE)):
        await must(cluster, f"volume serve v --mount --address 192.0.2.2{number}/24 --no-wait")
        await asyncio.sleep(15)
        assert (await service(cluster)).restarts == 0
        await must(cluster, f"volume move v {head}")
        await asyncio.sleep(15)
    assert not await restart_events(cluster)


@pytest.mark.long
@simulated(three_hosts)
async def test_units_that_end_while_writes_wait_are_not_counted(cluster: SimCluster) -> None:
    await start(cluster, "service")
    for host in (FIRST, SECOND):
        cluster.world.power_cut(host)
    steps = steps_on(cluster, SOURCE)
    for _ in range(4):
        await asyncio.sleep(30)
        assert not steps.reachable
        steps.restarts += 1
    for host in (FIRST, SECOND):
        cluster.world.power_on(host)
    await asyncio.sleep(60)
    assert (await until_state(cluster, "serving")).restarts == 0
    assert not await restart_events(cluster)
    assert set(await heads_so_far(cluster)) == {SOURCE}


@simulated(three_hosts)
async def test_commands_show_the_services(cluster: SimCluster) -> None:
    assert "Services" not in await status(cluster)
    await start(cluster, "service")
    for name in ("plain", "idle"):
        await must(cluster, f"volume create {name} 8M")
    await must(cluster, "volume serve idle --initiator iqn.2026-01.org.example:a")
    steps_on(cluster, SOURCE).running = False
    await asyncio.sleep(15)
    cause = f"{UNIT} failed (signal)"
    rows = [
        " ".join(each.split())
        for each in (await must(cluster, "volume list --served")).splitlines()
    ]
    assert rows == [
        "VOLUME KIND HEAD STANDBY ADDRESS STATE RESTARTS UNITS MESSAGE",
        "idle iscsi - - - stopped - - -",
        f"v mount {SOURCE} {FIRST},{SECOND} 192.0.2.10 serving 1 {UNIT} {cause}",
    ]
    assert "1 of 2 serving; 1 stopped" in await status(cluster)
    assert "1 in the last hour" in await must(cluster, "volume show v")
    listed = await cluster.ask(requests.ListVolumes(served=True, detached=True))
    assert [each.name for each in listed.volumes] == ["idle"]
    assert (await cluster.ask(requests.CountVolumes())).served == 2

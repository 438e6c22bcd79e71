"""Tests starts and stops of a volume's services that take long, or never end."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import still_running
from tests.sim.fixtures.moves import FIRST, SOURCE, heads_so_far, must, runs_on, start, three_hosts
from tests.sim.served import (
    UNIT,
    kernel_of,
    problem_kinds,
    served_on,
    service,
    steps_on,
    until_state,
)
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.state.service_report import SLOW_START_S
from vastskyd.simulator.kernel import volume_target

HOUR_S = 3600.0


@pytest.fixture(autouse=True)
def real_job_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(volume_target, "JOB_TIMEOUT_S", 900.0)


async def restart_slowly(cluster: SimCluster, start_s: float) -> None:
    """Only this start is slow."""
    kernel, steps = kernel_of(cluster, SOURCE), steps_on(cluster, SOURCE)
    kernel.service_start_s, steps.running = start_s, False
    await cluster.until("it is starting", 10, lambda: steps.starting_until_s)
    kernel.service_start_s = 0.0 if start_s == HOUR_S else start_s


@pytest.mark.long
@simulated(three_hosts)
async def test_slow_start_is_reported_but_not_interrupted(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await restart_slowly(cluster, SLOW_START_S + 40)
    await asyncio.sleep(SLOW_START_S / 2)
    await must(cluster, "volume grow v 16M")
    await asyncio.sleep(SLOW_START_S / 2 - 30)
    assert "service-start-slow" not in await problem_kinds(cluster)
    assert (await service(cluster)).pending_unit == UNIT
    await asyncio.sleep(45)
    assert f"waiting for {UNIT}" in (await problem_kinds(cluster))["service-start-slow"]
    assert not (await until_state(cluster, "serving", within_s=35)).pending_unit
    assert not await problem_kinds(cluster)
    assert await heads_so_far(cluster) == [SOURCE]


@simulated(three_hosts)
async def test_new_settings_do_not_wait_for_a_hung_unit(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await restart_slowly(cluster, HOUR_S)
    await must(cluster, "volume serve v --mount --no-units --no-wait")
    await until_state(cluster, "serving", within_s=10)
    assert not served_on(cluster, SOURCE).serving.units


@simulated(three_hosts)
async def test_new_settings_wait_for_a_file_system_check(cluster: SimCluster) -> None:
    await start(cluster, "share")
    await restart_slowly(cluster, 40)
    await must(cluster, "volume rename v w")
    await asyncio.sleep(25)
    assert served_on(cluster, SOURCE, "w").name == "v"
    await cluster.until("it is renamed", 30, lambda: served_on(cluster, SOURCE, "w").name == "w")


@pytest.mark.long
@simulated(three_hosts)
async def test_slowly_failing_start_has_no_recurring_warning(cluster: SimCluster) -> None:
    await start(cluster, "service")
    kernel_of(cluster, SOURCE).broken_units.add(UNIT)
    await restart_slowly(cluster, SLOW_START_S + 30)
    await asyncio.sleep(2 * SLOW_START_S + 45)
    assert set(await problem_kinds(cluster)) == {"service-failed"}


@pytest.mark.parametrize("command", long_except(["move", "detach"], "move"))
@simulated(three_hosts)
async def test_job_names_the_unit_that_does_not_stop(cluster: SimCluster, command: str) -> None:
    await start(cluster, "service")
    kernel_of(cluster, SOURCE).service_stop_s = 45
    move = requests.MoveVolume(volume="v", head=FIRST)
    job = await cluster.start_job(move if command == "move" else requests.DetachVolume(volume="v"))
    await asyncio.sleep(12)
    assert f"waiting for {UNIT} to stop on {SOURCE}" in await still_running(cluster, job)
    await cluster.until("it has left", 60, lambda: cluster.owner("v") != SOURCE)


@pytest.mark.long
@simulated(three_hosts)
async def test_hung_stop_of_a_former_service_is_reported(cluster: SimCluster) -> None:
    await start(cluster, "service")
    kernel_of(cluster, SOURCE).service_stop_s = HOUR_S
    await must(cluster, "volume serve v --stop")
    await asyncio.sleep(SLOW_START_S + 20)
    assert f"{UNIT} has not stopped yet" in (await problem_kinds(cluster))["node-fails"]
    await must(cluster, "volume serve v --mount --no-wait")
    await until_state(cluster, "serving", within_s=10)
    assert runs_on(cluster, SOURCE)
    assert not await problem_kinds(cluster)

"""Tests that services return to their homes automatically, and never keep alternating."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.groups import start_group, until_group_on
from tests.sim.fixtures.homes import leave_by_crash, leave_for_maintenance, place
from tests.sim.fixtures.hosts import skip
from tests.sim.fixtures.moves import (
    FIRST,
    NETWORK,
    SECOND,
    SOURCE,
    break_services,
    ctl,
    heads_so_far,
    must,
    start,
    three_hosts,
    until_on,
)
from tests.sim.served import kernel_of, steps_on
from tests.sim.shapes import simulated
from vastskyd.manager.rules.attachment import failback, homes
from vastskyd.model.api import requests

# Simulating the real waits would take minutes.
WAITS_S = (40.0, 80.0, 120.0)


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failback, "WAITS_S", WAITS_S)


async def start_service(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await must(cluster, "volume set v --failback")


async def returns(cluster: SimCluster) -> list[float]:
    """Returns the times at which failbacks have begun."""
    events = (await cluster.ask(requests.ListEvents(limit=1000))).events
    moves = (each for each in events if each.kind == "volume-moving")
    return sorted(each.time_s for each in moves if "ready again" in each.message)


async def note(cluster: SimCluster) -> str:
    return (await cluster.volume("v")).failback_note


@simulated(three_hosts)
async def test_group_returns_only_with_the_setting(cluster: SimCluster) -> None:
    await start_group(cluster)
    await leave_for_maintenance(cluster)
    await asyncio.sleep(WAITS_S[0] + 30)
    assert await place(cluster) == (FIRST, SOURCE)
    assert "set the failback of v" in (await ctl(cluster, "volume set wal --failback")).output
    await must(cluster, "volume set v --failback")
    await asyncio.sleep(WAITS_S[0] - 5)
    assert f"due when {SOURCE} has been ready for 40 s" in await must(cluster, "volume show v")
    await until_group_on(cluster, SOURCE)
    assert (await cluster.volume("v")).move_cause == f"its home {SOURCE} was ready again"


@simulated(three_hosts)
async def test_move_by_hand_is_not_undone(cluster: SimCluster) -> None:
    await start_service(cluster)
    await leave_for_maintenance(cluster)
    await must(cluster, f"volume move v {SECOND}")
    await asyncio.sleep(WAITS_S[0] + 30)
    assert await place(cluster) == (SECOND, SECOND)
    assert not await returns(cluster)


@simulated(three_hosts)
async def test_paused_service_is_left_alone(cluster: SimCluster) -> None:
    await start_service(cluster)
    await leave_for_maintenance(cluster)
    await must(cluster, "volume serve v --pause")
    await asyncio.sleep(WAITS_S[0] + 30)
    assert (await note(cluster), await returns(cluster)) == ("it is paused", [])
    assert (await ctl(cluster, "volume move --home")).code == 4
    await must(cluster, "volume serve v --resume")
    await until_on(cluster, SOURCE, 120)


@simulated(three_hosts)
async def test_failback_waits_while_a_leg_is_behind(cluster: SimCluster) -> None:
    await start_service(cluster)
    await leave_for_maintenance(cluster)
    await asyncio.sleep(15)
    cluster.world.power_cut(SECOND)
    await asyncio.sleep(WAITS_S[0] + 30)
    assert (await note(cluster), await returns(cluster)) == ("some legs are not in sync", [])
    cluster.power_on(SECOND)
    assert await until_on(cluster, SOURCE, 150) > WAITS_S[0]


@pytest.mark.parametrize("fault", ["link", "daemon"])
@simulated(three_hosts)
async def test_flapping_home_gets_nothing(cluster: SimCluster, fault: str) -> None:
    await start_service(cluster)
    await leave_for_maintenance(cluster)
    for _ in range(4):
        await asyncio.sleep(20)
        if fault == "daemon":
            cluster.world.kill_daemon(SOURCE, 1)
        else:
            kernel_of(cluster, SOURCE).without_carrier.add(NETWORK)
            await asyncio.sleep(15)
            kernel_of(cluster, SOURCE).without_carrier.clear()
    assert not await returns(cluster)
    await until_on(cluster, SOURCE, 120)


@simulated(three_hosts)
async def test_false_alarms_end_the_failback(cluster: SimCluster) -> None:
    await start_service(cluster)
    for wait_s in (*WAITS_S, None):
        await asyncio.sleep(15)
        cluster.world.partition(SOURCE)
        await until_on(cluster, FIRST, 120)
        cluster.world.heal()
        if wait_s:
            assert await until_on(cluster, SOURCE, wait_s + 90) > wait_s
    await asyncio.sleep(WAITS_S[-1] + 60)
    assert "given up after 3 returns" in await note(cluster)
    assert await heads_so_far(cluster) == [SOURCE, FIRST] * 4
    await must(cluster, "volume move --home")
    assert cluster.state_of("v").attachment.history.failbacks == 0


@pytest.mark.parametrize("proof", ["day", "maintenance"])
@simulated(three_hosts)
async def test_return_that_has_lasted_is_forgotten(cluster: SimCluster, proof: str) -> None:
    await start_service(cluster)
    await leave_for_maintenance(cluster)
    await until_on(cluster, SOURCE, 120)
    await asyncio.sleep(15)
    if proof == "day":
        await skip(cluster, homes.PROVEN_S)
    await (leave_by_crash if proof == "day" else leave_for_maintenance)(cluster)
    assert cluster.state_of("v").attachment.history.failbacks == 0


@simulated(three_hosts)
async def test_home_on_which_the_service_fails_is_left_alone(cluster: SimCluster) -> None:
    await start_service(cluster)
    await leave_for_maintenance(cluster)
    break_services(cluster, SOURCE)
    await cluster.until("it tries to return", 120, lambda: cluster.owner("v") == SOURCE)
    await until_on(cluster, FIRST, 120)
    await asyncio.sleep(WAITS_S[1] + 30)
    assert len(await returns(cluster)) == 1
    assert await note(cluster) == f"the service has recently failed on {SOURCE}"
    assert await place(cluster) == (FIRST, SOURCE)


@simulated(three_hosts)
async def test_volume_in_use_is_interrupted_only_three_times(cluster: SimCluster) -> None:
    await start_service(cluster)
    await leave_for_maintenance(cluster)
    steps_on(cluster, FIRST).programs.append("bash")
    await asyncio.sleep(sum(WAITS_S) + WAITS_S[-1] + 100)
    assert len(await returns(cluster)) == len(WAITS_S)
    await until_on(cluster, FIRST)


@simulated(three_hosts)
async def test_next_leader_waits_again_and_returns_the_service(cluster: SimCluster) -> None:
    await start_service(cluster)
    await leave_for_maintenance(cluster)
    await asyncio.sleep(WAITS_S[0] - 10)
    cluster.world.kill_daemon(cluster.state().the_cluster().manager, 20)
    assert await until_on(cluster, SOURCE, 150) > WAITS_S[0]


@simulated(three_hosts)
async def test_services_return_one_at_a_time(cluster: SimCluster) -> None:
    for name, number in (("a", 21), ("b", 22)):
        served = f"--address 192.0.2.{number}/24 --head {SOURCE} --standby {FIRST}"
        await must(cluster, f"share create {name} 64M --nfs {NETWORK} {served}")
        await must(cluster, f"volume set {name} --failback")
    await leave_for_maintenance(cluster)
    kernel_of(cluster, FIRST).service_stop_s = 10
    await asyncio.sleep(WAITS_S[0] + 60)
    first, second = await returns(cluster)
    assert second - first > 10
    assert await place(cluster, "a") == await place(cluster, "b") == (SOURCE, SOURCE)

"""While a service is paused, no head starts its units, and only the loss of its head moves it."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.served import (
    ADDRESS,
    N1,
    N2,
    OTHER_UNIT,
    UNIT,
    WITH_UNITS,
    break_unit,
    hosts,
    kernel_of,
    mounted,
    problem_kinds,
    serve,
    service,
    steps_on,
    until_state,
)
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId

PAUSE = requests.SetPaused(volume="v", paused=True)
RESUME = requests.SetPaused(volume="v", paused=False)
TIMER = "dump.timer"
WITH_TIMER = replace(WITH_UNITS, allowed_units=(UNIT, TIMER))


async def pause(cluster: SimCluster) -> None:
    await mounted(cluster)
    await cluster.ask(PAUSE)
    await until_state(cluster, "paused")


async def refused(cluster: SimCluster, request: requests.ChangeRequest) -> None:
    with pytest.raises(ConflictError, match="volume v is paused") as caught:
        await cluster.ask(request)
    assert caught.value.hint == "run `vastskyctl volume serve v --resume`"


@simulated(hosts)
async def test_a_stopped_unit_stays_stopped_until_the_service_resumes(cluster: SimCluster) -> None:
    await pause(cluster)
    assert steps_on(cluster, "n2").running
    assert not (await cluster.ask(PAUSE)).changed
    break_unit(cluster)
    cluster.world.kill_daemon("n2")
    await asyncio.sleep(300)
    assert ((await cluster.volume("v")).head, steps_on(cluster, "n2").running) == ("n2", False)
    assert list(await problem_kinds(cluster)) == ["service-paused"]
    assert (await cluster.status()).service_states.paused == 1
    kernel_of(cluster, "n2").broken_units.clear()
    await cluster.ask(RESUME)
    assert (await until_state(cluster, "serving")).restarts == 0
    assert not await problem_kinds(cluster)


@simulated(lambda: hosts(3))
async def test_a_failover_moves_the_mount_and_the_address_but_starts_no_unit(
    cluster: SimCluster,
) -> None:
    await pause(cluster)
    cluster.world.power_cut("n2")
    await cluster.until("it has moved", 60, lambda: cluster.state_of("v").attachment.head != N2)
    await until_state(cluster, "paused", within_s=120)
    await asyncio.sleep(300)
    steps = steps_on(cluster, (await cluster.volume("v")).head)
    assert (steps.reachable, steps.running, steps.starts) == (True, False, 0)
    assert not cluster.state_of("v").attachment.is_in_transit
    await cluster.ask(RESUME)
    await until_state(cluster, "serving")
    assert steps.running


@simulated(hosts)
async def test_a_lost_link_moves_it_only_after_the_pause(cluster: SimCluster) -> None:
    await pause(cluster)
    for head in ("n1", "n2"):
        kernel_of(cluster, head).networks = ("192.0.2.0/24",)
    kernel_of(cluster, "n2").without_carrier.add("192.0.2.0/24")
    await asyncio.sleep(300)
    assert (await cluster.volume("v")).head == "n2"
    await cluster.ask(RESUME)
    await cluster.until("it has moved", 300, lambda: steps_on(cluster, "n1").running)


@simulated(lambda: hosts(3, tuning=WITH_TIMER))
async def test_requests_that_would_stop_its_units_are_refused(cluster: SimCluster) -> None:
    await pause(cluster)
    for request in (
        requests.MoveVolume(volume="v", head=N1),
        requests.MaintainNode(node=N2),
        requests.ReplaceNode(node=N2),
        requests.FailoverVolume(volume="v", head=N1),
        requests.ServeMount(volume="v", no_address=True),
        requests.ServeMount(volume="v", units=(UNIT, TIMER)),
    ):
        await refused(cluster, request)
    await serve(cluster, address=ADDRESS, units=(UNIT,), mkfs=True)  # a playbook changes nothing
    assert (await service(cluster)).state == "paused"


@simulated(hosts)
async def test_its_units_can_be_replaced_and_the_pause_ends_with_the_last(
    cluster: SimCluster,
) -> None:
    await pause(cluster)
    steps_on(cluster, "n2").running = False
    await serve(cluster, units=(OTHER_UNIT,))
    await until_state(cluster, "paused")
    assert not steps_on(cluster, "n2").running
    await serve(cluster, no_units=True)
    assert not (await until_state(cluster, "serving")).paused
    with pytest.raises(ConflictError, match="has no units"):
        await cluster.ask(PAUSE)


@simulated(hosts)
async def test_a_follower_can_be_mounted_but_not_unmounted(cluster: SimCluster) -> None:
    await pause(cluster)
    await cluster.do(requests.CreateVolume(name="wal", size_bytes=16 << 20, follow="v"))
    await serve(cluster, "wal", mkfs=True)
    await until_state(cluster, "serving", "wal")
    await refused(cluster, requests.ServeMount(volume="wal", mount_options="noatime"))
    await refused(cluster, requests.StopServing(volume="wal"))
    await refused(cluster, requests.RenameVolume(volume="wal", name="log"))
    await cluster.ask(requests.StopServing(volume="v"))
    await cluster.ask(requests.StopServing(volume="wal"))


@simulated(lambda: hosts(3))
async def test_it_cannot_be_paused_during_a_planned_move(cluster: SimCluster) -> None:
    await mounted(cluster)
    kernel_of(cluster, "n1").service_start_s = 20
    await cluster.ask(requests.MoveVolume(volume="v", head=N1))
    for head in (N2, N1):
        await cluster.until(head, 60, lambda h=head: cluster.state_of("v").attachment.head == h)
        with pytest.raises(BusyError, match="planned move"):
            await cluster.ask(PAUSE)
    await cluster.until("it has arrived", 60, lambda: not cluster.state_of("v").moved_from)
    await cluster.ask(PAUSE)


@simulated(lambda: hosts(3))
async def test_it_cannot_be_paused_while_maintenance_waits_to_move_it(cluster: SimCluster) -> None:
    await mounted(cluster)
    await cluster.ask(requests.SetStandby(volume="v", heads=(N2, NodeId("n3"))))
    for node in (NodeId("n3"), N2):
        await cluster.ask(requests.MaintainNode(node=node, force=True))
    with pytest.raises(BusyError, match="planned move"):
        await cluster.ask(PAUSE)
    assert not cluster.state_of("v").moved_from
    await cluster.ask(requests.ResumeNode(node=N2))
    await cluster.ask(PAUSE)


@simulated(lambda: hosts(tuning=WITH_TIMER))
async def test_only_the_first_timer_warns_of_a_restart(cluster: SimCluster) -> None:
    await mounted(cluster)
    for units, warns in (((UNIT, TIMER), True), ((TIMER,), False)):
        done = await cluster.ask(requests.ServeMount(volume="v", units=units))
        assert any("0.10.0" in each for each in done.warnings) == warns


@simulated(hosts)
async def test_a_failed_unit_comes_with_the_command_that_resets_its_start_limit(
    cluster: SimCluster,
) -> None:
    await mounted(cluster)
    kernel_of(cluster, "n1").broken_units.add(UNIT)
    break_unit(cluster)
    await until_state(cluster, "failed", within_s=120)
    hints = [each.hint for each in (await cluster.status()).worst_problems]
    assert any(f"`systemctl reset-failed {UNIT}`" in each for each in hints)

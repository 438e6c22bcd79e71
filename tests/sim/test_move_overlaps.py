"""Tests moves that meet a second fault, an earlier failure or another command."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import maintain, skip, still_running
from tests.sim.fixtures.moves import (
    FIRST,
    HEADS,
    NETWORK,
    SECOND,
    SOURCE,
    STANDBY,
    break_services,
    ctl,
    heads_so_far,
    keep_crashing,
    must,
    runs_on,
    start,
    three_hosts,
    until_on,
)
from tests.sim.served import UNIT, kernel_of, problem_kinds, steps_on
from tests.sim.shapes import simulated
from vastskyd.head.turns import Turn
from vastskyd.manager.rules.attachment.move_state import RETRY_PAUSES_S
from vastskyd.manager.rules.attachment.moves import STABLE_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.simulator.faults import Fault, FaultKind

FAIL = Fault(FaultKind.FAIL)


@pytest.mark.long
@simulated(three_hosts)
async def test_volume_that_its_head_cannot_report_stays(cluster: SimCluster) -> None:
    await start(cluster, "plain")
    cluster.world.plan[SOURCE, "md.arrays"] = FAIL
    for head in HEADS:  # no leader has an earlier report
        cluster.world.kill_daemon(head, 1)
        await asyncio.sleep(15)
    await asyncio.sleep(300)
    assert runs_on(cluster, SOURCE)
    assert await cluster.checker.write(SOURCE, "v", 1)


@pytest.mark.long
@pytest.mark.parametrize("standby", ["failed-earlier", "failed-just-now", "crashes-late"])
@simulated(three_hosts)
async def test_service_rests_where_it_has_worked(cluster: SimCluster, standby: str) -> None:
    await start(cluster, "service")
    await must(cluster, f"volume set v --standby {FIRST}")
    if standby != "crashes-late":
        break_services(cluster, FIRST)
        assert (await ctl(cluster, f"volume move v {FIRST}")).code
        await asyncio.sleep(20 + STABLE_S * (standby == "failed-earlier"))
    else:
        cluster.spawn(keep_crashing(cluster, FIRST, 15))
    break_services(cluster, SOURCE)
    await asyncio.sleep(80)
    assert cluster.owner("v") == (SOURCE if standby == "failed-just-now" else FIRST)
    kernel_of(cluster, SOURCE).unservable.clear()
    await until_on(cluster, SOURCE, 150)


@pytest.mark.long
@pytest.mark.parametrize("standby", [STANDBY, "--standby any"], ids=["named", "any"])
@simulated(three_hosts)
async def test_companions_avoid_the_same_unready_head(cluster: SimCluster, standby: str) -> None:
    await start(cluster, "service")
    await must(cluster, f"volume set v {standby}")
    await must(cluster, f"volume create wal 8M {standby} --attach {SOURCE}")
    unready, ready = (FIRST, SECOND) if standby == STANDBY else (SECOND, FIRST)
    kernel_of(cluster, unready).not_installed.add(UNIT)
    await asyncio.sleep(40)
    cluster.world.power_cut(SOURCE)
    await until_on(cluster, ready, 30)
    assert await heads_so_far(cluster) == [SOURCE, ready]


@pytest.mark.default_cases("maintain")
@pytest.mark.parametrize(
    "command", [f"volume move v {FIRST}", f"node maintain {SOURCE}"], ids=["move", "maintain"]
)
@simulated(three_hosts)
async def test_source_that_cannot_detach_is_reported(cluster: SimCluster, command: str) -> None:
    await start(cluster, "service")
    cluster.world.plan[SOURCE, "md.stop"] = FAIL
    result = await ctl(cluster, command)
    assert "cannot detach it" in result.output
    assert "volume-unavailable" in await problem_kinds(cluster)
    await must(cluster, result.output.split("`")[-2].removeprefix("vastskyctl "))
    assert runs_on(cluster, FIRST)


@pytest.mark.long
@simulated(three_hosts)
async def test_target_that_cannot_see_its_devices_is_fenced(cluster: SimCluster) -> None:
    await start(cluster, "plain")
    cluster.world.plan[FIRST, "md.arrays"] = FAIL
    cluster.world.power_cut(SOURCE)
    await until_on(cluster, SECOND, 300)


@pytest.mark.long
@simulated(three_hosts)
async def test_a_slow_assembly_without_progress_is_not_interrupted(
    cluster: SimCluster, monkeypatch
) -> None:
    await start(cluster, "plain")
    monkeypatch.setattr(Turn, "note_work", lambda *_, **__: None)
    cluster.world.plan[FIRST, "md.assemble"] = Fault(FaultKind.DELAY, 280)
    await cluster.do(maintain(SOURCE), 300)
    assert await heads_so_far(cluster) == [SOURCE, FIRST]


@pytest.mark.long
@simulated(three_hosts)
async def test_only_an_explicit_move_interrupts_a_start(cluster: SimCluster) -> None:
    await start(cluster, "service")
    kernel_of(cluster, FIRST).service_start_s = 600
    job = await cluster.start_job(maintain(SOURCE))
    await still_running(cluster, job)
    await cluster.start_job(maintain(FIRST))
    assert f"v to start on {FIRST}" in await still_running(cluster, job)
    await must(cluster, f"volume move v {SECOND}")
    assert runs_on(cluster, SECOND)


@pytest.mark.long
@simulated(three_hosts)
async def test_slowly_failing_unit_leads_to_the_next_head(cluster: SimCluster) -> None:
    await start(cluster, "service")
    kernel_of(cluster, FIRST).service_start_s = 150
    kernel_of(cluster, FIRST).broken_units.add(UNIT)
    await cluster.do(maintain(SOURCE), 520)
    assert runs_on(cluster, SECOND)


@pytest.mark.long
@simulated(three_hosts)
async def test_restart_of_a_switch_does_not_interrupt_a_start(cluster: SimCluster) -> None:
    await start(cluster, "service")
    kernel_of(cluster, FIRST).service_start_s = 200
    move = cluster.spawn(cluster.do(requests.MoveVolume(volume="v", head=FIRST), 300))
    for head in HEADS:
        kernel_of(cluster, head).without_carrier.add(NETWORK)
    await asyncio.sleep(150)
    for head in HEADS:
        kernel_of(cluster, head).without_carrier.clear()
    await move
    assert await heads_so_far(cluster) == [SOURCE, FIRST]


@pytest.mark.long
@simulated(three_hosts)
async def test_damaged_volume_stays_where_it_was_moved(cluster: SimCluster) -> None:
    await start(cluster, "service")
    for head in HEADS:
        kernel_of(cluster, head).needs_fsck.add(cluster.state_of("v").id)
    steps_on(cluster, SOURCE).running = False
    await asyncio.sleep(20)
    assert "do not run" in (await ctl(cluster, f"volume move v {SOURCE}")).output
    assert "needs repair" in (await ctl(cluster, f"volume move v {FIRST}")).output
    await skip(cluster, RETRY_PAUSES_S[0])
    assert await heads_so_far(cluster) == [SOURCE, FIRST]


@pytest.mark.long
@simulated(three_hosts)
async def test_failing_service_with_clients_gets_one_round(cluster: SimCluster) -> None:
    await start(cluster, "service")
    for head in HEADS:
        kernel_of(cluster, head).broken_units.add(UNIT)
    steps_on(cluster, SOURCE).running = False
    await asyncio.sleep(200)
    kernel_of(cluster, SOURCE).initiators[cluster.state_of("v").id] = ("192.0.2.77",)
    await asyncio.sleep(10)
    await skip(cluster, RETRY_PAUSES_S[0])
    assert await heads_so_far(cluster) == [SOURCE, FIRST, SECOND, SOURCE]


@simulated(three_hosts)
async def test_failed_move_returns_to_a_source_that_had_a_brief_fault(cluster: SimCluster) -> None:
    await start(cluster, "service")
    break_services(cluster, SOURCE, FIRST)
    await asyncio.sleep(8)
    await cluster.start_job(requests.MoveVolume(volume="v", head=FIRST))
    kernel_of(cluster, SOURCE).unservable.clear()
    await until_on(cluster, SOURCE)


@pytest.mark.long
@simulated(three_hosts)
async def test_volume_does_not_rest_on_a_removed_standby_head(cluster: SimCluster) -> None:
    await start(cluster, "service")
    break_services(cluster, FIRST, SECOND)
    cluster.world.power_cut(SOURCE)
    await cluster.until("it tries the second", 90, lambda: cluster.owner("v") == SECOND)
    await must(cluster, f"volume set v --standby {SECOND}")
    await asyncio.sleep(100)
    assert cluster.owner("v") == SECOND


@pytest.mark.long
@pytest.mark.parametrize("kind", ["plain", "shared"])
@simulated(three_hosts)
async def test_lack_of_a_ready_successor_is_reported(cluster: SimCluster, kind: str) -> None:
    """Neither volume has named standby heads, and a head in maintenance is no successor."""
    await start(cluster, kind)
    await must(cluster, f"volume set v {'--no-standby' if kind == 'shared' else '--standby any'}")
    kernel_of(cluster, FIRST).not_installed.add("mdadm")
    await asyncio.sleep(120)
    assert "standby-unready" not in await problem_kinds(cluster)
    await cluster.do(maintain(SECOND))
    assert f"{FIRST} lacks the program" in (await problem_kinds(cluster))["standby-unready"]


@pytest.mark.long
@simulated(three_hosts)
async def test_idle_service_returns_after_a_failed_maintenance(cluster: SimCluster) -> None:
    """A wrapper such as postgresql.service runs no program, but its service may work."""
    await start(cluster, "service")
    kernel_of(cluster, SOURCE).idle_units.add(UNIT)
    await asyncio.sleep(10)
    break_services(cluster, FIRST, SECOND)
    assert "Still attached there: v" in await must(cluster, f"node maintain {SOURCE}")
    assert runs_on(cluster, SOURCE)


@pytest.mark.long
@simulated(three_hosts)
async def test_maintenance_fails_if_a_failed_head_keeps_the_volume(cluster: SimCluster) -> None:
    await start(cluster, "service")
    kernel_of(cluster, FIRST).broken_units.add(UNIT)
    command = cluster.spawn(ctl(cluster, f"node maintain {SOURCE} --require-idle"))
    await cluster.until("it is mounted", 60, lambda: kernel_of(cluster, FIRST).steps)
    steps_on(cluster, FIRST).programs.append("bash")
    result = await command
    assert result.code == 4, result.output
    assert f"does not run on {FIRST}" in result.output
    assert "bash" in result.output


@pytest.mark.default_cases("is-down")
@pytest.mark.parametrize("source", ["has-failed", "is-down"])
@simulated(three_hosts)
async def test_cancelled_move_never_detaches(cluster: SimCluster, source: str) -> None:
    await start(cluster, "service")
    break_services(cluster, SOURCE)
    await asyncio.sleep(8)
    cluster.world.plan[FIRST, "md.assemble"] = Fault(FaultKind.DELAY, 40)
    job = await cluster.start_job(requests.MoveVolume(volume="v", head=FIRST))
    kernel_of(cluster, SOURCE).unservable.clear()
    await asyncio.sleep(5)
    if source == "is-down":
        cluster.world.power_cut(SOURCE)
        await asyncio.sleep(15)
    result = await ctl(cluster, f"job cancel {job.id}")
    assert (f"cannot return to {SOURCE}" in result.output) == (source == "is-down"), result.output
    await until_on(cluster, FIRST if source == "is-down" else SOURCE, 120)


@pytest.mark.long
@simulated(lambda: three_hosts(hosts=5))
async def test_volume_move_is_refused_without_a_recovery_quorum(cluster: SimCluster) -> None:
    """The leg works without its vastskyd, but cannot get a new epoch."""
    await must(cluster, "volume create v 8M --copies 1")
    store = (await cluster.volume("v")).segments[0].legs[0].node
    head, target = sorted({"n3", "n4", "n5"} - {store})[-2:]
    await must(cluster, f"volume attach v {head}")
    cluster.world.kill_daemon(store, 600)
    await asyncio.sleep(20)
    assert "too few in-sync legs" in (await ctl(cluster, f"volume move v {target}")).output
    assert await cluster.checker.write(head, "v", 1)


@pytest.mark.long
@pytest.mark.parametrize("forced", [False, True])
@simulated(lambda: three_hosts(hosts=5))
async def test_maintenance_waits_for_a_recovery_quorum(cluster: SimCluster, forced: bool) -> None:
    await must(cluster, "volume create v 8M --copies 1")
    store = (await cluster.volume("v")).segments[0].legs[0].node
    head, target = sorted({"n3", "n4", "n5"} - {store})[-2:]
    await must(cluster, f"volume attach v {head}")
    await must(cluster, f"volume set v --standby {target}")
    cluster.world.kill_daemon(store, 300)
    await asyncio.sleep(20)
    job = await cluster.start_job(maintain(head, force=forced))
    await asyncio.sleep(200)
    if forced:
        assert (await cluster.job(job)).state is JobState.DONE
    else:
        assert await cluster.checker.write(head, "v", 1)
        waits_for = "volume v waits to move: too few in-sync legs of segment 0 are reachable"
        absent = f"waiting for {store}, which is unreachable"
        assert await still_running(cluster, job) == f"{waits_for}; {absent}"
    await asyncio.sleep(200)
    assert (await cluster.job(job)).state is JobState.DONE
    assert await cluster.checker.write(target, "v", 1)


async def attach_two_volumes(cluster: SimCluster) -> tuple[str, str, str]:
    """Returns the host of the only replica of `v`, and the head and standby head of `v` and `w`."""
    for name in "vw":
        await must(cluster, f"volume create {name} 8M --copies 1")
    stores = [(await cluster.volume(name)).segments[0].legs[0].node for name in "vw"]
    assert stores[0] != stores[1]
    head, target = sorted(set(cluster.world.hosts) - set(stores))[-2:]
    for name in "vw":
        await must(cluster, f"volume attach {name} {head}")
        await must(cluster, f"volume set {name} --standby {target}")
    return stores[0], head, target


@pytest.mark.long
@simulated(lambda: three_hosts(hosts=7))
async def test_volumes_wait_together_for_a_recovery_quorum(cluster: SimCluster) -> None:
    store, head, target = await attach_two_volumes(cluster)
    cluster.world.kill_daemon(store, 100)
    await asyncio.sleep(20)
    job = await cluster.start_job(maintain(head))
    await asyncio.sleep(60)
    for name in "vw":
        assert await cluster.checker.write(head, name, 1)
    await asyncio.sleep(90)
    assert (await cluster.job(job)).state is JobState.DONE
    for name in "vw":
        assert await cluster.checker.write(target, name, 1)


@pytest.mark.long
@simulated(lambda: three_hosts(hosts=7))
async def test_shared_volume_does_not_wait_for_another_volume(cluster: SimCluster) -> None:
    store, head, target = await attach_two_volumes(cluster)
    for step in ("detach w", "set w --shared", f"attach w {head}", f"set w --standby {target}"):
        await must(cluster, f"volume {step}")
    cluster.world.kill_daemon(store, 100)
    await asyncio.sleep(20)
    await cluster.start_job(maintain(head))
    await asyncio.sleep(60)
    assert [(await cluster.volume(name)).head for name in "vw"] == [head, target]


def lose_disk_of(cluster: SimCluster, store: str, lost: str) -> None:
    if lost == "host":
        cluster.world.power_cut(store)
    else:
        host = cluster.world.hosts[store]
        host.pull(host.media[0].serial)


@pytest.mark.long
@pytest.mark.parametrize(("lost", "earlier_s"), [("host", 30), ("host", 1), ("disk", 30)])
@pytest.mark.parametrize("command", [requests.MaintainNode, requests.ReplaceNode])
@simulated(lambda: three_hosts(hosts=7))
async def test_volume_that_does_not_arrive_fails_a_maintenance(cluster, command, lost, earlier_s):
    store, head, target = await attach_two_volumes(cluster)
    lose_disk_of(cluster, store, lost)
    await asyncio.sleep(earlier_s)
    job = await asyncio.wait_for(cluster.job(await cluster.start_job(command(node=head))), 150)
    assert job.state is JobState.FAILED
    assert f"not attached: v on {target}" in job.message
    assert await cluster.checker.write(target, "w", 1)
    await asyncio.sleep(300)
    assert (await cluster.volume("v")).head == target
    if command is requests.MaintainNode:
        assert "--force" in (await ctl(cluster, f"node maintain {head} --require-idle")).output
        await must(cluster, f"node maintain {head} --force")
    else:
        await must(cluster, "volume detach v")
        await cluster.do(command(node=head))


@pytest.mark.long
@pytest.mark.parametrize(("served", "absent_s"), [(False, 20), (False, 300), (True, 20)])
@simulated(lambda: three_hosts(hosts=7))
async def test_moved_volume_runs_when_its_legs_return(cluster, served, absent_s) -> None:
    store, head, target = await attach_two_volumes(cluster)
    if served:
        await must(cluster, f"volume serve v --mount --mkfs --unit {UNIT}")
    cluster.world.power_cut(store)
    await asyncio.sleep(30)
    job = await cluster.start_job(maintain(head))
    await asyncio.sleep(absent_s)
    cluster.power_on(store)
    await until_on(cluster, target, 120)
    assert (await cluster.job(job)).state is JobState.DONE


@pytest.mark.long
@pytest.mark.parametrize("command", [requests.MaintainNode, requests.ReplaceNode])
@simulated(lambda: three_hosts(hosts=7))
async def test_service_without_legs_fails_each_maintenance(cluster, command) -> None:
    store, head, target = await attach_two_volumes(cluster)
    await must(cluster, f"volume serve v --mount --mkfs --unit {UNIT}")
    lose_disk_of(cluster, store, "disk")
    await asyncio.sleep(30)
    first = await asyncio.wait_for(cluster.job(await cluster.start_job(command(node=head))), 150)
    assert first.state is JobState.FAILED
    assert "vastskyctl volume delete v" in first.hint
    again = await asyncio.wait_for(cluster.job(await cluster.start_job(command(node=head))), 60)
    assert again.message == f"volumes have left {head}, but are not attached: v on {target}"
    assert "vastskyctl volume delete v" in again.hint


@pytest.mark.long
@pytest.mark.parametrize("command", [requests.MaintainNode, requests.ReplaceNode])
@simulated(lambda: three_hosts(hosts=7))
async def test_service_whose_legs_return_does_not_stay_on_a_broken_head(cluster, command) -> None:
    store, head, target = await attach_two_volumes(cluster)
    await must(cluster, f"volume serve v --mount --mkfs --unit {UNIT}")
    break_services(cluster, target)
    cluster.world.power_cut(store)
    await asyncio.sleep(30)
    job = await cluster.start_job(command(node=head))
    await asyncio.sleep(3)
    cluster.power_on(store)
    await asyncio.sleep(120)
    assert (await cluster.volume("v")).head == head
    assert head in cluster.state().nodes
    assert "it did not run on" in (await cluster.job(job)).message


@pytest.mark.long
@simulated(lambda: three_hosts(hosts=7))
async def test_replacement_names_a_volume_that_it_cannot_attach(cluster: SimCluster) -> None:
    store, head, target = await attach_two_volumes(cluster)
    lose_disk_of(cluster, store, "disk")
    await asyncio.sleep(30)
    await cluster.job(await cluster.start_job(maintain(head)))
    await must(cluster, f"node resume {head}")
    await must(cluster, f"volume set w --standby {head}")
    job = await cluster.start_job(requests.ReplaceNode(node=target))
    await asyncio.sleep(60)
    assert "vastskyctl volume delete v" in await still_running(cluster, job)
    await must(cluster, "volume detach v")
    await must(cluster, "volume delete v --yes")
    assert (await asyncio.wait_for(cluster.job(job), 400)).state is JobState.DONE

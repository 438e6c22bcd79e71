"""Tests the moves that test_move_matrix.py does not enumerate."""

import asyncio
from itertools import cycle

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
    volumes,
)
from tests.sim.served import UNIT, kernel_of, problem_kinds, steps_on
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.manager.rules.attachment.move_state import QUIET_S, RETRY_PAUSES_S
from vastskyd.model.api import requests
from vastskyd.simulator.faults import Fault, FaultKind


@simulated(three_hosts)
async def test_volume_move_needs_no_standby_head_but_an_idle_volume(cluster: SimCluster) -> None:
    await must(cluster, f"volume create v 8M --attach {SOURCE}")
    for _ in range(2):
        await must(cluster, f"volume move v {FIRST}")
        assert await heads_so_far(cluster) == [SOURCE, FIRST]
    cluster.world.hosts[FIRST].mount("v")
    refused = await ctl(cluster, f"volume move v {SECOND}")
    assert refused.code == 4
    assert f"stays on {FIRST}, where it is in use: mounted on /srv" in refused.output
    await asyncio.sleep(5)
    assert runs_on(cluster, FIRST)
    assert not await problem_kinds(cluster)


@simulated(three_hosts)
async def test_maintenance_keeps_a_share_that_runs_nowhere_else(cluster: SimCluster) -> None:
    await start(cluster, "share")
    break_services(cluster, FIRST, SECOND)
    result = await ctl(cluster, f"node maintain {SOURCE} --require-idle")
    assert result.code == 4, result.output
    assert f"v (it did not run on {SECOND}: " in result.output
    assert "cannot be served" in result.output
    assert runs_on(cluster, SOURCE)
    await asyncio.sleep(20)
    assert await heads_so_far(cluster) == [SOURCE, FIRST, SECOND, SOURCE]
    assert (await ctl(cluster, f"node maintain {SOURCE} --require-idle")).code == 4
    assert runs_on(cluster, SOURCE)
    kernel_of(cluster, SECOND).unservable.clear()
    await must(cluster, f"node maintain {SOURCE} --require-idle")
    assert runs_on(cluster, SECOND)


@pytest.mark.long
@simulated(three_hosts)
async def test_broken_service_does_not_prevent_a_maintenance(cluster: SimCluster) -> None:
    await start(cluster, "service")
    break_services(cluster, *HEADS)
    await asyncio.sleep(10)
    assert "does not run on" in (await ctl(cluster, f"node maintain {SOURCE}")).output
    assert "Not yet running on the new head: v" in await must(cluster, f"node maintain {SOURCE}")


@simulated(three_hosts)
async def test_shares_move_one_at_a_time(cluster: SimCluster) -> None:
    await start(cluster, "plain")
    for n in (1, 2, 3):
        served = f"--address 192.0.2.{n}/24 --nfs {NETWORK} --head {SOURCE} {STANDBY}"
        await must(cluster, f"share create s{n} 64M {served}")
    kernel_of(cluster, FIRST).service_start_s = 10
    job, paused = await cluster.start_job(maintain(SOURCE)), set()
    progress = cluster.spawn(still_running(cluster, job))

    def have_moved() -> bool:
        paused.add(sum(bool(v.attachment.then or v.attachment.due_s) for v in volumes(cluster)))
        return runs_on(cluster, FIRST)

    await cluster.until("all have moved", 60, have_moved)
    assert max(paused) == 1
    assert "next to move: " in await progress


@simulated(three_hosts)
async def test_cancelled_move_returns(cluster: SimCluster) -> None:
    await start(cluster, "service")
    kernel_of(cluster, FIRST).service_start_s = 600
    job = await cluster.start_job(requests.MoveVolume(volume="v", head=FIRST))
    assert f"{FIRST} to start the volume's services" in await still_running(cluster, job)
    await cluster.ask(requests.CancelJob(job=job.id))
    await until_on(cluster, SOURCE, 10)


@pytest.mark.parametrize("recovery_s", long_except([0, 600], 0))
@simulated(three_hosts)
async def test_one_crash_only_restarts_a_service(cluster: SimCluster, recovery_s: float) -> None:
    await start(cluster, "service")
    kernel_of(cluster, SOURCE).service_start_s = recovery_s
    for _ in range(2 if recovery_s else 3):
        steps_on(cluster, SOURCE).running = False
        await asyncio.sleep(recovery_s + 80)
        assert runs_on(cluster, SOURCE)
    assert await heads_so_far(cluster) == [SOURCE]


@simulated(three_hosts)
async def test_restarts_by_systemd_count_as_failures(cluster: SimCluster) -> None:
    await start(cluster, "service")
    for _ in range(30):
        steps_on(cluster, SOURCE).restarts += 1
        await asyncio.sleep(3)
    assert runs_on(cluster, FIRST)


@pytest.mark.long
@simulated(three_hosts)
async def test_service_that_starts_and_crashes_everywhere_comes_to_rest(
    cluster: SimCluster,
) -> None:
    await start(cluster, "service")
    for head in HEADS:
        cluster.spawn(keep_crashing(cluster, head, every_s=25))
    await asyncio.sleep(900)
    assert await heads_so_far(cluster) == [SOURCE, FIRST, SECOND, SOURCE]


@pytest.mark.parametrize("how", long_except(["pause", "reboot", "move"], "pause"))
@simulated(three_hosts)
async def test_repaired_head_gets_another_attempt(cluster: SimCluster, how: str) -> None:
    await start(cluster, "service")
    break_services(cluster, *HEADS)
    await asyncio.sleep(240)
    assert await heads_so_far(cluster) == [SOURCE, FIRST, SECOND, SOURCE]
    (hint,) = (
        p.hint for p in (await cluster.status()).worst_problems if p.kind == "service-failed"
    )
    assert f"also failed on {FIRST} (" in hint
    assert "`vastskyctl volume move v HEAD`" in hint
    kernel_of(cluster, FIRST).unservable.clear()
    if how == "pause":
        await skip(cluster, RETRY_PAUSES_S[0])
    elif how == "reboot":
        cluster.world.power_cut(FIRST)
        cluster.power_on(FIRST)
    else:
        await must(cluster, f"volume move v {FIRST}")
    await until_on(cluster, FIRST)


@pytest.mark.parametrize("repair", long_except(["attach", "settings", "shell"], "attach"))
@simulated(three_hosts)
async def test_volume_stays_where_it_is_being_repaired(cluster: SimCluster, repair: str) -> None:
    await start(cluster, "service")
    kernel_of(cluster, SOURCE).broken_units.add(UNIT)
    if repair == "attach":
        await cluster.detach()
        await cluster.attach("v", SOURCE)
    elif repair == "settings":
        await ctl(cluster, "volume serve v --mount --address 192.0.2.99/24")
    else:
        steps_on(cluster, SOURCE).programs.append("bash")
        steps_on(cluster, SOURCE).running = False
    await asyncio.sleep(200)
    assert set(await heads_so_far(cluster)) == {SOURCE}
    assert (await cluster.events()).count("move-failed") <= 1
    kernel_of(cluster, SOURCE).broken_units.clear()
    await until_on(cluster, SOURCE, 70)


@pytest.mark.long
@simulated(three_hosts)
async def test_service_leaves_a_head_that_fails_after_a_cluster_stop(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await cluster.do(requests.StopCluster())
    break_services(cluster, SOURCE)
    await must(cluster, f"node resume {SOURCE}")
    await until_on(cluster, FIRST, 120)


@simulated(three_hosts)
async def test_restart_of_a_switch_moves_nothing(cluster: SimCluster) -> None:
    await start(cluster, "share")
    starts = steps_on(cluster, SOURCE).starts
    for head in HEADS:
        kernel_of(cluster, head).without_carrier.add(NETWORK)
    await asyncio.sleep(130)
    assert "no carrier" in (await problem_kinds(cluster))["service-failed"]
    for head in reversed(HEADS):
        kernel_of(cluster, head).without_carrier.clear()
        await asyncio.sleep(10)
    await asyncio.sleep(40)
    assert await heads_so_far(cluster) == [SOURCE]
    assert steps_on(cluster, SOURCE).starts == starts
    assert not await problem_kinds(cluster)


@pytest.mark.long
@simulated(three_hosts)
async def test_missing_quorum_moves_nothing(cluster: SimCluster) -> None:
    await start(cluster, "plain")
    host = cluster.world.hosts[SECOND]
    cluster.world.power_cut(SOURCE)
    disk = host.pull(host.media[0].serial)
    await asyncio.sleep(600)
    assert (cluster.owner("v"), cluster.state_of("v").epoch) == (FIRST, 2)
    host.insert(disk)
    await until_on(cluster, FIRST)


async def on_two_plain_heads(cluster: SimCluster) -> float:
    """Returns the duration of a first failover, after a real crash."""
    await must(cluster, "volume create v 8M --standby n4 --standby n5 --attach n4")
    return await crash(cluster)


async def crash(cluster: SimCluster) -> float:
    head = cluster.owner("v")
    cluster.world.power_cut(head)
    took_s = await cluster.until("it moves", 100, lambda: cluster.owner("v") != head)
    cluster.power_on(head)
    await asyncio.sleep(20)
    return took_s


@simulated(lambda: three_hosts(hosts=5))
async def test_real_crashes_do_not_delay_the_next_failover(cluster: SimCluster) -> None:
    first_s = await on_two_plain_heads(cluster)
    assert max(await crash(cluster), await crash(cluster)) < first_s + 2


@pytest.mark.long
@simulated(lambda: three_hosts(hosts=5))
async def test_overloaded_heads_stop_trading_a_volume(cluster: SimCluster) -> None:
    first_s = await on_two_plain_heads(cluster)
    epoch, world = cluster.state_of("v").epoch, cluster.world
    world.plan |= {(head, "md.assemble"): Fault(FaultKind.DELAY, 30) for head in ("n4", "n5")}
    for _, head in zip(range(10), cycle(("n5", "n4"))):
        world.freeze(head)
        await asyncio.sleep(18)
        world.thaw(head)
        await asyncio.sleep(10)
    assert cluster.attached_on("v")
    assert cluster.state_of("v").epoch - epoch == 2
    assert "n4 and n5" in (await problem_kinds(cluster))["heads-overloaded"]
    await skip(cluster, QUIET_S)
    assert "heads-overloaded" not in await problem_kinds(cluster)
    assert await crash(cluster) < first_s + 2

"""Tests what commands, `status` and notifications say about moves."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.administrator import Mailbox
from tests.sim.fixtures.applications import problem_of
from tests.sim.fixtures.groups import start_group
from tests.sim.fixtures.hosts import maintain, skip, still_running
from tests.sim.fixtures.moves import (
    FIRST,
    HEADS,
    NETWORK,
    SOURCE,
    STANDBY,
    ctl,
    heads_so_far,
    must,
    start,
    three_hosts,
    until_on,
)
from tests.sim.served import kernel_of, steps_on
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.cli.notify import POLL_S
from vastskyd.manager.rules.attachment.move_state import REFUSAL_PAUSE_S, RETRY_PAUSES_S
from vastskyd.manager.rules.attachment.moves import STABLE_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.events import Severity
from vastskyd.simulator.faults import Fault, FaultKind

WARNINGS = requests.ListEvents(severity=Severity.WARNING, limit=1000)


async def move_warnings(cluster: SimCluster) -> list[str]:
    events = (await cluster.ask(WARNINGS)).events
    return [each.message for each in events if each.kind == "move-failed"]


async def deliver(cluster: SimCluster, mailbox: Mailbox) -> None:
    while True:
        events, status = await cluster.ask(WARNINGS), await cluster.status()
        mailbox.deliver(events, status, cluster.world.now_s())
        await asyncio.sleep(POLL_S)


def break_volume(cluster: SimCluster, name: str, *heads: str) -> None:
    for head in heads:
        kernel_of(cluster, head).unservable.add(cluster.state_of(name).id)
        steps_on(cluster, head, name).running = False


@pytest.mark.parametrize("fault", long_except(["unit", "link"], "unit"))
@simulated(three_hosts)
async def test_blocked_move_is_explained_once(cluster: SimCluster, fault: str) -> None:
    await start(cluster, "service")
    steps_on(cluster, SOURCE).programs.append("bash")
    if fault == "unit":
        break_volume(cluster, "v", SOURCE)
    else:
        kernel_of(cluster, SOURCE).without_carrier.add(NETWORK)
    await asyncio.sleep(90)
    for _ in range(2):
        assert "in use by bash" in (await problem_of(cluster, "v")).hint
        await skip(cluster, REFUSAL_PAUSE_S)
    (warning,) = await move_warnings(cluster)
    assert "it cannot move, because it is in use: /srv/vastsky/v is in use by bash" in warning
    steps_on(cluster, SOURCE).programs.clear()
    await must(cluster, f"volume move v {FIRST}")


@pytest.mark.parametrize("name", long_except(["v", "wal"], "v"))
@simulated(three_hosts)
async def test_broken_service_is_one_incident(cluster: SimCluster, name: str) -> None:
    await (start(cluster, "service") if name == "v" else start_group(cluster))
    mailbox = Mailbox()
    notifier = cluster.spawn(deliver(cluster, mailbox))
    break_volume(cluster, name, *HEADS)
    for pause_s in (0, RETRY_PAUSES_S[0]):
        await skip(cluster, pause_s)
        await asyncio.sleep(130)
    assert len(await heads_so_far(cluster)) == 7
    kernel_of(cluster, SOURCE).unservable.clear()
    await asyncio.sleep(150)
    notifier.cancel()
    kinds = sorted(each.kind for each in mailbox.received)
    assert kinds == ["move-failed", "move-failed", "service-failed", "service-failed-resolved"]


@pytest.mark.long
@simulated(three_hosts)
async def test_group_without_arrays_is_one_incident(cluster: SimCluster) -> None:
    await start_group(cluster)
    for number in range(5):
        await must(cluster, f"volume create f{number} 8M --follow v")
    await asyncio.sleep(20)
    mailbox = Mailbox()
    notifier = cluster.spawn(deliver(cluster, mailbox))
    await asyncio.sleep(15)
    await must(cluster, "volume failover v")
    await asyncio.sleep(100)
    mailbox.received.clear()
    for head in HEADS:
        cluster.world.plan[head, "md.assemble"] = Fault(FaultKind.FAIL)
    await ctl(cluster, f"volume move v {SOURCE}")
    await asyncio.sleep(300)
    cluster.world.plan.clear()
    await asyncio.sleep(200)
    notifier.cancel()
    kinds = [each.kind for each in mailbox.received]
    assert len(kinds) <= 5, kinds
    assert kinds.count("volume-unavailable") == kinds.count("volume-unavailable-resolved") == 1


@pytest.mark.long
@simulated(three_hosts)
async def test_failure_after_a_stable_run_is_news(cluster: SimCluster) -> None:
    await start(cluster, "service")
    kernel_of(cluster, SOURCE).without_carrier.add(NETWORK)
    await until_on(cluster, FIRST)
    await asyncio.sleep(STABLE_S + 10)
    kernel_of(cluster, FIRST).without_carrier.add(NETWORK)
    await asyncio.sleep(60)
    assert [" has left " in each for each in await move_warnings(cluster)] == [True, True]


@simulated(three_hosts)
async def test_maintenance_says_why_a_volume_stays(cluster: SimCluster) -> None:
    await must(cluster, f"volume create v 8M {STANDBY} --attach {SOURCE}")
    cluster.world.hosts[SOURCE].mount("v")
    result = await ctl(cluster, f"node maintain {SOURCE} --require-idle")
    assert (result.code, "v (mounted on /srv)" in result.output) == (4, True), result.output


@simulated(three_hosts)
async def test_maintenance_counts_the_volumes_that_it_does_not_name(cluster: SimCluster) -> None:
    for number in range(12):
        await must(cluster, f"volume create v{number} 8M {STANDBY} --attach {SOURCE}")
    cluster.world.plan[FIRST, "md.assemble"] = Fault(FaultKind.DELAY, 30)
    progress = await still_running(cluster, await cluster.start_job(maintain(SOURCE)))
    assert progress.count("waiting for v") == 1
    assert f" and 2 more to start on {FIRST}" in progress

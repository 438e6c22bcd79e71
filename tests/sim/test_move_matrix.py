"""Enumerates the cause of a move, the kind of volume, and the fault of the first standby head."""

import asyncio
from itertools import product

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import maintain, shut_down
from tests.sim.fixtures.moves import (
    FIRST,
    HEADS,
    KINDS,
    NETWORK,
    SECOND,
    SOURCE,
    break_services,
    keep_crashing,
    runs_on,
    start,
    three_hosts,
    until_on,
    volumes,
)
from tests.sim.served import kernel_of, problem_kinds
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.network import data_port
from vastskyd.model.cluster.records import Transport
from vastskyd.model.state.route_faults import Symptom
from vastskyd.simulator.faults import Fault, FaultKind

CAUSES = ("crash", "shutdown", "maintenance", "failover", "move", "relapse", "cable")
FAULTS = ("array", "port", "service", "crash-loop", "carrier")
FALSE_ALARMS = ("none", "brief", "replay", "recovery")
EVERYWHERE = ("all-heads", "file-system")
SLOW_S = 600.0


def applies(cause: str, kind: str, fault: str) -> bool:
    if fault == "crash-loop":
        return kind == "service"
    if kind in ("plain", "shared"):
        of_services = ("relapse", "cable", "service", "carrier", "recovery", "file-system")
        return {cause, fault}.isdisjoint(of_services)
    if kind == "store" and cause in ("failover", "move"):  # these name one of its volumes
        return False
    return fault != "file-system" or (kind != "iscsi" and cause != "relapse")


CELLS = [c for c in product(CAUSES, KINDS, FAULTS + FALSE_ALARMS + EVERYWHERE) if applies(*c)]


async def fail_briefly(cluster: SimCluster) -> None:
    cluster.world.plan[FIRST, "md.assemble"] = Fault(FaultKind.FAIL)
    name = volumes(cluster)[0].name
    await cluster.until("it arrives", 300, lambda: cluster.owner(name) == FIRST)
    await asyncio.sleep(3)
    cluster.world.plan.clear()


def inject(cluster: SimCluster, fault: str) -> None:
    plan, kernel = cluster.world.plan, kernel_of(cluster, FIRST)
    match fault:
        case "array":
            plan[FIRST, "md.assemble"] = Fault(FaultKind.FAIL)
        case "port":
            port = data_port(cluster.state().nodes[FIRST], Transport.NBD)
            cluster.world.network.closed_ports |= {(host, port): Symptom.BLOCKED for host in HEADS}
        case "service":
            break_services(cluster, FIRST)
        case "crash-loop":
            cluster.spawn(keep_crashing(cluster, FIRST))
        case "carrier":
            kernel.without_carrier.add(NETWORK)
        case "brief":
            cluster.spawn(fail_briefly(cluster))
        case "replay":
            plan[FIRST, "md.assemble"] = Fault(FaultKind.DELAY, SLOW_S)
        case "recovery":
            kernel.service_start_s = SLOW_S
        case "all-heads":
            plan |= {(head, "md.assemble"): Fault(FaultKind.FAIL) for head in HEADS}
        case "file-system":
            for head in HEADS:
                kernel_of(cluster, head).needs_fsck.update(each.id for each in volumes(cluster))


async def begin(cluster: SimCluster, cause: str) -> Job | None:
    match cause:
        case "crash":
            cluster.world.power_cut(SOURCE)
        case "shutdown":
            await shut_down(cluster, [SOURCE], reboots=True)
        case "relapse":
            break_services(cluster, SOURCE)
        case "cable":
            kernel_of(cluster, SOURCE).without_carrier.add(NETWORK)
        case "maintenance":
            return await cluster.start_job(maintain(SOURCE))
        case "failover":
            return await cluster.start_job(requests.FailoverVolume(volume="v", head=FIRST))
        case "move":
            return await cluster.start_job(requests.MoveVolume(volume="v", head=FIRST))
    return None


def epochs(cluster: SimCluster) -> list[int]:
    return [each.epoch for each in volumes(cluster)]


async def comes_to_rest(cluster: SimCluster, job: Job | None, moves_max: int) -> None:
    before = epochs(cluster)
    await asyncio.sleep(420)
    resting = epochs(cluster)
    await asyncio.sleep(300)
    assert epochs(cluster) == resting
    assert all(new - old <= moves_max for old, new in zip(before, resting, strict=True))
    assert {"service-failed", "volume-unavailable", "volume-stalled"} & set(
        await problem_kinds(cluster)
    )
    async with asyncio.timeout(10):
        assert job is None or (await cluster.job(job)).state is JobState.FAILED


@pytest.mark.parametrize(
    ("cause", "kind", "fault"),
    long_except(
        CELLS,
        ("crash", "plain", "array"),
        ("maintenance", "share", "service"),
        ("move", "service", "crash-loop"),
        ("cable", "iscsi", "brief"),
    ),
)
@simulated(three_hosts)
async def test_move_ends_with_a_running_service(
    cluster: SimCluster, cause: str, kind: str, fault: str
) -> None:
    await start(cluster, kind)
    name, before = volumes(cluster)[0].name, epochs(cluster)
    assert await cluster.checker.write(SOURCE, name, 1)
    inject(cluster, fault)
    await asyncio.sleep(10 if fault == "carrier" else 0)  # until it is reported
    job = await begin(cluster, cause)
    if fault in EVERYWHERE:
        is_planned = cause in ("move", "maintenance")
        await comes_to_rest(
            cluster, job, len(HEADS) + 1 if fault == "all-heads" else 1 + is_planned
        )
        return
    returns = cause == "move" or (cause, kind) == ("failover", "share")  # it lists its own head
    head = FIRST if fault in FALSE_ALARMS else SOURCE if returns else SECOND
    within_s = 2 * SLOW_S + 120 if fault in ("replay", "recovery") else 300
    if job is not None:
        async with asyncio.timeout(within_s):
            job = await cluster.job(job)
        if head == FIRST or cause == "maintenance":
            assert job.state is JobState.DONE, job.message
            assert runs_on(cluster, head)
        else:
            assert job.state is JobState.FAILED, job.message
    await until_on(cluster, head, within_s)
    await asyncio.sleep(20)
    assert runs_on(cluster, head)
    assert not any(each.attachment.due_s or each.moved_from for each in volumes(cluster))
    assert await cluster.checker.read(head, name, 1)
    if fault in FALSE_ALARMS:
        assert max(epochs(cluster)) == max(before) + 1
    if cause not in ("crash", "shutdown", "failover"):
        assert "head-fenced" not in await cluster.events()

"""Enumerates the cause of a move, the kind of volume, and the fault of the first standby head.

For an application of several volumes, it also enumerates the member that has the fault.
"""

import asyncio
from itertools import product

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.applications import WebSite, add_mount, break_member, until_served
from tests.sim.fixtures.groups import (
    MEMBERS,
    array_fault,
    assert_settled,
    group_head,
    start_group,
    until_group_on,
    watched_members,  # noqa: F401
)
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
from tests.sim.served import kernel_of, problem_kinds, steps_on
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


# --- applications of several volumes ------------------------------------------------------

OF_HOSTS = ("none", "port", "carrier")
OF_MEMBERS = ("array", "service", "crash-loop", "brief", "replay", "all-heads", "file-system")
RECOVERY_S = 60.0


def applies_to_member(cause: str, member: str, fault: str) -> bool:
    """`relapse` is a fault of the same member."""
    if member == "raw":
        return cause != "relapse" and fault in ("array", "brief", "replay", "all-heads")
    if fault in (*OF_HOSTS, "recovery"):
        return member == "v" or (cause, fault) == ("relapse", "none")
    if fault == "crash-loop":
        return member != "wal"
    return (cause, fault) != ("relapse", "file-system")


def cells_of(members: tuple[str, ...], faults: tuple[str, ...]) -> list[tuple[str, str, str]]:
    return [cell for cell in product(CAUSES, members, faults) if applies_to_member(*cell)]


async def fail_member_briefly(cluster: SimCluster, member: str) -> None:
    array_fault(cluster, FIRST, member, Fault(FaultKind.FAIL))
    await cluster.until("it arrives", 300, lambda: cluster.owner(member) == FIRST)
    await asyncio.sleep(3)
    cluster.world.plan.clear()


async def keep_member_crashing(cluster: SimCluster, member: str) -> None:
    for _ in range(1800):
        await asyncio.sleep(2)
        steps_on(cluster, FIRST, member).running = False


async def avoid_legs_on_first(cluster: SimCluster, fault: str) -> None:
    """With a leg of its own, a head needs no export port to assemble a volume."""
    if fault == "port":
        await cluster.do(maintain(FIRST))


async def begin_with_fault(cluster: SimCluster, cause: str, member: str, fault: str) -> Job | None:
    match fault:
        case "array" | "all-heads":
            for head in HEADS if fault == "all-heads" else [FIRST]:
                array_fault(cluster, head, member, Fault(FaultKind.FAIL))
        case "service":
            break_member(cluster, FIRST, member)
        case "crash-loop":
            cluster.spawn(keep_member_crashing(cluster, member))
        case "brief":
            cluster.spawn(fail_member_briefly(cluster, member))
        case "replay":
            array_fault(cluster, FIRST, member, Fault(FaultKind.DELAY, SLOW_S))
        case "file-system":
            for head in HEADS:
                kernel_of(cluster, head).needs_fsck.add(cluster.state_of(member).id)
        case "port":
            await cluster.ask(requests.ResumeNode(node=FIRST))
            inject(cluster, fault)
        case _:
            inject(cluster, fault)
    await asyncio.sleep(10 if fault == "carrier" else 0)
    if cause != "relapse":
        return await begin(cluster, cause)
    break_member(cluster, SOURCE, member)
    return None


@pytest.mark.parametrize(
    ("cause", "member", "fault"),
    long_except(
        cells_of(MEMBERS, (*OF_HOSTS, *OF_MEMBERS, "recovery")),
        ("crash", "raw", "array"),
        ("maintenance", "wal", "service"),
    ),
)
@simulated(three_hosts)
async def test_group_moves_like_one_volume(
    cluster: SimCluster, cause: str, member: str, fault: str
) -> None:
    await avoid_legs_on_first(cluster, fault)
    await start_group(cluster)
    before = epochs(cluster)
    job = await begin_with_fault(cluster, cause, member, fault)
    if fault in EVERYWHERE:
        is_planned = cause in ("move", "maintenance")
        await comes_to_rest(
            cluster, job, len(HEADS) + 1 if fault == "all-heads" else 1 + is_planned
        )
        assert len({cluster.owner(name) for name in MEMBERS}) == 1
        return
    head = FIRST if fault in FALSE_ALARMS else SOURCE if cause == "move" else SECOND
    within_s = 2 * SLOW_S + 120 if fault in ("replay", "recovery") else 300
    if job is not None:
        job = await asyncio.wait_for(cluster.job(job), within_s)
        is_done = head == FIRST or cause == "maintenance"
        assert job.state is (JobState.DONE if is_done else JobState.FAILED), job.message
        assert not is_done or group_head(cluster) == head
    await until_group_on(cluster, head, within_s)
    await assert_settled(cluster, head)
    if fault in FALSE_ALARMS:
        assert epochs(cluster) == [each + 1 for each in before]
    if cause not in ("crash", "shutdown", "failover"):
        assert "head-fenced" not in await cluster.events()


@pytest.mark.parametrize(
    ("cause", "member", "fault"),
    long_except(
        [
            (cause, member, fault)
            for cause, member, fault in cells_of(
                ("v", "web"), (*OF_HOSTS, "array", "service", "brief")
            )
            if (cause, member) != ("relapse", "web")
        ],
        ("crash", "v", "service"),
    ),
)
@simulated(three_hosts)
async def test_service_ends_beside_the_database_that_it_needs(
    cluster: SimCluster, cause: str, member: str, fault: str
) -> None:
    """The commands name the database. It does not leave a head because `web` fails there."""
    await avoid_legs_on_first(cluster, fault)
    await WebSite(cluster, RECOVERY_S).start()
    await begin_with_fault(cluster, cause, member, fault)
    is_harmless = fault in FALSE_ALARMS or member == "web"
    head = FIRST if is_harmless else SOURCE if cause == "move" else SECOND
    if member == "web" and fault not in FALSE_ALARMS:
        await asyncio.sleep(480)
        assert cluster.owner("web") == head
        assert {"service-failed", "volume-unavailable"} & set(await problem_kinds(cluster))
        cluster.world.plan.clear()
        kernel_of(cluster, FIRST).unservable.clear()
    await asyncio.sleep(20)
    await until_served(cluster, head, "v", "web", within_s=360)


@pytest.mark.parametrize(
    ("cause", "member", "fault"),
    long_except(
        cells_of(("v",), (*OF_HOSTS, "array", "service", "crash-loop")),
        ("maintenance", "v", "service"),
    ),
)
@simulated(three_hosts)
async def test_service_moves_with_a_mount_that_it_may_need(
    cluster: SimCluster, cause: str, member: str, fault: str
) -> None:
    """`volume move` and `volume failover` name only the service."""
    await start(cluster, "service")
    await add_mount(cluster, "files")
    await asyncio.sleep(10)
    job = await begin_with_fault(cluster, cause, member, fault)
    head = FIRST if fault == "none" else SOURCE if cause == "move" else SECOND
    if job is not None:
        job = await asyncio.wait_for(cluster.job(job), 300)
        assert cause != "maintenance" or job.state is JobState.DONE, job.message
    await until_served(cluster, head, "v", within_s=200)
    await asyncio.sleep(20)
    await until_served(cluster, head, "v", within_s=200)
    await until_served(cluster, SOURCE if cause in ("move", "failover") else head, "files")

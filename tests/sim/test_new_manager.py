"""A manager that has just started does not take a late host for an older or a lost one."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim import backups, shapes
from tests.sim.backups import BACK_UP, prepare, shown, succeeds
from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.hosts import still_running
from tests.sim.health import faults
from tests.sim.shapes import simulated
from vastskyd.manager.commands import maintenance
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.maintenance import Maintenance
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.protocol.peer_requests import SendReport
from vastskyd.model.units import MIB

RESTORE = requests.RestoreBackup(backup="v", name="r")


def three_hosts() -> SimCluster:
    return shapes.converged(1, 3)


def delay_reports(monkeypatch: pytest.MonkeyPatch, host: str = "n3") -> asyncio.Event:
    """Holds the host's reports until the returned event is set."""
    route, deliver = Manager.route, asyncio.Event()

    async def delaying(service, node, request):
        if node == host and isinstance(request, SendReport):
            await deliver.wait()
        return await route(service, node, request)

    monkeypatch.setattr(Manager, "route", delaying)
    return deliver


async def restart_manager(cluster: SimCluster) -> None:
    cluster.world.kill_daemon("n1")

    async def are_connected() -> bool:
        status = await cluster.status()
        return status.nodes_online == status.nodes

    await cluster.until("all hosts have reconnected", 30, are_connected)


def connect_late(cluster: SimCluster, host: str, after_s: float) -> None:
    """Restarts the manager, and keeps the host from finding it."""
    cluster.world.kill_daemon("n1")
    cluster.world.network.cut_control("n1", host)
    asyncio.get_running_loop().call_later(after_s, cluster.world.heal)


async def until_resumed(cluster: SimCluster, host: str) -> None:
    await cluster.until("it has ended", 20, lambda: not cluster.state().nodes[host].maintenance)


async def is_healthy(cluster: SimCluster) -> bool:
    nodes = (await cluster.ask(requests.ListNodes())).nodes
    return all(node.version for node in nodes) and not faults(await cluster.status())


@pytest.mark.parametrize(
    "change",
    [
        BACK_UP,
        requests.CreateVolume(name="w", size_bytes=16 * MIB, thin=True),
        requests.CreateVolume(name="w", size_bytes=16 * MIB, layout=Layout.RAID5),
    ],
    ids=["backup", "thin", "parity"],
)
@simulated(three_hosts, limit_s=600)
async def test_request_waits_for_a_late_report(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, change
) -> None:
    await prepare(cluster)
    asyncio.get_running_loop().call_later(15, delay_reports(monkeypatch).set)
    await restart_manager(cluster)
    await cluster.do(change)


@simulated(three_hosts, limit_s=600)
async def test_dead_host_delays_placement_for_a_limited_time_and_an_attach_not_at_all(
    cluster: SimCluster,
) -> None:
    await cluster.create(copies=3)
    cluster.world.power_cut("n3")
    cluster.world.kill_daemon("n1")
    async with asyncio.timeout(4):
        await cluster.ask(requests.AttachVolume(volume="v", head="n2"))
    async with asyncio.timeout(21):
        await cluster.ask(requests.CreateVolume(name="w", size_bytes=16 * MIB))


@simulated(three_hosts, limit_s=600)
async def test_schedule_waits_for_a_late_report(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await prepare(cluster)
    asyncio.get_running_loop().call_later(28, delay_reports(monkeypatch).set)
    await restart_manager(cluster)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=3600, keep=2))
    await cluster.until("it has a pool", 60, lambda: cluster.state_of("v").pool)
    assert "snapshot-failed" not in await cluster.events()


@pytest.mark.parametrize("cause", ["forced attach", "short rebuild delay"])
def test_legs_of_a_late_host_are_kept(cause: str) -> None:
    policy = POLICY if cause == "forced attach" else replace(POLICY, rebuild_delay_s=2.0)

    async def body(cluster: SimCluster) -> None:
        await cluster.create()
        if cause == "forced attach":
            await cluster.attach(head="n1")
            await cluster.detach()
        before = cluster.state_of("v").segments[0].legs
        late = max(cluster.state().disk_of(leg.extent).node for leg in before)
        connect_late(cluster, late, 12)
        if cause == "forced attach":
            await cluster.attach(head="n1", force=True)
        await cluster.until("all have reported", 60, lambda: is_healthy(cluster))
        assert cluster.state_of("v").segments[0].legs == before

    shapes.simulate(body, lambda: shapes.converged(1, 3, policy=policy), limit_s=600)


@simulated(three_hosts, limit_s=600)
async def test_first_backup_names_the_missing_report(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await prepare(cluster)
    delay_reports(monkeypatch)
    await restart_manager(cluster)
    with pytest.raises(ConflictError, match="n3 is connected, but"):
        await cluster.ask(BACK_UP)


@simulated(three_hosts, limit_s=600)
async def test_schedule_names_the_missing_report(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await prepare(cluster)
    delay_reports(monkeypatch)
    await restart_manager(cluster)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=3600, keep=2))
    await cluster.until("it is due", 120, lambda: cluster.state_of("v").schedule.failure)
    assert "n3 is connected, but" in cluster.state_of("v").schedule.failure


@pytest.mark.parametrize("settings", [{"thin": True}, {"layout": Layout.RAID5}], ids=str)
@simulated(three_hosts, limit_s=600)
async def test_restore_keeps_the_kind_of_volume(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, settings
) -> None:
    await prepare(cluster, **settings)
    await cluster.do(BACK_UP)
    deliver = delay_reports(monkeypatch)
    await restart_manager(cluster)
    overdue = await cluster.job(await cluster.start_job(RESTORE))
    assert overdue.state is JobState.FAILED
    assert "n3 is connected, but" in overdue.message
    await restart_manager(cluster)
    asyncio.get_running_loop().call_later(25, deliver.set)
    await succeeds(cluster, await cluster.start_job(RESTORE))
    original, restored = await cluster.volume("v"), await cluster.volume("r")
    assert (restored.thin, restored.layout) == (original.thin, original.layout)


@pytest.mark.parametrize("begins", ["before the restart", "before the report"])
@simulated(three_hosts, limit_s=600)
async def test_maintenance_does_not_end_when_its_host_finds_the_new_manager(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, begins: str
) -> None:
    """The host was declared safe to switch off, so no second host may be."""
    await cluster.create(copies=3)
    maintain = requests.MaintainNode(node="n3", until_back=True)
    if begins == "before the restart":
        await cluster.do(maintain)
    deliver = delay_reports(monkeypatch)
    await restart_manager(cluster)
    asyncio.get_running_loop().call_later(10, deliver.set)
    if begins == "before the report":
        await cluster.do(maintain)
    await cluster.until("n3 has reported", 60, lambda: is_healthy(cluster))
    second = await cluster.start_job(requests.MaintainNode(node="n2"))
    assert "n3" in await still_running(cluster, second)
    cluster.world.power_cut("n3")
    cluster.power_on("n3")
    await succeeds(cluster, second)


@pytest.mark.parametrize("host", ["n1", "n3"])
@simulated(three_hosts, limit_s=600)
async def test_maintenance_ends_if_its_daemon_restarted_with_the_manager(
    cluster: SimCluster, host: str
) -> None:
    await cluster.do(requests.MaintainNode(node=host, until_back=True))
    cluster.world.kill_daemon(host)
    await restart_manager(cluster)
    await until_resumed(cluster, host)


@pytest.mark.parametrize("restarts", [True, False])
@simulated(three_hosts, limit_s=600)
async def test_maintenance_recorded_by_0_3_0(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, restarts: bool
) -> None:
    with monkeypatch.context() as older:
        older.setattr(maintenance, "Maintenance", lambda life, **rest: Maintenance(**rest))
        for module in ("vastskyd.manager.service", "tests.sim.full_pass"):
            older.setattr(f"{module}.reconcile", lambda *_: None)
        await cluster.ask(requests.MaintainNode(node="n3", until_back=True))
        cluster.world.kill_daemon("n1")
    if restarts:
        cluster.world.kill_daemon("n3")
        await until_resumed(cluster, "n3")
    else:
        await cluster.until("kept", 20, lambda: cluster.state().nodes["n3"].maintenance.life)


@simulated(three_hosts, limit_s=600)
async def test_maintenance_of_a_host_that_is_off_ends_when_it_returns(cluster: SimCluster) -> None:
    cluster.world.power_cut("n3")
    cluster.world.kill_daemon("n1")
    await cluster.ask(requests.MaintainNode(node="n3", until_back=True))
    cluster.power_on("n3")
    await until_resumed(cluster, "n3")


@pytest.mark.parametrize("late", ["n2", "n3"], ids=["head", "standby"])
@simulated(three_hosts, limit_s=600)
async def test_maintenance_moves_the_volume_despite_a_late_host(
    cluster: SimCluster, late: str
) -> None:
    standby = ("n3", "n1")
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * MIB, standby=standby))
    await cluster.attach(head="n2")
    connect_late(cluster, late, 12)
    await cluster.do(requests.MaintainNode(node="n2", until_back=True))
    assert cluster.owner("v") == "n3"


@simulated(three_hosts, limit_s=600)
async def test_only_manager_stays_on_until_the_heads_have_reported(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A leg may be changing its transport."""
    await cluster.create(copies=3)
    await cluster.attach(head="n3")
    deliver = delay_reports(monkeypatch)
    await restart_manager(cluster)
    job = await cluster.start_job(requests.MaintainNode(node="n1"))
    assert await still_running(cluster, job) == "waiting for n3 to report"
    deliver.set()
    await succeeds(cluster, job)


@backups.simulated()
async def test_restore_waits_for_a_restarting_host(cluster: SimCluster) -> None:
    await prepare(cluster, head="n1")
    await cluster.do(BACK_UP)
    cluster.world.kill_daemon("n1")
    cluster.world.kill_daemon("n2", down_s=28.0)
    job = await cluster.start_job(RESTORE)

    async def waits() -> bool:
        return "to reconnect" in (await shown(cluster, job)).message

    await cluster.until("the job says what it waits for", 15, waits)
    await succeeds(cluster, job)
    assert (await cluster.volume("r")).copies == 2


# --- a new leader -------------------------------------------------------------------------------


def three_managers() -> SimCluster:
    return shapes.converged(1, 3, managers=3)


async def attach_on_leader(cluster: SimCluster) -> tuple[str, ...]:
    """Returns the leader and the followers."""
    leader = cluster.world.shared.leader
    others = tuple(name for name in cluster.heads if name != leader)
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * MIB, copies=3, standby=others))
    await cluster.attach(head=leader)
    assert await cluster.checker.write(leader, "v", 0)
    return leader, *others


@pytest.mark.default_cases("lease ends first-power_cut")
@pytest.mark.parametrize("fault", ["power_cut", "freeze", "partition"])
@pytest.mark.parametrize("heartbeat_s", [3.0, 6.0], ids=["session ends first", "lease ends first"])
def test_volume_of_a_lost_leader_fails_over_within_20_s(
    monkeypatch: pytest.MonkeyPatch, fault: str, heartbeat_s: float
) -> None:
    monkeypatch.setattr("vastskyd.simulator.peers.HEARTBEAT_TIMEOUT_S", heartbeat_s)

    async def body(cluster: SimCluster) -> None:
        leader, standby, _ = await attach_on_leader(cluster)
        getattr(cluster.world, fault)(leader)
        async with asyncio.timeout(20):
            await cluster.until("it has moved", 20, lambda: cluster.attached_on("v") == standby)
            assert await cluster.checker.write(standby, "v", 1)
        cluster.world.thaw(leader)
        cluster.world.heal()
        assert not await cluster.checker.write(leader, "v", 0)
        assert await cluster.checker.read(standby, "v", 0)

    shapes.simulate(body, three_managers, limit_s=600)


@simulated(three_managers, limit_s=600)
async def test_new_leader_that_was_cut_off_itself_begins_the_failover_delay_again(
    cluster: SimCluster,
) -> None:
    """A switch restarts, and the head's port is the last to forward again."""
    head, *others = await attach_on_leader(cluster)
    world, epoch = cluster.world, cluster.state_of("v").epoch
    for name in (head, *others):
        world.partition(name)
    await asyncio.sleep(6)
    world.heal()
    world.partition(head)
    await cluster.until("another leads", 30, lambda: world.shared.leader in others)
    await asyncio.sleep(POLICY.failover_delay_s - 1)
    assert cluster.state_of("v").epoch == epoch
    await cluster.until("it has moved", 40, lambda: cluster.attached_on("v") in others)


@simulated(three_managers, limit_s=600)
async def test_new_leader_does_not_fence_a_head_that_another_host_reaches(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    head, *_ = await attach_on_leader(cluster)
    shared = cluster.world.shared
    delay_reports(monkeypatch, head)
    await cluster.world.daemons[head].door.spawn(cluster.members[head].manager.hand_over())
    await cluster.until("another leads", 30, lambda: shared.leader not in ("", head))
    cluster.world.network.cut_control(head, shared.leader)
    await asyncio.sleep(60)
    assert cluster.attached_on("v") == head


@simulated(three_managers, limit_s=600)
async def test_leader_that_has_just_started_gives_a_head_time_to_connect(
    cluster: SimCluster,
) -> None:
    """The head is partitioned, because any leader waits for a mere restart of vastskyd."""
    head, *others = await attach_on_leader(cluster)
    cluster.world.partition(head)
    for name in others:
        cluster.world.kill_daemon(name)
    await asyncio.sleep(25)
    assert cluster.world.shared.leader in others
    cluster.world.heal()
    await cluster.until("all have reported", 120, lambda: is_healthy(cluster))
    assert cluster.attached_on("v") == head


GROW = requests.GrowVolume(volume="v", size_bytes=32 * MIB)
PARITY = requests.CreateVolume(name="v", size_bytes=16 * MIB, layout=Layout.RAID5)


@pytest.mark.parametrize(
    ("change", "error"),
    [(GROW, NoSpaceError), (requests.CreateSnapshot(volume="v", name="s"), ConflictError)],
    ids=["grow", "snapshot"],
)
@simulated(three_hosts)
async def test_change_waits_for_the_report_of_a_host_that_reconnects(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, change, error
) -> None:
    await cluster.do(PARITY)
    deliver = delay_reports(monkeypatch)
    await restart_manager(cluster)
    await asyncio.sleep(35)
    with pytest.raises(error, match="n3 is connected, but has not reported"):
        await cluster.ask(change)
    cluster.world.kill_daemon("n3")
    await asyncio.sleep(3)
    asyncio.get_running_loop().call_later(5, deliver.set)
    await cluster.do(change)


@simulated(lambda: shapes.converged(1, 3, disks=1, managers=3))
async def test_growth_waits_for_a_leader_that_restarts(cluster: SimCluster) -> None:
    await cluster.do(PARITY)
    leader = cluster.state().the_cluster().manager
    cluster.world.kill_daemon(leader, down_s=18)
    await cluster.ask(GROW, by=min(set(cluster.heads) - {leader}))
    await cluster.do(GROW)

"""A manager that has just started does not take a late host for an older or a lost one."""

import asyncio

import pytest

from tests.sim import shapes
from tests.sim.backups import BACK_UP, prepare, shown, simulate, succeeds
from tests.sim.cluster import SimCluster
from tests.sim.test_maintenance_safety import still_running
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import ConflictError
from vastskyd.model.protocol.peer_requests import SendReport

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


async def is_healthy(cluster: SimCluster) -> bool:
    nodes = (await cluster.ask(requests.ListNodes())).nodes
    return all(node.version for node in nodes) and (await cluster.status()).health == "ok"


def test_first_backup_names_the_missing_report(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: SimCluster) -> None:
        await prepare(cluster)
        delay_reports(monkeypatch)
        await restart_manager(cluster)
        with pytest.raises(ConflictError, match="n3 has just connected"):
            await cluster.ask(BACK_UP)

    shapes.simulate(body, three_hosts, limit_s=600)


def test_schedule_names_the_missing_report(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: SimCluster) -> None:
        await prepare(cluster)
        delay_reports(monkeypatch)
        await restart_manager(cluster)
        await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=3600, keep=2))
        await cluster.until("it is due", 120, lambda: cluster.state_of("v").schedule.failure)
        assert "n3 has just connected" in cluster.state_of("v").schedule.failure

    shapes.simulate(body, three_hosts, limit_s=600)


@pytest.mark.parametrize("settings", [{"thin": True}, {"layout": Layout.RAID5}], ids=str)
def test_restore_keeps_the_kind_of_volume(monkeypatch: pytest.MonkeyPatch, settings) -> None:
    async def body(cluster: SimCluster) -> None:
        await prepare(cluster, **settings)
        await cluster.do(BACK_UP)
        deliver = delay_reports(monkeypatch)
        await restart_manager(cluster)
        overdue = await cluster.job(await cluster.start_job(RESTORE))
        assert overdue.state is JobState.FAILED
        assert "n3 has just connected" in overdue.message
        asyncio.get_running_loop().call_later(15, deliver.set)
        await succeeds(cluster, await cluster.start_job(RESTORE))
        original, restored = await cluster.volume("v"), await cluster.volume("r")
        assert (restored.thin, restored.layout) == (original.thin, original.layout)

    shapes.simulate(body, three_hosts, limit_s=600)


@pytest.mark.parametrize("begins", ["before the restart", "before the report"])
def test_maintenance_does_not_end_when_its_host_finds_the_new_manager(
    monkeypatch: pytest.MonkeyPatch, begins: str
) -> None:
    """The host was declared safe to switch off, so no second host may be."""

    async def body(cluster: SimCluster) -> None:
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

    shapes.simulate(body, three_hosts, limit_s=600)


def test_maintenance_ends_if_its_daemon_restarted_with_the_manager() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(requests.MaintainNode(node="n3", until_back=True))
        cluster.world.kill_daemon("n3")
        await restart_manager(cluster)
        await cluster.until("it has ended", 10, lambda: not cluster.state().nodes["n3"].maintenance)

    shapes.simulate(body, three_hosts, limit_s=600)


def test_only_manager_stays_on_until_the_heads_have_reported(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A leg may be changing its transport."""

    async def body(cluster: SimCluster) -> None:
        await cluster.create(copies=3)
        await cluster.attach(head="n3")
        deliver = delay_reports(monkeypatch)
        await restart_manager(cluster)
        job = await cluster.start_job(requests.MaintainNode(node="n1"))
        assert await still_running(cluster, job) == "waiting for n3 to report"
        deliver.set()
        await succeeds(cluster, job)

    shapes.simulate(body, three_hosts, limit_s=600)


def test_restore_waits_for_a_restarting_host() -> None:
    async def body(cluster: SimCluster) -> None:
        await prepare(cluster, head="n1")
        await cluster.do(BACK_UP)
        cluster.world.kill_daemon("n1")
        cluster.world.kill_daemon("n2", down_s=20.0)
        job = await cluster.start_job(RESTORE)

        async def waits() -> bool:
            return "to reconnect" in (await shown(cluster, job)).message

        await cluster.until("the job says what it waits for", 15, waits)
        await succeeds(cluster, job)
        assert (await cluster.volume("r")).copies == 2

    simulate(body)

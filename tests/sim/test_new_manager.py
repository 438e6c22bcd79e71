"""A manager that has just started does not take a late host for an older or a lost one."""

import asyncio

import pytest

from tests.sim import shapes
from tests.sim.backups import BACK_UP, prepare, shown, simulate, succeeds
from tests.sim.cluster import SimCluster
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError

RESTORE = requests.RestoreBackup(backup="v", name="r")


def three_hosts() -> SimCluster:
    return shapes.converged(1, 3)


async def restart_manager_without_report(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """n3 connects, but its reports are ignored until the patch is undone."""
    take_report = Manager._take_report

    def ignoring(service, node, request):
        if node != "n3":
            take_report(service, node, request)

    monkeypatch.setattr(Manager, "_take_report", ignoring)
    cluster.world.kill_daemon("n1")
    await asyncio.sleep(8)


def test_first_backup_names_the_missing_report(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: SimCluster) -> None:
        await prepare(cluster)
        await restart_manager_without_report(cluster, monkeypatch)
        with pytest.raises(ConflictError, match="n3 has just connected"):
            await cluster.ask(BACK_UP)
        monkeypatch.undo()

    shapes.simulate(body, three_hosts)


def test_schedule_names_the_missing_report(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: SimCluster) -> None:
        await prepare(cluster)
        await restart_manager_without_report(cluster, monkeypatch)
        await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=3600, keep=2))
        await cluster.until("it is due", 120, lambda: cluster.state_of("v").schedule.failure)
        assert "n3 has just connected" in cluster.state_of("v").schedule.failure
        monkeypatch.undo()

    shapes.simulate(body, three_hosts)


def test_restore_stays_thin_despite_a_late_report(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def body(cluster: SimCluster) -> None:
        await prepare(cluster, thin=True)
        await cluster.do(BACK_UP)
        await restart_manager_without_report(cluster, monkeypatch)
        job = await cluster.start_job(RESTORE)
        await asyncio.sleep(10)
        monkeypatch.undo()
        await succeeds(cluster, job)
        assert (await cluster.volume("r")).thin

    shapes.simulate(body, three_hosts)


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

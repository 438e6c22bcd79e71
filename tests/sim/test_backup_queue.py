"""Restores and listings beside other work on a backup target."""

import asyncio

import pytest

from tests.sim import backups
from tests.sim.backups import simulated
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import skip
from vastskyd.manager.features.backups.times import DAY_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.backups import Operation
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB

pytestmark = pytest.mark.long

RESTORE = requests.RestoreBackup(backup="v", name="r", head="n1")


def operations(cluster: SimCluster) -> list[Operation]:
    runs = (run for host in cluster.world.hosts.values() for run in host.backup_runs.values())
    return sorted(run.work.operation for run in runs if not run.status.ended)


async def stall(cluster: SimCluster, operation: Operation) -> Job:
    """Returns the running job, which stays slow. Later jobs are not delayed."""
    await cluster.until("it runs", 120, lambda: operation in operations(cluster))
    await asyncio.sleep(5)
    cluster.world.backup_targets[backups.URL].grain_s = 0
    (task,) = cluster.state().backup_tasks.values()
    return cluster.state().jobs[task.id]


@pytest.mark.parametrize("other", ["v", "w"])
@simulated()
async def test_restore_does_not_wait_for_a_backup(cluster: SimCluster, other: str) -> None:
    target = await backups.prepare(cluster, "n1")
    await cluster.do(backups.BACK_UP)
    expected = backups.contents(cluster)
    await cluster.create("w", 16 * MIB)
    await cluster.attach("w", "n1")
    await backups.write(cluster, 0, volume=other)
    target.grain_s = 300
    await cluster.start_job(requests.CreateBackup(volume=other))
    backup = await stall(cluster, Operation.BACK_UP)
    await cluster.do(RESTORE, 60)
    assert operations(cluster) == [Operation.BACK_UP]
    await backups.assert_contents(cluster, "r", expected)
    await backups.succeeds(cluster, backup)


@pytest.mark.parametrize("check", [Operation.VERIFY, Operation.MAINTAIN])
@simulated()
async def test_restore_interrupts_a_check_of_its_repository(
    cluster: SimCluster, check: Operation
) -> None:
    target = await backups.prepare(cluster)
    await cluster.do(backups.BACK_UP)
    target.grain_s = 300
    if check is Operation.VERIFY:
        await cluster.start_job(requests.VerifyBackups(volume="v"))
    else:
        await skip(cluster, 7 * DAY_S)
        await cluster.do(backups.BACK_UP)
    job = await stall(cluster, check)
    restore = await backups.start_copying(cluster, RESTORE)
    assert operations(cluster) == [Operation.RESTORE]
    assert f"queued behind job {restore.id}" in (await backups.shown(cluster, job)).message
    await backups.succeeds(cluster, restore)
    await backups.succeeds(cluster, job)


@pytest.mark.parametrize("is_known", [True, False])
@simulated()
async def test_deleting_a_backup_waits_for_its_restore(cluster: SimCluster, is_known: bool) -> None:
    target = await backups.prepare(cluster)
    await cluster.do(backups.BACK_UP)
    if not is_known:
        await cluster.detach()
        await cluster.ask(requests.RenameVolume(volume="v", name="w"))
    restore = await backups.start_copying(cluster, RESTORE)
    delete = await cluster.start_job(requests.DeleteBackup(backup=target.backups[0].found.name))
    await asyncio.sleep(5)
    assert (await backups.shown(cluster, delete)).state is JobState.RUNNING
    await backups.succeeds(cluster, restore)
    await backups.succeeds(cluster, delete)


@simulated()
async def test_head_runs_one_restore_at_a_time(cluster: SimCluster) -> None:
    await backups.prepare(cluster)
    await cluster.do(backups.BACK_UP)
    first = await backups.start_copying(cluster, RESTORE)
    second = await cluster.start_job(requests.RestoreBackup(backup="v", name="s", head="n1"))
    await asyncio.sleep(5)
    assert f"queued behind job {first.id}" in (await backups.shown(cluster, second)).message
    await backups.succeeds(cluster, second)


@simulated()
async def test_listing_reports_what_it_cannot_read(cluster: SimCluster) -> None:
    target = await backups.prepare(cluster)
    await cluster.create("w", 8 * MIB)
    for name in ("v", "w"):
        await cluster.do(requests.CreateBackup(volume=name))
    target.unreadable.add(cluster.state_of("v").id)
    found = await cluster.ask(requests.ListBackups())
    assert [each.volume for each in (*found.backups, *found.unreadable)] == ["w", "v"]
    target.password = "changed"
    with pytest.raises(ConflictError, match="password"):  # Denied would concern the caller
        await cluster.ask(requests.ListBackups())


@simulated()
async def test_slow_target_does_not_delay_another(cluster: SimCluster) -> None:
    nas = await backups.prepare(cluster, "n1")
    far = await backups.add_target(cluster, "far", "/mnt/far")
    far.grain_s = 600
    slow = []
    for name in "ab":
        await cluster.create(name, 8 * MIB)
        await cluster.attach(name, "n1")
        await backups.write(cluster, 0, volume=name)
        slow.append(await cluster.start_job(requests.CreateBackup(volume=name, target="far")))
    await cluster.ask(requests.SetBackupSchedule(volume="v", target="nas", every_s=3600))
    await skip(cluster, 3600)
    await cluster.until("v is backed up", 120, lambda: nas.backups)
    assert f"queued behind job {slow[0].id}" in (await backups.shown(cluster, slow[1])).message
    for job in slow:
        await cluster.ask(requests.CancelJob(job=job.id))

"""Scheduled backups: retention, retries, problems, weekly maintenance and clock jumps."""

import asyncio

import pytest

from tests.sim import stores
from tests.sim.backups import (
    BACK_UP,
    add_target,
    fails,
    listed,
    prepare,
    problems,
    simulated,
    status_of,
)
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import skip
from vastskyd.manager.features.backups.times import DAY_S, HOUR_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.backups import Operation
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.units import MIB

DAILY = requests.SetBackupSchedule(volume="v", every_s=DAY_S, keep_last=2)


def jobs(cluster: SimCluster, kind: JobKind = JobKind.BACKUP) -> list[JobState]:
    found = sorted(cluster.state().jobs.values(), key=lambda job: job.started_s)
    return [job.state for job in found if job.kind is kind]


@simulated()
async def test_failed_backup_is_retried_with_backoff_and_shown_until_it_succeeds(
    cluster: SimCluster,
) -> None:
    target = await prepare(cluster)
    await cluster.do(BACK_UP)
    target.error = NoSpaceError("the target is full")
    await cluster.ask(DAILY)
    await skip(cluster, 0)
    assert await problems(cluster) == ["backup-failed"]
    failures = []
    for _ in range(3):
        await skip(cluster, 300)
        failures.append((await status_of(cluster)).failures)
    assert failures == [2, 2, 3]
    assert "the target is full" in (await status_of(cluster)).error
    events = (await cluster.ask(requests.ListEvents())).events
    assert [each.kind for each in events].count("backup-failed") == 1
    target.error = None
    await skip(cluster, 1200)
    assert not await problems(cluster)
    assert [each.read_grains for each in target.backups] == [8, 0]


@pytest.mark.long
@simulated()
async def test_retention_spares_manual_backups_and_checks_rotate_weekly(
    cluster: SimCluster,
) -> None:
    target = await prepare(cluster)
    await cluster.do(BACK_UP)
    await cluster.ask(DAILY)
    for _ in range(5):
        await skip(cluster, 7 * DAY_S)
    assert [each.scheduled for each in await listed(cluster)] == [False, True, True]
    checks = [work.part for work in target.log if work.operation is Operation.MAINTAIN]
    assert checks == [1, 2, 3, 4, 1]
    target.damaged.add(cluster.state_of("v").id)
    await skip(cluster, 7 * DAY_S)
    assert await problems(cluster) == ["backup-damaged"]
    await fails(cluster, requests.VerifyBackups(volume="v"), "Damaged")
    await cluster.do(requests.VerifyBackups(volume="v", repair=True))
    await cluster.do(BACK_UP)
    assert target.backups[-1].read_grains == 8
    await cluster.do(requests.VerifyBackups(volume="v"))
    assert not await problems(cluster)
    assert all(each.verified_s for each in await listed(cluster))


@pytest.mark.long
@simulated()
async def test_failed_retention_is_a_problem_until_it_succeeds(cluster: SimCluster) -> None:
    target = await prepare(cluster)
    target.prune_error = "the target is append-only"
    await cluster.ask(DAILY)
    for days in (0, 1, 1, 1):
        await skip(cluster, days * DAY_S)
    await cluster.do(BACK_UP)  # which applies no retention
    assert await problems(cluster) == ["backup-prune-failed"]
    assert "append-only" in (await status_of(cluster)).prune_error
    events = (await cluster.ask(requests.ListEvents())).events
    assert [each.kind for each in events].count("backup-prune-failed") == 1
    target.prune_error = ""
    await skip(cluster, DAY_S)
    assert not await problems(cluster)
    assert [each.scheduled for each in await listed(cluster)] == [True, False, True]


@pytest.mark.long
@simulated()
async def test_failed_prune_is_repeated_daily_and_its_checks_still_rotate(
    cluster: SimCluster,
) -> None:
    target = await prepare(cluster)
    target.prune_error = "the target is append-only"
    await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=DAY_S / 2))
    for days in (0, 7, 0.5, 0.5):
        await skip(cluster, days * DAY_S)
    assert await problems(cluster) == ["backup-prune-failed"]
    assert jobs(cluster, JobKind.PRUNE) == [JobState.FAILED] * 2
    target.prune_error = ""
    await cluster.do(BACK_UP)
    await skip(cluster, 0)
    assert not await problems(cluster)
    assert [work.part for work in target.log if work.operation is Operation.MAINTAIN] == [
        1,
        2,
        3,
    ]


@pytest.mark.long
@pytest.mark.parametrize("jump_s", [400 * DAY_S, -400 * DAY_S])
@simulated()
async def test_clock_that_jumps_and_returns_neither_suspends_nor_floods(
    cluster: SimCluster, jump_s: float
) -> None:
    await prepare(cluster)
    await cluster.ask(DAILY)
    await skip(cluster, 0)
    await skip(cluster, jump_s)
    await skip(cluster, -jump_s)
    assert jobs(cluster) == [JobState.DONE] * 2
    await skip(cluster, DAY_S)
    assert jobs(cluster) == [JobState.DONE] * 3
    assert not await problems(cluster)


@pytest.mark.long
@simulated()
async def test_backup_is_late_while_its_head_is_down_and_then_catches_up_once(
    cluster: SimCluster,
) -> None:
    await prepare(cluster)
    await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=HOUR_S))
    await skip(cluster, 0)
    cluster.world.power_cut("n2")
    await asyncio.sleep(15)
    await skip(cluster, 1.5 * HOUR_S)
    assert not await problems(cluster)
    await skip(cluster, 5 * HOUR_S)
    assert await problems(cluster) == ["backup-late"]
    cluster.power_on("n2")
    await skip(cluster, 0)
    assert not await problems(cluster)
    assert jobs(cluster) == [JobState.DONE] * 2


@pytest.mark.long
@simulated()
async def test_cancel_skips_one_scheduled_backup(cluster: SimCluster) -> None:
    target = await prepare(cluster)
    target.grain_s = 30
    await cluster.ask(DAILY)
    await skip(cluster, 0)
    job = next(j for j in cluster.state().jobs.values() if j.kind is JobKind.BACKUP)
    await cluster.ask(requests.CancelJob(job=job.id))
    target.grain_s = 0
    await skip(cluster, HOUR_S)
    assert jobs(cluster) == [JobState.FAILED]
    await skip(cluster, DAY_S)
    assert jobs(cluster) == [JobState.FAILED, JobState.DONE]


@pytest.mark.long
@simulated()
async def test_volumes_that_are_due_together_hold_few_snapshots(cluster: SimCluster) -> None:
    target = await add_target(cluster)
    names = [f"v{number}" for number in range(6)]
    for name in names:
        await cluster.create(name, 8 * MIB)
        await cluster.attach(name, "n2")
    for name in names:
        await cluster.ask(requests.SetBackupSchedule(volume=name, every_s=DAY_S))

    def is_done() -> bool:
        assert len(cluster.state().backup_tasks) <= 2
        assert len(cluster.world.hosts["n2"].backup_runs) <= 1
        return len(target.backups) == len(names)

    await cluster.until("all are backed up", 300, is_done)


@pytest.mark.long
@simulated(lambda: SimCluster(1, disk_bytes=2048 * MIB))
async def test_a_new_set_is_scheduled_with_its_index_and_follows_its_snapshot(
    cluster: SimCluster,
) -> None:
    target = await add_target(cluster)
    await cluster.do(stores.new_store(head="h2", standby=()))
    await cluster.ask(requests.SetBackupSchedule(volume="media-index", every_s=300.0))
    await cluster.until("the index is backed up", 100, lambda: target.backups)
    await asyncio.sleep(20)
    await cluster.do(stores.new_set(head="h1", standby=()))
    index = await status_of(cluster, "media-index")
    assert (await status_of(cluster, "media-set-2")).next_s == index.next_s
    cluster.world.power_cut("h2")
    await asyncio.sleep(400)
    assert len(target.backups) == 1
    cluster.power_on("h2")
    await cluster.until("both are backed up", 200, lambda: len(target.backups) == 3)
    made = {each.volume.name: each.found.made_s for each in target.backups}
    assert made["media-index"] < made["media-set-2"]

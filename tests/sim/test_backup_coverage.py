"""Verification, status and retention cover the backups of former volumes, names and locations."""

import asyncio

import pytest

from tests.sim import shapes, stores
from tests.sim.backups import (
    BACK_UP,
    PASSWORD,
    URL,
    add_target,
    fails,
    listed,
    prepare,
    problems,
    shown,
    simulated,
    start_copying,
    status_of,
    succeeds,
)
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import skip
from vastskyd.manager.features.backups.times import DAY_S
from vastskyd.model.api import requests, views

VERIFY = requests.VerifyBackups(volume="v")
DELETE = requests.DeleteVolume(volume="v")
RENAME = requests.RenameVolume(volume="v", name="w")
OFF = requests.SetBackupSchedule(volume="v", every_s=0)
NEW = requests.CreateVolume(name="v", size_bytes=16 << 20)


def located(url: str, name: str = "nas", head: str = "") -> requests.AddBackupTarget:
    return requests.AddBackupTarget(name=name, url=url, password=PASSWORD, replace=True, head=head)


HISTORIES = {
    "renamed": [RENAME, requests.CreateBackup(volume="w")],
    "deleted": [DELETE],
    "deleted-and-replaced": [DELETE, NEW, BACK_UP],
    "renamed-and-replaced": [RENAME, requests.CreateBackup(volume="w"), NEW, BACK_UP],
    "turned-off": [OFF],
    "other-target": [OFF, located("/mnt/a", "a"), requests.CreateBackup(volume="v", target="a")],
    "added-again": [DELETE, requests.RemoveBackupTarget(name="nas"), located(URL)],
    "moved-back": [located("/mnt/new"), BACK_UP, located(URL)],
}


async def perform(cluster: SimCluster, *changes: requests.ChangeRequest) -> None:
    for request in changes:
        if isinstance(answer := await cluster.ask(request), requests.JobStarted):
            await succeeds(cluster, answer.job)


async def nas(cluster: SimCluster) -> views.BackupTargetView:
    return (await cluster.ask(requests.ListBackupTargets())).targets[-1]


async def assert_status_matches_list(cluster: SimCluster) -> None:
    volumes = (await cluster.ask(requests.ListVolumes())).volumes
    known = [
        (v.id, b.last_backup)
        for v in volumes
        for b in v.backups
        if b.target == "nas" and b.last_backup
    ]
    known += [(each.volume_id, each.last_backup) for each in (await nas(cluster)).retained]
    latest = {each.volume_id: each.name for each in await listed(cluster, target="nas")}
    assert sorted(known) == sorted(latest.items())


@pytest.mark.parametrize("history", HISTORIES)
@simulated()
async def test_listed_backups_are_verified_and_shown(cluster: SimCluster, history: str) -> None:
    target = await add_target(cluster)
    await perform(cluster, NEW, BACK_UP, BACK_UP, *HISTORIES[history])
    await assert_status_matches_list(cluster)
    target.damaged.add(target.backups[0].volume.id)
    await fails(cluster, VERIFY, "Damaged")
    assert await problems(cluster) == ["backup-damaged"]
    await cluster.do(requests.VerifyBackups(volume="v", target="nas", repair=True))
    assert await problems(cluster) == []
    await cluster.do(VERIFY)
    for each in reversed(await listed(cluster, target="nas")):
        assert each.verified_s
        name = f"{each.volume_id}@{each.name.partition('@')[2]}"
        await cluster.do(requests.DeleteBackup(backup=name, target="nas"))
        await assert_status_matches_list(cluster)


@pytest.mark.parametrize("left", [0, 1])
@simulated()
async def test_backup_that_has_disappeared_fails_the_verification(
    cluster: SimCluster, left: int
) -> None:
    target = await add_target(cluster)
    await perform(cluster, NEW, BACK_UP, BACK_UP)
    del target.backups[left:]
    assert "is missing" in (await fails(cluster, VERIFY, "Damaged")).message
    assert await problems(cluster) == ["backup-damaged"]
    await perform(cluster, BACK_UP, VERIFY)
    assert await problems(cluster) == []


@simulated()
async def test_running_backup_follows_its_target(cluster: SimCluster) -> None:
    await prepare(cluster)
    await perform(cluster, BACK_UP, VERIFY)
    job = await start_copying(cluster, requests.CreateBackup(volume="v", full=True))
    await cluster.do(located("/mnt/new"))
    await succeeds(cluster, job)
    await assert_status_matches_list(cluster)
    assert not (await status_of(cluster)).verified_s


@simulated()
async def test_verification_of_a_former_name_waits_for_its_repository(cluster: SimCluster) -> None:
    await prepare(cluster)
    await perform(cluster, BACK_UP, RENAME, NEW)
    await start_copying(cluster, requests.CreateBackup(volume="w", full=True))
    job = await cluster.start_job(VERIFY)
    await asyncio.sleep(2)
    assert "queued" in (await shown(cluster, job)).message


@pytest.mark.parametrize(
    "remedy",
    [BACK_UP, requests.SetBackupSchedule(volume="w", every_s=DAY_S, keep_last=1)],
    ids=["backup", "schedule"],
)
@shapes.simulated(lambda: shapes.converged(1, 2))
async def test_replaced_volume_keeps_its_backups(
    cluster: SimCluster, remedy: requests.ChangeRequest
) -> None:
    target = await prepare(cluster)
    await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=DAY_S, keep_last=1))
    await skip(cluster, 0)
    (good,) = target.backups
    job = await cluster.do(requests.RestoreBackup(backup="v", name="r"))
    assert "does not inherit the backup schedule" in job.message
    await perform(cluster, RENAME, requests.RenameVolume(volume="r", name="v"))
    for _ in range(2):
        await skip(cluster, DAY_S)
    assert len(target.backups) == 3
    assert await problems(cluster) == ["backup-volume-replaced"]
    await perform(cluster, remedy)
    await skip(cluster, DAY_S)
    assert good not in target.backups
    assert await problems(cluster) == []


@stores.simulated()
async def test_retention_keeps_matching_backups_of_a_store(cluster: SimCluster) -> None:
    target = await add_target(cluster)
    await cluster.do(stores.new_store(), 300)
    await skip(cluster, (DAY_S - 900 - (await cluster.status()).time_s) % DAY_S)
    for name, at in (("media-index", "23:55"), ("media-set-1", "00:05")):
        await cluster.ask(
            requests.SetBackupSchedule(volume=name, every_s=DAY_S, at=at, keep_weekly=2)
        )
    for _ in range(8):
        for time_s in (DAY_S - 300, 300):
            await skip(cluster, (time_s - (await cluster.status()).time_s) % DAY_S)
    times_s = [each.found.made_s for each in target.backups]
    assert len(times_s) in (4, 6)
    assert all(
        0 < late - early < 3600 for early, late in zip(times_s[::2], times_s[1::2], strict=True)
    )


@shapes.simulated(lambda: SimCluster(1))
async def test_removed_head_of_a_folder_is_reported(cluster: SimCluster) -> None:
    await cluster.do(located(URL, head="h2"))
    assert (
        "mount its folder"
        in (await cluster.ask(requests.RemoveNode(node="h2"))).important_warnings[0]
    )
    assert (await nas(cluster)).head == ""
    assert any("mount its folder" in note for note in (await cluster.status()).notes)
    await cluster.do(located(URL, head="h1"))
    assert not any("mount its folder" in note for note in (await cluster.status()).notes)

"""Backup targets, backups and restores in a healthy cluster."""

import asyncio

import msgspec
import pytest

from tests.sim import shapes
from tests.sim.backups import (
    BACK_UP,
    GRAINS,
    PASSWORD,
    URL,
    add_target,
    assert_contents,
    assert_restores,
    contents,
    fails,
    listed,
    prepare,
    problems,
    shown,
    simulate,
    simulated,
    start_copying,
    status_of,
    succeeds,
    write,
)
from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests
from vastskyd.model.backup_access import BackupCredentials
from vastskyd.model.cluster.records import VolumeState
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    InvalidError,
    NotFoundError,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB, TIB

RESTORE = requests.RestoreBackup(backup="v", name="r")


@pytest.mark.parametrize("thin", [False, pytest.param(True, marks=pytest.mark.long)])
@simulated()
async def test_later_backups_read_only_changes_and_each_restores_alone(
    cluster: SimCluster, thin: bool
) -> None:
    target = await prepare(cluster, thin=thin)
    await cluster.do(BACK_UP)
    first = contents(cluster)
    await write(cluster, 2, 9)
    job = await cluster.do(BACK_UP)
    assert "2.0 MiB added" in job.message
    assert [each.read_grains for each in target.backups] == [GRAINS, 2]
    old, new = await listed(cluster, limit=1)
    assert (await status_of(cluster)).last_backup == new.name
    assert (await cluster.volume("v")).snapshots == ()
    await assert_restores(cluster, first, old.name, "old")
    await cluster.do(requests.DeleteBackup(backup=old.name))
    assert await listed(cluster) == [new]
    await assert_restores(cluster, contents(cluster))
    restored = await cluster.volume("r")
    assert (restored.thin, restored.copies, restored.size_bytes) == (thin, 2, 16 * MIB)
    assert restored.id != new.volume_id


@pytest.mark.long
def test_new_cluster_restores_from_the_target_and_its_password() -> None:
    kept = {}

    async def old(cluster: SimCluster) -> None:
        kept["target"] = await prepare(cluster)
        await cluster.detach()
        await cluster.do(BACK_UP)
        assert (await cluster.volume("v")).head == ""
        kept["contents"] = contents(cluster)

    async def new(cluster: SimCluster) -> None:
        cluster.world.backup_targets[URL] = kept["target"]
        await fails(cluster, requests.AddBackupTarget(name="a", url=URL, password="x"), "Denied")
        assert not (await cluster.ask(requests.ListBackupTargets())).targets
        job = await cluster.do(requests.AddBackupTarget(name="a", url=URL, password=PASSWORD))
        assert "opened the existing catalog" in job.message
        (backup,) = await listed(cluster, volume="v")
        await assert_restores(cluster, kept["contents"], backup.name, "v")

    simulate(old)
    simulate(new, lambda: shapes.converged(2, 1))


def test_bad_requests_are_refused_and_secrets_are_not_shown() -> None:
    def schedule(**options: object) -> requests.SetBackupSchedule:
        return requests.SetBackupSchedule(volume="v", **{"every_s": 3600.0, **options})

    def add(**options: str) -> requests.AddBackupTarget:
        return requests.AddBackupTarget(**{"name": "b", "url": "/b", "password": "x", **options})

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=8 * MIB)
        with pytest.raises(NotFoundError, match="no backup target"):
            await cluster.ask(BACK_UP)
        s3 = add(name="s3", url="s3:https://h/b", password=PASSWORD, idempotency_key="k")
        key = BackupCredentials(s3_access_key="AKIA7", s3_secret_key="hush-hush")
        s3 = msgspec.structs.replace(s3, credentials=key)
        job = await cluster.do(s3)
        # The stored digest cannot be used to guess a secret, because it does not depend on one.
        key = msgspec.structs.replace(key, s3_secret_key="z")
        other = msgspec.structs.replace(s3, password="y", credentials=key)
        assert (await cluster.start_job(other)).id == job.id
        with pytest.raises(ExistsError) as same_url:
            await cluster.ask(msgspec.structs.replace(s3, name="twin", idempotency_key=""))
        assert same_url.value.hint.startswith("use s3")
        for request, error in (
            (add(name="../b"), InvalidError),
            (add(url="relative"), InvalidError),
            (add(password=""), InvalidError),
            (add(name="s3"), ExistsError),
            (add(head="nowhere"), NotFoundError),
            (schedule(every_s=1.0), InvalidError),
            (schedule(every_s=float("nan")), InvalidError),
            (schedule(keep_daily=-1), InvalidError),
            (schedule(at="24:00"), InvalidError),
            (schedule(at="02:00", time_zone="../../etc/passwd"), InvalidError),
            (schedule(at="02:00", time_zone="Europe"), InvalidError),
            (schedule(target="b"), NotFoundError),
            (requests.DeleteBackup(backup="v"), InvalidError),
            (requests.VerifyBackups(volume="--all"), InvalidError),
            (requests.ListBackups(limit=0), InvalidError),
            (requests.RestoreBackup(backup="v@", name="r"), InvalidError),
            (requests.RestoreBackup(backup="v", name="v"), ExistsError),
            (requests.RestoreBackup(backup="v", name="r", copies=9), InvalidError),
        ):
            with pytest.raises(error):
                await cluster.ask(request)
        await fails(cluster, requests.RestoreBackup(backup="unknown", name="r"), "NotFound")
        await cluster.ask(schedule(at="02:00"))
        looks = (requests.ListBackupTargets, requests.ListJobs, requests.ListEvents)
        said = repr([await cluster.ask(look()) for look in (*looks, requests.ListVolumes)])
        assert not [each for each in (PASSWORD, "AKIA7", "hush-hush") if each in said]
        with pytest.raises(BusyError, match="have a backup schedule"):
            await cluster.ask(requests.RemoveBackupTarget(name="s3"))
        await cluster.ask(requests.RemoveBackupTarget(name="s3", force=True))
        assert (await cluster.volume("v")).backups == ()

    simulate(body)


@simulated()
async def test_volume_cannot_be_used_until_it_is_restored_and_a_cancel_deletes_it(
    cluster: SimCluster,
) -> None:
    target = await prepare(cluster)
    await cluster.do(BACK_UP)
    job = await start_copying(cluster, RESTORE)
    view = await cluster.volume("r")
    assert (view.state, view.device) == (VolumeState.CREATING, "")
    assert not any(host.has_volume("r") for host in cluster.world.hosts.values())
    assert "copying from nas" in (await shown(cluster, job)).message
    for request in (
        requests.AttachVolume(volume="r", head=NodeId("n1")),
        requests.DetachVolume(volume="r"),
        requests.CloneVolume(volume="r", name="c"),
        requests.CreateBackup(volume="r"),
        requests.DeleteVolume(volume="r"),
    ):
        with pytest.raises(ConflictError, match="is being restored"):
            await cluster.ask(request)
    await cluster.ask(requests.CancelJob(job=job.id))
    await fails(cluster, job, "Cancelled")
    target.grain_s = 0.0
    await assert_restores(cluster, contents(cluster))
    assert {volume.name for volume in cluster.state().volumes.values()} == {"v", "r"}


@pytest.mark.long
@simulated()
async def test_head_runs_one_job_at_a_time_and_a_cancel_is_no_failure(cluster: SimCluster) -> None:
    target = await prepare(cluster)
    await cluster.create("w", 8 * MIB)
    await cluster.attach("w", "n2")
    first = await start_copying(cluster)
    second = await cluster.start_job(requests.CreateBackup(volume="w"))
    await asyncio.sleep(5)
    assert f"queued behind job {first.id}" in (await shown(cluster, second)).message
    with pytest.raises(BusyError, match="is being backed up"):
        await cluster.ask(BACK_UP)
    with pytest.raises(BusyError, match="uses backup target"):
        await cluster.ask(requests.RemoveBackupTarget(name="nas"))
    assert await listed(cluster) == []
    await cluster.ask(requests.CancelJob(job=first.id))
    await succeeds(cluster, second)
    assert [each.volume.name for each in target.backups] == ["w"]
    assert not await problems(cluster)


@pytest.mark.long
@simulated()
async def test_base_survives_rollback_growth_and_rename_and_does_not_block_a_delete(
    cluster: SimCluster,
) -> None:
    target = await prepare(cluster)
    await cluster.do(requests.CreateSnapshot(volume="v", name="a"))
    before = contents(cluster)
    await write(cluster, 1, 10)
    await cluster.do(BACK_UP)
    await cluster.detach()
    await cluster.ask(requests.RollBackVolume(volume="v", snapshot="a"))
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=32 * MIB))
    await cluster.ask(requests.RenameVolume(volume="v", name="w"))
    await cluster.do(requests.CreateBackup(volume="w"))
    assert (target.backups[-1].grains, target.backups[-1].read_grains) == (before, 1)
    assert len(await listed(cluster, volume="w")) == 2
    await cluster.delete("w")
    await assert_restores(cluster, before, "w")
    assert (await cluster.volume("r")).size_bytes == 32 * MIB


@pytest.mark.long
@pytest.mark.parametrize("how", ["off", "deleted", "lost"])
@simulated()
async def test_backup_without_its_base_or_parent_reads_everything(
    cluster: SimCluster, how: str
) -> None:
    target = await prepare(cluster)
    await cluster.do(BACK_UP)
    if how == "off":
        await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=0))
    elif how == "deleted":
        await cluster.do(requests.DeleteBackup(backup=target.backups[0].found.name))
    else:
        target.backups.clear()
    await cluster.do(BACK_UP)
    assert (target.backups[-1].grains, target.backups[-1].read_grains) == (
        contents(cluster),
        GRAINS,
    )


@pytest.mark.long
@simulated()
async def test_each_target_has_its_own_base_and_credentials_can_be_replaced(
    cluster: SimCluster,
) -> None:
    nas = await prepare(cluster)
    usb = await add_target(cluster, "usb", "/mnt/usb")
    with pytest.raises(InvalidError, match="several backup targets"):
        await cluster.ask(BACK_UP)
    to_nas, to_usb = (requests.CreateBackup(volume="v", target=t) for t in ("nas", "usb"))
    for job in [await cluster.start_job(to_nas), await cluster.start_job(to_usb)]:
        await succeeds(cluster, job)
    await write(cluster, 0)
    await cluster.do(to_nas)
    await write(cluster, 1)
    usb.password = "new"
    await fails(cluster, to_usb, "Denied")
    change = requests.AddBackupTarget(name="nas", url=URL, password="new", replace=True)
    await fails(cluster, change, "Denied")
    await cluster.do(msgspec.structs.replace(change, name="usb", url="/mnt/usb"))
    await cluster.do(to_usb)
    await cluster.do(to_nas)
    assert [each.read_grains for each in nas.backups] == [GRAINS, 1, 1]
    assert [each.read_grains for each in usb.backups] == [GRAINS, 2]


@pytest.mark.long
@simulated()
async def test_folder_that_only_one_head_has(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=16 * MIB)
    await cluster.attach(head="n1")
    await write(cluster, 3)
    await cluster.do(requests.AddBackupTarget(name="a", url=URL, password="x", head="n2"))
    cluster.world.backup_targets[URL].hosts = ("n2",)
    assert (await fails(cluster, BACK_UP, "NotFound")).message.startswith("on n1: ")
    await cluster.detach()
    await cluster.do(BACK_UP)
    assert len(await listed(cluster)) == 1
    await assert_restores(cluster, contents(cluster))


@pytest.mark.long
@pytest.mark.parametrize("thin", [False, True])
@simulated(lambda: shapes.converged(3, 2, disk_bytes=20 * TIB, hardware=shapes.INSTANT))
async def test_16_tib(cluster: SimCluster, thin: bool) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * TIB, thin=thin), 900)
    await cluster.attach(head="n1")
    await write(cluster, 0, 16 * TIB // MIB - 1)
    target = await add_target(cluster)
    await cluster.do(BACK_UP, 900)
    await write(cluster, 8 * TIB // MIB)
    job = await cluster.do(BACK_UP, 900)
    assert (job.total_bytes, target.backups[-1].read_grains) == (MIB, 1)
    await cluster.do(RESTORE, 900)
    await assert_contents(cluster, "r", contents(cluster))


@pytest.mark.long
@simulated()
async def test_share_is_backed_up_while_it_is_served_and_deleted_during_a_scheduled_backup(
    cluster: SimCluster,
) -> None:
    target = await prepare(cluster)
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("n1"),)))
    await cluster.do(requests.ShareVolume(volume="v", address="192.0.2.10/24", smb=True))
    job = await start_copying(cluster)
    with pytest.raises(BusyError, match="is being backed up"):
        await cluster.ask(requests.DeleteShare(volume="v"))
    await cluster.do(requests.FailoverVolume(volume="v"))
    await succeeds(cluster, job)
    assert (await cluster.volume("v")).service.state == "serving"
    assert target.backups[0].grains == contents(cluster)
    await write(cluster, *range(GRAINS))
    await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=3600))
    await cluster.until("it runs", 30, lambda: cluster.world.hosts["n1"].backup_runs)
    await cluster.do(requests.DeleteShare(volume="v"))
    await cluster.nothing_left()
    assert len(await listed(cluster)) == 1

"""A standby volume follows the backups of its original, and always equals one of them."""

import asyncio

import pytest

from tests.sim import shapes
from tests.sim.backups import (
    BACK_UP,
    GRAINS,
    add_target,
    assert_contents,
    contents,
    ended,
    fails,
    prepare,
    simulate,
    simulated,
    start_copying,
    succeeds,
    write,
)
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.recovery import RECORDED_S, lose, reboot_all, recover
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DamagedError,
    InvalidError,
    UnreachableError,
)
from vastskyd.model.units import MIB, TIB
from vastskyd.simulator.backup_targets import FakeTarget

STANDBY = requests.RestoreBackup(backup="v@latest", name="s", every_s=300.0)
UPDATE = requests.UpdateStandby(volume="s")
PROMOTE = requests.PromoteVolume(volume="s")
PROMOTE_AS_IS = requests.PromoteVolume(volume="s", no_update=True)


async def behind(cluster: SimCluster) -> tuple[FakeTarget, dict[int, int]]:
    """Creates the standby, and a newer, larger backup. Returns the standby's contents."""
    target = await prepare(cluster, "n1")
    await cluster.do(
        requests.AddBackupTarget(
            name="nas", url="/mnt/nas", password=target.password, head="n2", replace=True
        )
    )
    await cluster.do(BACK_UP)
    await cluster.do(STANDBY)
    first = contents(cluster)
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=24 * MIB))
    await write(cluster, *range(GRAINS), 20)
    await cluster.do(BACK_UP)
    return target, first


async def kinds(cluster: SimCluster) -> list[str]:
    return [each.kind for each in (await cluster.status()).worst_problems if each.about == "s"]


@pytest.mark.long
@pytest.mark.parametrize("encrypted", [False, True])
def test_updates_follow_the_schedule_until_the_promotion(encrypted: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        target, _ = await behind(cluster)
        await asyncio.sleep(400)
        view = await cluster.volume("s")
        assert (view.origin.backup, view.size_bytes) == (target.backups[1].found.name, 24 * MIB)
        assert "the data of standby volume s is 6" in str((await cluster.status()).notes)
        epoch = cluster.state_of("s").epoch
        assert "equals the latest" in (await cluster.do(UPDATE)).message
        assert cluster.state_of("s").epoch == epoch
        await write(cluster, 3)
        await cluster.do(BACK_UP)
        assert "1.0 MiB copied" in (await cluster.do(UPDATE)).message
        expected = contents(cluster)
        await cluster.do(PROMOTE)
        await write(cluster, 4)
        await cluster.do(BACK_UP)
        await asyncio.sleep(400)
        await assert_contents(cluster, "s", expected)

    def build() -> SimCluster:
        cluster = shapes.converged(1, 2)
        cluster.encrypted = encrypted
        return cluster

    simulate(body, build)


@pytest.mark.parametrize("step", long_except(["searching", "copying", "detaching"], "copying"))
@pytest.mark.parametrize("request_", [UPDATE, PROMOTE], ids=["update", "promote"])
@simulated()
async def test_a_request_during_an_update_gets_a_later_backup(
    cluster: SimCluster, step: str, request_
) -> None:
    target, _ = await behind(cluster)
    await write(cluster, 0)
    await cluster.do(BACK_UP)
    latest = target.backups.pop()
    job = await cluster.start_job(UPDATE)

    def has_reached() -> bool:
        task = cluster.state().backup_tasks[job.id]
        reached = {
            "searching": task.run,
            "copying": task.work.volume,
            "detaching": task.outcome,
        }
        return bool(reached[step])

    while not has_reached():  # noqa: ASYNC110 - a step lasts only milliseconds
        await asyncio.sleep(0.001)
    target.backups.append(latest)
    assert latest.found.name in (await cluster.do(request_)).message
    await succeeds(cluster, job)
    if request_ is UPDATE:
        await cluster.do(PROMOTE_AS_IS)
    await assert_contents(cluster, "s", latest.grains)


@pytest.mark.parametrize("fault", long_except(["damaged", "unreachable", "cancelled"], "damaged"))
@simulated()
async def test_promotion_says_if_it_lacks_the_latest_backup(
    cluster: SimCluster, fault: str
) -> None:
    target, first = await behind(cluster)
    old, new = (each.found for each in target.backups)
    if fault == "unreachable":
        target.error = UnreachableError("no answer")
        message = (await cluster.do(PROMOTE)).message
        assert f"{old.name}; a newer backup may exist" in message
    else:
        if fault == "damaged":
            target.damaged.add(new.volume_id)
            job = await fails(cluster, PROMOTE, "Damaged")
        else:
            update, job = await start_copying(cluster, UPDATE), await cluster.start_job(PROMOTE)
            await cluster.ask(requests.CancelJob(job=update.id))
            job = await fails(cluster, job, "Cancelled")
        assert new.label in job.message
        assert (await cluster.volume("s")).origin
        assert old.name in (await cluster.do(PROMOTE_AS_IS)).message
    await assert_contents(cluster, "s", first)


FAULTS = ["none", "cancel", "removed", "head", "manager", "database", "everything"]


@pytest.mark.parametrize("fault", long_except(FAULTS, "none"))
def test_an_interrupted_update_never_shows(fault: str) -> None:
    async def body(cluster: SimCluster) -> None:
        target, first = await behind(cluster)
        job = await start_copying(cluster, UPDATE)
        target.grain_s = 100.0
        if fault == "cancel":
            await cluster.ask(requests.CancelJob(job=job.id))
        elif fault == "removed":
            target.error = DamagedError("a pack file is missing")
            await fails(cluster, job, "Damaged")
            assert [p.kind for p in (await cluster.status()).worst_problems] == ["standby-failed"]
        elif fault == "head":
            cluster.world.power_cut("n2")
        elif fault == "manager":
            cluster.world.kill_daemon("n1")
            await asyncio.sleep(10)
        elif fault != "none":
            await lose(cluster)
            if fault == "everything":
                await reboot_all(cluster)
            await recover(cluster)
        with pytest.raises(ConflictError, match="is a standby volume"):
            await cluster.attach("s", "n1")
        assert target.backups[0].found.name in (await cluster.do(PROMOTE_AS_IS, 300)).message
        assert (await cluster.volume("s")).size_bytes == 16 * MIB
        await asyncio.sleep(RECORDED_S)
        await assert_contents(cluster, "s", first)

    simulate(body, lambda: shapes.converged(1, 3 if fault == "head" else 2))


@pytest.mark.long
@pytest.mark.parametrize("delay_s", [0.2, 0.4, 0.7, 1.0, 1.3, 1.6, 2.0, 2.5, 3.0, 4.0])
@pytest.mark.parametrize("how", ["as-is", "updated", "database"])
@simulated()
async def test_promotion_at_any_step_gives_the_backup_that_it_names(
    cluster: SimCluster, delay_s: float, how: str
) -> None:
    target, _ = await behind(cluster)
    await cluster.start_job(UPDATE)
    await asyncio.sleep(delay_s)
    if how == "database":
        await lose(cluster)
        await recover(cluster)
        await asyncio.sleep(RECORDED_S)
    message = (await cluster.do(PROMOTE_AS_IS if how == "as-is" else PROMOTE, 300)).message
    (backup,) = (each for each in target.backups if each.found.name in message)
    assert how != "updated" or backup is target.backups[1]
    assert (await cluster.volume("s")).size_bytes == backup.found.size_bytes
    await assert_contents(cluster, "s", backup.grains)


@pytest.mark.long
@pytest.mark.parametrize("fault", ["reboot", "host-down", "database", "cancel"])
@simulated()
async def test_updates_resume(cluster: SimCluster, fault: str) -> None:
    target, _ = await behind(cluster)
    job = await start_copying(cluster, UPDATE)
    if fault == "database":
        await lose(cluster)
        await recover(cluster)
        await asyncio.sleep(70)
        assert await kinds(cluster) == ["standby-failed"]
        await add_target(cluster)
    elif fault == "cancel":
        await cluster.ask(requests.CancelJob(job=job.id))
    else:
        cluster.world.power_cut("n2")
        if fault == "reboot":
            cluster.power_on("n2")
        await ended(cluster, job)
    await succeeds(cluster, await cluster.start_job(UPDATE))
    assert "standby-failed" not in await kinds(cluster)
    await cluster.do(PROMOTE)
    await assert_contents(cluster, "s", target.backups[1].grains)


@pytest.mark.long
@shapes.simulated(lambda: shapes.converged(1, 2))
async def test_a_rebuild_without_a_disk_pauses_the_updates(cluster: SimCluster) -> None:
    await behind(cluster)
    await cluster.detach("v")
    await asyncio.sleep(RECORDED_S)
    cluster.world.power_cut("n2")
    await lose(cluster)
    assert "may have been promoted" in str((await recover(cluster, without=("n2",))).notes)
    assert not (await cluster.volume("s")).origin.every_s
    assert "its updates are paused" in (await cluster.do(PROMOTE)).message


@simulated()
async def test_an_interrupted_restore_stays_incomplete_after_a_rebuild(cluster: SimCluster) -> None:
    await prepare(cluster)
    await cluster.do(BACK_UP)
    await cluster.do(requests.RestoreBackup(backup="v", name="whole"))
    await start_copying(cluster, requests.RestoreBackup(backup="v", name="s"))
    await lose(cluster)
    await recover(cluster)
    await asyncio.sleep(20)
    assert (await cluster.volume("s")).state == "creating"
    assert await kinds(cluster) == ["restore-interrupted"]
    for request in (requests.AttachVolume(volume="s", head="n1"), UPDATE, PROMOTE):
        with pytest.raises(ConflictError, match="was interrupted"):
            await cluster.ask(request)
    await cluster.ask(requests.DeleteVolume(volume="s", dry_run=True))
    await cluster.do(requests.PromoteVolume(volume="s", force=True))
    await cluster.attach("s", "n1")
    await assert_contents(cluster, "whole", contents(cluster))


@pytest.mark.long
@simulated(lambda: shapes.converged(1, 3))
async def test_a_standby_is_maintained_like_a_detached_volume(cluster: SimCluster) -> None:
    target, _ = await behind(cluster)
    change = await cluster.start_job(requests.SetCopies(volume="s", copies=3))
    await cluster.do(UPDATE, 900)
    await succeeds(cluster, change)
    with pytest.raises(BusyError, match="target nas: s"):
        await cluster.ask(requests.RemoveBackupTarget(name="nas"))
    del target.backups[1]
    job = await start_copying(cluster, UPDATE)
    with pytest.raises(BusyError, match="being updated"):
        await cluster.ask(requests.DeleteVolume(volume="s"))
    await succeeds(cluster, job)
    job = await cluster.start_job(UPDATE)
    await cluster.do(requests.DeleteVolume(volume="s"))
    await fails(cluster, job, "Conflict")


@pytest.mark.long
@simulated(lambda: shapes.converged(1, 2, disk_bytes=TIB, hardware=shapes.INSTANT))
async def test_a_standby_of_16_tib(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * TIB, thin=True))
    await cluster.attach(head="n1")
    await add_target(cluster)
    for request in (STANDBY, UPDATE):
        await write(cluster, 0, 16 * TIB // MIB - 1)
        await cluster.do(BACK_UP)
        await cluster.do(request)
    await cluster.do(PROMOTE)
    await assert_contents(cluster, "s", contents(cluster))


def test_refusals() -> None:
    async def body(cluster: SimCluster) -> None:
        await prepare(cluster)
        for backup, every_s in (("v@1", 300.0), ("v", 1.0), ("v", -1.0), ("v", float("nan"))):
            with pytest.raises(InvalidError):
                await cluster.ask(requests.RestoreBackup(backup=backup, name="s", every_s=every_s))
        with pytest.raises(ConflictError, match="not a standby"):
            await cluster.ask(requests.PromoteVolume(volume="v"))

    simulate(body)

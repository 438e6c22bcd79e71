"""Backups must not endanger the volume's writes, or the backup that somebody is about to need."""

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
from tests.sim.fixtures import pools
from tests.sim.fixtures.hosts import reboot_head, skip
from vastskyd.manager.features.backups.times import DAY_S
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.errors import CancelledError, DeviceError, InvalidError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.devicemapper.pools import FakeThinPools

pytestmark = pytest.mark.long

KEEP_ONE = requests.SetBackupSchedule(volume="v", every_s=DAY_S, keep_last=1)


@pytest.fixture(autouse=True)
def recheck_after_clock_jumps(monkeypatch: pytest.MonkeyPatch) -> None:
    """The manager finds due backups only periodically. Until then, a pass for another volume would
    differ from the full pass that `simulate` compares it with."""
    recheck, days = Manager._recheck, set()

    def on_each_day(manager: Manager) -> None:
        day = round((manager._clock.now_s() - manager._clock.monotonic_s()) / DAY_S)
        if day not in days:
            days.add(day)
            manager._recheck_s = 0
        recheck(manager)

    monkeypatch.setattr(Manager, "_recheck", on_each_day)


async def with_scheduled_backup(cluster: SimCluster):
    target = await prepare(cluster)
    await cluster.ask(KEEP_ONE)
    await skip(cluster, 0)
    return target


@pytest.mark.parametrize("is_queued", [False, True])
@simulated()
async def test_retention_waits_for_a_restore(cluster: SimCluster, is_queued: bool) -> None:
    target = await with_scheduled_backup(cluster)
    expected, name = contents(cluster), target.backups[0].found.name
    await write(cluster, 0)
    await cluster.create("other", size_bytes=16 * MIB)
    await cluster.attach("other", "n1")
    await write(cluster, *range(GRAINS), volume="other")
    rival = requests.CreateBackup(volume="other")
    if is_queued:
        await cluster.do(rival)
        rival = requests.RestoreBackup(backup="other", name="first", head="n1")
    busy = await start_copying(cluster, rival)
    target.grain_s = 60
    job = await cluster.start_job(requests.RestoreBackup(backup=name, name="r", head="n1"))
    await asyncio.sleep(10)
    assert ("queued" in (await shown(cluster, job)).message) == is_queued
    await skip(cluster, DAY_S)
    await asyncio.sleep(60)
    target.grain_s = 0
    await succeeds(cluster, busy)
    await succeeds(cluster, job)
    assert len(await listed(cluster, volume="v")) == 2
    await assert_contents(cluster, "r", expected)
    await skip(cluster, DAY_S)
    assert len(await listed(cluster, volume="v")) == 1


@pytest.mark.parametrize("found_by", ["verify", "restore"])
@simulated()
async def test_retention_waits_while_backups_are_damaged(
    cluster: SimCluster, found_by: str
) -> None:
    target = await with_scheduled_backup(cluster)
    target.damaged.add(cluster.state_of("v").id)
    verify = requests.VerifyBackups(volume="v")
    restore = requests.RestoreBackup(backup="v", name="r")
    await fails(cluster, verify if found_by == "verify" else restore, "Damaged")
    assert await problems(cluster) == ["backup-damaged"]
    await skip(cluster, DAY_S)
    assert [each.scheduled for each in await listed(cluster)] == [True, True]


@pytest.mark.parametrize("change", [{"keep_last": 9}, {"every_s": 0}])
@simulated()
async def test_queued_backup_uses_the_current_retention(cluster: SimCluster, change: dict) -> None:
    target = await with_scheduled_backup(cluster)
    await cluster.create("other", size_bytes=16 * MIB)
    await cluster.attach("other", "n2")
    await write(cluster, *range(GRAINS), volume="other")
    await start_copying(cluster, requests.CreateBackup(volume="other"))
    target.grain_s = 60
    await skip(cluster, DAY_S)
    assert (await status_of(cluster)).job
    await cluster.ask(msgspec.structs.replace(KEEP_ONE, **change))
    target.grain_s = 0
    await cluster.until("the backups end", 300, lambda: not cluster.state().backup_tasks)
    assert len(await listed(cluster, volume="v")) == 2


@simulated()
async def test_restore_by_name_selects_the_volume_that_has_it_now(cluster: SimCluster) -> None:
    await prepare(cluster)
    expected = contents(cluster)
    await cluster.do(BACK_UP)
    await cluster.detach()
    await cluster.ask(requests.RenameVolume(volume="v", name="w"))
    await cluster.create("x", size_bytes=16 * MIB)
    await cluster.do(requests.CreateBackup(volume="x"))
    await cluster.ask(requests.RenameVolume(volume="x", name="y"))
    await cluster.ask(requests.RenameVolume(volume="w", name="x"))
    await assert_restores(cluster, expected, "x")


@pytest.mark.parametrize("has_base", [False, True])
@simulated(lambda: shapes.converged(1, 2, disks=1, disk_bytes=176 * MIB))
async def test_running_backup_does_not_block_writes(cluster: SimCluster, has_base: bool) -> None:
    await cluster.create(size_bytes=64 * MIB)
    await cluster.attach(head="n1")
    await write(cluster, *range(64))
    target = await add_target(cluster)
    if has_base:
        await cluster.do(BACK_UP)
        await write(cluster, *range(24))
    job = await start_copying(cluster)
    target.grain_s = 600
    async with asyncio.timeout(120):
        await write(cluster, *range(24 if has_base else 64))
    target.grain_s = 0
    if has_base:  # deleting the base frees enough
        await succeeds(cluster, job)
    else:
        await fails(cluster, job, "NoSpace")
        assert await problems(cluster) == ["backup-failed"]


@pytest.mark.parametrize("has_base", [False, True])
@simulated(lambda: pools.spacious(pools.TWO_STORES))
async def test_full_pool_can_grow_after_a_restart_of_the_manager(
    cluster: SimCluster, has_base: bool
) -> None:
    """The new manager must not give up a snapshot before it knows the hosts' free space."""
    await cluster.do(requests.CreateVolume(name="v", size_bytes=128 * MIB, thin=True))
    await cluster.attach(head=pools.HEAD)
    await write(cluster, *range(24))
    target = await add_target(cluster)
    if has_base:
        await cluster.do(BACK_UP)
        await write(cluster, *range(24))
    job = await start_copying(cluster)
    target.grain_s = 60
    cluster.world.kill_daemon(cluster.manager)
    for host in ("s1", "s2"):
        cluster.world.kill_daemon(host, down_s=15)
    writes = cluster.spawn(write(cluster, *range(128)))
    await asyncio.sleep(10)
    assert (await cluster.volume("v")).health == "stalled"
    await writes
    target.grain_s = 0
    await succeeds(cluster, job)
    assert "backup-base-deleted" not in await cluster.events()


@simulated(lambda: shapes.converged(1, 2, disks=1, disk_bytes=352 * MIB))
async def test_restore_of_a_thin_volume_that_does_not_fit(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=128 * MIB, thin=True))
    await cluster.attach(head="n1")
    await write(cluster, *range(100))
    await add_target(cluster)
    await cluster.do(BACK_UP)
    job = await cluster.start_job(requests.RestoreBackup(backup="v", name="r"))
    await asyncio.sleep(120)
    assert "pool is full and cannot grow" in (await shown(cluster, job)).message
    await cluster.ask(requests.CancelJob(job=job.id))
    await cluster.do(BACK_UP, 300)


@pytest.mark.parametrize("reboots", [True, False])
@simulated()
async def test_run_that_systemd_stops_continues_after_a_reboot(
    cluster: SimCluster, reboots: bool
) -> None:
    await prepare(cluster)
    job = await start_copying(cluster)
    (run,) = cluster.world.hosts["n2"].backup_runs.values()
    run.kill(CancelledError("the job's unit was stopped"))
    await asyncio.sleep(10)
    if reboots:
        await reboot_head(cluster)
        await succeeds(cluster, job)
    else:
        await fails(cluster, job, "Conflict")
        assert await problems(cluster) == ["backup-failed"]


def test_base_that_cannot_be_compared_is_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    compare = FakeThinPools.changed_ranges

    async def without_base(pools, name, device, since=None):
        if since is not None:
            raise DeviceError(f"thin_delta failed: unable to find mapping tree for {since}")
        return await compare(pools, name, device)

    monkeypatch.setattr(FakeThinPools, "changed_ranges", without_base)

    async def body(cluster: SimCluster) -> None:
        target = await prepare(cluster)
        await cluster.do(BACK_UP)
        await write(cluster, 1)
        await cluster.do(BACK_UP)
        assert target.backups[-1].grains == contents(cluster)

    simulate(body)


@simulated()
async def test_folder_that_jobs_cannot_keep_files_in_is_refused(cluster: SimCluster) -> None:
    for url in ("/tmp", "/tmp/b", "//var/./tmp/b", "/etc/b", "/var/lib/vastsky/b", "/dev/b"):
        with pytest.raises(InvalidError, match="cannot be below"):
            await add_target(cluster, url=url)
    await add_target(cluster, url="/tmpfiles")


@simulated()
async def test_replacing_a_folder_that_is_not_mounted_creates_no_catalog(
    cluster: SimCluster,
) -> None:
    await add_target(cluster)
    cluster.world.backup_targets.clear()
    again = requests.AddBackupTarget(name="nas", url=URL, password=PASSWORD, replace=True)
    await fails(cluster, again, "NotFound")
    assert not cluster.world.backup_targets

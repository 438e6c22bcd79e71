"""Backups have the volume's data, even if it has changed below the thin pool."""

import asyncio

import msgspec
import pytest

from tests.sim import shapes
from tests.sim.backups import (
    BACK_UP,
    add_target,
    contents,
    fails,
    listed,
    prepare,
    problems,
    simulate,
    simulated,
    start_copying,
    status_of,
    succeeds,
    write,
)
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import reboot_head, skip
from tests.sim.fixtures.legs import flip, scrub
from vastskyd.manager.features.backups.times import DAY_S
from vastskyd.model.api import requests
from vastskyd.model.errors import BusyError, ConflictError, InvalidError, NoSpaceError
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator.kernel.devicemapper.pools import FakeThinPools

COMPARE = requests.VerifyBackups(volume="v", compare=True)


@pytest.mark.parametrize("is_running", [False, True])
@simulated(lambda: SimCluster(1, disk_bytes=512 * MIB))
async def test_backup_after_a_repair_has_the_repaired_data(
    cluster: SimCluster, is_running: bool
) -> None:
    target = await prepare(cluster, "h1", copies=3)
    await asyncio.sleep(15)
    for grain in range(6):  # whichever legs the backup reads
        flip(cluster, 0, grain // 2, grain * MIB)
    job = await start_copying(cluster)
    (run,) = cluster.world.hosts["h1"].backup_runs.values()
    await cluster.until("the wrong data is read", 60, lambda: run.status.done_bytes >= 6 * MIB)
    target.grain_s = 200
    if not is_running:
        await succeeds(cluster, job)
    await scrub(cluster)
    assert run.status.ended != is_running
    target.grain_s = 0
    await succeeds(cluster, job)
    assert target.backups[-1].grains != contents(cluster)
    assert "latest backup of volume v may" in str((await cluster.status()).notes)
    await cluster.do(BACK_UP)
    assert "latest backup" not in str((await cluster.status()).notes)
    assert target.backups[-1].grains == contents(cluster)
    warning = f"; {target.backups[0].found.name} on nas may have wrong data"
    restore = requests.RestoreBackup(backup=target.backups[0].found.name, name="r")
    for request in (COMPARE, restore):
        assert warning in (await cluster.do(request)).message
    assert [each.suspect for each in await listed(cluster)] == [True, False]
    await scrub(cluster)
    assert (await status_of(cluster)).incremental


@pytest.mark.parametrize("cause", ["replaced-leg", "forced-attach", "month", "interval", "request"])
@shapes.simulated(lambda: shapes.converged(1, 2))
async def test_causes_of_a_full_read(cluster: SimCluster, cause: str) -> None:
    target = await prepare(cluster)
    await cluster.do(BACK_UP)
    target.backups[0].grains[3] += 1
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=96 * MIB))
    await skip(cluster, 20 * DAY_S)
    await cluster.do(BACK_UP)
    assert target.backups[-1].read_grains == 0
    if cause == "replaced-leg":
        disk = cluster.state().disk_of(cluster.state_of("v").segments[0].legs[0].extent)
        await cluster.do(requests.RetireDisk(disk=disk.id), 600)
    elif cause == "forced-attach":
        await cluster.detach()
        await cluster.do(requests.AttachVolume(volume="v", head="n1", force=True))
    elif cause == "month":
        await skip(cluster, 10 * DAY_S)
    elif cause == "interval":
        daily = requests.SetBackupSchedule(volume="v", every_s=DAY_S, at="12:34")
        await cluster.ask(msgspec.structs.replace(daily, full_every_s=7 * DAY_S))
        await cluster.ask(daily)
    await cluster.do(requests.CreateBackup(volume="v", full=cause == "request"))
    assert target.backups[-1].grains == contents(cluster)
    assert (await status_of(cluster)).incremental


@pytest.mark.parametrize("is_detached", [False, True])
@simulated()
async def test_comparison(cluster: SimCluster, is_detached: bool) -> None:
    target = await prepare(cluster)
    with pytest.raises(ConflictError, match="no snapshot"):
        await cluster.do(COMPARE)
    await cluster.do(BACK_UP)
    with pytest.raises(InvalidError):
        await cluster.do(msgspec.structs.replace(COMPARE, repair=True))
    await write(cluster, 1)
    if is_detached:
        await cluster.detach()
    assert "matches its snapshot" in (await cluster.do(COMPARE)).message
    target.backups[0].grains[3] += 1
    await fails(cluster, COMPARE, "Damaged")
    await cluster.do(requests.VerifyBackups(volume="v"))
    assert await problems(cluster) == ["backup-damaged"]
    await start_copying(cluster)
    message = (await cluster.do(COMPARE, 300)).message
    assert target.backups[1].found.name in message
    assert f"{target.backups[0].found.name} on nas may have wrong data" in message
    assert await problems(cluster) == []
    assert [bool(each.verified_s) for each in await listed(cluster)] == [False, True]


@pytest.mark.long
@simulated(lambda: SimCluster(1, disk_bytes=512 * MIB))
async def test_comparison_clears_only_the_suspicion_of_the_compared_backup(
    cluster: SimCluster,
) -> None:
    await prepare(cluster, "h1", copies=3)
    for _ in range(2):
        await cluster.do(BACK_UP)
    flip(cluster, 0, 0, 0)
    await scrub(cluster)
    assert [each.suspect for each in await listed(cluster)] == [True, True]
    await cluster.do(COMPARE)
    assert [each.suspect for each in await listed(cluster)] == [True, False]


@simulated()
async def test_comparison_on_two_targets_continues_after_a_reboot(cluster: SimCluster) -> None:
    await prepare(cluster)
    await add_target(cluster, "usb", "/mnt/usb")
    for name in ("nas", "usb"):
        await cluster.do(requests.CreateBackup(volume="v", target=name))
    job = await start_copying(cluster, COMPARE)
    await reboot_head(cluster)
    assert (await succeeds(cluster, job)).message.count("matches its snapshot") == 2


def test_backup_outlasts_a_long_listing_of_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    async def busy(*_):
        await asyncio.sleep(20)
        raise BusyError("the snapshots are being compared by another request")

    async def body(cluster: SimCluster) -> None:
        await prepare(cluster)
        with monkeypatch.context() as patch:
            patch.setattr(FakeThinPools, "changed_ranges", busy)
            job = await cluster.start_job(BACK_UP)
            await asyncio.sleep(100)
        await succeeds(cluster, job)

    simulate(body)


@pytest.mark.long
@pytest.mark.parametrize("free_mib", [900, 3300])
def test_reserve_of_a_pool_leaves_space_for_other_backups(free_mib: int) -> None:
    """Another snapshot of an attached volume needs 1.1 GiB, and an eighth of it is 2.5 GiB."""

    async def body(cluster: SimCluster) -> None:
        await add_target(cluster)
        for name in "vwx":
            await cluster.do(requests.CreateVolume(name=name, size_bytes=20 * GIB), 3600)
        before = await cluster.status()
        for name in "vwx":
            assert "allocated" in (await cluster.do(requests.CreateBackup(volume=name))).message
        await cluster.attach(head="n1")
        await asyncio.sleep(30)
        status = await cluster.status()
        assert before.free_bytes - status.free_bytes < 3 * 2 * 100 * MIB
        assert any("nearly full" in each for each in status.problems)
        if free_mib > 1000:
            await cluster.do(BACK_UP)
        else:
            with pytest.raises(NoSpaceError, match="next snapshot needs"):
                await cluster.do(BACK_UP)

    simulate(body, lambda: shapes.converged(1, 2, disks=1, disk_bytes=60 * GIB + free_mib * MIB))

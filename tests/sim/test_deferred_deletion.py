"""Deleting a volume after its last snapshot and clone, and the other requests for drivers."""

import asyncio
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from tests.sim import stores
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.pools import attach_idle, attach_thin, overwrite, spacious
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.snapshots import HEAD, OTHER, copied, make
from tests.sim.fixtures.volumes import SMALL
from tests.sim.shapes import simulated
from tests.sim.shares import new_share
from tests.tiers import long_except
from vastskyd.head.planning.actions import UnmapCloneSource
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.records import CacheMode
from vastskyd.model.errors import BusyError, ConflictError, VastskyError
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm

DELETE = requests.DeleteVolume(volume="v", when_unused=True)


@pytest.mark.parametrize("rebuild", long_except([False, True], False))
@simulated(spacious)
async def test_volume_remains_until_its_last_snapshot_and_clone_are_gone(
    cluster: SimCluster, rebuild: bool
) -> None:
    await attach_idle(cluster, size_bytes=SMALL)
    await overwrite(cluster, 4)
    await make(cluster)
    with pytest.raises(BusyError, match="is attached"):
        await cluster.ask(DELETE)
    await cluster.detach()
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=3600))
    old = (await cluster.do(DELETE)).subject
    await cluster.do(replace(DELETE, volume=old))
    await cluster.create("other", SMALL)
    if rebuild:
        await lose(cluster)
        await recover(cluster)
    (view,) = (await cluster.ask(requests.ListVolumes(snapshot="monday"))).volumes
    assert (view.name, view.deleting, view.snapshot_every_s) == (f"deleted-{old}", True, 0)
    for refused in (
        requests.AttachVolume(volume=old, head=HEAD),
        requests.CreateSnapshot(volume=view.name),
        requests.RenameVolume(volume=old, name="w"),
        requests.CloneVolume(volume=old, name="w"),
    ):
        with pytest.raises(ConflictError, match="was deleted"):
            await cluster.ask(refused)
    job = await cluster.start_job(requests.CloneVolume(volume=old, name="v", snapshot="monday"))
    await cluster.ask(requests.DeleteSnapshot(volume=old, snapshot="monday"))
    assert not (await cluster.ask(requests.ListVolumes(snapshot="monday"))).volumes
    await cluster.attach("v", OTHER)
    await copied(cluster, job)
    await cluster.until("it is deleted", 30, lambda: old not in cluster.state().volumes)
    await cluster.checker.read_all(OTHER, "v")
    await cluster.detach()
    await cluster.do(DELETE)
    await cluster.delete("other")
    await cluster.nothing_left()


@pytest.mark.parametrize("head_reboots", [False, True])
@simulated(spacious)
async def test_source_is_detached_before_it_is_deleted(
    cluster: SimCluster, caplog, head_reboots: bool
) -> None:
    """A fenced head would kill the export server that the clone has used, with its other legs."""
    await attach_thin(cluster, 2)
    await overwrite(cluster, 4)
    await cluster.detach()
    await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
    old = (await cluster.do(DELETE)).subject
    if head_reboots:
        while (source := cluster.state().volumes[old]).pool.clones:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        cluster.world.power_cut(source.attachment.head)
        cluster.power_on(source.attachment.head)
    await cluster.until("it is deleted", 120, lambda: old not in cluster.state().volumes)
    await asyncio.sleep(5)
    assert "it was fenced" not in caplog.text


async def _after_the_job(cluster: SimCluster, job: Job) -> None:
    while job.state is JobState.RUNNING:
        await asyncio.sleep(0.001)
        (job,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs


async def _while_the_job_is_stored(cluster: SimCluster, job: Job) -> None:
    """Returns when the job's end is in the database, but not yet in the manager's memory."""
    stored = asyncio.Event()

    def observe(_) -> None:
        if cluster.state().jobs[job.id].state is not JobState.RUNNING:
            stored.set()

    cluster.records.observers.append(observe)
    await stored.wait()


async def _after_deleting_the_clone(cluster: SimCluster, job: Job) -> None:
    while not job.done_bytes:
        await asyncio.sleep(0.001)
        (job,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert job.state is JobState.RUNNING
    await cluster.ask(requests.DeleteVolume(volume="w"), by=cluster.manager)


@pytest.mark.parametrize(
    "moment", [_after_the_job, _while_the_job_is_stored, _after_deleting_the_clone]
)
@simulated(spacious)
async def test_deletion_just_after_the_last_clone_kills_no_server(
    cluster: SimCluster, monkeypatch, moment
) -> None:
    await attach_thin(cluster, 2)
    await overwrite(cluster, 4)
    await cluster.detach()
    job = await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
    monkeypatch.setattr(FakeDm, "end_writers", end_writers := AsyncMock(return_value=()))
    await moment(cluster, job)
    async with asyncio.timeout(5):
        await cluster.ask(requests.DeleteVolume(volume="v"), by=cluster.manager)
    await asyncio.sleep(5)
    assert not end_writers.called
    if await cluster.find("w"):
        await cluster.delete("w")
    await cluster.nothing_left()


SERVICES = {
    "docs": (new_share(), requests.DeleteShare(volume="docs")),
    "media-set-1": (stores.new_store(), requests.DeleteStore(store="media")),
}


@pytest.mark.parametrize(("volume", "delay_s"), [("docs", 3), ("media-set-1", 3), ("docs", 30)])
@stores.simulated(hosts=2)
async def test_deletion_of_a_service_waits_up_to_20_s_for_former_clones(
    cluster: SimCluster, monkeypatch, volume: str, delay_s: int
) -> None:
    create, delete = SERVICES[volume]
    await cluster.do(create)
    for each in list(cluster.state().volumes.values()):
        await cluster.detach(each.name)
    job = await cluster.start_job(requests.CloneVolume(volume=volume, name="w"))
    await _while_the_job_is_stored(cluster, job)
    monkeypatch.setattr(FakeDm, "end_writers", end_writers := AsyncMock(return_value=()))
    with monkeypatch.context() as patch:
        patch.setattr(UnmapCloneSource, "run", lambda *_: asyncio.sleep(1))  # a slow head
        job = await cluster.start_job(delete)
        await asyncio.sleep(delay_s)
        has_given_up = not await cluster.find(volume)
    assert (await cluster.job(job)).state is JobState.DONE
    await cluster.delete("w")
    await cluster.nothing_left()
    assert end_writers.called == has_given_up == (delay_s > 20)


@pytest.mark.parametrize("near", long_except(["s1", "s2", "s3"], "s2"))
@simulated(spacious)
async def test_clone_overrides_the_settings_of_its_source(cluster: SimCluster, near: str) -> None:
    await attach_thin(cluster, 2)
    await overwrite(cluster, 4)
    await cluster.detach()  # so that the clone starts too small, and is extended
    request = requests.CloneVolume(volume="v", name="w", copies=1, shared=True, near=near)
    for wrong, why in (
        (replace(request, near="nowhere"), "no node"),
        (replace(request, disk_class="tape"), "tape"),
        (replace(request, cache=CacheMode.WRITE_BACK), "cannot use write-back"),
    ):
        with pytest.raises(VastskyError, match=why):
            await cluster.ask(wrong)
    await cluster.do(request)
    view = await cluster.volume("w")
    assert view.shared
    assert [leg.node for each in view.segments[:2] for leg in each.legs] == [near, near]
    assert cluster.state_of("w").home is None

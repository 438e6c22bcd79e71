"""Clones, compactions and moves of a volume that has lost a block."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.losses import (
    BAD,
    NAMED,
    damage_all_copies,
    lose_on_all_legs,
    until_job_says,
)
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.fixtures.replicas import apart, replicas, unreadable
from tests.sim.shapes import simulated
from vastskyd.manager.rules.pools import unreadable_clones
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError, DeviceError

CLONE = requests.CloneVolume(volume="v", name="w")
COMPACT = requests.CompactVolume(volume="v")


@simulated(apart)
async def test_only_contents_with_the_loss_are_refused(cluster: SimCluster) -> None:
    await replicas(cluster)
    await cluster.do(requests.CreateSnapshot(volume="v", name="old"))
    await lose_on_all_legs(cluster)
    with pytest.raises(ConflictError, match=NAMED):
        await cluster.ask(CLONE)
    assert await cluster.checker.write("h1", "v", BAD)
    await cluster.until("one is left", 90, lambda: len(cluster.state_of("v").lost_ranges) == 1)
    with pytest.raises(ConflictError, match="of snapshot old"):
        await cluster.ask(requests.CloneVolume(volume="v", name="w", snapshot="old"))
    await cluster.do(CLONE)


@simulated(apart)
async def test_compaction_keeps_a_volume_with_a_loss(cluster: SimCluster) -> None:
    await replicas(cluster)
    await cluster.do(requests.CreateSnapshot(volume="v", name="old"))
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="old"))
    await lose_on_all_legs(cluster)
    await cluster.detach()
    with pytest.raises(ConflictError, match=NAMED):
        await cluster.ask(COMPACT)
    before = cluster.state_of("v").id
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)  # the disks do not record the ranges
    await recover(cluster)
    job = await cluster.job(await cluster.start_job(COMPACT))
    assert "is not compacted" in job.message
    assert list(cluster.state().volumes) == [before]


@pytest.mark.default_cases("clone")
@pytest.mark.parametrize("kind", ["clone", "thin", "compaction"])
@simulated(apart)
async def test_a_copy_that_finds_the_loss_fails_and_resumes(
    cluster: SimCluster, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unreadable_clones, "PATIENCE_S", 3.0)
    await replicas(cluster, thin=kind != "clone")
    damage_all_copies(cluster)
    await cluster.detach()
    name, request = ("v", COMPACT) if kind == "compaction" else ("w", CLONE)
    job = await cluster.start_job(request)
    await until_job_says(cluster, job, NAMED)
    job = await asyncio.wait_for(cluster.job(job), 90)
    assert (job.error_code, NAMED in job.message) == (DeviceError.code, True)
    await cluster.until("no head retries", 30, lambda: not cluster.state_of(name).attachment)
    assert NAMED in (await cluster.volume(name)).errors[0].message
    cluster.checker.grains[name] = cluster.checker.grains.pop("v")
    await cluster.attach(name, "h2")
    assert await cluster.checker.write("h2", name, BAD)

    async def is_copied() -> bool:
        return (await cluster.volume(name)).is_healthy()

    await cluster.until("it is copied", 120, is_copied)
    await cluster.checker.read_all("h2", name)


@pytest.mark.long
@simulated(apart)
async def test_the_move_of_a_single_copy_names_the_loss(cluster: SimCluster) -> None:
    (leg,) = await replicas(cluster, copies=1)
    await lose_on_all_legs(cluster)
    job = await cluster.start_job(requests.MaintainNode(node=leg.disk.node, empty=True))
    await until_job_says(cluster, job, NAMED)
    assert await cluster.checker.write("h1", "v", BAD)
    assert (await cluster.job(job)).state == "done"


@pytest.mark.long
@simulated(apart)
async def test_the_move_of_a_single_copy_names_its_read_error(cluster: SimCluster) -> None:
    (leg,) = await replicas(cluster, copies=1)
    damage_all_copies(cluster)
    job = await cluster.start_job(requests.MaintainNode(node=leg.disk.node, empty=True))
    await until_job_says(cluster, job, "has had a read error")
    leg.media.unreadable.clear()
    assert (await cluster.job(job)).state == "done"
    assert not await unreadable(cluster)


@pytest.mark.long
@simulated(apart)
async def test_a_clone_resumes_when_the_block_returns(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unreadable_clones, "PATIENCE_S", 3.0)
    legs = await replicas(cluster)
    damage_all_copies(cluster)
    await cluster.detach()
    assert (await cluster.job(await cluster.start_job(CLONE))).state == "failed"
    await cluster.until("no head retries", 30, lambda: not cluster.state_of("w").attachment)
    for leg in legs:
        leg.media.unreadable.clear()
    await cluster.until("it is copied", 300, lambda: not cluster.state_of("v").pool.clones)
    cluster.checker.grains["w"] = cluster.checker.grains["v"]
    await cluster.attach("w", "h2")
    await cluster.checker.read_all("h2", "w")

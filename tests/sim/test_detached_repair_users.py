"""A volume that is mended, and whoever wants it meanwhile: they come first."""

import asyncio
from functools import partial

import pytest

from tests.sim.cluster import (
    TOGETHER,
    Shape,
    SimCluster,
)
from tests.sim.fixtures.disks import SPREAD
from tests.sim.put_away import (
    HEADS,
    detached,
    filling,
    healed,
    holds_everything,
    mending,
    plug_in,
    pull,
    running,
    spread,
)
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.cluster.records import AttachmentState
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId


async def _while_mended(cluster: SimCluster, when: str) -> str:
    await detached(cluster)
    pull(cluster)
    on = await mending(cluster)
    if when == "filling":
        await cluster.until("it is rebuilt", 30, partial(filling, cluster))
    elif when == "leaving":
        await cluster.until(
            "it is given back",
            120,
            lambda: (
                (at := cluster.state_of("v").attachment) is not None
                and at.state is AttachmentState.DETACHING
            ),
        )
    return on


WHENS = ("begun", "filling", "leaving")


@pytest.mark.parametrize("when", long_except(WHENS, "filling"))
@pytest.mark.parametrize("same", [True, False], ids=["same", "other"])
@simulated(spread)
async def test_attach_takes_priority_over_a_repair(
    cluster: SimCluster, same: bool, when: str
) -> None:
    on = await _while_mended(cluster, when)
    head = on if same else next(each for each in HEADS if each != on)
    epoch = cluster.state_of("v").epoch
    await cluster.do(requests.AttachVolume(volume="v", head=NodeId(head)), within_s=10)
    assert cluster.attached_on("v") == head
    assert cluster.world.hosts[head].has_volume("v")
    if same and when == "filling":
        assert cluster.state_of("v").epoch == epoch, "what is filled goes on being so"
    await cluster.checker.read_all(head, "v")
    await cluster.checker.write(head, "v", 3)
    await cluster.until("redundant", 120, cluster.redundant)
    assert cluster.attached_on("v") == head
    if not same:
        await cluster.until("it is not there", 20, lambda: not cluster.stacks(on))
    assert not {"head-fenced", "mending-failed"} & set(await cluster.events())
    await cluster.detach()
    await holds_everything(cluster)


@simulated(spread)
async def test_attach_does_not_wait_for_a_stuck_repair_head(cluster: SimCluster) -> None:
    on = await _while_mended(cluster, "filling")
    cluster.world.freeze(on)
    other = next(each for each in HEADS if each != on)
    job = await cluster.start_job(requests.AttachVolume(volume="v", head=NodeId(other)))
    view = await cluster.volume("v")
    assert (view.head, view.attachment) == (other, AttachmentState.FENCING)
    again = await cluster.start_job(requests.AttachVolume(volume="v", head=NodeId(other)))
    assert again.id == job.id
    with pytest.raises(BusyError):
        await cluster.ask(requests.DeleteVolume(volume="v"))
    async with asyncio.timeout(25):
        assert (await cluster.job(job)).state is JobState.DONE
    assert running(cluster, JobKind.ATTACH) == []
    cluster.world.thaw(on)
    await cluster.checker.write(other, "v", 3)
    await cluster.until("redundant", 120, cluster.redundant)
    await cluster.until("it is not there", 20, lambda: not cluster.stacks(on))
    await cluster.detach()
    await holds_everything(cluster)


@pytest.mark.parametrize("how", ["cancel", "detach"])
@simulated(spread)
async def test_repair_continues_after_a_withdrawn_attach(cluster: SimCluster, how: str) -> None:
    on = await _while_mended(cluster, "filling")
    cluster.world.freeze(on)
    other = next(each for each in HEADS if each != on)
    job = await cluster.start_job(requests.AttachVolume(volume="v", head=NodeId(other)))
    if how == "cancel":
        await cluster.ask(requests.CancelJob(job=job.id))
    else:
        await cluster.do(requests.DetachVolume(volume="v"))
    assert (await cluster.job(job)).state is JobState.FAILED
    cluster.world.thaw(on)
    await healed(cluster)
    assert cluster.attached_on("v") == ""
    await holds_everything(cluster)


@pytest.mark.parametrize(
    "shape", long_except([SPREAD, TOGETHER], SPREAD), ids=["spread", "together"]
)
@pytest.mark.parametrize("when", long_except(WHENS, "filling"))
def test_volume_can_be_deleted_during_a_repair(when: str, shape: Shape) -> None:
    async def body(cluster: SimCluster) -> None:
        await _while_mended(cluster, when)
        await cluster.do(requests.DeleteVolume(volume="v"), within_s=2)
        await cluster.create("v")
        await cluster.attach("v")
        cluster.checker.forget("v")
        await cluster.detach("v")
        await cluster.until("all jobs end", 60, lambda: not running(cluster, *JobKind))
        plug_in(cluster)
        await cluster.delete()
        await cluster.nothing_left(120)

    simulate(body, lambda: SimCluster(64, shape))


@simulated(spread)
async def test_volume_under_repair_counts_as_detached(cluster: SimCluster) -> None:
    on = await _while_mended(cluster, "filling")
    job = await cluster.do(requests.DetachVolume(volume="v"))
    assert job.message == "volume v is not attached"
    for request in (
        requests.ScrubVolume(volume="v"),
        requests.FailoverVolume(volume="v", head="h2"),
    ):
        with pytest.raises(ConflictError, match="is not attached"):
            await cluster.ask(request)
    jobs = cluster.state().jobs.values()
    rebuild = next(j for j in jobs if j.kind is JobKind.REBUILD and j.state is JobState.RUNNING)
    with pytest.raises(ConflictError, match="a rebuild cannot be cancelled"):
        await cluster.ask(requests.CancelJob(job=rebuild.id))
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h1"), NodeId("h2"))))
    cluster.world.power_cut(on)
    await asyncio.sleep(20)
    assert cluster.owner("v") == ""
    await healed(cluster)
    cluster.power_on(on)
    await holds_everything(cluster)


@simulated(spread)
async def test_repairing_head_can_be_removed(cluster: SimCluster) -> None:
    on = await _while_mended(cluster, "filling")
    await cluster.ask(requests.RemoveNode(node=NodeId(on)))
    await cluster.until("it is whole", 120, cluster.redundant)
    await cluster.until("it is given back", 30, lambda: not cluster.mended_on("v"))

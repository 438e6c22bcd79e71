"""Tests clones that are larger than their source, and repeated and queued growth."""

import pytest

from tests.sim import backups, shapes
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.services import device, grow
from tests.sim.shapes import simulated
from vastskyd.manager.state.pools import allocated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.units import GIB, MIB, TIB

SIZE, LARGER = 24 * MIB, 56 * MIB
LAST = LARGER // MIB - 1
GROW = requests.GrowVolume(volume="w", size_bytes=LARGER)
KINDS = pytest.mark.parametrize(
    "options", [{}, {"thin": True}, {"layout": Layout.RAID5}], ids=["thick", "thin", "raid5"]
)


def simulate(body: object, hosts: int = 2) -> None:
    shapes.simulate(body, lambda: shapes.converged(1, hosts))


async def source(cluster: SimCluster, **options: object) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=SIZE, **options))
    await cluster.attach(head="n1")
    await backups.write(cluster, *range(0, SIZE // MIB, 2), SIZE // MIB - 1)


async def start_clone(cluster: SimCluster, **options: object) -> Job:
    for number, value in backups.contents(cluster).items():
        cluster.checker.grain("w", number).acked = value
    return await cluster.start_job(requests.CloneVolume(volume="v", name="w", **options))


def slow_down(cluster: SimCluster, delay_s: float) -> None:
    for host in cluster.world.hosts.values():
        for media in host.media:
            media.slow_s = delay_s


async def verify(cluster: SimCluster, head: str) -> None:
    for number in range(LAST + 1):
        assert await cluster.checker.read(head, "w", number)


@pytest.mark.default_cases("thick")
@KINDS
def test_larger_clone_has_its_size_at_once(options: dict[str, object]) -> None:
    """The source has grown and written beyond the snapshot's end, which the clone must not show."""

    async def body(cluster: SimCluster) -> None:
        await source(cluster, **options)
        await cluster.checker.snapshots.make("v", "base")
        await grow(cluster, SIZE + 8 * MIB)
        await cluster.world.hosts["n1"].write("v", SIZE // MIB + 1, 999)
        slow_down(cluster, 0.05)
        job = await start_clone(cluster, snapshot="base", size_bytes=LARGER - 1)
        await cluster.attach("w", "n2")
        assert device(cluster, "w") == (LARGER, False)
        await backups.write(cluster, LAST, volume="w")
        assert cluster.state().jobs[job.id].state is JobState.RUNNING
        await verify(cluster, "n2")
        slow_down(cluster, 0.0)
        await backups.succeeds(cluster, job)
        await cluster.do(requests.FailoverVolume(volume="w", head="n1"))
        await verify(cluster, "n1")

    simulate(body, 3 if "layout" in options else 2)


@simulated(lambda: shapes.converged(1, 2, policy=shapes.LARGE_POLICY))
async def test_thin_clone_of_16_tib_allocates_little(cluster: SimCluster) -> None:
    await source(cluster, thin=True)
    with pytest.raises(ConflictError, match="cannot be smaller"):
        await start_clone(cluster, size_bytes=SIZE - MIB)
    with pytest.raises(NoSpaceError, match=r"cannot grow beyond 16\.0 TiB"):
        await start_clone(cluster, size_bytes=17 * TIB)
    job = await start_clone(cluster, size_bytes=16 * TIB)
    await cluster.attach("w", "n2")
    await backups.write(cluster, 16 * TIB // MIB - 1, volume="w")
    await backups.succeeds(cluster, job)
    await cluster.checker.read_all("n2", "w")
    assert allocated(cluster.state_of("w").segments).total_bytes < 256 * MIB


def test_repeated_growth_changes_nothing() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create("w", SIZE)
        await cluster.attach("w", "n2")
        job = await cluster.start_job(GROW)
        assert (await cluster.start_job(GROW)).id == job.id
        await backups.succeeds(cluster, job)
        extents = set(cluster.state().extents)
        cluster.world.power_cut("n2")
        for size_bytes in (LARGER, LARGER - 1):
            again = await cluster.start_job(requests.GrowVolume(volume="w", size_bytes=size_bytes))
            assert (again.state, again.message) == (JobState.DONE, "volume w has 56.0 MiB already")
        assert set(cluster.state().extents) == extents

    simulate(body)


@pytest.mark.default_cases("thin")
@KINDS
def test_growth_waits_for_the_copy_of_a_clone(options: dict[str, object]) -> None:
    async def body(cluster: SimCluster) -> None:
        await source(cluster, **options)
        await start_clone(cluster)
        job = await cluster.start_job(GROW)
        assert (await cluster.start_job(GROW)).id == job.id
        with pytest.raises(ConflictError, match="growing already"):
            await grow(cluster, LARGER + MIB, "w")
        message = (await backups.shown(cluster, job)).message
        assert message == "waiting until volume w has been copied from v"
        cluster.world.kill_daemon(cluster.manager)
        await cluster.until("all hosts are back", 60, cluster._all_online)
        await cluster.attach("w", "n2")
        await backups.write(cluster, 1, volume="w")
        await backups.succeeds(cluster, job)
        assert device(cluster, "w") == (LARGER, False)
        await backups.write(cluster, LAST, volume="w")
        await verify(cluster, "n2")

    simulate(body, 3 if "layout" in options else 2)


@pytest.mark.parametrize("end", ["cancel", "delete", "no-space"])
def test_queued_growth_can_fail(end: str) -> None:
    async def body(cluster: SimCluster) -> None:
        await source(cluster)
        copy = await start_clone(cluster)
        with pytest.raises(NoSpaceError):
            await grow(cluster, 10 * GIB, "w")
        job = await cluster.start_job(requests.GrowVolume(volume="w", size_bytes=400 * MIB))
        if end == "delete":
            await cluster.delete("w")
            await backups.fails(cluster, job, "Conflict")
            return
        if end == "cancel":
            await cluster.ask(requests.CancelJob(job=job.id))
        else:
            await cluster.start_job(requests.CreateVolume(name="filler", size_bytes=400 * MIB))
        await backups.fails(cluster, job, "Cancelled" if end == "cancel" else "NoSpace")
        await backups.succeeds(cluster, copy)
        assert (await cluster.volume("w")).size_bytes == SIZE
        await cluster.do(GROW)

    simulate(body)

"""Clones, which are used while they are copied, and while hosts fail."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.snapshots import (
    HEAD,
    OTHER,
    at_the_end,
    copied,
    make,
    stop_writing,
    write_to,
)
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import BusyError, ConflictError, ExistsError, NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB


def made(seed: int) -> SimCluster:
    return SimCluster(seed, disk_bytes=320 * MIB)


@pytest.mark.default_cases("h2-2")
@pytest.mark.parametrize("copies", long_except([1, 2], 2))
@pytest.mark.parametrize("head", [HEAD, OTHER])
@simulated(lambda: made(70))
async def test_a_clone_is_used_while_it_is_copied(
    cluster: SimCluster, head: str, copies: int
) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.checker.snapshots.clone("v", "w", head, copies)
    write_to(cluster, head, "w")
    assert cluster.state().jobs[job.id].state is JobState.RUNNING
    await copied(cluster, job)
    assert not cluster.state_of("v").pool.clones
    await at_the_end(cluster, v=HEAD, w=head)


@simulated(lambda: SimCluster(71, disk_bytes=640 * MIB))
async def test_many_clones_of_a_detached_volume(cluster: SimCluster) -> None:
    """A head attaches it without a device, as for a repair."""
    await attached(cluster, 2, HEAD)
    await stop_writing(cluster)
    await cluster.detach()
    names = [f"w{number}" for number in range(4)]
    clone = cluster.checker.snapshots.clone
    jobs = [await clone("v", name, cluster.heads[n % 2]) for n, name in enumerate(names)]
    for number, name in enumerate(names):
        write_to(cluster, cluster.heads[number % 2], name)
    for job in jobs:
        await copied(cluster, job)
    await cluster.until("v is left alone", 30, lambda: not cluster.mended_on("v"))
    await cluster.attach(head=HEAD)
    heads = {name: cluster.heads[number % 2] for number, name in enumerate(names)}
    await at_the_end(cluster, v=HEAD, **heads)


@simulated(lambda: made(72))
async def test_clone_of_a_snapshot_has_its_contents(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await make(cluster)
    kept = cluster.checker.snapshots.known["v@monday"]
    await asyncio.sleep(10)
    clone = requests.CloneVolume(volume="v", name="w", snapshot="monday")
    job = await cluster.start_job(clone)
    await cluster.attach("w", OTHER)
    for number, most in kept.most.items():
        value = await cluster.world.hosts[OTHER].read("w", number)
        assert kept.least.get(number, 0) <= value <= most
    await copied(cluster, job)
    await at_the_end(cluster, v=HEAD, w=OTHER)


@pytest.mark.parametrize("after_s", long_except([0.3, 1, 2, 3, 5, 8, 12], 2))
@pytest.mark.parametrize("struck", [HEAD, OTHER])
@simulated(lambda: made(73))
async def test_either_head_may_lose_its_power(
    cluster: SimCluster, struck: str, after_s: float
) -> None:
    """The clone goes on when its source is attached elsewhere, and the other way round."""
    await attached(cluster, 2, HEAD)
    cloning = cluster.spawn(cluster.checker.snapshots.clone("v", "w", OTHER))
    await asyncio.sleep(after_s)
    cluster.world.power_cut(struck)
    await asyncio.sleep(10)
    cluster.power_on(struck)
    job = await cloning
    write_to(cluster, OTHER, "w")
    await copied(cluster, job)
    await at_the_end(cluster, v=HEAD, w=OTHER)


@pytest.mark.parametrize("after_s", long_except([1, 3, 6], 3))
@simulated(lambda: made(74))
async def test_a_source_that_fails_over_takes_its_clones_along(
    cluster: SimCluster, after_s: float
) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.checker.snapshots.clone("v", "w", OTHER)
    write_to(cluster, OTHER, "w")
    await asyncio.sleep(after_s)
    await cluster.do(requests.FailoverVolume(volume="v", head=OTHER))
    await copied(cluster, job)
    await at_the_end(cluster, v=OTHER, w=OTHER)


@pytest.mark.parametrize("after_s", long_except([0.2, 0.7, 1.5, 3, 5], 1.5))
@simulated(lambda: made(75))
async def test_clone_resumes_after_daemons_are_killed(cluster: SimCluster, after_s: float) -> None:
    await attached(cluster, 2, HEAD)
    cloning = cluster.spawn(cluster.checker.snapshots.clone("v", "w", OTHER))
    for name in (HEAD, OTHER, cluster.manager):
        await asyncio.sleep(after_s)
        cluster.world.kill_daemon(name)
    await copied(cluster, await cloning)
    await at_the_end(cluster, v=HEAD, w=OTHER)


@pytest.mark.parametrize("head", long_except([HEAD, OTHER], OTHER))
@simulated(lambda: made(79))
async def test_clone_resumes_after_its_export_server_dies(cluster: SimCluster, head: str) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.checker.snapshots.clone("v", "w", head)
    write_to(cluster, head, "w")
    cluster.world.hosts[HEAD].kill_export_server(NodeId(head))
    await copied(cluster, job)
    await at_the_end(cluster, v=HEAD, w=head)


@simulated(lambda: made(76))
async def test_a_source_may_be_detached_and_used_elsewhere(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await stop_writing(cluster)
    job = await cluster.checker.snapshots.clone("v", "w", OTHER)
    write_to(cluster, OTHER, "w")
    await cluster.detach()
    await asyncio.sleep(3)
    await cluster.attach(head=OTHER)
    await copied(cluster, job)
    await at_the_end(cluster, v=OTHER, w=OTHER)


@pytest.mark.parametrize("head", long_except([HEAD, OTHER], OTHER))
@simulated(lambda: made(80))
async def test_clone_resumes_after_the_records_are_lost(cluster: SimCluster, head: str) -> None:
    await attached(cluster, 2, HEAD)
    await cluster.checker.snapshots.clone("v", "w", head)
    write_to(cluster, head, "w")
    await lose(cluster)
    await recover(cluster)
    await cluster.until("w is copied", 120, lambda: cluster.redundant("w"))
    await at_the_end(cluster, v=HEAD, w=head)


@simulated(lambda: made(77))
async def test_a_deleted_clone_leaves_nothing_in_its_source(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    job = await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
    await cluster.delete("w")
    assert (await cluster.job(job)).message == "volume w was deleted"
    await cluster.until("it is gone", 30, lambda: not cluster.state_of("v").pool.clones)
    await cluster.until("steps", 30, lambda: not cluster.state_of("v").pool.steps)
    await at_the_end(cluster, v=HEAD)


@simulated(lambda: made(78))
async def test_invalid_clone_requests_are_refused(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    clone = requests.CloneVolume
    for request, error, why in (
        (clone(volume="v", name="v"), ExistsError, "a volume v already"),
        (clone(volume="x", name="w"), NotFoundError, "no volume x"),
        (clone(volume="v", name="w", snapshot="monday"), NotFoundError, "no snapshot monday"),
    ):
        with pytest.raises(error, match=why):
            await cluster.ask(request)
    assert cluster.state_of("v").pool is None
    job = await cluster.start_job(clone(volume="v", name="w"))
    for request in (
        clone(volume="w", name="x"),
        requests.CreateSnapshot(volume="w"),
        requests.SetCopies(volume="w", copies=3),
    ):
        with pytest.raises(ConflictError, match="w is still being copied from v"):
            await cluster.ask(request)
    await stop_writing(cluster)
    await cluster.detach()
    with pytest.raises(BusyError, match="needed by its clones: w"):
        await cluster.ask(requests.DeleteVolume(volume="v"))
    await copied(cluster, job)
    await cluster.delete()
    await cluster.delete("w")
    await cluster.nothing_left()

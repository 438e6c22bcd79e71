"""Situations for the invariants that the cross matrix is too quick for.
tools/mutants/invariants.py shows that each invariant can fail."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.invariants import SNAPSHOT_TIME_ERROR_S, Invariants
from tests.sim.shapes import converged, simulate, simulated
from vastskyd.model.units import GIB, MIB


@pytest.mark.parametrize("head", ["n1", "n2"])  # one of them has md's first leg
def test_reads_are_stable_during_the_resync_after_a_crash(head: str) -> None:
    async def body(cluster: SimCluster) -> None:
        Invariants(cluster)
        checker, world = cluster.checker, cluster.world
        await cluster.create(size_bytes=16 * MIB)
        await cluster.attach(head=head)
        await asyncio.sleep(2)
        for number in range(16):
            assert await checker.write(head, "v", number)
        world.partition(head)
        cluster.spawn(checker.write(head, "v", 15))
        await asyncio.sleep(0.1)
        world.power_cut(head)
        world.heal()
        cluster.power_on(head)
        await cluster.until("the volume is back", 60, lambda: world.hosts[head].has_volume("v"))
        for _ in range(30):
            assert await checker.read(head, "v", 15)
            await asyncio.sleep(1)

    policy = replace(POLICY, sync_rate_max_kib_s=1024, segment_max_bytes=32 * MIB)
    simulate(body, lambda: converged(1, 2, policy=policy))


@simulated(lambda: converged(1, 2, disks=1, disk_bytes=32 * GIB))
async def test_a_slow_first_snapshot_has_the_data_of_its_stated_time(cluster: SimCluster) -> None:
    Invariants(cluster)
    await cluster.create(size_bytes=16 * GIB)
    await cluster.attach()
    cluster.spawn(cluster.checker.keep_writing("n1", "v", 4, 0.5))
    await asyncio.sleep(2)
    for host in cluster.world.hosts.values():
        host.media[0].zero_bytes_s = 4 * MIB
    job = await cluster.checker.snapshots.make("v", "first")
    assert job.ended_s - job.started_s > SNAPSHOT_TIME_ERROR_S + 2
    await cluster.checker.snapshots.check("n1", "v", "first")


@pytest.mark.parametrize("restarts", [True, False])
@simulated(lambda: converged(1, 3))
async def test_an_attach_waits_briefly_for_a_host_that_has_just_gone(
    cluster: SimCluster, restarts: bool
) -> None:
    Invariants(cluster)
    await cluster.create(copies=3)
    await cluster.attach()
    await cluster.detach()
    if restarts:
        cluster.world.kill_daemon("n3", down_s=2.0)
    else:
        cluster.world.power_cut("n3")
    await asyncio.sleep(0.1)
    began_s = cluster.world.now_s()
    await cluster.attach()
    assert await cluster.checker.write("n1", "v", 0)
    assert cluster.world.now_s() - began_s < 15
    assert await cluster.redundant() is restarts

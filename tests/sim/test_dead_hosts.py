"""A host that will not come back is removed, and leaves nothing behind."""

import asyncio

import pytest

from tests.sim.cluster import (
    APART,
    REBUILD_DELAY_S,
    TOGETHER,
    Shape,
    SimCluster,
    extents_on,
)
from tests.sim.fixtures.volumes import attached
from tests.sim.health import faults
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.manager.state.context import DEAD_S
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

DISK = "s1:/dev/disk/by-id/s1-0"


async def is_ok(cluster: SimCluster) -> bool:
    return not faults(await cluster.status())


async def remove(cluster: SimCluster, name: str) -> None:
    await cluster.ask(requests.RemoveNode(node=NodeId(name)))
    state = cluster.state()
    assert name not in state.nodes
    assert not [disk for disk in state.disks.values() if disk.node == name]


@simulated(lambda: SimCluster(91))
async def test_a_dead_host_is_removed_in_one_step(cluster: SimCluster) -> None:
    await attached(cluster, 2, "h1")
    cluster.world.power_cut("s1")
    await cluster.until("it is empty", 100, lambda: not _legs_on(cluster, "s1"))
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    await remove(cluster, "s1")
    await cluster.until("all is well", 5, lambda: is_ok(cluster))
    assert (await cluster.status()).problems == ()
    await cluster.checker.read_all("h1", "v")


@simulated(lambda: SimCluster(92))
async def test_a_disk_of_a_dead_host_is_retired_and_its_legs_are_rebuilt_at_once(
    cluster: SimCluster,
) -> None:
    """Nobody who retires it waits for the host."""
    await attached(cluster, 2, "h1")
    cluster.world.power_cut("s1")
    await asyncio.sleep(DEAD_S + 4)
    ended = await cluster.do(requests.RetireDisk(disk=DISK), 20)
    assert "if s1 returns" in ended.message
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    (media,) = cluster.world.hosts["s1"].media
    before = repr((media.data, media.slots))
    cluster.power_on("s1")
    await asyncio.sleep(60)
    assert repr((media.data, media.slots)) == before
    shown: views.DiskList = await cluster.ask(requests.ListDisks(node="s1"))
    assert [disk.state for disk in shown.disks] == ["candidate"]
    assert "retired" in shown.disks[0].message
    await cluster.do(requests.EnrolDisk(node=NodeId("s1"), path=DISK.partition(":")[2], wipe=True))
    assert not extents_on(media, set(cluster.state().disks))


@simulated(lambda: SimCluster(93))
async def test_an_only_copy_on_a_dead_host_is_named(cluster: SimCluster) -> None:
    await cluster.create("w", copies=1, size_bytes=16 * MIB)
    (segment,) = cluster.state_of("w").segments
    disk = cluster.state().disk_of(segment.legs[0].extent)
    assert disk is not None
    cluster.world.power_cut(disk.node)
    await asyncio.sleep(REBUILD_DELAY_S + 10)
    for request in (requests.RetireDisk(disk=disk.id), requests.RemoveNode(node=disk.node)):
        with pytest.raises((BusyError, ConflictError), match="the only copy of w") as caught:
            await cluster.ask(request)
        assert "vastskyctl volume delete w" in caught.value.hint
    await cluster.delete("w")
    await remove(cluster, disk.node)
    await cluster.until("all is well", 5, lambda: is_ok(cluster))


@simulated(lambda: SimCluster(94))
async def test_dead_host_is_removed_even_without_space_for_its_legs(cluster: SimCluster) -> None:
    """Three copies on three hosts: the new one comes when the old one is gone."""
    await attached(cluster, 3, "h1")
    cluster.world.power_cut("s1")
    await asyncio.sleep(REBUILD_DELAY_S + 10)
    job = await cluster.start_job(requests.RetireDisk(disk=DISK))
    await asyncio.sleep(5)
    said: views.JobList = await cluster.ask(requests.ShowJob(job=job.id))
    assert "no other storage host is available" in said.jobs[0].message
    assert "vastskyctl node remove s1" in said.jobs[0].message
    await remove(cluster, "s1")
    assert (await cluster.job(job)).state is JobState.DONE
    view = await cluster.volume("v")
    assert view.health == "degraded"
    assert {leg.node for leg in view.segments[0].legs} == {"", "s2", "s3"}
    await cluster.join("s4", Role.STORAGE, disks=1, disk_bytes=128 * MIB)
    await cluster.until("it is rebuilt there", 60, cluster.redundant)
    await cluster.checker.read_all("h1", "v")


@simulated(lambda: SimCluster(95, TOGETHER))
async def test_a_volume_that_a_dead_host_had_attached_is_free(cluster: SimCluster) -> None:
    await attached(cluster, 2, "n2")
    cluster.world.power_cut("n2")
    await asyncio.sleep(DEAD_S / 2)
    with pytest.raises(ConflictError, match="n2"):
        await cluster.ask(requests.RemoveNode(node=NodeId("n2")))
    await asyncio.sleep(DEAD_S)
    await remove(cluster, "n2")
    await cluster.until("nobody has it", 10, lambda: not cluster.owner("v"))
    await cluster.attach("v", "n3")
    await cluster.checker.read_all("n3", "v")
    await cluster.until("all is well", 60, lambda: is_ok(cluster))


def _legs_on(cluster: SimCluster, node: str) -> bool:
    state = cluster.state()
    disks = [state.disk_of(leg.extent) for _, _, leg in state.legs()]
    return any(disk is not None and disk.node == node for disk in disks)


@pytest.mark.parametrize("shape", [APART, TOGETHER], ids=["apart", "together"])
@pytest.mark.parametrize("copies", long_except([2, 3], 2))
def test_removed_host_that_still_runs_acknowledges_no_writes(shape: Shape, copies: int) -> None:
    """Nobody reached it, and it was a head all the time: its programs wait or get errors."""

    async def body(cluster: SimCluster) -> None:
        head, other = cluster.heads[-1], cluster.heads[0]
        await attached(cluster, copies, head)
        cluster.world.partition(head)
        await asyncio.sleep(DEAD_S + 8)
        await remove(cluster, head)
        await cluster.until("nobody has it", 20, lambda: not cluster.owner("v"))
        before = cluster.checker.acknowledged
        await cluster.attach("v", other)
        # Some may still be asked for by the old head's program.
        written = [await cluster.checker.write(other, "v", number) for number in range(40)]
        assert written.count(True) > 35
        assert cluster.checker.acknowledged == before + written.count(True)
        cluster.world.heal()
        await asyncio.sleep(60)
        assert cluster.checker.acknowledged == before + written.count(True)
        await cluster.checker.read_all(other, "v")

    simulate(body, lambda: SimCluster(97, shape, disk_bytes=256 * MIB))


@simulated(lambda: SimCluster(91))
async def test_a_rebuild_does_not_miss_a_removed_host(cluster: SimCluster) -> None:
    await attached(cluster, 3, "h1")
    cluster.world.power_cut("s1")
    await asyncio.sleep(2 * DEAD_S)
    cluster.world.kill_daemon("s2")  # their disks still name the removed one
    cluster.world.kill_daemon("s3")
    await remove(cluster, "s1")
    await cluster.ask(requests.BeginRecovery())
    await asyncio.sleep(DEAD_S)
    assert (await cluster.ask(requests.FinishRecovery())).missing == ()
    await cluster.join("s4", Role.STORAGE, disks=1, disk_bytes=128 * MIB)
    await cluster.until("it is rebuilt", 120, cluster.redundant)
    await cluster.checker.read_all("h1", "v")


@simulated(lambda: SimCluster(91))
async def test_disk_of_a_removed_host_names_its_volumes(cluster: SimCluster) -> None:
    await attached(cluster, 3, "h1")
    cluster.world.power_cut("s1")
    await asyncio.sleep(2 * DEAD_S)
    await remove(cluster, "s1")
    cluster.world.move_disk(cluster.world.hosts["s1"].pull("s1-0"), "s2")
    with pytest.raises(ConflictError, match="with legs of v"):
        await cluster._enrol(requests.EnrolDisk(node="s2", path="/dev/disk/by-id/s1-0"))

"""Status, node views and metrics report usable space separately, and their counts add up."""

import asyncio

import msgspec

from tests.sim.cluster import REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.hosts import maintain, node
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulated
from vastskyd.model.api import requests, views
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB


async def check_space(cluster: SimCluster) -> views.ClusterStatus:
    status = await cluster.status()
    unusable = status.free_unreachable_bytes + status.free_unschedulable_bytes
    assert status.used_bytes + status.free_bytes + unusable == status.capacity_bytes
    nodes = (await cluster.ask(requests.ListNodes())).nodes
    placement = await cluster.ask(requests.ExplainPlacement(size_bytes=8 * MIB))
    assert status.free_bytes == sum(disk.free_bytes for disk in placement.disks)
    metrics = {
        family.metric.name: value
        for family in cluster.members[cluster.manager].manager.metrics()
        if family is not None
        for _, value in family.series
    }
    for name in ("capacity", "used", "free"):
        member = f"{name}_bytes"
        assert getattr(status, member) == sum(getattr(each, member) for each in nodes)
    for name in ("capacity", "used", "free", "free_unreachable", "free_unschedulable"):
        assert metrics[f"vastsky_cluster_{name}_bytes"] == getattr(status, f"{name}_bytes")
    return status


async def is_unreachable(cluster: SimCluster, name: str) -> bool:
    return (await node(cluster, name)).state == "unreachable"


@simulated(lambda: SimCluster(1))
async def test_free_space_excludes_unreachable_and_maintained_hosts(cluster: SimCluster) -> None:
    await cluster.create()
    before = await check_space(cluster)
    free = {name: (await node(cluster, name)).free_bytes for name in ("s1", "s2", "s3")}
    assert min(free.values()) > 0
    await cluster.do(maintain("s2"))
    cluster.world.power_cut("s1")
    await cluster.until("s1 is unreachable", 20, lambda: is_unreachable(cluster, "s1"))
    status = await check_space(cluster)
    assert status.free_unreachable_bytes == free["s1"]
    assert status.free_unschedulable_bytes == free["s2"]
    assert (status.free_bytes, status.capacity_bytes) == (free["s3"], before.capacity_bytes)
    assert status.node_states == views.NodeStates(online=3, maintenance=1, unreachable=1)
    assert status.disk_states == views.DiskStates(online=2, unreachable=1)


@simulated(lambda: SimCluster(2))
async def test_each_volume_is_counted_once(cluster: SimCluster) -> None:
    await cluster.create("three", 8 * MIB, copies=3)
    await cluster.create("one", 8 * MIB, copies=1)
    assert (await cluster.status()).volume_healths == views.VolumeHealths(redundant=1, single=1)
    lost = (await cluster.volume("one")).segments[0].legs[0].node
    cluster.world.power_cut(lost)
    await cluster.until("it is unreachable", 20, lambda: is_unreachable(cluster, lost))
    status = await cluster.status()
    assert status.volume_healths == views.VolumeHealths(degraded=1, unavailable=1)
    assert sum(msgspec.structs.astuple(status.volume_healths)) == status.volumes


@simulated(lambda: SimCluster(3))
async def test_rebuild_starts_at_the_announced_time(cluster: SimCluster) -> None:
    await attached(cluster)
    lost = (await cluster.volume("v")).segments[0].legs[0].node
    assert (await node(cluster, lost)).rebuild_start_s == 0
    cluster.world.power_cut(lost)
    await asyncio.sleep(REBUILD_DELAY_S / 2)
    start_s = (await node(cluster, lost)).rebuild_start_s
    (problem,) = (await cluster.status()).worst_problems
    assert problem.rebuild_start_s == start_s
    assert "its legs will be rebuilt elsewhere in" in problem.message
    await cluster.until("rebuilt", 2 * REBUILD_DELAY_S, cluster.redundant)
    events = (await cluster.ask(requests.ListEvents())).events
    first = next(event for event in events if event.kind == "leg-replaced")
    assert abs(first.time_s - start_s) < 2


@simulated(lambda: SimCluster(4))
async def test_rebuild_start_follows_maintenance_and_node_fail(cluster: SimCluster) -> None:
    await cluster.create(copies=3)
    await cluster.do(maintain("s1", for_s=3600.0))
    cluster.world.power_cut("s1")
    await cluster.until("s1 is unreachable", 20, lambda: is_unreachable(cluster, "s1"))
    now_s = (await cluster.status()).time_s
    assert 3500 < (await node(cluster, "s1")).rebuild_start_s - now_s <= 3600
    await cluster.ask(requests.FailNode(node=NodeId("s1")))
    shown = await node(cluster, "s1")
    assert shown.lost
    assert 0 < shown.rebuild_start_s <= now_s + 1

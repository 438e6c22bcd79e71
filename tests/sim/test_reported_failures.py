"""Disks and hosts that people or monitors report as failing."""

import asyncio
from functools import partial

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.disks import is_empty, is_ok, media_of, says, spread_with_policy, state_of
from tests.sim.fixtures.volumes import at_the_end, attached, legs_on
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.simulator.kernel.disks import WELL

HEAD = "h1"
DISK = "s1:/dev/disk/by-id/s1-0"
LONG_S = 3600.0


def patient() -> SimCluster:
    """A cluster that waits an hour for hosts that are away."""
    return SimCluster(63, policy=replace(POLICY, rebuild_delay_s=LONG_S, failover_delay_s=LONG_S))


@simulated(spread_with_policy)
async def test_data_leaves_a_disk_that_is_reported_and_smart_does_not_overrule_that(
    cluster: SimCluster,
) -> None:
    await attached(cluster, 2, HEAD)
    media_of(cluster, "s1").smart = WELL
    assert await legs_on(cluster, "s1")
    await cluster.ask(requests.FailDisk(disk=DISK, reason="it\nclicks"))
    said = f"disk {DISK} is failing: it was reported (it clicks)"
    await cluster.until("it is said", 5, lambda: says(cluster, said))
    await cluster.until("its legs are elsewhere", 120, lambda: is_empty(cluster, "s1"))
    await asyncio.sleep(60)  # SMART data is read again meanwhile
    assert await state_of(cluster, "s1-0") is DiskState.FAILING
    await cluster.until("all is whole", 60, cluster.redundant)
    await cluster.ask(requests.FailDisk(disk=DISK, undo=True))
    assert await state_of(cluster, "s1-0") is DiskState.ONLINE
    await cluster.until("nothing is left to say", 30, lambda: is_ok(cluster))
    await at_the_end(cluster, HEAD)


@simulated(spread_with_policy)
async def test_reported_disk_is_still_failing_after_it_returns(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await cluster.ask(requests.FailDisk(disk=DISK))
    host = cluster.world.hosts["s1"]
    media = host.pull("s1-0")

    async def is_in(state: DiskState) -> bool:
        return await state_of(cluster, "s1-0") is state

    await cluster.until("it is missing", 20, partial(is_in, DiskState.MISSING))
    with pytest.raises(ConflictError, match="is missing, and not in use"):
        await cluster.ask(requests.FailDisk(disk=DISK, reason="again"))
    host.insert(media)
    await cluster.until("it is failing", 20, partial(is_in, DiskState.FAILING))


@simulated(patient)
async def test_nobody_waits_for_a_host_that_is_reported_as_lost(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    lost = requests.FailNode(node=NodeId("s1"))
    with pytest.raises(ConflictError, match="node s1 is reachable"):
        await cluster.ask(lost)
    cluster.world.power_cut("s1")
    await asyncio.sleep(60)
    assert await legs_on(cluster, "s1")
    await cluster.ask(lost)
    await cluster.until("its copies are rebuilt", 60, cluster.redundant)
    assert not await legs_on(cluster, "s1")
    cluster.power_on("s1")
    await cluster.until("all is well", 60, lambda: is_ok(cluster))
    assert not cluster.state().nodes[NodeId("s1")].lost
    await at_the_end(cluster, HEAD)


@simulated(patient)
async def test_volumes_of_a_head_that_is_reported_as_lost_move_at_once(cluster: SimCluster) -> None:
    await attached(cluster, 2, "h2")
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId(HEAD),)))
    cluster.world.power_cut("h2")
    await asyncio.sleep(60)
    assert (await cluster.volume("v")).head == "h2"
    await cluster.ask(requests.FailNode(node=NodeId("h2")))

    async def has_moved() -> bool:
        view = await cluster.volume("v")
        return view.head == HEAD and view.attachment == "attached"

    await cluster.until("it is on the other head", 60, has_moved)

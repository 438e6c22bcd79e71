"""md drops a leg by itself, whatever the manager has committed."""

import asyncio

from tests.sim.cluster import Shape, SimCluster
from tests.sim.fixtures.releases import omit_adapters
from tests.sim.fixtures.volumes import attached, health
from tests.sim.refusing import refuse_writes
from tests.sim.shapes import simulated
from vastskyd.model.cluster.records import LegState, Role
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.array import FakeArray

# The manager's host has no part in the data.
HOSTS: Shape = {
    "m1": ((Role.MANAGER,), 0),
    "n1": ((Role.STORAGE, Role.HEAD), 1),
    "n2": ((Role.STORAGE, Role.HEAD), 1),
}


def arrays(cluster: SimCluster, host: str) -> list[FakeArray]:
    blocks = cluster.world.hosts[host].kernel.blocks.values()
    return [block for block in blocks if isinstance(block, FakeArray)]


def in_sync(cluster: SimCluster) -> set[int]:
    segments = cluster.state_of("v").segments
    return {sum(leg.state is LegState.IN_SYNC for leg in segment.legs) for segment in segments}


@simulated(lambda: SimCluster(3, HOSTS, disk_bytes=128 * MIB))
async def test_writes_wait_until_the_manager_knows_of_the_lost_leg(cluster: SimCluster) -> None:
    omit_adapters(cluster.world)
    await attached(cluster, head="n1")
    cluster.world.network.cut_control("m1", "n1")
    refuse_writes(cluster.world.hosts["n1"].media[0], 8)
    await cluster.until(
        "writes wait",
        5,
        lambda: any(array.held != (0, 0) for array in arrays(cluster, "n1")),
    )
    acknowledged = cluster.checker.acknowledged
    await asyncio.sleep(5)
    assert cluster.checker.acknowledged == acknowledged
    assert in_sync(cluster) == {2}
    cluster.world.network.heal()
    await cluster.until("writes go on", 30, lambda: cluster.checker.acknowledged > acknowledged + 5)
    assert 1 in in_sync(cluster)
    assert await health(cluster, "degraded")
    await cluster.checker.read_all("n1", "v")
    cluster.world.hosts["n1"].media[0].unwritable.clear()

"""Tests the moves and problems of a group whose members are changing."""

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.applications import until_served
from tests.sim.fixtures.moves import FIRST, SOURCE, must, start, three_hosts
from tests.sim.shapes import simulated
from vastskyd.model.cluster.records import VolumeState


@simulated(three_hosts)
async def test_follower_that_is_being_created_delays_no_failover(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await must(cluster, "volume create new 2G --copies 3 --follow v --no-wait")
    cluster.world.power_cut(SOURCE)
    await until_served(cluster, FIRST, "v", within_s=30)
    assert cluster.state_of("new").state is VolumeState.CREATING

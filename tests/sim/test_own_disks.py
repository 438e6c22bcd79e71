"""Heads that have copies themselves: md reads from these alone, as long as they are there."""

from tests.sim.cluster import Shape, SimCluster
from tests.sim.fixtures.legs import read_hosts
from tests.sim.fixtures.volumes import at_the_end, attached
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Role

BOTH = (Role.STORAGE, Role.HEAD)
SHAPE: Shape = {"m": ((Role.MANAGER,), 0), **dict.fromkeys("abc", (BOTH, 1))}


@simulated(lambda: SimCluster(81, SHAPE))
async def test_a_head_reads_from_its_own_copy_while_that_is_there(cluster: SimCluster) -> None:
    await attached(cluster, copies=3, head="a")
    await cluster.until("its own is read", 30, lambda: read_hosts(cluster, "a") == {"a"})
    host = cluster.world.hosts["a"]
    media = host.pull(host.media[0].serial)
    await cluster.until("the others are read", 60, lambda: read_hosts(cluster, "a") == {*"bc"})
    await cluster.checker.read_all("a", "v")
    host.insert(media)
    await cluster.until("redundant", 120, cluster.redundant)
    await cluster.until("its own is read", 30, lambda: read_hosts(cluster, "a") == {"a"})
    await at_the_end(cluster, "a")


@simulated(lambda: SimCluster(82, SHAPE))
async def test_the_next_head_reads_from_its_own_copy(cluster: SimCluster) -> None:
    await attached(cluster, copies=3, head="a")
    await cluster.until("its own is read", 30, lambda: read_hosts(cluster, "a") == {"a"})
    cluster.world.power_cut("a")
    await cluster.do(requests.FailoverVolume(volume="v", head="b"))
    await cluster.until("its own is read", 60, lambda: read_hosts(cluster, "b") == {"b"})
    await cluster.checker.read_all("b", "v")

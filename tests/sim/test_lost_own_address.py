"""A head loses its own address in the network of a floating address."""

import asyncio

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.moves import NETWORK, SOURCE, kernel_of, must, start, three_hosts
from tests.sim.served import problem_kinds, service
from tests.sim.shapes import simulated


@simulated(three_hosts)
async def test_it_is_reported_while_the_volume_stays_served(cluster: SimCluster) -> None:
    await start(cluster, "iscsi")
    await must(cluster, "volume set v --no-standby")
    kernel_of(cluster, SOURCE).networks = ("198.51.100.0/24",)
    await asyncio.sleep(20)
    assert f"own address in {NETWORK}" in (await problem_kinds(cluster))["floating-address"]
    assert (await service(cluster)).state == "serving"
    kernel_of(cluster, SOURCE).networks = (NETWORK,)
    await asyncio.sleep(20)
    assert "floating-address" not in await problem_kinds(cluster)

"""md refuses a leg with an integrity profile beside one without."""

import pytest

from tests.sim.parity import parity_cluster
from tests.sim.shapes import simulate
from vastskyd.model.api import requests
from vastskyd.model.units import MIB


@pytest.mark.parametrize(
    ("integrity", "copies", "is_exported"), [(True, 2, True), (False, 2, False), (True, 1, False)]
)
def test_array_reaches_a_protected_local_disk_through_nbd(integrity, copies, is_exported):
    def make():
        cluster = parity_cluster(1, 1, disks=2)
        for media in cluster.world.hosts["n1"].media:
            media.integrity = integrity
        return cluster

    async def body(cluster):
        await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, copies=copies))
        await cluster.attach(head="n1")
        assert bool(cluster.world.hosts["n1"].servers) == is_exported

    simulate(body, make)

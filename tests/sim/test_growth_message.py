"""The size that `volume grow` reports."""

from tests.sim.cluster import APART, SimCluster
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import GIB, MIB


@simulated(lambda: SimCluster(31, APART))
async def test_a_small_increase_is_visible(cluster: SimCluster) -> None:
    await cluster.do(
        requests.CreateVolume(name="v", size_bytes=GIB, thin=True, copies=1, layout=Layout.LINEAR)
    )
    job = await cluster.do(requests.GrowVolume(volume="v", size_bytes=GIB + 100 * MIB))
    assert job.message == "volume v has 1124.0 MiB now"

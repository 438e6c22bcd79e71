"""Copies made by dm-mirror obey `rebuild.rate_max_kib_s`."""

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import KIB, MIB

SIZE_MIB, RATE_MIB_S = 96, 4
LIMITED = replace(
    POLICY, sync_rate_max_kib_s=RATE_MIB_S * MIB // KIB, segment_max_bytes=SIZE_MIB * MIB
)
COPIES = {
    "clone": requests.CloneVolume(volume="v", name="w"),
    "layout": requests.SetLayout(volume="v", layout=Layout.MIRROR),
}


@pytest.mark.parametrize("kind", COPIES)
@simulated(lambda: SimCluster(1, policy=LIMITED, disk_bytes=512 * MIB))
async def test_the_rate_stays_near_the_limit(cluster: SimCluster, kind: str) -> None:
    await cluster.create(size_bytes=SIZE_MIB * MIB)
    await cluster.attach()
    began_s = cluster.world.now_s()
    await cluster.do(COPIES[kind], 600)
    assert 0.9 < (cluster.world.now_s() - began_s) / (SIZE_MIB / RATE_MIB_S) < 2.5
    kernels = [host.kernel for host in cluster.world.hosts.values()]
    await cluster.until("unthrottled", 30, lambda: {k.copy_percent for k in kernels} == {100})


@simulated(lambda: SimCluster(2, policy=LIMITED))
async def test_throttle_is_reset_if_the_copy_ends_while_the_daemon_is_dead(
    cluster: SimCluster,
) -> None:
    cluster.layout = Layout.MIRROR
    await cluster.create(size_bytes=16 * MIB)
    await cluster.attach(head="h2")
    kernel = cluster.world.hosts["h2"].kernel
    job = await cluster.start_job(requests.SetCopies(volume="v", copies=3))
    await cluster.until("throttled", 30, lambda: kernel.copy_percent < 100)
    cluster.world.kill_daemon("h2", 60)
    await cluster.job(job)
    await cluster.until("unthrottled", 30, lambda: kernel.copy_percent == 100)


@simulated(lambda: SimCluster(2, policy=replace(LIMITED, sync_rate_max_kib_s=100)))
async def test_a_changed_throttle_is_restored_during_a_copy(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=32 * MIB)
    await cluster.attach(head="h2")
    kernel = cluster.world.hosts["h2"].kernel
    await cluster.start_job(COPIES["layout"])
    await cluster.until("throttled", 30, lambda: kernel.copy_percent == 1)
    kernel.copy_percent = 2
    await cluster.until("restored", 12, lambda: kernel.copy_percent == 1)

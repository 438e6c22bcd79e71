"""A head stops md checks that are no scrubs, such as those of mdadm's monthly timer."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.shapes import all_roles, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.array import FakeArray


def slow_syncs() -> SimCluster:
    return SimCluster(1, all_roles(3), policy=replace(POLICY, sync_rate_max_kib_s=100))


async def arrays_of(cluster: SimCluster, layout: Layout) -> list[FakeArray]:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, layout=layout))
    await cluster.attach(head="n1")
    blocks = cluster.world.hosts["n1"].kernel.blocks.values()
    return [block for block in blocks if isinstance(block, FakeArray)]


@pytest.mark.parametrize("action", ["check", "repair"])
@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.RAID5])
@simulated(slow_syncs)
async def test_foreign_check_is_stopped(cluster: SimCluster, layout: Layout, action: str) -> None:
    arrays = await arrays_of(cluster, layout)
    assert {array.start_check(action) for array in arrays} == {True}
    await cluster.until("all are idle", 6, lambda: not any(each.checking for each in arrays))
    await cluster.do(requests.ScrubVolume(volume="v"))


@simulated(slow_syncs)
async def test_settings_are_restored_during_a_sync(cluster: SimCluster) -> None:
    (array,) = await arrays_of(cluster, Layout.RAID1)
    job = await cluster.start_job(requests.ScrubVolume(volume="v"))
    await asyncio.sleep(5)
    array.bitmap_delay_s = 99
    await cluster.until("it is restored", 32, lambda: array.bitmap_delay_s == 60)
    assert (await cluster.job(job)).state is JobState.DONE


@pytest.mark.parametrize("host", ["n1", "n2"])
@simulated(slow_syncs)
async def test_a_scrub_outlasts_a_restart_of_a_daemon(cluster: SimCluster, host: str) -> None:
    (array,) = await arrays_of(cluster, Layout.RAID1)
    await cluster.start_job(requests.ScrubVolume(volume="v"))
    await cluster.until("it checks", 5, lambda: array.checking)
    cluster.world.kill_daemon(host, 2)
    for _ in range(300):
        await asyncio.sleep(0.1)
        assert array.checking

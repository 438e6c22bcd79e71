"""A volume keeps the sector size that it was made with, whatever becomes of its disks."""

import asyncio

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import SPREAD, are_on, media_of, says, with_4kn_disks
from tests.sim.fixtures.volumes import at_the_end, attached, legs_on
from tests.sim.shapes import simulated
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Layout
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.disks import FakeMedia

HEAD = "h1"


@simulated(lambda: with_4kn_disks("s3", "s4"))
async def test_a_lost_leg_is_not_rebuilt_on_a_disk_with_other_sectors(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    assert (await cluster.volume("v")).sector_bytes == 512
    assert await are_on(cluster, "s1", "s2")
    cluster.world.power_cut("s1")
    said = "no other storage host with sectors of 512 bytes is available for a rebuild"
    await cluster.until("the reason is told", 200, lambda: says(cluster, said))
    await asyncio.sleep(60)
    assert not await legs_on(cluster, "s3")
    assert not await legs_on(cluster, "s4")
    cluster.world.hosts["s3"].insert(FakeMedia("fresh", media_of(cluster, "s3").size_bytes))
    await asyncio.sleep(5)
    await cluster.do(requests.EnrolDisk(node=NodeId("s3"), path="/dev/disk/by-id/fresh"))
    await cluster.until("it is rebuilt", 200, lambda: are_on(cluster, "s2", "s3"))
    assert (await cluster.volume("v")).sector_bytes == 512
    cluster.power_on("s1")
    await at_the_end(cluster, HEAD)


@simulated(lambda: with_4kn_disks("s2", "s3", "s4"))
async def test_on_4kn_disks_a_volume_is_made_and_rebuilt_among_these(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    assert (await cluster.volume("v")).sector_bytes == 4096
    assert await are_on(cluster, "s2", "s3", "s4")
    cluster.world.power_cut("s2")
    await cluster.until("it is rebuilt", 300, lambda: are_on(cluster, "s3", "s4"))
    explained: views.Placement = await cluster.ask(
        requests.ExplainPlacement(size_bytes=16 * MIB, layout=Layout.RAID5, legs=3)
    )
    assert (explained.fits, explained.largest_bytes) == (False, 0)
    assert "all disks of a volume have the same sector size" in explained.reason
    job = await cluster.start_job(requests.RetireDisk(disk="s3:/dev/disk/by-id/s3-0"))
    said = "no other storage host with sectors of 4096 bytes is available for the legs of v"
    await cluster.until("the reason is told", 30, lambda: says(cluster, said))
    await cluster.ask(requests.CancelJob(job=job.id))
    cluster.power_on("s2")
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(72, SPREAD))
async def test_mixed_sector_sizes_are_reported_and_get_no_worse(cluster: SimCluster) -> None:
    """The older release did not look at sectors when it placed a leg."""
    await attached(cluster, 2, HEAD)
    assert await legs_on(cluster, "s1")
    media_of(cluster, "s1").sector_bytes = 4096
    said = "volume v has legs on disks with sectors of 4096 and of 512 bytes"
    await cluster.until("it is told", 60, lambda: says(cluster, said))
    assert await says(cluster, "may not mount there; back the volume up")
    assert (await cluster.volume("v")).sector_bytes == 512
    cluster.world.power_cut("s1")

    async def has_left() -> bool:
        return not await legs_on(cluster, "s1")

    await cluster.until("it is rebuilt elsewhere", 300, has_left)
    assert not await says(cluster, said)
    assert (await cluster.volume("v")).sector_bytes == 512
    cluster.power_on("s1")
    await at_the_end(cluster, HEAD)

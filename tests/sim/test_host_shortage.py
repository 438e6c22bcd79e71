"""Messages blame free space only if more of it would help."""

from functools import partial

import pytest

from tests.sim.cluster import RACKED, RACKS, SimCluster
from tests.sim.fixtures.disks import TO_HDD, create, says
from tests.sim.fixtures.rebalancing import hosts
from tests.sim.moves import add_disk
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.units import MIB


@pytest.mark.parametrize("is_attached", [True, False])
@simulated(partial(hosts, 3))
async def test_raid5_without_a_spare_host(cluster: SimCluster, is_attached: bool) -> None:
    await cluster.do(create("v", 16, "", layout=Layout.RAID5))
    if is_attached:
        await cluster.attach(head="n1")
    cluster.world.power_cut("n3")
    reason = "no other storage host is available for a rebuild"
    await cluster.until(reason, 200, lambda: says(cluster, reason))


@simulated(lambda: SimCluster(0))
async def test_full_spare_host_is_a_lack_of_space(cluster: SimCluster) -> None:
    await cluster.do(create("v", 128, ""))
    await cluster.attach(head="h1")
    cluster.world.power_cut("s3")
    reason = "no disk of another node has space for a rebuild"
    await cluster.until(reason, 200, lambda: says(cluster, reason))


@simulated(lambda: SimCluster(0, RACKED, racks=RACKS))
async def test_class_on_too_few_hosts_or_racks(cluster: SimCluster) -> None:
    await cluster.do(create("v", 16))
    await add_disk(cluster, "a1", rotational=True)
    with pytest.raises(NoSpaceError, match=r"need 2 storage hosts; 1 is available.*class hdd"):
        await cluster.ask(create("w", 16, "hdd"))
    with pytest.raises(NoSpaceError, match="2 storage hosts with disk class hdd are needed"):
        await cluster.ask(TO_HDD)
    await add_disk(cluster, "a2", rotational=True)
    with pytest.raises(NoSpaceError, match="in 2 racks, and the class is only in 1"):
        await cluster.ask(TO_HDD)


@simulated(partial(hosts, 2))
async def test_first_snapshot_and_growth_without_disks_of_the_class(cluster: SimCluster) -> None:
    await cluster.do(create("v", 16))
    await cluster.attach(head="n1")
    await cluster.ask(requests.SetDiskClass(disk="n2:/dev/disk/by-id/n2-0", disk_class="hdd"))
    with pytest.raises(NoSpaceError, match="2 storage hosts with disk class ssd are needed"):
        await cluster.ask(requests.CreateSnapshot(volume="v", name="s"))
    with pytest.raises(NoSpaceError, match=r"1 is available.*class ssd"):
        await cluster.ask(requests.GrowVolume(volume="v", size_bytes=32 * MIB))

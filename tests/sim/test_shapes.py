"""The simulation of realistic clusters: sizes, slow disks, volatile caches and addresses."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import INSTANT, converged, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import GIB, MIB, TIB


@pytest.mark.parametrize(
    ("size_bytes", "layout"),
    long_except(
        [(size, layout) for size in (100 * GIB, 16 * TIB) for layout in ("raid1", "mirror")],
        (16 * TIB, "raid1"),
        (100 * GIB, "mirror"),
    ),
)
def test_a_large_volume_is_rebuilt_from_sparse_data(size_bytes: int, layout: str) -> None:
    async def body(cluster: SimCluster) -> None:
        cluster.layout = Layout(layout)
        await cluster.create(size_bytes=size_bytes)
        await cluster.attach(head="n1")
        last = size_bytes // MIB - 1
        for number in (0, 1, last // 3, last // 2, last):
            assert await cluster.checker.write("n1", "v", number)
        await cluster.do(requests.SetCopies(volume="v", copies=3), 3600)
        await cluster.detach()
        for name in ("n1", "n2", "n3"):
            (media,) = cluster.world.hosts[name].media
            assert {1, 2, 3, 4, 5} <= set(media.data.values()), name
        await cluster.attach(head="n3")
        await cluster.checker.read_all("n3", "v")

    simulate(body, lambda: converged(1, 3, disks=1, disk_bytes=2 * size_bytes, hardware=INSTANT))


@simulated(lambda: converged(1, 1, disks=1, disk_bytes=10 * GIB))
async def test_disks_are_wiped_at_their_speed(cluster: SimCluster) -> None:
    (media,) = cluster.world.hosts["n1"].media
    media.data[5000] = 7
    began_s = cluster.world.now_s()
    await cluster.create(size_bytes=8 * GIB, copies=1)
    assert cluster.world.now_s() - began_s == pytest.approx(8 * GIB / 150e6, rel=0.05)
    assert 5000 not in media.data


@simulated(lambda: converged(1, 1))
async def test_a_head_loses_unflushed_writes_with_its_power(cluster: SimCluster) -> None:
    await cluster.create(copies=1)
    await cluster.attach()
    host = cluster.world.hosts["n1"]
    for number in range(20):
        assert await cluster.checker.write("n1", "v", number)
    for number in range(20, 40):
        await host.write("v", number, 99)
    cluster.world.power_cut("n1")
    cluster.power_on("n1")
    await cluster.until("the volume is back", 60, lambda: host.has_volume("v"))
    await cluster.checker.read_all("n1", "v")
    assert {await host.read("v", number) for number in range(20, 40)} == {0, 99}


@simulated(lambda: converged(1, 3, managers=3))
async def test_addresses_are_not_in_text_order(cluster: SimCluster) -> None:
    addresses = [host.addresses for host in cluster.world.hosts.values()]
    assert all(list(each) != sorted(each) for each in addresses)
    assert len({address for each in addresses for address in each}) == 6

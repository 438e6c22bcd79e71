"""Tests that a head spares the kernel work that has no effect."""

import asyncio

import pytest

from tests.sim.cluster import APART, SimCluster
from tests.sim.parity import hosts_of
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.units import MIB


@pytest.mark.parametrize("shared", [False, True])
@simulated(lambda: SimCluster(1, APART))
async def test_a_leg_without_a_path_is_suspended(cluster, shared):
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, shared=shared))
    await cluster.attach("v", "h2")
    stores = hosts_of(cluster, cluster.state_of("v").segments[0])
    for store in stores:
        cluster.world.power_cut(store)
    write = asyncio.ensure_future(cluster.checker.write("h2", "v", 0))
    await asyncio.sleep(20)
    blocks = cluster.world.hosts["h2"].kernel.blocks.values()
    assert not write.done()
    assert any(getattr(block, "suspended", False) for block in blocks)
    for store in stores:
        cluster.power_on(store)
    assert await asyncio.wait_for(write, 120)


@simulated(lambda: SimCluster(1, APART))
async def test_bitmap_marks_last_longer_than_md_would_keep_them(cluster):
    await cluster.create("v", 8 * MIB)
    await cluster.attach("v", "h2")
    blocks = cluster.world.hosts["h2"].kernel.blocks.values()
    (array,) = (block for block in blocks if hasattr(block, "bitmap_delay_s"))
    assert array.bitmap_delay_s == 60

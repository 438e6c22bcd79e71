"""Bad sectors and lost blocks beside hosts of the previous release."""

import asyncio
from collections import deque

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.releases import downgrade
from tests.sim.fixtures.replicas import apart, replicas, unreadable
from tests.sim.shapes import simulated
from vastskyd.model.ranges import Range
from vastskyd.simulator.kernel.blocks import Bio
from vastskyd.simulator.kernel.disks import DiskBlock

STORAGE = ("s1", "s2", "s3")


class FullLog(deque[Bio]):
    def appendleft(self, _: Bio) -> None:
        pass


def search_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    """The failed reads of a search use up the kernel's messages for five seconds."""
    find = DiskBlock.find_bad_sectors

    async def find_in_log(disk: DiskBlock, extent: range, effort_s: float) -> tuple[Range, ...]:
        found = await find(disk, extent, effort_s)
        if found and not isinstance(log := disk._traced, FullLog):
            disk._traced = FullLog(log)
            asyncio.get_running_loop().call_later(5, setattr, disk, "_traced", log)
        return found

    monkeypatch.setattr(DiskBlock, "find_bad_sectors", find_in_log)


@simulated(apart)
async def test_a_head_waits_for_the_log_of_an_older_storage_host(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await downgrade(cluster, monkeypatch, *STORAGE)
    search_the_log(monkeypatch)
    first, second = await replicas(cluster)
    first.damage(0)
    first.damage(6)
    second.damage(7)
    assert not await unreadable(cluster, limit_s=60)
    await asyncio.sleep(60)
    assert {*cluster.state_of("v").segments[0].in_sync()} == {first.extent.id, second.extent.id}
    assert not cluster.state_of("v").lost_ranges

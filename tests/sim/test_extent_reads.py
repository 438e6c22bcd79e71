"""Tests that a head reads legs and kept legs straight from their disks."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.replicas import Replica, apart, replaced, replicas, unreadable
from tests.sim.shapes import simulated
from vastskyd.model.errors import DeniedError, DeviceError, InvalidError, NotFoundError
from vastskyd.model.protocol.peer_requests import ExtentData, ReadExtent
from vastskyd.model.units import KIB, MIB

BAD = 7 * MIB  # grain 2 of the volume


async def read(cluster: SimCluster, leg: Replica, start: int, end: int) -> ExtentData:
    head = cluster.members["h1"]._head
    (volume,) = head._desired.volumes
    (source,) = (each for each in volume.segments[0].sources if each.extent == leg.extent.id)
    return await head._bad_blocks._reader.read(volume, source, start, end)


@simulated(apart)
async def test_only_the_current_head_reads_legs_and_kept_legs(cluster: SimCluster) -> None:
    kept, source = await replicas(cluster)
    data = [cluster.world.hosts["h1"].kernel.contents.of(each) for each in kept.contents()]
    cluster.world.power_cut(kept.disk.node)
    assert await cluster.checker.write("h1", "v", 2)
    source.damage(2)
    await replaced(cluster, kept)
    await cluster.until("the block is lost", 120, lambda: cluster.state_of("v").lost_ranges)
    cluster.power_on(kept.disk.node)
    await asyncio.sleep(10)
    assert await unreadable(cluster) == {2}

    assert (await read(cluster, kept, BAD, BAD + MIB)).parts == ((BAD, data[2]),)
    kept.damage(2)
    found = await read(cluster, kept, BAD - 4608, BAD + 64 * KIB)
    assert found == ExtentData(parts=((BAD - 4608, data[1][-4608:]),), end=BAD + 32 * KIB)
    found = await read(cluster, source, BAD + MIB - 512, BAD + MIB + 512)
    assert found.parts == ((BAD + MIB, data[3][:512]),)

    kept.media.error_s, now = 7, asyncio.get_running_loop().time
    for length, attempts in ((4 * KIB, 1), (MIB, 2)):
        began_s = now()
        found = await read(cluster, kept, BAD, BAD + length)
        assert found == ExtentData((), BAD + 4 * KIB, is_slow=True)
        assert (now() - began_s) // 7 == attempts
    kept.media.error_s, kept.media.unreadable[0] = 0, None
    with pytest.raises(DeviceError, match="at all"):
        await read(cluster, kept, BAD, BAD + MIB)

    route, epoch = cluster.members[kept.disk.node]._route, cluster.state_of("v").epoch
    size = kept.extent.length_bytes
    for error, head, *asked in (
        (DeniedError, "h2", epoch, 0, 512),
        (DeniedError, "h1", epoch - 1, 0, 512),
        (InvalidError, "h1", epoch, -512, 512),
        (InvalidError, "h1", epoch, 0, 2 * MIB),
        (NotFoundError, "h1", epoch, size - 512, size + 512),
    ):
        with pytest.raises(error):
            await route(head, ReadExtent(kept.extent.id, *asked))
    await cluster.detach()
    await asyncio.sleep(1)
    with pytest.raises(DeniedError):
        await route("h1", ReadExtent(kept.extent.id, epoch, 0, 512))

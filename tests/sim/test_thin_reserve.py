"""The snapshots of one volume leave space for the other thin volumes."""

import asyncio
import re

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.hosts import skip
from tests.sim.fixtures.pools import TWO_STORES, problems
from tests.sim.fixtures.snapshots import HEAD
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.manager.state.pools import allocated
from vastskyd.model.api import requests
from vastskyd.model.units import MIB

BUSY_MIB = 64


def site() -> SimCluster:
    policy = replace(POLICY, segment_max_bytes=256 * MIB)
    return SimCluster(61, TWO_STORES, policy=policy, disk_bytes=400 * MIB)


async def create(cluster: SimCluster, name: str, size_mib: int, **options: int) -> None:
    await cluster.do(requests.CreateVolume(name=name, size_bytes=size_mib * MIB, **options))
    await cluster.attach(name, HEAD)


async def writes(cluster: SimCluster, name: str, size_mib: int) -> bool:
    host = cluster.world.hosts[HEAD]
    tasks = [asyncio.create_task(host.write(name, grain, 1)) for grain in range(size_mib)]
    done, blocked = await asyncio.wait(tasks, timeout=30)
    for each in blocked:
        each.cancel()
    await asyncio.gather(*done)
    return not blocked


async def exhaust(cluster: SimCluster) -> None:
    """Rewrites the volume between snapshots, until its pool cannot grow."""
    for number in range(20):
        if not await writes(cluster, "busy", BUSY_MIB):
            return
        await asyncio.sleep(6)
        if "cannot grow" in await problems(cluster):
            return
        await cluster.do(requests.CreateSnapshot(volume="busy", name=f"s{number}"))
    pytest.fail("the disks do not fill up")


@pytest.mark.parametrize("kind", long_except(["thick", "thin", "sparse", "single"], "sparse"))
@simulated(site)
async def test_only_the_volume_with_the_snapshots_blocks(cluster: SimCluster, kind: str) -> None:
    size_mib, is_thin = 500 if kind == "sparse" else BUSY_MIB, kind in ("thin", "sparse")
    await create(cluster, "busy", size_mib, thin=is_thin, copies=1 if kind == "single" else 2)
    await create(cluster, "other", 200, thin=True)
    await exhaust(cluster)
    before = await problems(cluster)
    assert await writes(cluster, "other", 56)  # it began with 32 MiB
    assert "kept for thin volume other; delete snapshots" in before


@pytest.mark.long
@simulated(site)
async def test_space_that_no_volume_needs_is_not_kept(cluster: SimCluster) -> None:
    await create(cluster, "busy", BUSY_MIB)
    await create(cluster, "allocated", 8, thin=True)
    await cluster.do(requests.CreateVolume(name="other", size_bytes=200 * MIB, thin=True))
    await exhaust(cluster)
    assert "kept for thin volume other;" in await problems(cluster)
    await cluster.do(requests.DeleteVolume(volume="other"))
    await asyncio.sleep(30)
    assert "busy" not in await problems(cluster)


@pytest.mark.long
@simulated(site)
async def test_full_disks_are_compacted_with_one_copy(cluster: SimCluster) -> None:
    await create(cluster, "busy", BUSY_MIB)
    await exhaust(cluster)
    assert "the disks have no free space" in await problems(cluster)
    for each in cluster.state_of("busy").pool.snapshots:
        await cluster.ask(requests.DeleteSnapshot(volume="busy", snapshot=each.name))
    assert "disks lack the space for its copy" in "".join((await cluster.status()).notes)
    await cluster.do(requests.SetCopies(volume="busy", copies=1))
    await cluster.detach("busy")
    await asyncio.sleep(30)
    assert "volume compact NAME" in "".join((await cluster.status()).notes)
    await cluster.do(requests.CompactVolume(volume="busy"))
    await asyncio.sleep(30)
    await cluster.do(requests.SetCopies(volume="busy", copies=2))
    await create(cluster, "new", 250)


@pytest.mark.long
@pytest.mark.parametrize("event", ["attach", "restart", "repair"])
@simulated(site)
async def test_the_reserve_outlasts_an_attachment(cluster: SimCluster, event: str) -> None:
    await create(cluster, "busy", 500, thin=True)
    await create(cluster, "other", 200, thin=True)
    await exhaust(cluster)
    left = re.search(r"busy: its pool has (\d+)", await problems(cluster))
    for grain in range(int(left[1]) - 8):
        await cluster.world.hosts[HEAD].write("busy", BUSY_MIB + grain, 1)
    await asyncio.sleep(20)
    before = allocated(cluster.state_of("busy").segments).data_bytes
    if event == "restart":
        cluster.world.kill_daemon(HEAD)
    else:
        await cluster.detach("busy")
        await asyncio.sleep(10)
        if event == "attach":
            await cluster.attach("busy", HEAD)
        else:
            await skip(cluster, POLICY.scrub_interval_s)
            await cluster.until("it is scrubbed", 900, lambda: cluster.state_of("busy").scrubbed)
    await asyncio.sleep(45)
    assert allocated(cluster.state_of("busy").segments).data_bytes == before

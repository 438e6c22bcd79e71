"""Thin pools at real sizes, and pools whose metadata fills up."""

import asyncio

import msgspec
import pytest

from tests.sim import shapes
from tests.sim.cluster import TUNING, SimCluster
from tests.sim.fixtures.pools import TWO_STORES, attach_idle, problems, spacious
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.releases import create_zeroed_pools
from tests.sim.fixtures.snapshots import HEAD, make
from tests.sim.shapes import simulated
from vastskyd.manager.state import pools
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.units import GIB, KIB, MIB, TIB
from vastskyd.simulator.kernel.devicemapper import pool_metadata


async def fill_metadata(cluster: SimCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes the metadata larger than the manager expects, and writes until that fails."""
    await attach_idle(cluster)
    await make(cluster)
    monkeypatch.setattr(pool_metadata, "LEAF_BYTES", 8 * MIB)
    written = [await cluster.checker.write(HEAD, "v", number) for number in range(3)]
    assert not all(written)


@simulated(spacious)
async def test_full_metadata_is_extended_online(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fill_metadata(cluster, monkeypatch)
    before = pools.allocated(cluster.state_of("v").segments)
    await cluster.until("writes succeed", 60, lambda: cluster.checker.write(HEAD, "v", 9))
    after = pools.allocated(cluster.state_of("v").segments)
    assert after.metadata_bytes > before.metadata_bytes
    assert after.data_bytes == before.data_bytes
    await cluster.checker.read_all(HEAD, "v")
    await cluster.checker.snapshots.check_all(HEAD, "v")


@simulated(lambda: SimCluster(67, TWO_STORES, disk_bytes=140 * MIB))
async def test_full_metadata_that_cannot_grow_is_freed_by_a_deletion(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await attach_idle(cluster)
    await make(cluster, "old")
    assert await cluster.checker.write(HEAD, "v", 0)
    await make(cluster, "new")
    monkeypatch.setattr(pool_metadata, "LEAF_BYTES", 3584 * KIB)
    assert not await cluster.checker.write(HEAD, "v", 1) or not await cluster.checker.write(
        HEAD, "v", 2
    )

    async def is_reported() -> bool:
        return "thin metadata is full and cannot grow" in await problems(cluster)

    await cluster.until("status says so", 30, is_reported)
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="new"))
    await cluster.until("writes succeed", 30, lambda: cluster.checker.write(HEAD, "v", 9))
    await cluster.checker.snapshots.check_all(HEAD, "v")


def test_volume_with_more_metadata_space_than_the_kernel_uses_can_be_attached(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Release 0.3.0 allocates it."""
    monkeypatch.setattr(pools, "_initial_metadata_bytes", lambda *_: 17 * GIB)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(requests.CreateVolume(name="v", size_bytes=GIB, thin=True))
        await cluster.attach(head="n1")
        assert await cluster.checker.write("n1", "v", 0)
        await make(cluster)

    shapes.simulate(
        body, lambda: shapes.converged(68, 2, disk_bytes=64 * GIB, hardware=shapes.INSTANT)
    )


def test_largest_volume_gets_snapshots() -> None:
    """It has the maximum number of segments already."""

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=16 * TIB)
        await cluster.attach(head="n1")
        last = 16 * TIB // MIB - 1
        assert await cluster.checker.write("n1", "v", last)
        await make(cluster)
        assert await cluster.checker.write("n1", "v", last)
        await cluster.checker.snapshots.check_all("n1", "v")
        await asyncio.sleep(20)
        view = await cluster.volume("v")
        assert 16 * GIB <= view.space_bytes - view.size_bytes <= 32 * GIB

    policy = msgspec.structs.replace(shapes.LARGE_POLICY, segment_max_bytes=2 * TIB)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("vastskyd.manager.state.space.new_segments.SEGMENTS_MAX", 8)
        shapes.simulate(
            body,
            lambda: shapes.converged(
                69, 2, disk_bytes=10 * TIB, hardware=shapes.INSTANT, policy=policy
            ),
        )


def test_pool_gets_space_during_a_long_growth_of_its_volume(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Growth takes long only if the pool is zeroed."""
    create_zeroed_pools(monkeypatch)

    async def body(cluster: SimCluster) -> None:
        await cluster.create()
        await cluster.attach(head="n1")
        await make(cluster)
        job = await cluster.start_job(requests.GrowVolume(volume="v", size_bytes=8 * GIB))
        async with asyncio.timeout(25):
            writes = (cluster.checker.write("n1", "v", number) for number in range(40))
            assert all(await asyncio.gather(*writes))
        assert (await cluster.volume("v")).size_bytes == 40 * MIB
        assert (await cluster.job(job)).state is JobState.DONE
        assert await cluster.checker.write("n1", "v", 8 * GIB // MIB - 1)
        await cluster.checker.read_all("n1", "v")
        await cluster.checker.snapshots.check_all("n1", "v")

    policy = msgspec.structs.replace(shapes.LARGE_POLICY, segment_max_bytes=2 * GIB)
    options = {"policy": policy, "tuning": TUNING, "disks": 1, "disk_bytes": 10 * GIB}
    shapes.simulate(body, lambda: shapes.converged(70, 2, **options))


@pytest.mark.parametrize(("size_bytes", "block_kib"), [(TIB, 64), (TIB + MIB, 256)])
@simulated(lambda: shapes.converged(72, 2, disk_bytes=64 * GIB))
async def test_block_size_survives_growth_a_clone_and_a_database_rebuild(
    cluster: SimCluster, size_bytes: int, block_kib: int
) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=size_bytes, thin=True))
    await cluster.attach(head="n1")
    assert await cluster.checker.write("n1", "v", 5)
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=16 * TIB))
    await cluster.job(await cluster.checker.snapshots.clone("v", "w", "n2"))
    await lose(cluster)
    await recover(cluster)
    for name, head in (("v", "n2"), ("w", "n1")):
        assert cluster.state_of(name).pool.block_bytes == block_kib * KIB
        await cluster.detach(name)
        await cluster.attach(name, head)
        await cluster.checker.read_all(head, name)
    larger = requests.GrowVolume(volume="v", size_bytes=16 * TIB + MIB)
    if block_kib == 256:
        await cluster.do(larger)
        return
    with pytest.raises(NoSpaceError, match=r"cannot grow beyond 16\.0 TiB"):
        await cluster.ask(larger)

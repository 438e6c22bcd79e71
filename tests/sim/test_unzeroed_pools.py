"""Thin pools on disks that are full of old contents."""

import asyncio
import random
from functools import partial

import msgspec
import pytest

from tests.sim import shapes
from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.legs import all_equal, data, flip, scrub
from tests.sim.fixtures.pools import (
    OLD,
    attach_idle,
    attach_thin,
    has_old_contents,
    overwrite,
    used,
    with_old_contents,
)
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.releases import create_zeroed_pools
from tests.sim.fixtures.snapshots import HEAD, OTHER, make
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.head.pool_scrub import MappedSpace
from vastskyd.manager.derived.desired_state import _unwiped
from vastskyd.manager.state.node_status import NodeStatus
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import BusyError
from vastskyd.model.ondisk.disk_metadata import UNZEROED_POOL_FEATURE
from vastskyd.model.ondisk.disk_metadata_slots import choose
from vastskyd.model.units import KIB, MIB
from vastskyd.simulator.kernel.devicemapper.pools import FakeThinPools
from vastskyd.simulator.kernel.md import FakeMd

# --- old contents stay hidden -------------------------------------------------------------------


async def read_everything(cluster: SimCluster, head: str, name: str = "v") -> None:
    """Reads the volume and its snapshots, from which exports and backups are made."""
    view, checker = await cluster.volume(name), cluster.checker
    for number in range(view.size_bytes // MIB):
        assert await checker.read(head, name, number)
    for snapshot in view.snapshots:
        await cluster.do(requests.AttachSnapshot(volume=name, snapshot=snapshot.name))
        for number in range(snapshot.size_bytes // MIB):
            assert await checker.snapshots.read(head, name, snapshot.name, number) < OLD
        await cluster.do(requests.DetachSnapshot(volume=name, snapshot=snapshot.name))


class Operations:
    """What a user may do with the attached volume v."""

    def __init__(self, cluster: SimCluster, rng: random.Random) -> None:
        self.cluster, self.rng, self.head = cluster, rng, "n1"

    def _grains(self) -> list[int]:
        return self.rng.sample(range(self.cluster.state_of("v").size_bytes // MIB), 12)

    async def write(self) -> None:
        for number in self._grains():
            assert await self.cluster.checker.write(self.head, "v", number)

    async def snapshot(self) -> None:
        await make(self.cluster, f"s{self.rng.randrange(10**6)}")

    async def grow(self) -> None:
        size_bytes = self.cluster.state_of("v").size_bytes + 8 * MIB
        await self.cluster.do(requests.GrowVolume(volume="v", size_bytes=size_bytes))

    async def clone(self) -> None:
        job = await self.cluster.checker.snapshots.clone("v", "w", "n2")
        await read_everything(self.cluster, "n2", "w")
        assert (await self.cluster.job(job)).state is JobState.DONE
        await read_everything(self.cluster, "n2", "w")
        await self.cluster.detach("w")
        await self.cluster.delete("w")
        self.cluster.checker.forget("w")

    async def change_layout(self) -> None:
        layouts = {Layout.RAID1: 2, Layout.MIRROR: 2, Layout.LINEAR: 1, Layout.RAID5: 0}
        del layouts[self.cluster.state_of("v").layout]
        layout, copies = self.rng.choice([*layouts.items()])
        await self.cluster.do(requests.SetLayout(volume="v", layout=layout, copies=copies), 900)

    async def cut_power(self) -> None:
        cluster = self.cluster
        writes = [cluster.spawn(cluster.checker.write(self.head, "v", n)) for n in self._grains()]
        await asyncio.sleep(self.rng.uniform(0, 0.02))
        cluster.world.power_cut(self.head)
        await asyncio.wait(writes)
        cluster.power_on(self.head)
        await cluster.until("it is back", 300, lambda: cluster.checker.read(self.head, "v", 0))
        await cluster.until("its legs are in sync", 600, self._is_in_sync)

    async def _is_in_sync(self) -> bool:
        view = await self.cluster.volume("v")
        return all(leg.state == "in-sync" for each in view.segments for leg in each.legs)

    async def lose_database(self) -> None:
        await lose(self.cluster)
        await recover(self.cluster)


@pytest.mark.default_cases("0")
@pytest.mark.parametrize("seed", long_except(range(12), 0, 1))
def test_no_operation_exposes_old_contents(seed: int) -> None:
    rng = random.Random(seed)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(requests.CreateVolume(name="v", size_bytes=32 * MIB, thin=bool(seed % 2)))
        await cluster.attach(head="n1")
        await make(cluster)
        assert has_old_contents(cluster)
        operations = Operations(cluster, rng)
        names = [name for name in vars(Operations) if not name.startswith("_")]
        for name in rng.sample(names, len(names)):
            cluster.world.log(name)
            await getattr(operations, name)()
            await read_everything(cluster, "n1")

    policy = msgspec.structs.replace(POLICY, segment_max_bytes=64 * MIB)
    options = {"disks": 1, "disk_bytes": 1024 * MIB, "policy": policy}
    shapes.simulate(body, lambda: with_old_contents(shapes.converged(seed, 3, **options)))


@pytest.mark.parametrize("change", ["growth", "layout"])
@simulated(used)
async def test_change_before_the_pool_is_first_used_exposes_nothing(
    cluster: SimCluster, change: str
) -> None:
    await cluster.create()
    await make(cluster)
    if change == "growth":
        await cluster.do(requests.GrowVolume(volume="v", size_bytes=96 * MIB))
    else:
        await cluster.do(requests.SetLayout(volume="v", layout=Layout.MIRROR))
    await cluster.attach(head=HEAD)
    assert has_old_contents(cluster)
    await read_everything(cluster, HEAD)


@simulated(partial(used, 32))
async def test_volume_that_is_rebuilt_without_its_pool_exposes_nothing(cluster: SimCluster) -> None:
    """It was never attached, so the missing segment with the pool's record is created again."""
    await cluster.do(requests.CreateVolume(name="v", size_bytes=64 * MIB, copies=1, thin=True))
    host = cluster.state().disk_of(cluster.state_of("v").segments[0].legs[0].extent).node
    cluster.world.power_cut(host)
    await lose(cluster)
    await recover(cluster, without=(host,))
    await cluster.until("it is available", 60, partial(cluster.available, "v"))
    await cluster.attach(head=HEAD)
    await read_everything(cluster, HEAD)


@simulated(used)
async def test_new_legs_of_segments_from_before_the_pool_are_zeroed(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    await make(cluster)
    volume, extents = cluster.state_of("v"), cluster.state().extents
    found = [_unwiped(extents[s.legs[0].extent], volume, s, s.legs[0]) for s in volume.segments]
    assert found == [(0, 0), (22 * MIB, 54 * MIB)]


@simulated(used)
async def test_thick_volume_on_the_space_of_a_deleted_pool_reads_as_zeros(
    cluster: SimCluster,
) -> None:
    await attach_thin(cluster, 3)
    assert has_old_contents(cluster)
    await cluster.detach()
    await cluster.delete()
    await cluster.nothing_left()
    await attach_idle(cluster, 3, 48 * MIB)
    assert not has_old_contents(cluster)


@simulated(used)
async def test_guards_and_thin_metadata_are_zeroed(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=200 * MIB, thin=True))
    state, disks = cluster.state(), cluster.world.hosts.values()
    media = {each.serial: each for host in disks for each in host.media}
    for extent in state.extents.values():
        segment = cluster.state_of("v").segments[extent.segment]
        first, count = extent.offset_bytes // MIB, extent.length_bytes // MIB
        held = media[state.disks[extent.disk].serial].data
        old = [grain for grain in range(count) if held.get(first + grain)]
        assert old == [*range(5 + segment.map_bytes // MIB, count - 1)]


@simulated(used)
async def test_segments_with_parity_are_zeroed(cluster: SimCluster) -> None:
    request = requests.CreateVolume(name="v", size_bytes=200 * MIB, thin=True)
    await cluster.do(msgspec.structs.replace(request, layout=Layout.RAID5))
    await cluster.attach(head=HEAD)
    await overwrite(cluster)
    assert (await scrub(cluster)).message.startswith("no difference")


# --- scrubs -------------------------------------------------------------------------------------


def place_of(cluster: SimCluster, number: int) -> tuple[int, int]:
    """Returns the segment and the offset at which the volume's grain is stored."""
    tag = cluster.checker.grain("v", number).acked
    return next(
        (index, grain * MIB)
        for index, legs in enumerate(data(cluster))
        for grain, value in legs[0].items()
        if value == tag
    )


@pytest.mark.parametrize("thin", [True, False], ids=["thin", "snapshot"])
@simulated(used)
async def test_scrub_repairs_mapped_blocks_and_ignores_the_others(
    cluster: SimCluster, thin: bool
) -> None:
    await (attach_thin if thin else attach_idle)(cluster, 3)
    assert await cluster.checker.write(HEAD, "v", 0)
    only_in_snapshot = place_of(cluster, 0)
    await make(cluster)
    await overwrite(cluster)
    await asyncio.sleep(15)  # the pool has committed, and the bitmaps are clean
    assert not all_equal(cluster)
    assert (await scrub(cluster)).message.startswith("no difference")
    before, segments = data(cluster), cluster.state_of("v").segments
    metadata = next((s.index, s.map_bytes - MIB) for s in segments if s.map_bytes)
    for segment, offset in (only_in_snapshot, place_of(cluster, 39), metadata):
        flip(cluster, segment, 1, offset + 5000)
    message = (await scrub(cluster)).message
    assert message == "12.0 KiB differed and were repaired from the majority"
    assert data(cluster) == before


def test_scrub_reads_the_mappings_once_and_no_unmapped_region(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    calls: list[str] = []

    def count(kind: type, name: str) -> None:
        method = getattr(kind, name)
        monkeypatch.setattr(kind, name, lambda *args: calls.append(name) or method(*args))

    count(FakeThinPools, "mapped_blocks")
    count(FakeMd, "read_leg")

    async def body(cluster: SimCluster) -> None:
        await attach_idle(cluster, size_bytes=8 * MIB)
        await make(cluster)
        for written in (1, 2):
            assert await cluster.checker.write(HEAD, "v", written)
            calls.clear()
            assert (await scrub(cluster)).message.startswith("no difference")
            assert calls.count("mapped_blocks") == 1
            assert calls.count("read_leg") <= 2 * (written + 17)  # with the thin metadata
        segment, offset = place_of(cluster, 2)
        flip(cluster, segment, 0, offset)
        assert (await scrub(cluster)).message.startswith("4.0 KiB differ with no majority")

    simulate(body, partial(used, 16))


def test_scrub_waits_while_the_mappings_are_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    first, refusals = MappedSpace.first, [BusyError("it is being compared")] * 10

    async def when_free(space: MappedSpace, start: int, end: int) -> int:
        if refusals:
            raise refusals.pop()
        return await first(space, start, end)

    monkeypatch.setattr(MappedSpace, "first", when_free)

    async def body(cluster: SimCluster) -> None:
        await attach_thin(cluster, 2)
        assert (await scrub(cluster)).message == "no difference in 49.0 MiB"
        assert not refusals

    simulate(body, used)


# --- older releases -----------------------------------------------------------------------------


def status_of(cluster: SimCluster, host: str) -> NodeStatus:
    return cluster.members[cluster.manager].manager._current._node_status[host]


@pytest.mark.parametrize("thin", [True, False], ids=["thin", "snapshot"])
def test_pool_is_zeroed_in_the_older_format(monkeypatch: pytest.MonkeyPatch, thin: bool) -> None:
    create_zeroed_pools(monkeypatch)

    async def body(cluster: SimCluster) -> None:
        await (attach_thin if thin else attach_idle)(cluster, 2)
        await make(cluster)
        await overwrite(cluster)
        assert not has_old_contents(cluster)
        assert cluster.state_of("v").pool.block_bytes == 256 * KIB
        await cluster.do(requests.FailoverVolume(volume="v", head=OTHER))

    simulate(body, used)


@simulated(used)
async def test_older_release_cannot_use_the_record_of_an_unzeroed_pool(cluster: SimCluster) -> None:
    await attach_thin(cluster, 3)
    description = choose(tuple(cluster.world.hosts["s1"].media[0].slots)).description
    assert UNZEROED_POOL_FEATURE in description.required_features


@simulated(used)
async def test_pool_is_unzeroed_while_a_host_is_down(cluster: SimCluster) -> None:
    await attach_idle(cluster)
    cluster.world.power_cut("s1")
    await cluster.until("writes continue", 60, partial(cluster.checker.write, HEAD, "v", 0))
    await asyncio.sleep(35)  # it is not just restarting
    await make(cluster)
    assert has_old_contents(cluster)
    await read_everything(cluster, HEAD)

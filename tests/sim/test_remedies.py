"""Follows those remedies of docs/reference/known-issues.md that no other test covers."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import APART, TUNING, SimCluster, data_grain
from tests.sim.fixtures.caches import with_caches
from tests.sim.fixtures.pauses import SHAPE, Writers, measure
from tests.sim.fixtures.recovery import heard, lose
from tests.sim.fixtures.replicas import apart, replicas, unreadable
from tests.sim.fixtures.saturation import keep_busy
from tests.sim.shapes import converged, simulate, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Encryption, Layout, Role, Transport
from vastskyd.model.units import MIB

LONG = pytest.mark.long
BAD = 3


@simulated(lambda: converged(1, 3, disks=1))
async def test_pulling_a_heads_hung_disk_resumes_its_writes(cluster: SimCluster) -> None:
    (own,) = (leg for leg in await replicas(cluster, copies=3) if leg.disk.node == "n1")
    own.media.slow_s = 45  # a simulated request fails only at its end
    write = cluster.spawn(cluster.checker.write("n1", "v", 0))
    await asyncio.sleep(40)
    assert not write.done()
    cluster.world.hosts["n1"].pull(own.disk.serial)
    assert await asyncio.wait_for(write, 10)
    await cluster.checker.read_all("n1", "v")


@LONG
def test_legs_beside_a_hung_disk_return_when_it_is_pulled() -> None:
    """A reconnection would make QEMU pause all exports, so these legs are dropped instead."""

    async def body(writers: Writers) -> None:
        cluster, world = writers.cluster, writers.cluster.world
        await writers.start(pause_s=2)
        hung = world.hosts["s1"].media[0]
        hung.slow_s = 45
        await asyncio.sleep(15)
        assert await writers.lost_legs() == 1
        for network in (0, 1):
            world.network.cut_data("h1", "s1", network)
        await asyncio.sleep(2)
        world.heal()
        await asyncio.sleep(15)
        assert not any([await cluster.redundant(name) for name in writers.names])
        assert writers.longest_s() < 10
        world.hosts["s1"].pull(hung.serial)
        await writers.verify()

    stores = {"s1": ((Role.STORAGE,), 2), "s2": ((Role.STORAGE,), 1)}
    measure(body, ["two", "two"], shape={"m": SHAPE["m"], "h1": SHAPE["h1"], **stores})


@LONG
@pytest.mark.parametrize("transport", [Transport.ISCSI, Transport.NVME])
@pytest.mark.parametrize("timeout_s", [5, 30])
def test_longer_leg_timeout_covers_a_saturated_disk(transport: Transport, timeout_s: int) -> None:
    """This holds for one leg. On real kernels, many legs of a host delay each other's return."""

    async def body(writers: Writers) -> None:
        name = await writers.add("two", transport=transport)
        await writers.start(pause_s=2)
        host = writers.cluster.world.hosts[writers.hosts_of(name)[0]]
        await keep_busy(host, wait_s=28, for_s=100)
        assert bool(await writers.lost_legs()) == (timeout_s == 5)
        await writers.verify()

    measure(body, [], encryption=Encryption.NONE, tuning=replace(TUNING, leg_timeout_s=timeout_s))


@LONG
@pytest.mark.parametrize("kind", ["two", "raid5"])
def test_busy_disk_is_retired(kind: str) -> None:
    async def body(writers: Writers) -> None:
        cluster = writers.cluster
        name = await writers.add(kind, **({"legs": 3} if kind == "raid5" else {}))
        await writers.start(pause_s=2)
        host = writers.hosts_of(name)[0]
        cluster.spawn(keep_busy(cluster.world.hosts[host], wait_s=3, for_s=900, rate=12))
        (disk,) = (await cluster.ask(requests.ListDisks(node=host))).disks
        await cluster.do(requests.RetireDisk(disk=disk.id), 800)
        writers.reset()
        await asyncio.sleep(10)
        assert writers.longest_s() < 1
        await writers.verify()

    measure(body, [], shape={**SHAPE, "s4": SHAPE["s1"]})


def misjudged() -> SimCluster:
    cluster = apart()
    for media in with_caches(cluster.world):
        media.flush_s = 0.008
    return cluster


@simulated(misjudged)
async def test_disk_is_measured_again_when_it_is_enrolled_again(cluster: SimCluster) -> None:
    (disk,) = (await cluster.ask(requests.ListDisks(node="s1"))).disks
    assert disk.flush_us == 8000
    cluster.world.hosts["s1"].media[0].flush_s = 0.0001
    await cluster.do(requests.RetireDisk(disk=disk.id))
    await cluster.do(requests.EnrolDisk(node="s1", path=disk.path, wipe=True))
    (disk,) = (await cluster.ask(requests.ListDisks(node="s1"))).disks
    assert disk.flush_us == 100


@simulated(apart)
async def test_leg_whose_repair_failed_keeps_the_lost_block(cluster: SimCluster) -> None:
    source, dropped = await replicas(cluster)
    source.damage(BAD)
    dropped.media.bad[data_grain(dropped.extent) + 1] = None
    for _ in range(4):
        assert await cluster.checker.read("h1", "v", 1)
    await asyncio.sleep(40)
    volume = await cluster.volume("v")
    assert [lost.offset_bytes for lost in volume.lost_ranges] == [BAD * MIB]
    assert [kept.node for kept in volume.segments[0].kept] == [dropped.disk.node]
    assert dropped.is_intact()
    assert "sector-repaired" not in await cluster.events()


@pytest.mark.default_cases("three")
@pytest.mark.parametrize(
    "fields", [{"copies": 3}, {"layout": Layout.RAID6}], ids=["three", "raid6"]
)
@simulated(lambda: SimCluster(1, {**APART, "s4": APART["s1"], "s5": APART["s1"]}))
async def test_more_redundancy_covers_disks_that_retry_for_long(
    cluster: SimCluster, fields: dict[str, object]
) -> None:
    first, second, *_ = await replicas(cluster, **fields)
    for leg, grain in ((first, 0), (second, 2)):
        leg.media.error_s = 30
        leg.damage(grain)
    assert not await unreadable(cluster, limit_s=120)
    await cluster.until("it is redundant", 400, cluster.redundant)
    events = await cluster.events()
    assert "leg-lost" in events
    assert "data-lost" not in events


@pytest.mark.parametrize("layout", [Layout.RAID5, pytest.param(Layout.MIRROR, marks=LONG)])
@simulated(lambda: SimCluster(1, disk_bytes=512 * MIB))
async def test_unwritten_volume_with_missing_legs_is_deleted(
    cluster: SimCluster, layout: Layout
) -> None:
    await cluster.create()
    cluster.world.power_cut("s1")
    await cluster.start_job(requests.SetLayout(volume="v", layout=layout))
    await cluster.start_job(requests.AttachVolume(volume="v", head="h2"))
    await asyncio.sleep(2)
    await lose(cluster)
    cluster.power_on("s1")
    await asyncio.sleep((await heard(cluster)).listens_s)
    assert (await cluster.ask(requests.FinishRecovery(without_missing=True))).missing
    await cluster.detach()
    await cluster.delete()
    await cluster.nothing_left()


@LONG
@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.RAID5])
@pytest.mark.parametrize("timeout_s", [5, 16])
def test_longer_leg_timeout_covers_a_spin_up(layout: Layout, timeout_s: int) -> None:
    async def body(cluster: SimCluster) -> None:
        leg, *_ = await replicas(cluster, layout=layout)
        await asyncio.sleep(60)
        io = asyncio.gather(unreadable(cluster, limit_s=60), cluster.checker.write("h1", "v", 0))
        for left_s in range(15, -1, -1):
            leg.media.slow_s = left_s
            await asyncio.sleep(1)
        assert await io == [set(), True]
        assert ("leg-lost" in await cluster.events()) is (timeout_s < 15)

    simulate(body, lambda: SimCluster(1, APART, tuning=replace(TUNING, leg_timeout_s=timeout_s)))

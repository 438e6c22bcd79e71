"""Tests disks that hang or crawl while their hosts stay online."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import APART, POLICY, REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.disks import says
from tests.sim.parity import fill
from tests.sim.shapes import converged, simulated
from tests.sim.sharing import device_of
from tests.tiers import long_except
from vastskyd.manager.rules.legs.copy_budget import CopyBudget
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import Disk
from vastskyd.model.cluster.records import Layout
from vastskyd.model.ondisk.disk_metadata_slots import choose
from vastskyd.model.units import MIB

HUNG_S = 5000.0
LONG = pytest.mark.long


def apart() -> SimCluster:
    return SimCluster(1, {**APART, "s4": APART["s3"]})


def trio() -> SimCluster:
    return converged(1, 3, disks=1)


def disks(cluster: SimCluster) -> list[Disk]:
    return [cluster.state().disk_of(leg.extent) for leg in cluster.state_of("v").segments[0].legs]


async def prepare(cluster: SimCluster, head: str = "", **fields: object) -> list[Disk]:
    """Without `head`, attaches the volume on the host of its first leg."""
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, **fields))
    await cluster.attach("v", head or disks(cluster)[0].node)
    await fill(cluster)
    return disks(cluster)


def slow_down(cluster: SimCluster, disk: Disk, latency_s: float = HUNG_S) -> None:
    media = cluster.world.hosts[disk.node].media
    next(each for each in media if each.serial == disk.serial).slow_s = latency_s


def keep_writing(cluster: SimCluster, head: str) -> None:
    async def write() -> None:
        while await cluster.checker.write(head, "v", 0):  # noqa: ASYNC110
            await asyncio.sleep(5)

    cluster.checker.tasks.append(cluster.spawn(write()))


async def assert_replaced(cluster: SimCluster, disk: Disk, within_s: float) -> None:
    await cluster.until(
        "it is left", within_s, lambda: all(d.id != disk.id for d in disks(cluster))
    )
    await cluster.until("it is redundant", 120, cluster.redundant)


@pytest.mark.parametrize(
    ("layout", "latency_s"),
    long_except(
        [(Layout.RAID1, 8.0), (Layout.RAID1, HUNG_S), (Layout.RAID5, 8.0), (Layout.MIRROR, HUNG_S)],
        (Layout.RAID1, 8.0),
    ),
)
@simulated(apart)
async def test_a_leg_is_replaced_after_the_rebuild_delay(
    cluster: SimCluster, layout: Layout, latency_s: float
) -> None:
    width = {"legs": 3} if layout is Layout.RAID5 else {}
    disk, *_ = await prepare(cluster, "h1", layout=layout, **width)
    slow_down(cluster, disk, latency_s)
    keep_writing(cluster, "h1")
    await asyncio.sleep(REBUILD_DELAY_S - 5)
    assert "leg-replaced" not in await cluster.events()
    await assert_replaced(cluster, disk, 120)
    await cluster.checker.read_all("h1", "v")


@pytest.mark.parametrize("is_attached", long_except([True, False], True))
@simulated(apart)
async def test_a_hung_disk_is_retired(cluster: SimCluster, is_attached: bool) -> None:
    disk, _ = await prepare(cluster, "h1")
    if is_attached:
        keep_writing(cluster, "h1")
    else:
        await cluster.detach()
    slow_down(cluster, disk)
    job = await cluster.start_job(requests.RetireDisk(disk=disk.id))
    await assert_replaced(cluster, disk, REBUILD_DELAY_S - 5 if is_attached else 200)
    await cluster.until("it is retired", 90, lambda: disk.id not in cluster.state().disks)
    assert "not wiped" in (await cluster.job(job)).message


@LONG
@simulated(apart)
async def test_a_leg_that_its_head_cannot_reach_moves_to_another_host(cluster: SimCluster) -> None:
    disk, _ = await prepare(cluster, "h1")
    for network in (0, 1):
        cluster.world.network.cut_data("h1", disk.node, network)
    keep_writing(cluster, "h1")
    await assert_replaced(cluster, disk, REBUILD_DELAY_S + 60)
    assert (await cluster.events()).count("leg-replaced") == 1


@LONG
@simulated(lambda: SimCluster(1, APART, policy=replace(POLICY, rebuild_delay_s=3600)))
async def test_marking_a_disk_as_failing_skips_the_delay(cluster: SimCluster) -> None:
    disk, _ = await prepare(cluster, "h1")
    slow_down(cluster, disk, 8)
    keep_writing(cluster, "h1")
    await asyncio.sleep(30)
    await cluster.ask(requests.FailDisk(disk=disk.id))
    await assert_replaced(cluster, disk, 5)


@LONG
@simulated(apart)
async def test_a_leg_that_waits_for_the_copy_budget_stays(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    disk, _ = await prepare(cluster, "h1")
    cluster.world.power_cut(disk.node)
    assert await cluster.checker.write("h1", "v", 0)
    monkeypatch.setattr(CopyBudget, "take", lambda *_: False)
    cluster.power_on(disk.node)
    await asyncio.sleep(REBUILD_DELAY_S + 70)
    assert not await cluster.redundant()
    assert "leg-replaced" not in await cluster.events()


@simulated(apart)
async def test_a_leg_with_requests_in_flight_is_not_fenced(cluster: SimCluster) -> None:
    disk, _ = await prepare(cluster, "h1")
    (extent,) = cluster.state().extents_on(disk.id)
    epoch = cluster.state_of("v").epoch
    slow_down(cluster, disk, 35)
    keep_writing(cluster, "h1")
    await asyncio.sleep(1)
    slow_down(cluster, disk, 0)
    await cluster.start_job(requests.FailoverVolume(volume="v", head="h2"))
    await asyncio.sleep(30)
    slots = cluster.world.hosts[disk.node].media[0].slots
    (record,) = choose(tuple(slots)).description.extents
    assert (record.id, record.epoch) == (extent.id, epoch)
    assert await says(cluster, "an export cannot be removed")
    await cluster.until("it is redundant", 120, cluster.redundant)
    await cluster.checker.read_all("h2", "v")


@LONG
@simulated(lambda: converged(1, 2, disks=1))
async def test_a_leg_stays_without_a_better_disk(cluster: SimCluster) -> None:
    own, other = await prepare(cluster)
    slow_down(cluster, other, 120)
    keep_writing(cluster, own.node)
    await asyncio.sleep(100)
    slow_down(cluster, other, 0)
    await cluster.until("it has caught up", 300, cluster.redundant)
    assert "leg-replaced" not in await cluster.events()
    await cluster.until("it is well", 30, lambda: not cluster.state().indexes.hung)


@pytest.mark.parametrize("copies", long_except([2, 3], 2))
@simulated(trio)
async def test_a_head_with_a_hung_disk_fails_over(cluster: SimCluster, copies: int) -> None:
    own, other, *_ = await prepare(cluster, copies=copies)
    await cluster.ask(requests.SetStandby(volume="v", heads=(other.node,)))
    slow_down(cluster, own)
    keep_writing(cluster, own.node)
    await asyncio.sleep(50)
    volume = await cluster.volume("v")
    assert (volume.health, volume.head) == ("stalled", own.node)
    assert "volume failover v" in volume.message
    await cluster.until("it is reported", 5, lambda: says(cluster, "completed no request for 4"))
    await cluster.until("it has moved", 45, lambda: cluster.checker.write(other.node, "v", 1))
    await cluster.checker.read_all(other.node, "v")


@LONG
@simulated(trio)
async def test_manual_failover_after_a_restart_beside_a_hung_disk(cluster: SimCluster) -> None:
    """Follows the remedy of a known issue."""
    own, other = await prepare(cluster)
    slow_down(cluster, own)
    keep_writing(cluster, own.node)
    await asyncio.sleep(30)
    cluster.world.kill_daemon(own.node, 1)
    await asyncio.sleep(60)
    assert await says(cluster, "is missing")
    await asyncio.sleep(15)
    assert (await cluster.volume("v")).health == "stalled"
    assert await says(cluster, "`vastskyctl volume failover v HEAD`")
    await cluster.do(requests.FailoverVolume(volume="v", head=other.node))
    assert await cluster.checker.write(other.node, "v", 1)
    await cluster.checker.read_all(other.node, "v")
    assert (await cluster.volume("v")).health != "stalled"


@pytest.mark.parametrize("hangs", long_except([True, False], True))
@simulated(apart)
async def test_io_that_waits_above_healthy_legs_is_reported(cluster: SimCluster, hangs) -> None:
    await prepare(cluster, "h1")
    io = device_of(cluster, "h1", "v").io
    io.in_flight += 1
    for _ in range(8):
        await asyncio.sleep(15)
        io.done += not hangs
    assert (await cluster.volume("v")).health == ("stalled" if hangs else "redundant")
    io.in_flight -= 1
    await cluster.until("it is redundant", 15, cluster.redundant)


@LONG
@simulated(trio)
async def test_a_head_keeps_a_volume_that_no_other_could_start(cluster: SimCluster) -> None:
    (own,) = await prepare(cluster, copies=1)
    others = tuple(host for host in cluster.world.hosts if host != own.node)
    await cluster.ask(requests.SetStandby(volume="v", heads=others))
    slow_down(cluster, own, 100)
    write = cluster.spawn(cluster.checker.write(own.node, "v", 0))
    await asyncio.sleep(90)
    volume = await cluster.volume("v")
    assert (volume.health, volume.head) == ("stalled", own.node)
    assert "failover" not in volume.message
    slow_down(cluster, own, 0)
    assert await write
    await cluster.until("it works again", 30, cluster.redundant)


@LONG
@simulated(trio)
async def test_a_disk_that_answers_other_requests_does_not_hang(cluster: SimCluster) -> None:
    own, _ = await prepare(cluster)
    slow_down(cluster, own, 50)
    keep_writing(cluster, own.node)
    await asyncio.sleep(1)
    slow_down(cluster, own, 0)
    await asyncio.sleep(45)
    assert "disk-hung" not in await cluster.events()

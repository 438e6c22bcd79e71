"""Disks with slow flushes keep their write cache, even below their own head."""

import asyncio
import random

import pytest

from tests.sim.fixtures.disks import says
from tests.sim.fixtures.slow_flushes import (
    GRAINS,
    HEAD,
    PEER,
    SCAN_S,
    UNTRACED,
    attached,
    is_direct,
    run,
    simulated,
)
from tests.sim.parity import parity_cluster
from tests.sim.refusing import refuse_writes
from vastskyd.head.observer import observe
from vastskyd.head.shutdown import GENTLY_S, HeadShutdown
from vastskyd.model.api import requests
from vastskyd.model.cluster.flushes import classify
from vastskyd.model.cluster.records import CacheMode, Layout, Transport
from vastskyd.model.errors import DeviceError
from vastskyd.simulator.kernel.disk_port import FakeDisks
from vastskyd.simulator.kernel.exports import FakeExports


async def advice(cluster):
    notes = (await cluster.ask(requests.ShowStatus())).notes
    return "".join(note for note in notes if "write-back" in note)


@pytest.mark.parametrize(
    ("write_ms", "read_ms", "is_slow"),
    [(0.05, 0.02, False), (0.9, 0.02, False), (2, 0.1, True), (8, 0.3, True), (30, 10, False)],
)
def test_a_slow_cpu_or_link_is_not_a_slow_flush(write_ms, read_ms, is_slow):
    assert classify(write_ms / 1000, read_ms / 1000).slow is is_slow


@simulated()
async def test_enrolment_and_status_suggest_write_back(cluster):
    disks = (await cluster.ask(requests.ListDisks())).disks
    assert {(each.flush_us, each.slow_flush) for each in disks} == {(8000, True)}
    jobs = (await cluster.ask(requests.ListJobs())).jobs
    assert any("8.0 ms" in job.message and "not flushed" in job.message for job in jobs)
    assert not await advice(cluster)
    await attached(cluster)
    assert "such as v on" in await advice(cluster)
    await cluster.ask(requests.SetVolumeCache(volume="v", cache=CacheMode.WRITE_BACK))
    assert not await advice(cluster)


@pytest.mark.parametrize(
    "traits", [{}, {"rotational": True}, {"drive": "/dev/sda", "flush_s": 0.0001}], ids=str
)
def test_own_disk_keeps_its_cache_and_loses_no_write(traits):
    async def body(cluster):
        host = await attached(cluster)
        (media,) = host.media
        assert media.cache is not None
        (array,) = (await observe(cluster.world.ports(HEAD).kernel)).arrays.values()
        assert len(array.write_mostly) == (not media.rotational)
        for tag in (7, 8):  # the first round makes md flush its bitmap
            for grain in range(GRAINS):
                await host.write("v", grain, tag)
        media.power_cut(random.Random(1))
        assert list(media.data.values()).count(8) == GRAINS

    run(body, **traits)


@pytest.mark.parametrize("traits", [{"flush_s": 0.0001}, {"fua": True}, {"cache": None}], ids=str)
def test_other_disks_are_mapped_directly(traits):
    async def body(cluster):
        host = await attached(cluster)
        assert await is_direct(cluster)
        assert bool(await advice(cluster)) == ("fua" in traits)
        await cluster.detach()
        await asyncio.sleep(SCAN_S)
        assert host.media[0].cache is None

    run(body, **traits)


@simulated()
async def test_swap_on_a_volume_maps_own_legs_directly(cluster):
    host = await attached(cluster)
    (media,) = host.media
    media.below_swap = UNTRACED
    for tag in range(1, SCAN_S):
        await asyncio.wait_for(host.write("v", 1, tag), 5)
        await asyncio.sleep(1)
    assert await is_direct(cluster)
    assert media.cache is None
    assert await cluster.redundant()
    assert "leg-lost" not in await cluster.events()


@pytest.mark.parametrize("options", [{"layout": Layout.MIRROR}, {"cache": CacheMode.WRITE_BACK}])
@simulated()
async def test_status_reports_swap_through_the_own_export_server(cluster, options):
    async def is_reported(below_swap):
        host.media[0].below_swap = below_swap
        await asyncio.sleep(SCAN_S)
        return "swap can deadlock this host: volume v" in str((await cluster.status()).problems)

    host = await attached(cluster, **options)
    devices = await cluster.world.ports(HEAD).kernel.dm.devices()
    assert await is_reported(frozenset(each.uuid for each in devices))
    assert not await is_reported(UNTRACED)


@simulated(below_swap=UNTRACED)
async def test_leg_that_had_stayed_direct_is_rebuilt_through_the_export_server(cluster):
    host = await attached(cluster)
    (media,) = host.media
    media.below_swap = frozenset()
    await asyncio.sleep(SCAN_S)
    assert await is_direct(cluster)
    refuse_writes(media, 0)
    await host.write("v", 1, 7)
    media.unwritable.clear()
    await cluster.until("it has the write", 60, lambda: 7 in media.data.values())
    await cluster.until("redundant", 60, cluster.redundant)
    assert not await is_direct(cluster)


@simulated(lambda: parity_cluster(1, 5, disks=1), drive="/dev/sda")
async def test_journal_on_an_own_partition_uses_the_export_server(cluster):
    await attached(cluster, "n1", layout=Layout.RAID6)
    assert not await is_direct(cluster, "n1")


@pytest.mark.parametrize("cache", CacheMode)
@simulated(lambda: parity_cluster(1, 1, disks=2))
async def test_single_host_uses_the_export_server_too(cluster, cache):
    await attached(cluster, "n1", cache=cache)
    assert not await is_direct(cluster, "n1")


def test_existing_disk_is_measured_once_and_gets_its_cache_at_the_next_attach(monkeypatch):
    async def fail(*_):
        raise DeviceError("not measured")

    async def restart(cluster):
        cluster.world.kill_daemon(HEAD, down_s=1)
        await asyncio.sleep(SCAN_S)
        (disk,) = (await cluster.ask(requests.ListDisks(node=HEAD))).disks
        assert disk.flush_us == 8000

    async def body(cluster):
        host = await attached(cluster)
        monkeypatch.undo()
        await restart(cluster)
        host.media[0].flush_s = 0.0001
        await restart(cluster)
        assert await cluster.redundant()
        await cluster.do(requests.ScrubVolume(volume="v"))
        assert await is_direct(cluster)
        assert host.media[0].cache is None
        await cluster.detach()
        await cluster.attach(head=HEAD)
        assert not await is_direct(cluster)
        assert host.media[0].cache is not None
        assert "leg-lost" not in await cluster.events()

    monkeypatch.setattr(FakeDisks, "time_flush", fail)
    run(body)


@simulated()
async def test_cache_stays_off_while_a_kernel_target_exports_the_disk(cluster):
    await attached(cluster, transport=Transport.NVME)
    (media,) = cluster.world.hosts[PEER].media
    assert media.cache is None
    await cluster.ask(requests.SetVolumeTransport(volume="v", transport=Transport.NBD))
    await cluster.until("the cache is enabled", SCAN_S, lambda: media.cache is not None)


@simulated()
async def test_cache_stays_off_until_a_stale_export_is_removed(cluster, monkeypatch):
    async def refuse(*_):
        raise DeviceError("the export is busy")

    await attached(cluster, transport=Transport.NVME)
    (media,) = cluster.world.hosts[PEER].media
    with monkeypatch.context() as patch:
        patch.setattr(FakeExports, "remove", refuse)
        await cluster.ask(requests.SetVolumeTransport(volume="v", transport=Transport.NBD))
        await cluster.until("it has failed", SCAN_S, lambda: says(cluster, "the export is busy"))
        assert media.cache is None
    await cluster.until("the cache is enabled", SCAN_S, lambda: media.cache is not None)


@simulated(lambda: parity_cluster(1, 3, disks=1))
async def test_cache_stays_off_below_parity(cluster):
    host = await attached(cluster, "n1", layout=Layout.RAID5)
    assert "n1" not in host.servers
    await cluster.detach()
    await asyncio.sleep(SCAN_S)
    assert host.media[0].cache is None


@simulated()
async def test_own_leg_reconnects_while_the_other_holds_writes(cluster):
    host = await attached(cluster)
    cluster.world.power_cut(PEER)
    write = asyncio.ensure_future(host.write("v", 1, 7))
    await asyncio.sleep(2)
    assert not write.done()
    host.kill_export_server(host.node)
    await asyncio.wait_for(write, 30)
    assert 7 in host.media[0].data.values()
    cluster.power_on(PEER)
    await cluster.until("redundant", 90, cluster.redundant)
    assert not await is_direct(cluster)


@pytest.mark.parametrize("is_held", [False, True])
@simulated()
async def test_no_write_waits_for_the_export_server_after_shutdown(cluster, is_held):
    host = await attached(cluster)
    host.mount("v")
    cluster.world.kill_daemon(HEAD, down_s=600)
    if is_held:
        cluster.world.power_cut(PEER)
    write = asyncio.ensure_future(host.write("v", 1, 7))
    await asyncio.sleep(10)
    ports = cluster.world.ports(HEAD)
    await asyncio.wait_for(HeadShutdown(ports.kernel, ports.clock).run(), GENTLY_S)
    host.kill_export_server(host.node, asked=True)
    assert bool(write.exception()) == is_held
    if not is_held:
        await asyncio.wait_for(host.write("v", 2, 8), 1)
        await asyncio.wait_for(host.flush("v"), 1)
        host.media[0].power_cut(random.Random(1))
        assert 8 in host.media[0].data.values()

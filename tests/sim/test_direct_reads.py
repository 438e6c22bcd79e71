"""A head reads a looped-back leg from its own disk, but only while it may use the connection."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.fixtures.caches import lose_all_cached_writes
from tests.sim.fixtures.slow_flushes import HEAD, PEER, attached, run
from tests.sim.fixtures.write_back import BACK, THROUGH
from vastskyd.head.observer import Observer, observe
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.device_names import parse_extent_uuid
from vastskyd.model.errors import DeviceError
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm
from vastskyd.simulator.kernel.md import FakeMd
from vastskyd.simulator.kernel.nbd import NbdBlock


async def splits(cluster):
    return list((await observe(cluster.world.ports(HEAD).kernel)).splits.values())


async def below_extent(cluster):
    devices = await cluster.world.ports(HEAD).kernel.dm.devices()
    return [each.slaves for each in devices if parse_extent_uuid(each.uuid)]


@pytest.fixture
def sent(monkeypatch):
    """The kinds of all requests to export servers."""
    kinds, submit = [], NbdBlock.submit

    def counted(self, bio):
        kinds.append(bio.op.name)
        return submit(self, bio)

    monkeypatch.setattr(NbdBlock, "submit", counted)
    return kinds


@pytest.mark.parametrize("cache", [THROUGH, BACK])
def test_only_writes_go_to_the_export_servers(cache, sent):
    async def body(cluster):
        host = await attached(cluster, cache=cache)
        for tag in (7, 8):
            sent.clear()
            await host.write("v", 1, tag)
            assert [await host.read("v", 1) for _ in range(4)] == [tag] * 4
            assert (sent.count("WRITE"), sent.count("READ")) == (2, 0)
            await cluster.world.ports(HEAD).exports.stop_server(HEAD)
            await asyncio.sleep(10)
            assert len(await splits(cluster)) == 1
        assert "leg-lost" not in await cluster.events()
        await cluster.detach()
        await asyncio.sleep(5)
        assert not await splits(cluster)

    run(body)


@pytest.mark.parametrize(
    ("options", "traits"), [({"layout": Layout.MIRROR}, {}), ({}, {"integrity": True})], ids=str
)
def test_legs_that_md_cannot_use_directly_are_not_split(options, traits):
    async def body(cluster):
        await attached(cluster, **options)
        assert not await splits(cluster)

    run(body, **traits)


def test_disk_of_the_class_ssd_serves_all_reads_even_if_it_claims_to_rotate(monkeypatch):
    async def rotating(self, *args, arrays=FakeMd.arrays):
        return tuple(replace(each, quick=frozenset()) for each in await arrays(self, *args))

    async def body(cluster):
        await attached(cluster)
        (array,) = (await observe(cluster.world.ports(HEAD).kernel)).arrays.values()
        assert len(array.write_mostly) == 1

    monkeypatch.setattr(FakeMd, "arrays", rotating)
    run(body)


def test_kernel_without_dm_delay_reads_through_the_export_server(monkeypatch, sent):
    async def refuse(*_):
        raise DeviceError("unknown target type")

    async def body(cluster):
        host = await attached(cluster)
        await host.write("v", 1, 7)
        sent.clear()
        assert (await host.read("v", 1), sent) == (7, ["READ"])
        assert await cluster.redundant()

    monkeypatch.setattr(FakeDm, "ensure_split", refuse)
    run(body)


def test_lost_write_is_never_read_from_a_disk_that_was_plugged_in_again(monkeypatch):
    """The head's role is stalled, so only the storage role can prevent the read."""

    async def body(cluster):
        lose_all_cached_writes(cluster)
        host = await attached(cluster, cache=BACK)
        (media,) = host.media
        for tag in (7, 8):
            await host.write("v", 1, tag)
            await (host.flush("v") if tag == 7 else asyncio.sleep(0))
        resume = stall_head(monkeypatch)
        before = await below_extent(cluster)
        host.insert(host.pull(media.serial))

        async def is_mapped_again():
            return await below_extent(cluster) != before

        await cluster.until("the extent is mapped again", 10, is_mapped_again)
        assert 8 not in media.data.values(), "no write was lost"
        read = asyncio.create_task(host.read("v", 1))
        await asyncio.sleep(1)
        resume.set()
        assert await asyncio.wait_for(read, 60) == 8
        await cluster.until("redundant", 120, cluster.redundant)

    run(body)


def test_fencing_ends_the_direct_reads(monkeypatch):
    async def body(cluster):
        await attached(cluster)
        resume = stall_head(monkeypatch)
        moved = asyncio.create_task(cluster.do(requests.FailoverVolume(volume="v", head=PEER)))

        async def is_fenced():
            return [len(each.slaves) for each in await splits(cluster)] == [1]

        await cluster.until("it reads through its dead connection", 60, is_fenced)
        resume.set()
        await moved

    run(body)


def stall_head(monkeypatch):
    resume, look = asyncio.Event(), Observer.look

    async def stalled(self, *args):
        if self.specs or self._observed.legs:
            await resume.wait()
        return await look(self, *args)

    monkeypatch.setattr(Observer, "look", stalled)
    return resume

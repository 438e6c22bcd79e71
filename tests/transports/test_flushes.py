"""Tests that an answered write is on the disk, not in the disk's cache."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from tests.contract.exports_world import QemuWorld, qemu_world
from tests.kernel.loops import flushes
from tests.transports.nbd_client import NbdClient
from vastskyd.model.export_names import write_back_name
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export

HEAD = NodeId("head1")
EXPORT = Export(HEAD, ExtentId("1" * 16), 3, "1" * 16 + "-" + "a" * 32)
HAS_FLUSH = 1 << 2


@pytest.fixture
async def world() -> AsyncIterator[QemuWorld]:
    async with qemu_world() as found:
        yield found


async def test_acknowledged_write_is_durable(world: QemuWorld) -> None:
    """This holds without a flush as well. Otherwise a host that returns quickly after a power
    failure would lack writes that md assumes to be there, and the next flush would succeed."""
    server, disk = world.server(HEAD), world.devices()[0]
    await world.exports.ensure_server(server)
    await world.exports.add(EXPORT, disk)
    client = NbdClient(server.port, EXPORT.name)
    for number in range(3):
        before = flushes(disk)
        await asyncio.to_thread(client.write, number * 4096, b"y" * 4096)
        assert flushes(disk) > before
    client.close()
    await world.exports.remove(HEAD, EXPORT.extent)


async def test_write_back_export_flushes_only_when_asked(world: QemuWorld) -> None:
    server, disk = world.server(HEAD), world.devices()[0]
    await world.exports.ensure_server(server)
    await world.exports.add(EXPORT, disk)
    for name, write_back in ((write_back_name(EXPORT.name), True), (EXPORT.name, False)):
        await world.exports.end_paths(HEAD, EXPORT.extent, EXPORT.epoch, write_back=write_back)
        assert await world.exports.exports() == (EXPORT,)
        client, before = NbdClient(server.port, name), flushes(disk)
        await asyncio.to_thread(client.write, 0, b"y" * 4096)
        assert (flushes(disk) == before) is write_back
        await asyncio.to_thread(client.flush)
        assert flushes(disk) > before
        client.close()
    await world.exports.remove(HEAD, EXPORT.extent)


async def test_a_head_may_flush(world: QemuWorld) -> None:
    server, disk = world.server(HEAD), world.devices()[0]
    await world.exports.ensure_server(server)
    await world.exports.add(EXPORT, disk)
    client = NbdClient(server.port, EXPORT.name)
    assert client.flags & HAS_FLUSH, "the kernel sends none to a server that does not say so"
    await asyncio.to_thread(client.flush)
    client.close()
    await world.exports.remove(HEAD, EXPORT.extent)

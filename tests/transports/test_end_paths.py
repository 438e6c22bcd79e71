"""Tests that requests of an ended connection never reach the disk after later ones."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from tests.contract.exports_world import QemuWorld, qemu_world
from tests.transports.holding_disk import HoldingDisk
from tests.transports.nbd_client import NbdClient, RefusedError
from tests.transports.socket_fixtures import over_socket, send_write
from tests.waiting import HANG_LIMIT_S
from vastskyd.model.errors import BusyError, VastskyError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export
from vastskyd.transports.nbd import qmp_commands

HEAD = NodeId("head1")
EXPORT = Export(HEAD, ExtentId("1" * 16), 3, "1" * 16 + "-" + "a" * 32)
BLOCK = 512


@pytest.fixture
async def world() -> AsyncIterator[QemuWorld]:
    async with qemu_world() as found:
        yield found


async def until_left(world: QemuWorld) -> None:
    """Waits until the last request has left the disk."""
    for _ in range(1000):
        if not await world.exports.exports():
            return
        await asyncio.sleep(0.02)
    raise AssertionError("the disk still holds requests")


@pytest.mark.parametrize("sent", [1, 64])
async def test_no_old_write_arrives_after_end_paths(
    world: QemuWorld, monkeypatch: pytest.MonkeyPatch, sent: int
) -> None:
    """QEMU reads fewer than 64 requests of a connection at once. The others wait in its socket."""
    disk = HoldingDisk(world.systemd.run_directory / "disk", holds=1_000)
    monkeypatch.setattr(qmp_commands, "add_aio_node", over_socket(qmp_commands.add_aio_node))
    server = world.server(HEAD)
    await world.exports.ensure_server(server)
    await world.exports.add(EXPORT, str(disk.path))
    old = NbdClient(server.port, EXPORT.name)
    for _ in range(sent):
        send_write(old, b"1" * BLOCK)
    assert await asyncio.to_thread(disk.taken.acquire, timeout=HANG_LIMIT_S)
    old.close()
    with pytest.raises(VastskyError) as refusal:
        await world.exports.end_paths(HEAD, EXPORT.extent, EXPORT.epoch)
    assert isinstance(refusal.value, BusyError)
    with pytest.raises(RefusedError):
        NbdClient(server.port, EXPORT.name)

    disk.go_on()
    await until_left(world)
    await world.exports.add(EXPORT, str(disk.path))
    new = NbdClient(server.port, EXPORT.name)
    await asyncio.to_thread(new.write, 0, b"2" * BLOCK)
    assert disk.content[:BLOCK] == b"2" * BLOCK
    await world.exports.end_paths(HEAD, EXPORT.extent, EXPORT.epoch)
    assert disk.content[:BLOCK] == b"2" * BLOCK
    new.close()
    disk.close()

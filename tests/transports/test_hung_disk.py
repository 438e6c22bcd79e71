"""Tests that a disk that hangs does not stall the exports of other disks."""

import asyncio
from contextlib import closing

import pytest

from tests.contract.exports_world import QemuWorld
from tests.transports.holding_disk import HoldingDisk
from tests.transports.nbd_client import NbdClient
from tests.transports.qemu_versions import major_version, world
from tests.transports.socket_fixtures import over_socket, send_write
from tests.waiting import HANG_LIMIT_S
from vastskyd.model.errors import BusyError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export
from vastskyd.transports.nbd import qmp_commands, target

__all__ = ["world"]

HEAD = NodeId("head1")
HUNG, HEALTHY, NEW = (Export(HEAD, ExtentId(digit * 16), 3, digit) for digit in "123")
BLOCK = b"y" * 512


async def hang(world: QemuWorld, disk: HoldingDisk) -> None:
    """Exports the disk, until a write to it times out and the head asks to reconnect."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(qmp_commands, "add_aio_node", over_socket(qmp_commands.add_aio_node))
        await world.exports.add(HUNG, str(disk.path))
    with closing(NbdClient(world.server(HEAD).port, HUNG.name)) as client:
        send_write(client, BLOCK)
        assert await asyncio.to_thread(disk.taken.acquire, timeout=HANG_LIMIT_S)
    with pytest.raises(BusyError):
        await world.exports.end_paths(HEAD, HUNG.extent, HUNG.epoch)


@pytest.mark.parametrize("assume_lock", [False, True])
async def test_changes_wait_for_a_hung_disk_instead_of_stalling_the_others(
    world: QemuWorld, monkeypatch: pytest.MonkeyPatch, assume_lock: bool
) -> None:
    """`assume_lock` covers the waiting on machines whose QEMU does not need it."""
    if assume_lock:
        monkeypatch.setattr(target, "_LAST_MAJOR_WITHOUT_GRAPH_LOCK", 0)
    server, (device, new_device) = world.server(HEAD), world.devices()
    await world.exports.ensure_server(server)
    await world.exports.add(HEALTHY, device)
    with (
        closing(HoldingDisk(world.systemd.run_directory / "disk", holds=1)) as disk,
        closing(NbdClient(server.port, HEALTHY.name)) as healthy,
    ):
        await hang(world, disk)
        if assume_lock or await major_version() > 7:
            with pytest.raises(BusyError, match=HUNG.extent):
                await world.exports.add(NEW, new_device)
            with pytest.raises(BusyError, match=HUNG.extent):
                await world.exports.end_paths(HEAD, HEALTHY.extent, HEALTHY.epoch)
        else:
            await world.exports.add(NEW, new_device)
        healthy.write(0, BLOCK)

        disk.go_on()
        await world.exports.remove(HEAD, HUNG.extent)
        await world.exports.add(NEW, new_device)
        healthy.write(0, BLOCK)
    assert set(await world.exports.exports()) == {HEALTHY, NEW}

"""Tests a connection that ends while the storage host's disk still holds one of its writes."""

import asyncio
import mmap
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.contract.exports_world import qemu_world
from tests.contract.nbd_fixtures import alive, until_dead
from tests.contract.world import World
from tests.transports.holding_disk import SIZE_BYTES, HoldingDisk
from tests.transports.socket_fixtures import over_socket
from tests.waiting import block_until
from vastskyd.kernel import direct_io, sysfs
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.device_names import LegName, PathName
from vastskyd.model.errors import BusyError, NotFoundError
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, Export, ExportServer
from vastskyd.transports.nbd import qmp_commands, sockets

HEAD = NodeId("head1")
EXPORT = Export(HEAD, ExtentId("1" * 16), 3, "1" * 16 + "-" + "a" * 32)
LEG = LegName(VolumeId("0123456789abcdef01234567"), 0, EXPORT.extent, EXPORT.epoch)
TRIES = 600


@pytest.fixture
def nodes_over_sockets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(qmp_commands, "add_aio_node", over_socket(qmp_commands.add_aio_node))


async def connect(world: World, server: ExportServer, turn: int, timeout_s: int = 3) -> str:
    return await world.kernel.initiator.connect(
        PathName(EXPORT.extent, EXPORT.epoch, 0, turn),
        Endpoint(network=0, address="127.0.0.1", port=server.port),
        EXPORT.name,
        Encryption.NONE,
        NodeId("store1"),
        "127.0.0.1",
        timeout_s,
    )


@pytest.mark.usefixtures("nodes_over_sockets")
async def test_the_newest_acknowledged_write_stays(world: World) -> None:
    async with qemu_world() as exporting:
        disk = HoldingDisk(exporting.systemd.run_directory / "disk", holds=1)
        server = exporting.server(HEAD)
        await exporting.exports.ensure_server(server)
        await exporting.exports.add(EXPORT, str(disk.path))

        async def end_paths() -> None:
            for _ in range(TRIES):
                try:
                    return await exporting.exports.end_paths(HEAD, EXPORT.extent, EXPORT.epoch)
                except NotFoundError:
                    await exporting.exports.add(EXPORT, str(disk.path))
                except BusyError:
                    disk.go_on()
                await asyncio.sleep(0.05)
            raise AssertionError("the paths never ended")

        old = await connect(world, server, 1)
        leg = await world.kernel.dm.ensure_leg(LEG, (old,), SIZE_BYTES)
        first = asyncio.ensure_future(world.write(leg, 0, b"1" * 4096))
        await until_dead(world, old)
        assert not first.done()
        with pytest.raises(BusyError):
            await exporting.exports.end_paths(HEAD, EXPORT.extent, EXPORT.epoch)
        await end_paths()
        new = await connect(world, server, 2)
        assert await world.kernel.dm.ensure_leg(LEG, (new,), SIZE_BYTES) == leg
        await asyncio.wait_for(first, 20)
        await world.write(leg, 0, b"2" * 4096)
        assert await world.read(leg, 0, 4096) == b"2" * 4096
        await exporting.exports.remove(HEAD, EXPORT.extent)
        assert disk.content[:4096] == b"2" * 4096
        await world.kernel.dm.remove(LEG.dm_name())
        disk.close()


@pytest.mark.usefixtures("nodes_over_sockets")
async def test_requests_of_a_dead_connection_end_when_it_is_disconnected(world: World) -> None:
    """They do not end earlier. A new path of the leg would wait for them, here for a minute."""
    async with qemu_world() as exporting:
        disk = HoldingDisk(exporting.systemd.run_directory / "disk", holds=1)
        server = exporting.server(HEAD)

        async def serve_and_connect(turn: int) -> str:
            await exporting.exports.ensure_server(server)
            await exporting.exports.add(EXPORT, str(disk.path))
            return await connect(world, server, turn, timeout_s=60)

        old = await serve_and_connect(1)
        leg = await world.kernel.dm.ensure_leg(LEG, (old,), SIZE_BYTES)
        write = asyncio.ensure_future(world.write(leg, 0, b"1" * 4096))
        await asyncio.to_thread(disk.taken.acquire)
        await exporting.crash(HEAD)
        await until_dead(world, old)
        new = await serve_and_connect(2)
        swap = asyncio.ensure_future(world.kernel.dm.ensure_leg(LEG, (new,), SIZE_BYTES))
        done, _ = await asyncio.wait([swap, write], timeout=4)
        assert not done
        await world.kernel.initiator.disconnect(old)
        await asyncio.wait_for(asyncio.gather(swap, write), 20)
        await exporting.exports.remove(HEAD, EXPORT.extent)
        await world.kernel.dm.remove(LEG.dm_name())
        disk.close()


@pytest.mark.usefixtures("nodes_over_sockets")
@pytest.mark.parametrize("is_cut", [False, True])
async def test_connection_with_a_full_socket_lasts_until_it_is_cut(world, is_cut):
    async with qemu_world() as exporting:
        disk = HoldingDisk(exporting.systemd.run_directory / "disk", holds=32)
        server = exporting.server(HEAD)
        await exporting.exports.ensure_server(server)
        await exporting.exports.add(EXPORT, str(disk.path))
        device = await connect(world, server, 1, REQUEST_TIMEOUT_S)
        with (
            direct_io.opened(device, os.O_WRONLY | os.O_DIRECT) as fd,
            mmap.mmap(-1, 512 << 10) as data,
            ThreadPoolExecutor(32) as threads,
        ):
            writes = [threads.submit(os.pwrite, fd, data, 0) for _ in range(32)]
            waiting = [asyncio.wrap_future(each) for each in writes]
            await asyncio.wait(waiting, timeout=8 * sockets.SILENT_S)
            try:
                assert await alive(world, device)
                if is_cut:
                    await asyncio.wait_for(world.kernel.initiator.disconnect(device), 10)
            finally:
                disk.go_on()
            results = await asyncio.gather(*waiting, return_exceptions=True)
        assert any(isinstance(each, OSError) for each in results) == is_cut
        await world.kernel.initiator.disconnect(device)
        disk.close()


async def test_flushes_end_at_the_path_of_a_write_through_export(world):
    """The leg still accepts them, and no later connection can inherit the setting."""

    def flushes(device):
        return int(sysfs.attribute(sysfs.BLOCK / sysfs.kernel_name(device) / "stat").split()[15])

    async with qemu_world() as exporting:
        (disk,) = await world.make_legs(1, SIZE_BYTES)
        server = exporting.server(HEAD)
        await exporting.exports.ensure_server(server)
        await exporting.exports.add(EXPORT, disk)
        path = await connect(world, server, 1)
        leg = await world.kernel.dm.ensure_leg(LEG, (path,), SIZE_BYTES)
        queue = sysfs.BLOCK / sysfs.kernel_name(leg) / "queue"
        assert sysfs.attribute(queue / "write_cache") == "write back"
        assert sysfs.attribute(queue / "fua") == "1"
        await world.write(leg, 0, b"1" * 4096)
        await world.flush(leg)
        assert flushes(path) == 0
        await world.kernel.dm.remove(LEG.dm_name())
        await world.kernel.initiator.disconnect(path)
        await asyncio.to_thread(block_until, lambda: not sysfs.exists(path))

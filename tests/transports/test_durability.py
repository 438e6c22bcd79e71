"""Every export configuration makes a write durable before it acknowledges it.

tests/cluster/apart/test_durability_lab.py covers the kernel's targets, NFS and SMB.
"""

import asyncio
import os
import random
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from tests.kernel.loops import attached, loop_device
from tests.transports.nbd_client import FLUSH, FUA, TRIM, WRITE, NbdClient
from tests.transports.qemu_versions import world
from tests.waiting import block_until
from tools.lab.cached_disk import CachedDisk
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.export_names import use_server_name, write_back_name
from vastskyd.model.units import MIB
from vastskyd.ports.transport import Export
from vastskyd.ports.use_servers import UseExport
from vastskyd.transports.nbd import io_threads, target
from vastskyd.transports.nbd.handshake import WRITE_THROUGH, negotiate

__all__ = ["world"]

HEAD = "head1"
EXPORT = Export(HEAD, "1" * 16, 3, "1" * 16 + "-" + "a" * 32)
BLOCK_BYTES = 4096
REQUESTS = 256


@contextmanager
def volatile_device(sector_bytes: int) -> Iterator[tuple[str, CachedDisk]]:
    """Returns a block device, and the disk below it that tracks unflushed writes."""
    if not os.access("/dev/fuse", os.W_OK):
        pytest.skip("needs FUSE")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        image, view = folder / "image", folder / "view"
        image.write_bytes(bytes(4 * MIB))
        view.touch()
        disk = CachedDisk(image, folder / "socket", flush_ms=1, volatile=True)
        disk.power_on()
        stack.callback(disk.cut_power)
        bridge = [
            "qemu-storage-daemon",
            f"--blockdev=nbd,node-name=d,server.type=unix,server.path={disk.path}",
            f"--export=fuse,id=d,node-name=d,writable=on,mountpoint={view}",
        ]
        stack.callback(stack.enter_context(subprocess.Popen(bridge)).terminate)
        block_until(lambda: view.stat().st_size)
        yield stack.enter_context(attached(view, sector_bytes)), disk


async def extent(world, device, **options):
    server = world.server(HEAD)
    await world.exports.ensure_server(server)
    await world.exports.add(EXPORT, device, **options)
    return server.port, EXPORT.name


async def write_back_extent(world, device):
    port, name = await extent(world, device)
    await world.exports.end_paths(HEAD, EXPORT.extent, EXPORT.epoch, write_back=True)
    return port, write_back_name(name)


async def extent_with_larger_sectors(world, device):
    return await extent(world, device, unaligned=True)


async def clone_source(world, device):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(target, "_is_clone_source", lambda _: True)
        found = await extent(world, device)
    await world.exports.end_paths(HEAD, EXPORT.extent, EXPORT.epoch)
    return found


async def shared_volume(world, device):
    export = UseExport(HEAD, ("127.0.0.1",), Encryption.NONE, "a" * 32)
    name = use_server_name("0" * 24, HEAD)
    return await world.use_servers().start(name, export, device), export.name


def acknowledged_early(client: NbdClient, disk: CachedDisk, depth: int, flags) -> list[int]:
    """Mixes writes and flushes, and returns the writes that were cached when acknowledged."""
    choose, early, sent = random.Random(depth), [], 0
    for answered in range(REQUESTS):
        while sent < min(REQUESTS, answered + depth):
            if choose.random() < 0.25:
                client.submit(FLUSH, cookie=REQUESTS)
            else:
                data = choose.randbytes(512)
                client.submit(WRITE, sent, sent * BLOCK_BYTES, 512, data, choose.choice(flags))
            sent += 1
        if disk.is_cached((block := client.completion()) * BLOCK_BYTES):
            early.append(block)
    return early


async def early_writes(world, serve, flags, sector_bytes=512):
    with volatile_device(sector_bytes) as (device, disk):
        try:
            with closing(NbdClient(*await serve(world, device))) as client:
                return {
                    depth: await asyncio.to_thread(acknowledged_early, client, disk, depth, flags)
                    for depth in (1, 32)
                }
        finally:
            await world.down()


@pytest.mark.parametrize(
    ("serve", "flags", "sector_bytes"),
    [
        (extent, (0, FUA), 512),
        (write_back_extent, (FUA,), 512),
        (extent_with_larger_sectors, (0, FUA), 4096),
        (clone_source, (0, FUA), 512),
        (shared_volume, (0, FUA), 512),
    ],
)
async def test_acknowledged_write_is_durable(world, serve, flags, sector_bytes):
    assert await early_writes(world, serve, flags, sector_bytes) == {1: [], 32: []}


@pytest.mark.parametrize("counters", [{}, {"aio-max-nr": 65536, "aio-nr": 65000}], ids=str)
async def test_write_is_durable_on_a_host_without_aio_requests(
    world, counters, monkeypatch, tmp_path
):
    for name, value in counters.items():
        (tmp_path / name).write_text(f"{value}\n")
    monkeypatch.setattr(io_threads, "_AIO_COUNTERS", tmp_path)

    async def without_aio(world, device):
        found = await extent(world, device)
        async with world.exports._server(HEAD) as qmp:
            nodes = await qmp.execute("query-named-block-nodes", 5, flat=True)
        assert "blklogwrites" in {node["drv"] for node in nodes}
        return found

    assert await early_writes(world, without_aio, (0,)) == {1: [], 32: []}


async def test_cached_writes_are_detected(world):
    assert (await early_writes(world, write_back_extent, (0,)))[1]


async def test_shared_volume_passes_discards_on(world, tmp_path):
    with loop_device(tmp_path, MIB) as device:
        with closing(NbdClient(*await shared_volume(world, device))) as client:
            client.write(0, b"x" * MIB)
            client.submit(TRIM, cookie=1, length=MIB)
            client.completion()
            assert not any(client.read(0, MIB))
        await world.down()


def promises_write_through(port, name):
    with socket.create_connection(("127.0.0.1", port), 10) as connection:
        return negotiate(connection, name, None)[1].write_through


async def test_only_a_write_through_export_of_a_new_server_promises_it(world):
    with volatile_device(512) as (device, _):
        assert promises_write_through(*await extent(world, device))
        port, name = await write_back_extent(world, device)
        assert not promises_write_through(port, name)
        async with world.exports._server(HEAD) as qmp:  # as if 0.4.0 had started it
            await qmp.execute("object-del", 5, id=WRITE_THROUGH)
        await world.restarted().end_paths(HEAD, EXPORT.extent, EXPORT.epoch)
        assert not promises_write_through(port, EXPORT.name)
        await world.exports.stop_server(HEAD)

"""Tests that the export server keeps the memory for requests, which the unit tells it to do."""

import asyncio
from pathlib import Path

from tests.contract.exports_world import DEVICE_BYTES, QemuWorld, qemu_world
from tests.transports.nbd_client import NbdClient
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export

HEAD = NodeId("head1")
EXPORT = Export(HEAD, ExtentId("1" * 16), 3, "1" * 16 + "-" + "a" * 32)
LARGEST = b"y" * (512 << 10)
"""A head sends no larger request."""
AT_A_TIME, WRITES = 8, 20
PAGE_BYTES = 4096


def page_faults(world: QemuWorld) -> int:
    """The server's, without those that read a file (proc_pid_stat(5): minflt)."""
    (process,) = world.systemd.processes.values()
    text = Path(f"/proc/{process.pid}/stat").read_text()
    return int(text.rpartition(")")[2].split()[7])


async def write_much(clients: list[NbdClient]) -> None:
    def write(client: NbdClient, offset: int) -> None:
        for _ in range(WRITES):
            client.write(offset, LARGEST)

    offsets = range(0, DEVICE_BYTES, len(LARGEST))
    writes = zip(clients, offsets, strict=False)
    await asyncio.gather(*(asyncio.to_thread(write, *each) for each in writes))


async def test_large_requests_cause_few_page_faults() -> None:
    async with qemu_world() as world:
        server, disk = world.server(HEAD), world.devices()[0]
        await world.exports.ensure_server(server)
        await world.exports.add(EXPORT, disk)
        clients = [NbdClient(server.port, EXPORT.name) for _ in range(AT_A_TIME)]
        await write_much(clients)
        before = page_faults(world)
        await write_much(clients)
        found = page_faults(world) - before
        for client in clients:
            client.close()
        await world.exports.remove(HEAD, EXPORT.extent)
    pages = AT_A_TIME * WRITES * len(LARGEST) // PAGE_BYTES
    assert found < pages / 20

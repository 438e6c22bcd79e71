"""Tests that the export server keeps the memory for requests, which the unit tells it to do."""

import mmap
from pathlib import Path

from tests.contract.exports_world import QemuWorld, qemu_world
from tests.transports.nbd_client import NbdClient
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export

HEAD = NodeId("head1")
EXPORT = Export(HEAD, ExtentId("1" * 16), 3, "1" * 16 + "-" + "a" * 32)
LARGEST = b"y" * (512 << 10)
"""A head sends no larger request."""
AT_A_TIME, WRITES = 8, 20
PAGE_BYTES = mmap.PAGESIZE


def repeated_faults(world: QemuWorld) -> int:
    """Returns the server's minor page faults less its resident anonymous pages. Growth of the heap
    and new threads, which depend on scheduling, add to both."""
    (process,) = world.systemd.processes.values()
    stat = Path(f"/proc/{process.pid}/stat").read_text()
    memory = Path(f"/proc/{process.pid}/smaps_rollup").read_text()
    resident_bytes = int(memory.partition("Anonymous:")[2].split()[0]) * 1024
    return int(stat.rpartition(")")[2].split()[7]) - resident_bytes // PAGE_BYTES


async def write_much(world: QemuWorld, clients: list[NbdClient]) -> None:
    """In each round the server allocates a buffer for every client, and then frees all of them."""
    for _ in range(WRITES):
        for number, client in enumerate(clients):
            client.begin_write(number * len(LARGEST), len(LARGEST))
        await world.exports.exports()  # a round trip through the server's event loop
        for client in clients:
            client.finish_write(LARGEST)


async def test_large_requests_cause_few_page_faults() -> None:
    async with qemu_world() as world:
        server, disk = world.server(HEAD), world.devices()[0]
        await world.exports.ensure_server(server)
        await world.exports.add(EXPORT, disk)
        clients = [NbdClient(server.port, EXPORT.name) for _ in range(AT_A_TIME)]
        await write_much(world, clients)
        before = repeated_faults(world)
        await write_much(world, clients)
        found = repeated_faults(world) - before
        for client in clients:
            client.close()
        await world.exports.remove(HEAD, EXPORT.extent)
    pages = AT_A_TIME * WRITES * len(LARGEST) // PAGE_BYTES
    assert found < pages / 20

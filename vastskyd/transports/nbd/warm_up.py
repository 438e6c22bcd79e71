"""Prepares a thread of an export server before an export uses it. QMP has no commands for that, so
this is a client of a temporary vhost-user export (docs/interop/vhost-user.rst).

A thread polls all its connections for each request until it has once watched 64 file descriptors,
and then switches to epoll (util/fdmon-epoll.c). The export accepts one for each queue.

A thread reserves its AIO requests at its first I/O, and falls back to the thread pool if none are
free by then (block/file-posix.c, raw_check_linux_aio). An empty read does so, and uses no disk.
"""

import asyncio
import os
import socket
import struct
from contextlib import ExitStack
from pathlib import Path

from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export
from vastskyd.transports.nbd.qmp_commands import Command, add_aio_node, export_id, node_name

MAJOR = 10
"""The QEMU version with which this is tested."""
EXTENT = ExtentId("e9011" + "0" * 11)
"""The export is named like an extent's, so that every release removes one that was left behind."""

_QUEUES = 64
_HEADER = struct.Struct("=III")  # request, version, size of the payload
_SET_MEM_TABLE, _SET_VRING_NUM, _SET_VRING_ADDR, _SET_VRING_KICK = 5, 8, 9, 12
# Offsets in the shared memory. A request's header of zeros means a read of sector 0.
_DESCRIPTORS, _AVAILABLE, _USED, _REQUEST, _STATUS, _MEMORY_BYTES = 0, 64, 128, 256, 512, 4096
_DESCRIPTOR = struct.Struct("<QIHH")  # address, length, flags, next
_HAS_NEXT, _IS_WRITTEN, _NO_INTERRUPT = 1, 2, 1
_PENDING, _SUCCEEDED = b"\xff", b"\0"
_TIMEOUT_S = 5.0
_POLL_S = 0.005


def add_node(head: NodeId, device: str) -> Command:
    name, node = add_aio_node(Export(head, EXTENT, 0, "epoll"), device)
    return name, node | {"read-only": True, "file": node["file"] | {"locking": "off"}}


def add_export(head: NodeId, path: Path) -> Command:
    return "block-export-add", {
        "type": "vhost-user-blk",
        "id": export_id(Export(head, EXTENT, 0, "epoll")),
        "node-name": node_name(EXTENT),
        "num-queues": _QUEUES,
        "addr": {"type": "unix", "path": str(path)},
    }


async def run(client: socket.socket, path: Path) -> None:
    """Returns once the thread has polled all queues, and completed the read in the last one. Raises
    OSError, which includes TimeoutError."""

    def send(request: int, payload: bytes, *files: int) -> None:
        socket.send_fds(client, [_HEADER.pack(request, 1, len(payload)) + payload], files)

    client.setblocking(False)
    client.connect(str(path))
    with ExitStack() as stack:
        memory, last = os.memfd_create("vastsky-warm-up"), _QUEUES - 1
        stack.callback(os.close, memory)
        _queue_empty_read(memory)
        send(_SET_MEM_TABLE, struct.pack("=IIQQQQ", 1, 0, 0, _MEMORY_BYTES, 0, 0), memory)
        send(_SET_VRING_NUM, struct.pack("=II", last, 2))
        send(_SET_VRING_ADDR, struct.pack("=IIQQQQ", last, 0, _DESCRIPTORS, _USED, _AVAILABLE, 0))
        for queue in range(_QUEUES):
            event = os.eventfd(0)
            stack.callback(os.close, event)
            send(_SET_VRING_KICK, struct.pack("=Q", queue), event)
        os.eventfd_write(event, 1)
        async with asyncio.timeout(_TIMEOUT_S):
            while (status := os.pread(memory, 1, _STATUS)) == _PENDING:  # noqa: ASYNC110
                await asyncio.sleep(_POLL_S)
    if status != _SUCCEEDED:
        raise OSError(f"the read has failed with status {status[0]}")


def _queue_empty_read(memory: int) -> None:
    """See "Split Virtqueues" and "Block Device" in the specification of virtio."""
    os.ftruncate(memory, _MEMORY_BYTES)
    header = _DESCRIPTOR.pack(_REQUEST, 16, _HAS_NEXT, 1)
    os.pwrite(memory, header + _DESCRIPTOR.pack(_STATUS, 1, _IS_WRITTEN, 0), _DESCRIPTORS)
    os.pwrite(memory, struct.pack("<HHH", _NO_INTERRUPT, 1, 0), _AVAILABLE)
    os.pwrite(memory, _PENDING, _STATUS)

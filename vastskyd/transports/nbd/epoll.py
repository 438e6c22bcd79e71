"""Switches a new I/O thread of an export server to epoll.

A thread polls all its connections for each request until it has once watched 64 file descriptors
(util/fdmon-epoll.c). QEMU has no option for that. A temporary vhost-user export of a null device
accepts so many, one for each queue (docs/interop/vhost-user.rst).
"""

import asyncio
import os
import select
import socket
import struct
from contextlib import ExitStack
from pathlib import Path

from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export
from vastskyd.transports.nbd.qmp_commands import Command, export_id, node_name

MAJOR = 10
"""The QEMU version with which this is tested."""
EXTENT = ExtentId("e9011" + "0" * 11)
"""The export is named like an extent's, so that every release removes one that was left behind."""

_THRESHOLD = 64
_MESSAGE = struct.Struct("=IIIQ")  # request, version, size of the payload, queue
_SET_VRING_KICK = 12
_TIMEOUT_S = 2.0
_POLL_S = 0.005


def add_export(head: NodeId, thread: str, path: Path) -> tuple[Command, Command]:
    node = {"node-name": node_name(EXTENT)}
    export = {
        "type": "vhost-user-blk",
        "id": export_id(Export(head, EXTENT, 0, "epoll")),
        "iothread": thread,
        "num-queues": _THRESHOLD,
        "addr": {"type": "unix", "path": str(path)},
    }
    return ("blockdev-add", node | {"driver": "null-co"}), ("block-export-add", node | export)


async def send_descriptors(client: socket.socket, path: Path) -> None:
    """Returns once the thread has polled them. Raises OSError, which includes TimeoutError."""
    client.setblocking(False)
    client.connect(str(path))
    with ExitStack() as stack:
        for queue in range(_THRESHOLD):
            event = os.eventfd(0)
            stack.callback(os.close, event)
            socket.send_fds(client, [_MESSAGE.pack(_SET_VRING_KICK, 1, 8, queue)], [event])
        os.eventfd_write(event, 1)
        unread = select.poll()
        unread.register(event, select.POLLIN)
        async with asyncio.timeout(_TIMEOUT_S):
            while unread.poll(0):  # noqa: ASYNC110  # no event signals the read
                await asyncio.sleep(_POLL_S)

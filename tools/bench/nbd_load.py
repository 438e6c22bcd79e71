"""An NBD client that keeps a queue full. It negotiates like a head, and takes less CPU time per
small request than the servers that it measures."""

import contextlib
import random
import socket
import struct
import time
from collections.abc import Iterator
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import NamedTuple

from vastskyd.model.ids import NodeId
from vastskyd.transports.nbd import handshake, tls

STORE = NodeId("store1")
TIMEOUT_S = 60

_REQUEST = struct.Struct(">IHHQQI")
_REQUEST_MAGIC, _READ, _WRITE, _DISCONNECT = 0x25609513, 0, 1, 2
_SUCCESS = struct.pack(">IIQ", 0x67446698, 0, 0)


class Workload(NamedTuple):
    """`pattern` is fio's: read, write, randread or randwrite."""

    pattern: str
    size_bytes: int
    depth: int


class Address(NamedTuple):
    """An export on 127.0.0.1. `certificates` is None without TLS."""

    port: int
    name: str
    certificates: Path | None


class Done(NamedTuple):
    requests: int
    elapsed_s: float


def run_load(workload: Workload, seconds: float, address: Address) -> Done:
    with connect(address) as (connection, size_bytes):
        return _transmit(connection, size_bytes, workload, seconds)


@contextlib.contextmanager
def connect(address: Address) -> Iterator[tuple[socket.socket, int]]:
    """Yields a negotiated connection, and the export's size."""
    start_tls = None
    if address.certificates is not None:
        start_tls = partial(tls.start, tls.client_context(address.certificates), server=STORE)
    with socket.create_connection(("127.0.0.1", address.port), TIMEOUT_S) as plain:
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection, export = handshake.negotiate(plain, address.name, start_tls)
        with connection:
            yield connection, export.size_bytes
            connection.sendall(_REQUEST.pack(_REQUEST_MAGIC, 0, _DISCONNECT, 0, 0, 0))
            with contextlib.suppress(OSError):
                connection.recv(1)  # QEMU logs errors if the client closes first


def _transmit(connection: socket.socket, size: int, workload: Workload, seconds: float) -> Done:
    """All requests have the same kind and length, so they need no cookies."""
    pattern, length, depth = workload
    offsets = list(range(0, size - length + 1, length))
    if pattern.startswith("rand"):
        random.shuffle(offsets)
    upcoming, writes = cycle(offsets), pattern.endswith("write")
    request = bytearray(_REQUEST.size) + random.randbytes(length if writes else 0)
    content = bytearray(0 if writes else length)
    kind, sent, answered = _WRITE if writes else _READ, 0, 0
    begun = time.monotonic()
    with connection.makefile("rb") as stream:
        while (has_time := time.monotonic() < begun + seconds) or answered < sent:
            while has_time and sent - answered < depth:
                _REQUEST.pack_into(request, 0, _REQUEST_MAGIC, 0, kind, 0, next(upcoming), length)
                connection.sendall(request)
                sent += 1
            if stream.read(len(_SUCCESS)) != _SUCCESS or stream.readinto(content) < len(content):
                raise ConnectionError("the server failed a request or closed the connection")
            answered += 1
    return Done(answered, time.monotonic() - begun)

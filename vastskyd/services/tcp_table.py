"""Reads the sockets of a network namespace from /proc (proc_net_tcp.rst)."""

import socket
import sys
from collections.abc import Container, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

ESTABLISHED: Final = "01"
LISTEN: Final = "0A"
_UNCONNECTED: Final = "07"
_IPV4_MAPPED: Final = bytes(10) + b"\xff\xff"


class Connection(NamedTuple):
    """A TCP connection. The addresses are in network byte order."""

    local: bytes
    local_port: int
    remote: bytes
    remote_port: int


def family(address: bytes) -> socket.AddressFamily:
    return socket.AF_INET if len(address) == 4 else socket.AF_INET6


def address_text(address: bytes) -> str:
    return socket.inet_ntop(family(address), address)


def sockets(
    process: str, states: Container[str], table_max_bytes: int = -1, protocol: str = "tcp"
) -> Iterator[tuple[str, Connection]]:
    """Yields the sockets that have one of the states, in the namespace of `process`, a directory
    such as /proc/self. There are none if the process has ended."""
    for table in (protocol, f"{protocol}6"):
        with suppress(OSError), open(f"{process}/net/{table}", encoding="ascii") as file:
            for line in file.readlines(table_max_bytes):
                _, local, remote, state, *_ = line.split(maxsplit=4)
                if state in states:
                    yield state, Connection(*_endpoint(local), *_endpoint(remote))


def has_listener(process: str) -> bool:
    """Includes the kernel's own sockets, such as WireGuard's."""
    return any(sockets(process, (LISTEN,))) or any(
        sockets(process, (_UNCONNECTED,), protocol="udp")
    )


def _endpoint(field: str) -> tuple[bytes, int]:
    """Parses an address and port. The kernel prints 32-bit words in the host's byte order."""
    words, _, port = field.partition(":")
    address = b"".join(
        int(words[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(words), 8)
    )
    return address.removeprefix(_IPV4_MAPPED), int(port, 16)

"""Lists and aborts TCP connections with sock_diag(7), including those that the kernel itself owns.

These functions take the sockets' locks: call them through `call_client.py`.
"""

import errno
import ipaddress
import os
import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

from vastskyd.model.errors import DeviceError

Address = ipaddress.IPv4Address | ipaddress.IPv6Address

# See netlink.h, sock_diag.h and inet_diag.h in include/uapi/linux.
_NETLINK_SOCK_DIAG = 4
_LIST, _DESTROY = 20, 21
_REQUEST, _ACK, _DUMP = 0x1, 0x4, 0x300
_INFO = 2
_HEADER = struct.Struct("=IHH8x")  # nlmsghdr
_QUERY = struct.Struct("=BBBxI48s")  # inet_diag_req_v2
_ANSWER = struct.Struct("=4x48s20x")  # inet_diag_msg
_ENDS = struct.Struct("!HH16s16s")  # the start of inet_diag_sockid
_ATTRIBUTE = struct.Struct("=HH")
# The states in which a socket still accepts data to send: ESTABLISHED and CLOSE_WAIT.
_SENDING = 1 << 1 | 1 << 8
_DATAGRAM_BYTES = 1 << 16


class Connection(NamedTuple):
    """`identifier` includes a cookie, so it never matches a later connection with the same ends.
    `info` is its struct tcp_info."""

    family: int
    identifier: bytes
    local: tuple[Address, int]
    remote: tuple[Address, int]
    info: bytes


def parse_address(address: str | bytes) -> Address:
    """Returns an IPv4-mapped address as the IPv4 address."""
    parsed = ipaddress.ip_address(address)
    return getattr(parsed, "ipv4_mapped", None) or parsed


def connections(*, local_port: int = 0, remote_port: int = 0) -> list[Connection]:
    """Returns the connections with these ports that can send. 0 matches any port."""
    ports = _ENDS.pack(local_port, remote_port, b"", b"")
    return [
        _connection(family, message)
        for family in (socket.AF_INET, socket.AF_INET6)
        for message in _ask(_LIST, _DUMP, family, ports)
    ]


def abort(connection: Connection) -> None:
    """Resets the connection, if it still exists. Raises DeviceError if the kernel refuses."""
    try:
        list(_ask(_DESTROY, _ACK, connection.family, connection.identifier))
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ESTALE):
            raise DeviceError(
                f"the connection from {connection.remote[0]} to port {connection.local[1]} cannot"
                f" be aborted: {error.strerror}",
                hint="log the client out; aborting needs a kernel with CONFIG_INET_DIAG_DESTROY",
            ) from error


def abort_accepted(address: str, port: int) -> None:
    """Resets the connections that this host accepted at the address and port, or at any address if
    it is empty."""
    for each in connections(local_port=port):
        if not address or each.local[0] == parse_address(address):
            abort(each)


def _ask(kind: int, flags: int, family: int, identifier: bytes) -> Iterator[bytes]:
    query = _QUERY.pack(family, socket.IPPROTO_TCP, 1 << (_INFO - 1), _SENDING, identifier)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(_HEADER.pack(_HEADER.size + len(query), kind, _REQUEST | flags) + query)
        while True:
            for answered, payload in _split(kernel.recv(_DATAGRAM_BYTES), _HEADER):
                if answered == _LIST:
                    yield payload
                elif code := -struct.unpack_from("=i", payload)[0]:  # NLMSG_ERROR or NLMSG_DONE
                    raise OSError(code, os.strerror(code))
                else:
                    return


def _split(data: bytes, header: struct.Struct) -> Iterator[tuple[int, bytes]]:
    """Yields the type and payload of each netlink message or attribute."""
    start = 0
    while start < len(data):
        length, kind = header.unpack_from(data, start)[:2]
        yield kind, data[start + header.size : start + length]
        start += (length + 3) & ~3


def _connection(family: int, message: bytes) -> Connection:
    (identifier,) = _ANSWER.unpack_from(message)
    local_port, remote_port, *addresses = _ENDS.unpack_from(identifier)
    local, remote = (parse_address(a[:4] if family == socket.AF_INET else a) for a in addresses)
    info = dict(_split(message[_ANSWER.size :], _ATTRIBUTE)).get(_INFO, b"")
    return Connection(family, identifier, (local, local_port), (remote, remote_port), info)

"""Tests the messages to and from the NBD driver."""

import socket
import struct
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vastskyd.model.cluster.records import Encryption
from vastskyd.model.device_names import PathName
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.transports.nbd import initiator, netlink
from vastskyd.transports.nbd.handshake import Negotiated
from vastskyd.transports.nbd.netlink import Attribute, Command


def _multicast(index: int) -> bytes:
    content = bytes((Command.LINK_DEAD, 1, 0, 0))
    content += netlink.attribute(Attribute.INDEX, struct.pack("=I", index))
    return struct.pack("=IHHII", 16 + len(content), 30, 0, 0, 0) + content


def test_dead_links() -> None:
    assert netlink.dead_links(_multicast(3) + _multicast(70000)) == (3, 70000)


@given(st.binary(max_size=200))
def test_arbitrary_messages_are_handled(datagram: bytes) -> None:
    netlink.dead_links(datagram)
    netlink.dead_links(_multicast(1)[:-4] + datagram)


def test_connect_names_the_socket_and_the_backend() -> None:
    content = netlink.encode_connect(
        netlink.Connection(7, 1 << 20, 512, 0x15, 3, 1, "vastsky:00:1:0")
    )
    fields = netlink.attributes(content)
    assert fields[Attribute.BACKEND_IDENTIFIER] == b"vastsky:00:1:0\0"
    assert struct.unpack("=Q", fields[Attribute.SIZE_BYTES]) == (1 << 20,)
    item = netlink.attributes(fields[Attribute.SOCKETS])[1]
    assert netlink.attributes(item)[1] == struct.pack("=I", 7)
    assert Attribute.INDEX not in fields


def test_attributes_are_aligned() -> None:
    content = netlink.attribute(1, b"abc") + netlink.attribute(2, b"")
    assert len(content) == 12
    assert netlink.attributes(content) == {1: b"abc", 2: b""}


def test_connect_passes_on_what_the_server_offers() -> None:
    """Without the server's flags the kernel sends no flush, and assumes that its writes are
    durable."""
    content = netlink.encode_connect(netlink.Connection(7, 1 << 20, 512, 0x15, 3, 1, "x"))
    fields = netlink.attributes(content)
    assert struct.unpack("=Q", fields[Attribute.SERVER_FLAGS]) == (0x15,)


def test_a_connection_is_handed_over_with_all_that_was_negotiated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    handed: list[netlink.Connection] = []

    def connect(_family: netlink.Family, connection: netlink.Connection) -> int:
        handed.append(connection)
        return 5

    monkeypatch.setattr(netlink, "connect", connect)
    path = PathName(ExtentId("1" * 16), 3, 0)
    flags = 0b1101  # NBD_FLAG_HAS_FLAGS, NBD_FLAG_SEND_FLUSH and NBD_FLAG_SEND_FUA
    with socket.socket() as ours:
        family = netlink.Family(30, {})
        end = Endpoint(network=0, address="127.0.0.1", port=1, sector_bytes=4096)
        to = initiator._To(end, "x", Encryption.NONE, NodeId("s1"), "", 3, Path("/nowhere"), None)
        assert initiator._hand_over(family, ours, Negotiated(1 << 20, flags, 512), path, to) == 5
    (connection,) = handed
    assert (connection.block_bytes, connection.timeout_s) == (4096, 3)
    assert connection.server_flags == flags
    assert connection.size_bytes == 1 << 20

"""Tests with real TCP when the socket of an NBD connection is shut down."""

import os
import select
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from ctypes import addressof, create_string_buffer

import pytest

from tests.waiting import block_until
from vastskyd.kernel import systemd_notify
from vastskyd.transports.nbd import initiator, sockets

SO_ATTACH_FILTER, BPF_RETURN = 26, 6


@pytest.fixture
def connect():
    """Returns a function that opens a connection to one server, and returns both ends."""
    opened = []

    def pair():
        client = socket.create_connection(listener.getsockname())
        for option in initiator._KEEPALIVE:
            client.setsockopt(*option)
        opened.extend((client, listener.accept()[0]))
        return opened[-2:]

    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield pair
    for each in opened:
        with each, suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


def silence(server):
    program = create_string_buffer(struct.pack("HBBI", BPF_RETURN, 0, 0, 0))
    server.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, addressof(program)))


def fill(client):
    with suppress(BlockingIOError):
        while True:
            client.send(bytes(4096), socket.MSG_DONTWAIT)


def is_cut(client, within_s):
    poll = select.poll()
    poll.register(client, 0)
    return bool(poll.poll(1000 * within_s))


@pytest.mark.long
def test_closed_window_is_no_failure(connect):
    client, server = connect()
    sockets.Sockets().keep("nbd0", client.fileno())
    fill(client)
    assert not is_cut(client, 3 * sockets.SILENT_S)
    silence(server)
    assert is_cut(client, 20)


@pytest.mark.long
@pytest.mark.parametrize("sent", [b"", b"request"])
def test_silent_server_is_cut(connect, sent):
    client, server = connect()
    sockets.Sockets().keep("nbd0", client.fileno())
    silence(server)
    client.send(sent)
    assert not is_cut(client, 1)
    assert is_cut(client, 6)


@pytest.mark.long
def test_packet_loss_is_tolerated_longer_while_the_server_answers(connect, monkeypatch):
    monkeypatch.setattr(sockets, "CONGESTED_S", 4)
    (client, server), (other, _), kept = connect(), connect(), sockets.Sockets()
    kept.keep("nbd0", client.fileno())
    kept.keep("nbd1", other.fileno())
    silence(server)
    client.send(b"request")
    assert not is_cut(client, 2.5)
    assert is_cut(client, 20)
    assert not is_cut(other, 0)


def test_disconnect_ends_a_blocked_send(connect):
    (client, _), kept = connect(), sockets.Sockets()
    kept.keep("nbd0", client.fileno())
    with ThreadPoolExecutor() as threads, kept.disconnecting("nbd0"):
        assert isinstance(threads.submit(client.sendall, bytes(64 << 20)).exception(20), OSError)
    block_until(lambda: not kept._kept)


def test_next_daemon_inherits_the_socket(connect, monkeypatch, tmp_path):
    client, _ = connect()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"{tmp_path}/s")
        monkeypatch.setenv("NOTIFY_SOCKET", f"{tmp_path}/s")
        sockets.Sockets().keep("nbd7", client.fileno())
        message, (stored,), _, _ = socket.recv_fds(systemd, 100, 1)
    assert message == b"FDSTORE=1\nFDNAME=nbd7"
    monkeypatch.setattr(systemd_notify, "_FIRST_FD", stored)
    monkeypatch.setenv("LISTEN_PID", str(os.getpid()))
    monkeypatch.setenv("LISTEN_FDNAMES", "nbd7")
    kept = sockets.Sockets()
    with kept.inherited():
        kept.leave_to_kernel()
        assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 1500
        with kept.disconnecting("nbd7"):
            assert is_cut(client, 20)

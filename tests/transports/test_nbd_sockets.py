"""Tests with real TCP when the socket of an NBD connection is shut down."""

import os
import select
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.transports.tcp_fixtures import connected_pairs, fill, ignore_packets
from tests.waiting import block_until
from vastskyd.kernel import systemd_notify
from vastskyd.transports import silence
from vastskyd.transports.nbd import initiator, sockets


@pytest.fixture
def connect():
    with connected_pairs(initiator._KEEPALIVE) as pair:
        yield pair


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
    ignore_packets(server)
    assert is_cut(client, 20)


@pytest.mark.long
@pytest.mark.parametrize("sent", [b"", b"request"])
def test_silent_server_is_cut(connect, sent):
    client, server = connect()
    sockets.Sockets().keep("nbd0", client.fileno())
    ignore_packets(server)
    client.send(sent)
    assert not is_cut(client, 1)
    assert is_cut(client, 6)


@pytest.mark.long
def test_packet_loss_is_tolerated_longer_while_the_server_answers(connect, monkeypatch):
    monkeypatch.setattr(silence, "CONGESTED_S", 4)
    (client, server), (other, _), kept = connect(), connect(), sockets.Sockets()
    kept.keep("nbd0", client.fileno())
    kept.keep("nbd1", other.fileno())
    ignore_packets(server)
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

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


def polls_until_cut(monkeypatch, is_answered):
    """Sends a request on the last of 80 connections just before the first poll. The others are
    idle. Returns the number of polls, and of the connections that were read and cut."""
    connections, reads = [sockets._Kept(None, server="s") for _ in range(80)], []

    def read(kept):
        reads.append(kept)
        is_last = kept is connections[-1]
        quiet_ms = 0 if is_answered and not is_last else 250 * poll + 1
        kept.update(sockets.TCP_INFO.pack(0, is_last, quiet_ms, quiet_ms, quiet_ms, 1))

    monkeypatch.setattr(sockets._Kept, "read", read)
    for poll in range(100):
        if cut := sockets.to_cut(sockets._read_enough(connections, poll % sockets._TURNS)):
            break
    return poll, len(reads), len(cut)


def test_reading_few_connections_does_not_delay_the_cut_of_a_silent_server(monkeypatch):
    polls, _, cut = polls_until_cut(monkeypatch, is_answered=False)
    assert (polls * sockets.POLL_S, cut) == (sockets.SILENT_S, 80)


def test_one_dead_connection_is_found_by_reading_few(monkeypatch):
    polls, reads, cut = polls_until_cut(monkeypatch, is_answered=True)
    assert 10 <= polls * sockets.POLL_S <= 12
    assert (reads <= 12 * polls, cut) == (True, 1)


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

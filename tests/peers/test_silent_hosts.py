"""A host is silent only if its kernel neither accepts nor refuses a connection."""

import asyncio
import ctypes
import os
import socket
import struct
from collections.abc import Iterator

import pytest

from tests.peers.lab import M1, S1, Lab, quick, until
from vastskyd.peers import dialer
from vastskyd.peers.dialer import is_silent

HERE, OTHER = "127.0.0.1", "127.0.0.2"


@pytest.fixture
def unanswered_port() -> Iterator[int]:
    """Linux ignores connection requests while the listener's backlog is full."""
    with (
        socket.create_server((HERE, 0), backlog=0) as listener,
        socket.create_connection(listener.getsockname()),
    ):
        yield listener.getsockname()[1]


async def test_host_without_an_answer_is_silent(unanswered_port: int) -> None:
    assert await is_silent((HERE,), unanswered_port, 0.15)


async def test_refusal_at_one_address_is_an_answer(unanswered_port: int) -> None:
    assert not await is_silent((HERE, OTHER), unanswered_port, 5)


async def test_hung_daemon_is_not_silent() -> None:
    with socket.create_server((HERE, 0)) as listener:
        assert not await is_silent((HERE,), listener.getsockname()[1], 5)


async def test_host_that_returns_answers_before_tcp_would_repeat_the_request() -> None:
    with (
        socket.create_server((HERE, 0), backlog=0) as listener,
        socket.create_connection(listener.getsockname()),
    ):
        asyncio.get_running_loop().call_later(0.1, listener.listen, 10)
        assert not await is_silent((HERE,), listener.getsockname()[1], 0.6)


async def test_long_test_keeps_few_sockets_open(unanswered_port: int, monkeypatch) -> None:
    monkeypatch.setattr(dialer, "_ATTEMPT_INTERVAL_S", 0)
    monkeypatch.setattr(dialer, "_ATTEMPTS_MAX", 2)
    before, counts = len(os.listdir("/proc/self/fd")), []
    test = asyncio.create_task(is_silent((HERE,), unanswered_port, 0.5))
    await until(lambda: counts.append(len(os.listdir("/proc/self/fd"))) or test.done())
    assert (max(counts) - before, counts[-1] - before, test.result()) == (2, 0, True)


def drop_all_packets(connection) -> None:
    """Attaches a filter with the single instruction `ret #0`, so that the kernel stays silent."""
    program = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
    so_attach_filter, address = 26, ctypes.addressof(program)
    connection.setsockopt(socket.SOL_SOCKET, so_attach_filter, struct.pack("HP", 1, address))


@pytest.mark.parametrize("is_cut_off", [False, True], ids=["hung daemon", "cut off"])
async def test_session_is_quiet_only_without_keepalives(lab: Lab, is_cut_off: bool) -> None:
    manager, quiet = await lab.node(M1, limits=quick(heartbeat_s=60, dead_after_s=120)), []
    manager.hub.watch_quiet(quiet.append)
    raw = await lab.greeted(manager)
    await until(lambda: manager.changes == [(S1, True)])
    if not is_cut_off:
        now_s = asyncio.get_running_loop().time
        end_s = now_s() + 2.5
        await until(lambda: now_s() > end_s)
        assert manager.hub.end_quiet_session(S1) is None
        assert (manager.hub.connected(), quiet) == ({S1}, [])
        return
    drop_all_packets(raw.writer.get_extra_info("socket"))
    await until(lambda: quiet)
    assert 60 < manager.hub.end_quiet_session(S1) < 120
    assert (quiet, manager.changes[-1]) == ([S1], (S1, False))
    assert manager.hub.fell_silent(S1)

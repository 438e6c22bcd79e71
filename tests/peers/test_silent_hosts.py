"""A host is silent only if its kernel neither accepts nor refuses a connection."""

import socket
from collections.abc import Iterator

import pytest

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

"""Provides a private bus with a running service, and calls to it."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from dbus_next.message import Message

from tests.dbus.client_bus import ClientBus
from tests.dbus.fake_cluster import VIEW, FakeCluster
from tests.dbus.private_bus import private_bus
from tests.idle_time_loop import pytest_asyncio_loop_factories  # noqa: F401 - a hook
from tests.waiting import HANG_LIMIT_S
from vastskyd.dbus.interfaces import MANAGER
from vastskyd.dbus.object_paths import BUS_NAME, ROOT
from vastskyd.dbus.server import DbusServer, serve

Call = Callable[..., Awaitable[Message]]


@pytest.fixture
def bus_address(tmp_path: Path) -> Iterator[str]:
    with private_bus(tmp_path) as address:
        yield address


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vastskyd.dbus.object_sync.PAUSE_S", 0.01)
    monkeypatch.setattr("vastskyd.dbus.job_objects.PAUSE_S", 0.01)
    monkeypatch.setattr("vastskyd.dbus.job_objects.RETRY_S", 0.01)


@pytest.fixture
def cluster() -> FakeCluster:
    """Returns the view of a host with a disk and an attached volume."""
    there = FakeCluster()
    there.view = VIEW
    return there


@pytest.fixture
async def server(bus_address: str, cluster: FakeCluster) -> AsyncIterator[DbusServer]:
    running = await serve(cluster, bus_address)
    yield running
    await running.close()


@pytest.fixture
async def call(bus_address: str, server: DbusServer) -> AsyncIterator[Call]:
    """Returns a function that calls the service and returns its reply or error."""
    bus = await ClientBus(bus_address).connect()

    async def ask(
        member: str, signature: str = "a{sv}", body: list[Any] | None = None,
        interface: str = MANAGER.name, path: str = ROOT,
    ) -> Message:  # fmt: skip
        message = Message(
            destination=BUS_NAME, path=path, interface=interface or MANAGER.name, member=member,
            signature=signature, body=[{}] if body is None else body,
        )  # fmt: skip
        if not interface:
            message.interface = None  # type: ignore[assignment]
        reply = await asyncio.wait_for(bus.call(message), HANG_LIMIT_S)
        assert reply is not None
        return reply

    yield ask
    bus.disconnect()  # type: ignore[no-untyped-call]
    await bus.wait_for_disconnect()  # type: ignore[no-untyped-call]

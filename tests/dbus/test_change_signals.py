"""Tests the signal by which programs learn that the cluster has changed."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from dbus_next.aio.message_bus import MessageBus
from dbus_next.constants import MessageType
from dbus_next.message import Message

from tests.dbus.client_bus import ClientBus
from tests.dbus.conftest import Call
from tests.dbus.fake_cluster import FakeCluster
from tests.dbus.message_fixtures import call_of
from tests.dbus.somebody_else import LIMIT_S
from vastskyd.dbus import change_signals
from vastskyd.dbus.interfaces import MANAGER
from vastskyd.dbus.object_paths import ROOT
from vastskyd.dbus.server import DbusServer
from vastskyd.model.api import requests
from vastskyd.model.errors import UnreachableError


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_signals, "PAUSE_S", 0.01)
    monkeypatch.setattr(change_signals, "RETRY_S", 0.01)


@asynccontextmanager
async def listener(bus_address: str) -> AsyncIterator[tuple[MessageBus, "asyncio.Queue[int]"]]:
    """Connects to the bus and collects the revisions that are signalled."""
    bus = await ClientBus(bus_address).connect()
    heard: asyncio.Queue[int] = asyncio.Queue()

    def on_message(message: Message) -> None:
        if message.message_type is MessageType.SIGNAL and message.member == "Changed":
            heard.put_nowait(message.body[0])

    bus.add_message_handler(on_message)
    match = call_of(
        "/org/freedesktop/DBus", "org.freedesktop.DBus", "AddMatch", "s",
        [f"type='signal',interface='{MANAGER.name}'"],
    )  # fmt: skip
    match.destination = "org.freedesktop.DBus"
    await bus.call(match)
    yield bus, heard
    bus.disconnect()  # type: ignore[no-untyped-call]
    await bus.wait_for_disconnect()  # type: ignore[no-untyped-call]


async def call_manager(bus: MessageBus, member: str) -> None:
    reply = await bus.call(call_of(ROOT, MANAGER.name, member, "a{sv}", [{}]))
    assert reply is not None
    assert not reply.error_name, reply.body


async def test_subscribers_receive_changes(
    bus_address: str, server: DbusServer, cluster: FakeCluster
) -> None:
    async with listener(bus_address) as (bus, heard), asyncio.timeout(LIMIT_S):
        await call_manager(bus, "Subscribe")
        await cluster.has_been_asked(requests.ShowRevision, 2)
        assert heard.empty()
        cluster.revision = 7
        assert await heard.get() == 7
        cluster.fault = UnreachableError("the manager is away")
        assert await heard.get() == 0
        cluster.fault = None
        while await heard.get() != 7:
            pass
        await call_manager(bus, "Unsubscribe")
        await until_quiet(cluster)


async def test_polling_stops_when_the_subscriber_disconnects(
    bus_address: str, server: DbusServer, cluster: FakeCluster
) -> None:
    async with asyncio.timeout(LIMIT_S):
        async with listener(bus_address) as (bus, _):
            await call_manager(bus, "Subscribe")
            await cluster.has_been_asked(requests.ShowRevision, 2)
        await until_quiet(cluster)


async def until_quiet(cluster: FakeCluster) -> None:
    """Waits until the manager is not asked any more, in 20 times the pause between requests."""
    asked = -1
    while asked != len(cluster.asked):
        asked = len(cluster.asked)
        await asyncio.sleep(20 * change_signals.PAUSE_S)


async def test_too_many_subscribers_are_refused(
    server: DbusServer, call: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(change_signals, "SUBSCRIBERS_MAX", 0)
    reply = await call("Subscribe")
    assert reply.error_name == "org.freedesktop.DBus.Error.LimitsExceeded"

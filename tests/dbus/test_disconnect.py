"""Tests what happens to running calls when their caller disconnects."""

import asyncio
from typing import Any

import pytest
from dbus_next.aio.message_bus import MessageBus
from dbus_next.message import Message

from tests.dbus.client_bus import ClientBus
from tests.dbus.conftest import Call
from tests.dbus.fake_cluster import FakeCluster
from tests.dbus.message_fixtures import call_of
from tests.dbus.somebody_else import LIMIT_S
from tests.waiting import until
from vastskyd.dbus.interfaces import JOB, MANAGER
from vastskyd.dbus.object_paths import BUS_NAME, ROOT, Kind, ObjectRef
from vastskyd.dbus.server import DbusServer
from vastskyd.model.api import requests

WAITS = 20


async def disconnect(bus: MessageBus, calls: list[asyncio.Task[Any]]) -> None:
    for each in calls:
        each.cancel()
    await asyncio.gather(*calls, return_exceptions=True)
    bus.disconnect()  # type: ignore[no-untyped-call]
    await bus.wait_for_disconnect()  # type: ignore[no-untyped-call]


@pytest.fixture
def signals(server: DbusServer, monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Collects the bodies of the signals that the server has handled."""
    bodies: list[object] = []
    handle = server._on_signal

    def record(message: Message) -> None:
        handle(message)
        bodies.append(message.body)

    monkeypatch.setattr(server, "_on_signal", record)
    return bodies


async def until_idle(server: DbusServer) -> None:
    async with asyncio.timeout(LIMIT_S):
        while server._limits._by_user.total():  # noqa: ASYNC110
            await asyncio.sleep(0.01)


async def test_wait_is_cancelled_when_its_caller_disconnects(
    bus_address: str, server: DbusServer, cluster: FakeCluster, call: Call
) -> None:
    cluster.gate = asyncio.Event()  # never set
    bus = await ClientBus(bus_address).connect()
    wait = (ObjectRef(Kind.JOB, "j1").path, JOB.name, "Wait", "da{sv}", [30.0, {}])
    calls = [asyncio.create_task(bus.call(call_of(*wait))) for _ in range(WAITS)]
    await cluster.has_been_asked(requests.ShowJob, WAITS)
    await disconnect(bus, calls)
    await until_idle(server)
    assert (await call("Ping", "", [], "org.freedesktop.DBus.Peer")).body == []


async def test_change_is_completed_when_its_caller_disconnects(
    bus_address: str, server: DbusServer, cluster: FakeCluster, signals: list[object]
) -> None:
    done = asyncio.Event()
    gate = asyncio.Event()

    async def init(request: requests.InitCluster) -> None:
        cluster.asked.append(request)
        await gate.wait()
        done.set()
        raise asyncio.CancelledError

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster, "init", init)
        bus = await ClientBus(bus_address).connect()
        init_call = call_of(ROOT, MANAGER.name, "InitCluster", "sa{sv}", ["demo", {}])
        calls = [asyncio.create_task(bus.call(init_call))]
        await cluster.has_been_asked(requests.InitCluster)
        await disconnect(bus, calls)
        await until(lambda: [bus.unique_name, bus.unique_name, ""] in signals)
        gate.set()
        await asyncio.wait_for(done.wait(), LIMIT_S)
        await until_idle(server)


async def test_forged_disconnect_signal_is_ignored(
    bus_address: str, server: DbusServer, cluster: FakeCluster, signals: list[object]
) -> None:
    cluster.gate = asyncio.Event()
    bus = await ClientBus(bus_address).connect()
    wait = call_of(ObjectRef(Kind.JOB, "j1").path, JOB.name, "Wait", "da{sv}", [30.0, {}])
    calls = [asyncio.create_task(bus.call(wait))]
    await cluster.has_been_asked(requests.ShowJob)
    liar = await ClientBus(bus_address).connect()
    lie = Message.new_signal(
        "/org/freedesktop/DBus", "org.freedesktop.DBus", "NameOwnerChanged", "sss",
        [bus.unique_name, bus.unique_name, ""],
    )  # fmt: skip
    lie.destination = BUS_NAME
    await liar.send(lie)
    await until(lambda: lie.body in signals)
    cluster.gate.set()
    reply = await asyncio.wait_for(calls[0], LIMIT_S)
    assert reply is not None
    assert not reply.error_name
    for each in (liar, bus):
        each.disconnect()  # type: ignore[no-untyped-call]

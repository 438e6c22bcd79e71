"""Tests that callers cannot block vastskyd's event loop with many or long messages.

The same event loop connects the host with the manager and controls its volumes.
"""

import asyncio
import subprocess
import sys
from asyncio.subprocess import Process
from collections.abc import Awaitable

import pytest
from dbus_next._private import unmarshaller
from dbus_next.constants import MessageFlag, MessageType
from dbus_next.message import Message
from dbus_next.signature import SignatureTree, Variant

from tests.dbus.client_bus import ClientBus
from tests.dbus.conftest import Call
from tests.dbus.somebody_else import LIMIT_S
from tests.waiting import until
from vastskyd.dbus.call_limits import LENGTH_MAX_BYTES
from vastskyd.dbus.message_bus import BusType, MessageBus
from vastskyd.dbus.object_paths import BUS_NAME, ROOT

PEER = "org.freedesktop.DBus.Peer"
MANY = 500
# Runs as another process, so that the message is not built in this event loop. Prints the error.
_LONG_CALL = """
import asyncio, vastskyd.dbus
from dbus_next.aio.message_bus import MessageBus
from dbus_next.message import Message
from dbus_next.signature import SignatureTree, Variant
async def main():
    bus = await MessageBus({address!r}).connect()
    long = [Variant("y", 1)] * {count}
    print(flush=True)
    reply = await bus.call(Message(destination={bus_name!r}, path={path}, interface={peer!r},
        member="Ping", signature="av", body=[long]))
    print(reply.error_name)
asyncio.run(main())
"""


class IterationCounter:
    """Counts the messages that are handled in one iteration of the event loop."""

    def __init__(self) -> None:
        self.messages = 0
        self.most = 0
        self._task = asyncio.create_task(self._count())

    async def _count(self) -> None:
        before = self.messages
        while True:
            await asyncio.sleep(0)
            self.most = max(self.most, self.messages - before)
            before = self.messages

    def heard(self, message: Message) -> None:
        self.messages += message.message_type is MessageType.METHOD_CALL

    async def end(self) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)


async def test_many_calls_do_not_block_the_event_loop(bus_address: str) -> None:
    bus = await MessageBus(bus_address, BusType.SYSTEM).connect()
    caller = await ClientBus(bus_address).connect()
    counter = IterationCounter()
    bus.add_message_handler(counter.heard)
    for _ in range(MANY):
        await caller.send(
            Message(
                destination=bus.unique_name or "", path=ROOT, interface=PEER, member="Ping",
                flags=MessageFlag.NO_REPLY_EXPECTED,
            )
        )  # fmt: skip
    async with asyncio.timeout(LIMIT_S):
        while counter.messages < MANY:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    await counter.end()
    assert counter.most <= 2
    for each in (caller, bus):
        each.disconnect()  # type: ignore[no-untyped-call]


@pytest.fixture
def read(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Collects the variants that dbus-next parses."""
    found: list[object] = []

    def noted(kind: SignatureTree, given: object) -> Variant:
        found.append(given)
        return Variant(kind, given)

    monkeypatch.setattr(unmarshaller, "Variant", noted)
    return found


def sent(address: str, path: str, count: int) -> Awaitable[Process]:
    program = _LONG_CALL.format(
        address=address, bus_name=BUS_NAME, peer=PEER, path=path, count=count
    )
    return asyncio.create_subprocess_exec(sys.executable, "-c", program, stdout=subprocess.PIPE)


async def test_long_call_is_refused_without_parsing(
    call: Call, bus_address: str, read: list[object]
) -> None:
    process = await sent(bus_address, "'/'", 100_000)
    said, _ = await asyncio.wait_for(process.communicate(), LIMIT_S)
    assert said.decode().split() == ["org.freedesktop.DBus.Error.LimitsExceeded"]
    assert len(read) < 100
    assert (await call("Ping", "", [], PEER)).body == []


async def test_long_header_is_skipped(
    call: Call, bus_address: str, read: list[object], monkeypatch: pytest.MonkeyPatch
) -> None:
    refused: list[Message | None] = []
    refuse = MessageBus._refuse

    def record(bus: MessageBus, message: Message | None) -> None:
        refused.append(message)
        refuse(bus, message)

    monkeypatch.setattr(MessageBus, "_refuse", record)
    process = await sent(bus_address, "'/' + 'x' * 3_000_000", 1)
    try:
        async with asyncio.timeout(LIMIT_S):
            assert process.stdout is not None
            await process.stdout.readline()
        await until(lambda: refused)
        assert (await call("Ping", "", [], PEER)).body == []
    finally:
        process.kill()
        await process.communicate()
    assert len(read) < 1000
    assert all(len(str(each)) < LENGTH_MAX_BYTES for each in read)


async def test_call_below_the_limit_is_parsed(call: Call) -> None:
    reply = await call("Status", body=[{"x" * (LENGTH_MAX_BYTES // 2): Variant("b", True)}])
    assert reply.error_name == "org.vastsky.Vastsky1.Error.Invalid"


async def test_long_answer_is_accepted(bus_address: str) -> None:
    bus = await MessageBus(bus_address, BusType.SYSTEM).connect()
    server = await ClientBus(bus_address).connect()
    long = "x" * (2 * LENGTH_MAX_BYTES)
    server.add_message_handler(lambda call: Message.new_method_return(call, "s", [long]))
    reply = await bus.call(
        Message(destination=server.unique_name or "", path="/", interface=PEER, member="Ping")
    )
    assert reply is not None
    assert reply.body == [long]
    for each in (server, bus):
        each.disconnect()  # type: ignore[no-untyped-call]

"""Tests the limits on running calls: users must not keep root from being answered."""

import asyncio
import subprocess
import sys
from contextlib import ExitStack

import pytest
from dbus_next.constants import MessageType
from dbus_next.message import Message

from tests.dbus.client_bus import ClientBus
from tests.dbus.fake_cluster import FakeCluster
from tests.dbus.private_bus import private_bus
from tests.dbus.somebody_else import LIMIT_S, NOBODY, needs_root, reachable_directory
from vastskyd.dbus.call_limits import (
    MAX_CALLS,
    MAX_CALLS_EACH,
    MAX_CALLS_USER,
    MAX_CALLS_USERS,
    CallLimits,
)
from vastskyd.dbus.errors import ProtocolError
from vastskyd.dbus.interfaces import JOB, MANAGER
from vastskyd.dbus.object_paths import BUS_NAME, ROOT, Kind, ObjectRef
from vastskyd.dbus.server import serve
from vastskyd.model.api import requests


def let_in(calls: CallLimits, stack: ExitStack, uid: int, times: int) -> None:
    for number in range(times):
        stack.enter_context(calls.user_call(f":{uid}.{number}", uid, is_root=uid == 0))


def refused(calls: CallLimits, uid: int) -> str:
    with pytest.raises(ProtocolError) as caught, calls.user_call(":1.7", uid, is_root=uid == 0):
        pass
    assert caught.value.name == "org.freedesktop.DBus.Error.LimitsExceeded"
    return caught.value.message


def test_limit_of_a_user() -> None:
    calls = CallLimits()
    with ExitStack() as stack:
        let_in(calls, stack, 1000, MAX_CALLS_USER)
        assert "uid 1000" in refused(calls, 1000)
        assert "wait for jobs" in refused(calls, 1000)
        let_in(calls, stack, 1001, 1)
    let_in(calls, ExitStack(), 1000, MAX_CALLS_USER)  # the earlier calls have ended


def test_calls_are_reserved_for_root() -> None:
    calls = CallLimits()
    with ExitStack() as stack:
        for uid in range(1000, 1000 + MAX_CALLS_USERS // MAX_CALLS_USER):
            let_in(calls, stack, uid, MAX_CALLS_USER)
        assert "as root" in refused(calls, 2000)
        let_in(calls, stack, 0, MAX_CALLS - MAX_CALLS_USERS)
        assert "try again" in refused(calls, 0)


def test_root_may_use_all_calls() -> None:
    calls = CallLimits()
    with ExitStack() as stack:
        let_in(calls, stack, 0, MAX_CALLS)
        refused(calls, 0)
        refused(calls, 1000)


def test_limit_of_a_connection() -> None:
    calls = CallLimits()
    with ExitStack() as stack:
        for _ in range(MAX_CALLS_EACH):
            stack.enter_context(calls.user_call(":1.7", 1000, is_root=False))
        assert "from this connection" in refused(calls, 1000)
    for _ in range(MAX_CALLS):
        calls.begin(":1.7")
    with pytest.raises(ProtocolError, match="from this connection; wait"):
        calls.begin(":1.7")
    calls.begin(":1.8")
    calls.end(":1.7")
    calls.begin(":1.7")


# Runs as the user nobody. Prints the number of refused calls while the other calls are waiting.
_PROGRAM = """
import asyncio, os, vastskyd.dbus
from dbus_next.aio.message_bus import MessageBus
from dbus_next.message import Message
os.setgid({nobody}); os.setuid({nobody})
async def main():
    buses = [await MessageBus({address!r}).connect() for _ in range(8)]
    waiting = {{
        asyncio.ensure_future(bus.call(Message(destination={bus_name!r}, path={job!r},
            interface={interface!r}, member="Wait", signature="da{{sv}}", body=[30.0, {{}}])))
        for bus in buses for _ in range({each})
    }}
    refused = 0
    while len(waiting) > {left}:
        done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
        for each in done:
            assert each.result().error_name == "org.freedesktop.DBus.Error.LimitsExceeded"
            refused += 1
    print(refused, flush=True)
    await asyncio.sleep(600)
asyncio.run(main())
"""


@needs_root
async def test_root_is_answered_while_a_user_exceeds_the_limit(
    cluster: FakeCluster,
) -> None:
    cluster.gate = asyncio.Event()
    with reachable_directory() as directory, private_bus(directory) as address:
        server = await serve(cluster, address)
        program = _PROGRAM.format(
            nobody=NOBODY, address=address, bus_name=BUS_NAME, each=MAX_CALLS_EACH,
            job=ObjectRef(Kind.JOB, "j1").path, interface=JOB.name, left=MAX_CALLS_USER,
        )  # fmt: skip
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-c", program, stdout=subprocess.PIPE
        )
        bus = await ClientBus(address).connect()
        try:
            assert process.stdout is not None
            said = await asyncio.wait_for(process.stdout.readline(), LIMIT_S)
            assert int(said) == 8 * MAX_CALLS_EACH - MAX_CALLS_USER
            assert (
                sum(isinstance(each, requests.ShowJob) for each in cluster.asked) <= MAX_CALLS_USER
            )
            cluster.gate.set()
            reply = await bus.call(
                Message(
                    destination=BUS_NAME, path=ROOT, interface=MANAGER.name, member="Status",
                    signature="a{sv}", body=[{}],
                )
            )  # fmt: skip
            assert reply is not None
            assert reply.message_type is MessageType.METHOD_RETURN
        finally:
            process.kill()
            await process.wait()
            bus.disconnect()  # type: ignore[no-untyped-call]
            await server.close()

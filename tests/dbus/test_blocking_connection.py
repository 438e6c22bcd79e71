"""Tests vastskyctl's connection against a real bus, and against buses that misbehave."""

import select
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from dbus_next.constants import MessageFlag
from jeepney import MessageType, new_method_return
from jeepney.io.blocking import open_dbus_connection

from tests.dbus.message_fixtures import as_received
from tests.dbus.private_bus import private_bus
from tests.waiting import HANG_LIMIT_S
from vastskyd.dbus.blocking_connection import BlockingConnection, Call

LIMIT_S = HANG_LIMIT_S
SHORT_S = 0.2
BUS = "org.freedesktop.DBus"


def within(limit_s: float = LIMIT_S) -> float:
    return time.monotonic() + limit_s


@pytest.fixture
def address(tmp_path: Path) -> Iterator[str]:
    with private_bus(tmp_path) as at:
        yield at


def to_bus(member: str, signature: str = "", *body: object) -> Call:
    return Call(BUS, "/org/freedesktop/DBus", BUS, member, signature, body)


def test_answers_errors_and_signals(address: str) -> None:
    with closing(BlockingConnection(address, within())) as bus:
        names = bus.call(to_bus("ListNames"), within())
        assert BUS in names.body[0]
        # The bus sends NameAcquired before the reply.
        assert bus.call(to_bus("RequestName", "su", "org.example.One", 0), within()).body == [1]
        refused = bus.call(to_bus("GetNameOwner", "s", "org.example.Nobody"), within())
        assert refused.error_name == f"{BUS}.Error.NameHasNoOwner"


def test_long_messages_arrive_whole(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vastskyd.dbus.blocking_connection.LENGTH_MAX_BYTES", 4_000_000)
    text = " ".join(map(str, range(450_000)))  # 3 MB
    with (
        closing(BlockingConnection(address, within())) as bus,
        open_dbus_connection(address, auth_timeout=LIMIT_S) as echo,
        ThreadPoolExecutor() as pool,
    ):
        call = Call(echo.unique_name, "/", "org.example.Echo", "Echo", "s", (text,))
        reply = pool.submit(bus.call, call, within())
        while (received := echo.receive(timeout=LIMIT_S)).header.message_type is MessageType.signal:
            pass
        echo.send(new_method_return(received, "s", received.body))
        assert reply.result().body == [text]


@pytest.mark.parametrize(
    "form",
    [
        "unix:path=/nowhere/bus;{address}",
        "tcp:host=127.0.0.1,port=1;{address}",
        "{address},guid=0",
    ],
)
def test_the_first_address_that_answers_is_used(address: str, form: str) -> None:
    plain = address.partition(",")[0]
    with closing(BlockingConnection(form.format(address=plain), within())) as bus:
        assert bus.call(to_bus("GetId"), within()).body


@pytest.mark.parametrize(
    "wrong", ["unix:path=/nowhere/bus", "tcp:host=127.0.0.1,port=1", "nonsense"]
)
def test_no_bus_is_an_error(wrong: str) -> None:
    with pytest.raises(OSError, match=r"No such file|names no Unix socket"):
        BlockingConnection(wrong, within())


@pytest.fixture
def bad_bus(tmp_path: Path) -> Iterator[Callable[[bytes], str]]:
    """Starts a bus that accepts one connection, sends these bytes, and then only listens."""
    path = tmp_path / "bad bus"
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(str(path))
    listening.listen(0)
    accepted: list[socket.socket] = []

    def begin(sent: bytes) -> str:
        def serve() -> None:
            connection, _ = listening.accept()
            accepted.append(connection)
            greeting, newline, rest = sent.partition(b"\r\n")
            connection.sendall(greeting + newline)
            received = b""
            while rest and b"BEGIN" not in received and (more := connection.recv(4096)):
                received += more
            if rest:
                connection.sendall(rest)

        threading.Thread(target=serve, daemon=True).start()
        return f"unix:path={str(path).replace(' ', '%20')}"

    yield begin
    for each in (*accepted, listening):
        each.close()


@pytest.mark.parametrize("sent", [b"", b"OK 12", b"OK 1234\r\n", b"OK 1234\r\nl\2"])
def test_silent_bus_times_out(bad_bus: Callable[[bytes], str], sent: bytes) -> None:
    with pytest.raises(TimeoutError):
        BlockingConnection(bad_bus(sent), within(SHORT_S))


def test_a_bus_that_refuses_is_an_error(bad_bus: Callable[[bytes], str]) -> None:
    with pytest.raises(Exception, match="REJECTED"):
        BlockingConnection(bad_bus(b"REJECTED EXTERNAL\r\n"), within())


def test_full_listen_backlog_times_out(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(tmp_path / "bus"))
        listening.listen(0)
        with socket.socket(socket.AF_UNIX) as first:
            first.connect(str(tmp_path / "bus"))
            with pytest.raises(OSError):
                BlockingConnection(f"unix:path={tmp_path}/bus", within(SHORT_S))


def test_a_connection_is_closed_after_an_error(tmp_path: Path) -> None:
    with private_bus(tmp_path) as address:
        bus = BlockingConnection(address, within())
    # dbus-broker is a child of the stopped process, and exits after it.
    hangup = select.poll()
    hangup.register(bus._socket, select.POLLHUP)
    assert hangup.poll(LIMIT_S * 1000)
    with pytest.raises((EOFError, OSError)):
        bus.call(to_bus("GetId"), within())
    assert bus.closed


def test_flags_reach_the_service() -> None:
    call = to_bus("GetId")
    for changed, flags in (
        (call, MessageFlag.NONE),
        (call._replace(auto_start=False), MessageFlag.NO_AUTOSTART),
        (call._replace(interactive=True), MessageFlag.ALLOW_INTERACTIVE_AUTHORIZATION),
    ):
        assert as_received(changed).flags == flags


def test_variants_in_replies_are_unwrapped(address: str) -> None:
    call = to_bus("GetAll", "s", BUS)._replace(interface=f"{BUS}.Properties")
    with closing(BlockingConnection(address, within())) as bus:
        (properties,) = bus.call(call, within()).body
    assert f"{BUS}.Monitoring" in properties["Interfaces"]

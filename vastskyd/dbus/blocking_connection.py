"""Calls methods over D-Bus from a program without an event loop."""

import os
import socket
import struct
import time

from vastskyd.dbus.messages import AuthExternal, Message, MessageType, Unmarshaller

_DEFAULT_ADDRESS = "unix:path=/var/run/dbus/system_bus_socket"
_BUS = "org.freedesktop.DBus"
_LINE_MAX_BYTES = 4096  # of the handshake
_LEAST_WAIT_S = 0.001  # 0 would stand for no limit


class BlockingConnection:
    """A connection to the bus at `address`, by default the system bus. Skips all messages that are
    not replies to its own calls.

    Deadlines are times of time.monotonic(). Raises TimeoutError if a reply comes later, and OSError
    or EOFError if the connection breaks. After any of them the connection is closed.
    """

    def __init__(self, address: str, deadline_s: float) -> None:
        address = address or os.environ.get("DBUS_SYSTEM_BUS_ADDRESS") or _DEFAULT_ADDRESS
        self._socket = _connect(address, deadline_s)
        self._stream = self._socket.makefile("rb")
        self._serial = 0
        try:
            self._wait_until(deadline_s)
            self._authenticate()
            hello = Message(
                destination=_BUS, path="/org/freedesktop/DBus", interface=_BUS, member="Hello"
            )
            reply = self.call(hello, deadline_s)
            if reply.message_type is MessageType.ERROR:
                raise ConnectionError(f"{reply.error_name}: {' '.join(map(str, reply.body))}")
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        self._stream.close()
        self._socket.close()

    @property
    def closed(self) -> bool:
        return self._stream.closed

    def call(self, message: Message, deadline_s: float) -> Message:
        """Returns the reply, which may be an error."""
        self._serial += 1
        message.serial = self._serial
        try:
            self._wait_until(deadline_s)
            self._socket.sendall(message._marshall())  # type: ignore[no-untyped-call]
            while True:
                self._wait_until(deadline_s)
                reply = self._read()
                if reply.reply_serial == self._serial:
                    return reply
        except BaseException:
            self.close()  # the rest of a message may still arrive
            raise

    def _wait_until(self, deadline_s: float) -> None:
        left_s = deadline_s - time.monotonic()
        if left_s <= 0:
            raise TimeoutError
        self._socket.settimeout(left_s)

    def _read(self) -> Message:
        reader = Unmarshaller(self._stream)  # type: ignore[no-untyped-call]
        message: Message | None = reader.unmarshall()  # type: ignore[no-untyped-call]
        if message is None:
            raise EOFError("the bus closed the connection")
        return message

    def _authenticate(self) -> None:
        """Proves who this process is (D-Bus Specification, "Authentication Protocol")."""
        external = AuthExternal()  # type: ignore[no-untyped-call]
        self._socket.sendall(b"\0" + f"{external._authentication_start()}\r\n".encode())
        answer = self._stream.readline(_LINE_MAX_BYTES).decode().strip()
        self._socket.sendall(f"{external._receive_line(answer)}\r\n".encode())


def _connect(addresses: str, deadline_s: float) -> socket.socket:
    """Connects to the first of the addresses, separated by semicolons, where a bus listens."""
    failed = OSError(f"{addresses} names no Unix socket")
    for address in addresses.split(";"):
        transport, _, text = address.partition(":")
        options = dict(each.partition("=")[::2] for each in text.split(","))
        path = _unescaped(options.get("path", ""))
        if not path and "abstract" in options:
            path = "\0" + _unescaped(options["abstract"])
        if transport != "unix" or not path:
            continue
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        # Limits the wait for a place in the bus's queue. With settimeout, a full queue is an error.
        left_s = max(_LEAST_WAIT_S, deadline_s - time.monotonic())
        limit = struct.pack("ll", int(left_s), int(left_s % 1 * 1_000_000))
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, limit)
        try:
            connection.connect(path)
        except OSError as error:
            connection.close()
            failed = error
        else:
            return connection
    raise failed


def _unescaped(value: str) -> str:
    if "%" not in value:
        return value
    from urllib.parse import unquote  # noqa: PLC0415 - slow to load, and hardly ever needed

    return unquote(value)

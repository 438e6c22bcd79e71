"""Calls D-Bus methods from a program without an event loop.

It uses jeepney's protocol layer, because importing dbus-next would double vastskyctl's import time.
jeepney's own connection class has no timeout for sending or for the Hello call.
"""

import os
import socket
import struct
import time
from collections import deque
from typing import Any, NamedTuple

from jeepney import DBusAddress, HeaderFields, MessageFlag, Parser, new_method_call
from jeepney.auth import BEGIN, Authenticator

from vastskyd.dbus.call_limits import LENGTH_MAX_BYTES
from vastskyd.model.errors import InvalidError

_DEFAULT_ADDRESS = "unix:path=/var/run/dbus/system_bus_socket"
_BUS = "org.freedesktop.DBus"
_TEXT_SIGNALS = ("Warning", "SettingChanged", "ImportantWarning", "PlannedChange")  # as in Reply
_RECEIVE_BYTES = 65536
_SENDER_BYTES = 32  # the bus adds this header field to a call
_LEAST_WAIT_S = 0.001  # 0 would disable the timeout


class Call(NamedTuple):
    """A method call. A variant in `body` is a tuple of its signature and value."""

    destination: str
    path: str
    interface: str
    member: str
    signature: str = ""
    body: tuple[Any, ...] = ()
    auto_start: bool = True  # the bus may start the service
    interactive: bool = False  # polkit may prompt for a password


class Reply(NamedTuple):
    """A method's return values, with variants unwrapped. `error_name` is empty on success."""

    error_name: str
    body: list[Any]
    changed: bool = True  # False if its sender has sent the signal Unchanged for the call
    warnings: tuple[str, ...] = ()
    changed_settings: tuple[str, ...] = ()
    important_warnings: tuple[str, ...] = ()
    planned_changes: tuple[str, ...] = ()


class BlockingConnection:
    """A connection to the bus at `address`, by default the system bus. Ignores all messages except
    replies to its own calls.

    Deadlines are time.monotonic() values. Raises TimeoutError when a deadline passes, and OSError
    or EOFError if the connection breaks. Any of these errors closes the connection.
    """

    def __init__(self, address: str, deadline_s: float) -> None:
        address = address or os.environ.get("DBUS_SYSTEM_BUS_ADDRESS") or _DEFAULT_ADDRESS
        self._socket = _connect(address, deadline_s)
        self._parser = Parser()
        self._serial = 0
        try:
            self._authenticate(deadline_s)
            reply = self.call(Call(_BUS, "/org/freedesktop/DBus", _BUS, "Hello"), deadline_s)
            if reply.error_name:
                raise ConnectionError(f"{reply.error_name}: {' '.join(map(str, reply.body))}")
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        self._socket.close()

    @property
    def closed(self) -> bool:
        return self._socket.fileno() < 0

    def call(self, call: Call, deadline_s: float) -> Reply:
        """Returns the reply, which may be an error. Raises InvalidError if the call is too long."""
        self._serial += 1
        signals = deque[tuple[str, Any]](maxlen=400)  # with the sender, who may be any local user
        try:
            self._send(_serialize(call, self._serial), deadline_s)
            while True:
                message = self._parser.get_next_message()
                if message is None:
                    self._parser.add_data(self._receive(deadline_s))
                    continue
                field = message.header.fields.get
                if field(HeaderFields.reply_serial) == self._serial:
                    own = [each for sender, each in signals if sender == field(HeaderFields.sender)]
                    texts = (
                        tuple(each[1] for each in own if each[0] == name) for name in _TEXT_SIGNALS
                    )
                    error, body = field(HeaderFields.error_name, ""), _unwrap(message.body)
                    return Reply(error, body, ("Unchanged",) not in own, *texts)
                if message.body[:1] == (self._serial,):
                    signal = (field(HeaderFields.member), *message.body[1:])
                    signals.append((field(HeaderFields.sender), signal))
        except BaseException:
            self.close()  # a message may have been sent only in part
            raise

    def _authenticate(self, deadline_s: float) -> None:
        authenticator = Authenticator()
        for data in authenticator:
            self._send(data, deadline_s)
            authenticator.feed(self._receive(deadline_s))
        self._send(BEGIN, deadline_s)

    def _send(self, data: bytes, deadline_s: float) -> None:
        self._set_deadline(deadline_s)
        self._socket.sendall(data)

    def _receive(self, deadline_s: float) -> bytes:
        self._set_deadline(deadline_s)
        data = self._socket.recv(_RECEIVE_BYTES)
        if not data:
            raise EOFError("the bus closed the connection")
        return data

    def _set_deadline(self, deadline_s: float) -> None:
        left_s = deadline_s - time.monotonic()
        if left_s <= 0:
            raise TimeoutError
        self._socket.settimeout(left_s)


def _serialize(call: Call, serial: int) -> bytes:
    address = DBusAddress(call.path, call.destination, call.interface)
    message = new_method_call(address, call.member, call.signature or None, call.body)
    if not call.auto_start:
        message.header.flags |= MessageFlag.no_auto_start
    if call.interactive:
        message.header.flags |= MessageFlag.allow_interactive_authorization
    data: bytes = message.serialise(serial)
    # vastskyd cannot even answer a call whose header is too long.
    if len(data) + _SENDER_BYTES > LENGTH_MAX_BYTES:
        raise InvalidError(
            f"the request is larger than {LENGTH_MAX_BYTES // 1024} KiB",
            hint="use fewer or shorter arguments, or smaller files",
        )
    return data


def _unwrap(value: Any) -> Any:
    """Converts structs to lists and variants to their values.

    jeepney returns both as tuples. vastskyd's methods return variants only as the values of
    dictionaries, all of which are a{sv}.
    """
    if isinstance(value, dict):
        return {key: _unwrap(item) for key, (_, item) in value.items()}
    if isinstance(value, list | tuple):
        return [_unwrap(item) for item in value]
    return value


def _connect(addresses: str, deadline_s: float) -> socket.socket:
    """Connects to the first reachable address in a semicolon-separated list."""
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
        # Bounds the wait for a full listen backlog. With settimeout, connect would fail at once.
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

"""Adapts dbus-next for the daemon: limits the message size and fixes its socket handling.

This module overrides private methods of dbus-next, whose version is therefore pinned.
"""

import asyncio
import socket
from contextlib import suppress
from struct import unpack_from

from dbus_next._private.unmarshaller import MarshallerStreamEndError, Unmarshaller
from dbus_next.aio.message_bus import MessageBus as _NextBus
from dbus_next.constants import BusType, MessageFlag, MessageType, NameFlag, RequestNameReply
from dbus_next.message import Message
from dbus_next.signature import SignatureTree, Variant

from vastskyd.dbus.call_limits import LENGTH_MAX_BYTES
from vastskyd.dbus.errors import ProtocolError, name_and_text
from vastskyd.model.errors import VastskyError


class _NonBlockingSocket:
    """Reports a full socket as "0 bytes sent", so that dbus-next waits until it is writable.

    dbus-next itself closes the connection in that case (altdesktop/python-dbus-next #153), which a
    few hundred concurrent replies can trigger.
    """

    def __init__(self, inner: socket.socket) -> None:
        self._inner = inner

    def send(self, data: memoryview) -> int:
        try:
            return self._inner.send(data)
        except BlockingIOError:
            return 0


_ANSWERS = (MessageType.METHOD_RETURN.value, MessageType.ERROR.value)
_FIXED_BYTES = 16  # the part of the header that all messages have
_LITTLE_ENDIAN = ord("l")


class _Reader(Unmarshaller):
    """Reads one message. Skips the body of a call or signal above LENGTH_MAX_BYTES.

    Parsing takes much longer than sending: one long message could block the event loop for a
    minute. If the header alone is too long, the whole message is skipped and `message` is None.
    """

    def __init__(self, stream: object, sock: object = None) -> None:
        super().__init__(stream, sock)  # type: ignore[no-untyped-call]
        self.too_long = False
        self._skip_bytes: int | None = None
        self._has_header = True

    def complete(self) -> bool:
        """Reads what has arrived, and returns whether the message is complete."""
        try:
            if self._skip_bytes is None:
                self._skip_bytes = self._measure()
            self._skip()
            if self._has_header:
                self._unmarshall()  # type: ignore[no-untyped-call]
        except MarshallerStreamEndError:
            return False
        return True

    def _measure(self) -> int:
        """Returns how many bytes to skip. Can be repeated until the header has arrived."""
        self.offset = 0
        self.read(_FIXED_BYTES, prefetch=True)  # type: ignore[no-untyped-call]
        order = "<" if self.buf[0] == _LITTLE_ENDIAN else ">"
        body, fields = unpack_from(f"{order}I4xI", self.buf, 4)
        header: int = _FIXED_BYTES + fields + -fields % 8
        if self.buf[1] in _ANSWERS or header + body <= LENGTH_MAX_BYTES:
            return 0
        self.too_long = True
        if header > LENGTH_MAX_BYTES:
            self._has_header = False
            return int(header + body - _FIXED_BYTES)
        self.read(header, prefetch=True)  # type: ignore[no-untyped-call]
        self.buf[4:8] = bytes(4)  # sets the body's length to 0
        return int(body)

    def _skip(self) -> None:
        while self._skip_bytes:
            skipped = self.stream.read(min(self._skip_bytes, LENGTH_MAX_BYTES))
            if skipped is None:
                raise MarshallerStreamEndError
            if not skipped:
                raise EOFError
            self._skip_bytes -= len(skipped)


class MessageBus(_NextBus):
    """A connection to the bus that reads one message in each iteration of the event loop.

    dbus-next itself reads until no more messages arrive, which blocks all other tasks.
    """

    def __init__(self, bus_address: str, bus_type: BusType) -> None:
        super().__init__(bus_address, bus_type)
        self._writer.sock = _NonBlockingSocket(self._sock)
        self._next_read: asyncio.Handle | None = None

    def _setup_socket(self) -> None:
        """Closes the socket if the connection fails, which dbus-next does not."""
        try:
            super()._setup_socket()  # type: ignore[no-untyped-call]
        except OSError:
            if hasattr(self, "_stream"):
                self._stream.close()
                self._sock.close()
            raise

    def _create_unmarshaller(self) -> _Reader:
        return _Reader(self._stream)

    def _message_reader(self) -> None:
        if self._next_read is None:
            self._read_one()

    def _read_one(self) -> None:
        self._next_read = None
        if self._disconnected:
            return
        try:
            if not self._unmarshaller.complete():
                return
            read, self._unmarshaller = self._unmarshaller, self._create_unmarshaller()
            if read.too_long:
                self._refuse(read.message)
            else:
                self._on_message(read.message)  # type: ignore[no-untyped-call]
        except Exception as error:  # noqa: BLE001  # the connection cannot be read any further
            self._finalize(error)
        else:
            self._next_read = self._loop.call_soon(
                self._read_one
            )  # the next message may be buffered

    def _refuse(self, message: Message | None) -> None:
        if message is None or message.message_type is not MessageType.METHOD_CALL:
            return
        if message.flags & MessageFlag.NO_REPLY_EXPECTED:
            return
        name = "org.freedesktop.DBus.Error.LimitsExceeded"
        text = f"a call to vastskyd must not exceed {LENGTH_MAX_BYTES} bytes"
        self.send(Message.new_error(message, name, text))

    def abandon(self) -> None:
        """Closes the connection after a failed `connect`."""
        self._user_disconnect = True
        self._finalize()

    def _finalize(self, err: Exception | None = None) -> None:
        """Closes the socket, too. dbus-next leaves it open, and the bus keeps the name taken."""
        super()._finalize(err)  # type: ignore[no-untyped-call]
        with suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)
        with suppress(OSError):
            self._stream.close()
        self._sock.close()


def error_reply(call: Message, error: VastskyError | ProtocolError) -> Message:
    name, text = name_and_text(error)
    return Message(
        message_type=MessageType.ERROR,
        reply_serial=call.serial,
        destination=call.sender,
        error_name=name,
        signature="s",
        body=[text],
    )


__all__ = [
    "BusType",
    "Message",
    "MessageBus",
    "MessageFlag",
    "MessageType",
    "NameFlag",
    "RequestNameReply",
    "SignatureTree",
    "Variant",
    "error_reply",
]

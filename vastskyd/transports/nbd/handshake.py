"""Negotiates an NBD connection as a client: fixed newstyle, TLS and one export.

See doc/proto.md of the nbd project. All functions block up to the socket's timeout, so run them
through kernel/call_client.py.
"""

import socket
import ssl
import struct
from collections.abc import Callable
from enum import IntEnum

import msgspec

from vastskyd.model.errors import DeniedError, DeviceError, NotFoundError, UnreachableError

_GREETING = struct.Struct(">QQH")
_OPTION = struct.Struct(">QII")
_REPLY = struct.Struct(">QIII")
_MAGIC = 0x4E42444D41474943
_OPTION_MAGIC = 0x49484156454F5054
_REPLY_MAGIC = 0x0003E889045565A9
_FIXED_NEWSTYLE = 1 << 0
_NO_ZEROES = 1 << 1

# Replies are small; an error's text may be 4 KiB.
_REPLY_MAX_BYTES = 16 * 1024
_REPLIES_MAX = 32
_NAME_MAX_BYTES = 4096

WRITE_THROUGH = "vastsky-write-through"
"""The description of an export whose writes are durable when they are acknowledged."""


class Option(IntEnum):
    STARTTLS = 5
    GO = 7


class Reply(IntEnum):
    ACK = 1
    INFO = 3
    ERR_UNSUPPORTED = (1 << 31) + 1
    ERR_POLICY = (1 << 31) + 2
    ERR_INVALID = (1 << 31) + 3
    ERR_TLS_REQUIRED = (1 << 31) + 5
    ERR_UNKNOWN = (1 << 31) + 6
    ERR_SHUTDOWN = (1 << 31) + 7


class Info(IntEnum):
    EXPORT = 0
    DESCRIPTION = 2
    BLOCK_SIZE = 3


class Negotiated(msgspec.Struct, frozen=True):
    """What the server said about the export."""

    size_bytes: int
    flags: int
    minimum_block_bytes: int
    write_through: bool = False


def negotiate(
    connection: socket.socket,
    export_name: str,
    start_tls: Callable[[socket.socket], ssl.SSLSocket] | None,
) -> tuple[socket.socket, Negotiated]:
    """Performs the handshake, up to the transmission phase. Returns the socket to use from then on
    and the export's properties. `start_tls`, if given, wraps `connection`; without it the
    connection is not encrypted.

    Raises NotFoundError if there is no such export, DeniedError if the server does not admit this
    host or has another encryption setting, and UnreachableError if it hangs up or times out.
    """
    _greet(connection)
    if start_tls is not None:
        _send_option(connection, Option.STARTTLS, b"")
        kind, text = _receive_reply(connection, Option.STARTTLS)
        if kind != Reply.ACK:
            raise _refusal(kind, text, export_name)
        connection = start_tls(connection)
    try:
        return connection, _go(connection, export_name)
    except _HungUpError as error:
        if start_tls is None:
            raise
        # QEMU checks the client's certificate after the TLS handshake: a server that rejects it
        # hangs up (or sends an alert) instead of its first reply.
        raise DeniedError(
            "the export server hung up after TLS: it does not admit this host's certificate"
        ) from error


class _HungUpError(UnreachableError):
    """The connection ended where a reply was due."""


def _greet(connection: socket.socket) -> None:
    magic, option_magic, flags = _GREETING.unpack(_receive(connection, _GREETING.size))
    if magic != _MAGIC or option_magic != _OPTION_MAGIC or not flags & _FIXED_NEWSTYLE:
        raise DeviceError("the peer is not a fixed newstyle NBD server")
    if not flags & _NO_ZEROES:
        raise DeviceError("the NBD server is too old: it does not support NBD_FLAG_NO_ZEROES")
    _send(connection, struct.pack(">I", _FIXED_NEWSTYLE | _NO_ZEROES))


def _go(connection: socket.socket, export_name: str) -> Negotiated:
    name = export_name.encode()
    if len(name) > _NAME_MAX_BYTES:
        raise DeviceError("the export's name is too long for NBD")
    wanted = struct.pack(">HHH", 2, Info.BLOCK_SIZE, Info.DESCRIPTION)
    _send_option(connection, Option.GO, struct.pack(">I", len(name)) + name + wanted)
    size = flags = None
    minimum, write_through = 1, False
    for _ in range(_REPLIES_MAX):
        kind, content = _receive_reply(connection, Option.GO)
        if kind == Reply.ACK:
            if size is None or flags is None:
                raise DeviceError("the NBD server did not report the export's size")
            return Negotiated(size, flags, minimum, write_through)
        if kind != Reply.INFO:
            raise _refusal(kind, content, export_name)
        what = struct.unpack_from(">H", content)[0] if len(content) >= 2 else None
        if what == Info.EXPORT and len(content) >= 12:
            size, flags = struct.unpack_from(">QH", content, 2)
        elif what == Info.BLOCK_SIZE and len(content) >= 14:
            (minimum,) = struct.unpack_from(">I", content, 2)
        elif what == Info.DESCRIPTION:
            write_through = content[2:] == WRITE_THROUGH.encode()
    raise DeviceError("the NBD server sends too many replies")


def _refusal(kind: int, content: bytes, export_name: str) -> Exception:
    said = content.decode(errors="replace")[:200] or "no reason given"
    if kind == Reply.ERR_UNKNOWN:
        return NotFoundError(f"the export server does not have export {export_name}")
    if kind in (Reply.ERR_POLICY, Reply.ERR_TLS_REQUIRED):
        return DeniedError(f"the export server refuses this host: {said}")
    if kind == Reply.ERR_UNSUPPORTED:
        return DeniedError(f"the export server does not support the requested encryption: {said}")
    if kind == Reply.ERR_SHUTDOWN:
        return UnreachableError("the export server is shutting down")
    return DeviceError(f"the export server refused with code {kind & 0x7FFFFFFF}: {said}")


def _send_option(connection: socket.socket, option: Option, content: bytes) -> None:
    _send(connection, _OPTION.pack(_OPTION_MAGIC, option, len(content)) + content)


def _receive_reply(connection: socket.socket, option: Option) -> tuple[int, bytes]:
    magic, answered, kind, length = _REPLY.unpack(_receive(connection, _REPLY.size))
    if magic != _REPLY_MAGIC or answered != option:
        raise DeviceError("the NBD server's reply does not match the request")
    if length > _REPLY_MAX_BYTES:
        raise DeviceError(f"the NBD server's reply of {length} bytes is too long")
    return kind, _receive(connection, length)


def _send(connection: socket.socket, content: bytes) -> None:
    try:
        connection.sendall(content)
    except TimeoutError as error:
        raise UnreachableError("the export server did not answer in time") from error
    except OSError as error:
        raise _HungUpError(f"the export server hung up: {error}") from error


def _receive(connection: socket.socket, length: int) -> bytes:
    """Returns exactly `length` bytes. Bytes after the last reply are left for the kernel."""
    content = bytearray()
    while len(content) < length:
        try:
            chunk = connection.recv(length - len(content))
        except TimeoutError as error:
            raise UnreachableError("the export server did not answer in time") from error
        except OSError as error:  # ssl.SSLError, a TLS alert, is one
            raise _HungUpError(f"the export server hung up: {error}") from error
        if not chunk:
            raise _HungUpError("the export server hung up")
        content += chunk
    return bytes(content)

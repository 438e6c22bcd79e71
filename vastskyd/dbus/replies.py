"""Encodes replies straight from records, and lets other tasks run while it encodes a long one.

dbus-next needs a Variant for each member, and encodes a message in one step. For a long list that
would delay heartbeats and the renewal of the leader's lease by seconds. The format is that of the
D-Bus specification, "Marshaling (Wire Format)", in little-endian order like the header.
"""

import asyncio
from collections.abc import Iterable, Iterator
from functools import cache
from struct import Struct
from typing import Any, Final

from vastskyd.dbus.message_bus import Message, MessageType, SignatureTree
from vastskyd.dbus.variants import Entry, clean_text, entries
from vastskyd.model.record import Record

SLICE_BYTES: Final = 65536
_LENGTH: Final = Struct("<I")
_NUMBERS: Final = {"b": _LENGTH, "d": Struct("<d"), "t": Struct("<Q"), "x": Struct("<q")}
_BODY_LENGTH_AT: Final = 4
_FIELDS_LENGTH_AT: Final = 12
_FIELDS_AT: Final = 16
_SIGNATURE_FIELD: Final = b"\x08\x01g\0"


class _Body:
    """An a{sv} may be given as a record, as its entries, or as a dictionary of Variants.
    The generators yield after each element of an array."""

    def __init__(self) -> None:
        self.data = bytearray()

    def write_all(self, signature: str, values: Iterable[Any]) -> Iterator[None]:
        for kind, value in zip(_split(signature), values, strict=True):
            yield from self._write(kind, value)

    def _write(self, kind: str, value: Any) -> Iterator[None]:
        if len(kind) == 1 and kind != "v":
            self._write_basic(kind, value)
        elif kind == "v":
            self.data += _signature(value.signature)
            yield from self._write(value.signature, value.value)
        elif kind[0] == "a":
            yield from self._write_array(kind[1:], value)
        else:
            self.data += bytes(-len(self.data) % 8)
            yield from self.write_all(kind[1:-1], value)

    def _write_basic(self, kind: str, value: Any) -> None:
        data = self.data
        if kind in "so":
            data += bytes(-len(data) % 4) + _string(value)
        else:
            number = _NUMBERS[kind]
            data += bytes(-len(data) % number.size) + number.pack(value)

    def _write_array(self, kind: str, items: Any) -> Iterator[None]:
        data = self.data
        data += bytes(-len(data) % 4 + _LENGTH.size)
        length_at = len(data) - _LENGTH.size
        if kind[0] in "({dtx":  # also if the array is empty
            data += bytes(-len(data) % 8)
        start = len(data)
        if kind == "{sv}":
            for name, member, value in _entries(items):
                data += bytes(-len(data) % 8) + _key(name, member)
                if len(member) == 1:
                    self._write_basic(member, value)
                else:
                    yield from self._write(member, value)
        else:
            for item in items.items() if kind[0] == "{" else items:
                yield from self._write(kind, item)
                yield
        _LENGTH.pack_into(data, length_at, len(data) - start)


def _entries(value: Any) -> Iterable[Entry]:
    if isinstance(value, dict):
        return ((name, each.signature, each.value) for name, each in value.items())
    return entries(value) if isinstance(value, Record) else value


def _string(text: str) -> bytes:
    encoded = clean_text(text).encode()
    return _LENGTH.pack(len(encoded)) + encoded + b"\0"


def _signature(kind: str) -> bytes:
    return bytes([len(kind)]) + kind.encode() + b"\0"


@cache
def _key(name: str, kind: str) -> bytes:
    return _string(name) + _signature(kind)


@cache
def _split(signature: str) -> tuple[str, ...]:
    return tuple(each.signature for each in SignatureTree(signature).types)


class _Reply(Message):
    """To dbus-next this is a message without a body, of which it encodes the header."""

    def __init__(self, call: Message, signature: str, body: bytearray) -> None:
        kind = MessageType.METHOD_RETURN
        super().__init__(message_type=kind, reply_serial=call.serial, destination=call.sender)
        self._kind, self._body = signature, body

    def _marshall(self, negotiate_unix_fd: bool = False) -> bytearray:
        header: bytearray = super()._marshall()  # type: ignore[no-untyped-call]
        if self._kind:
            header += _SIGNATURE_FIELD + _signature(self._kind)
            _LENGTH.pack_into(header, _FIELDS_LENGTH_AT, len(header) - _FIELDS_AT)
            _LENGTH.pack_into(header, _BODY_LENGTH_AT, len(self._body))
        return header + bytes(-len(header) % 8) + self._body


async def encode_reply(
    call: Message, signature: str, values: list[Any], turn: asyncio.Lock | None
) -> Message:
    """Returns the reply to the call. Long replies that share the lock `turn` take turns, with one
    slice in each iteration of the event loop. Without it, no other task runs."""
    body, pause_at = _Body(), SLICE_BYTES
    for _ in body.write_all(signature, values):
        if turn is not None and len(body.data) >= pause_at:
            pause_at = len(body.data) + SLICE_BYTES
            async with turn:
                await asyncio.sleep(0)
    return _Reply(call, signature, body.data)

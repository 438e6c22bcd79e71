"""Reads typed properties of units from systemd, without starting a process.

It uses the socket that root's systemctl uses, which needs no message bus. A connection ends with
its query, because systemd sends it every signal, and closes it when it is re-executed.
"""

import asyncio
import os
from collections.abc import Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any

SOCKET = Path("/run/systemd/private")
_TIMEOUT_S = 1.0
_NAME = "org.freedesktop.systemd1"
_HEADER_BYTES = 16  # the fixed part of a message, whose second byte is its type

Property = tuple[str, str]
"""The last part of an interface's name, such as `Unit`, and the name of a property."""
Values = Mapping[str, Any]
"""A unit's properties, with the types of org.freedesktop.systemd1(5)."""


async def read(socket: Path, wanted: Mapping[str, Sequence[Property]]) -> dict[str, Values] | None:
    """Returns each unit's values, or None if systemd does not give all of them in time. They are
    read one by one, so a unit can change in between."""
    calls = [[_get(unit, *each, n) for n, each in enumerate(wanted[unit], 1)] for unit in wanted]
    if (replies := await _ask(socket, calls, _TIMEOUT_S)) is None:
        return None
    return {
        unit: {name: value for (_, name), (_, value) in zip(wanted[unit], values, strict=True)}
        for unit, values in zip(wanted, replies, strict=True)
    }


async def read_all(
    socket: Path, units: Sequence[str], timeout_s: float
) -> dict[str, Values] | None:
    """Like `read`, for all properties. systemd loads an unused unit's files for every call."""
    if (replies := await _ask(socket, [[_get_all(each)] for each in units], timeout_s)) is None:
        return None
    return {
        unit: {name: value for name, (_, value) in values.items()}
        for unit, (values,) in zip(units, replies, strict=True)
    }


async def _ask(
    socket: Path, batches: list[list[bytes]], timeout_s: float
) -> list[list[Any]] | None:
    """Sends one batch of calls at a time, so that other tasks run between the replies. The serial
    numbers of each batch begin with 1."""
    replies = []
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await asyncio.open_unix_connection(socket)
            try:
                await _authenticate(reader, writer)
                for calls in batches:
                    writer.write(b"".join(calls))
                    replies.append(await _replies(reader, len(calls)))
            finally:
                writer.transport.abort()
    except (OSError, EOFError, ValueError, KeyError):
        return None
    return replies


async def _authenticate(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Sends BEGIN early, like sd-bus: systemd can overlook a call that it reads along with it."""
    user = str(os.geteuid()).encode().hex()
    writer.write(f"\0AUTH EXTERNAL {user}\r\nBEGIN\r\n".encode())
    if not (await reader.readline()).startswith(b"OK "):
        raise ConnectionRefusedError


@lru_cache(maxsize=2048)
def _get(unit: str, interface: str, name: str, serial: int) -> bytes:
    return _call(unit, "Get", (f"{_NAME}.{interface}", name), serial)


def _get_all(unit: str) -> bytes:
    return _call(unit, "GetAll", ("",), 1)


def _call(unit: str, method: str, arguments: tuple[str, ...], serial: int) -> bytes:
    from jeepney import DBusAddress, new_method_call  # noqa: PLC0415 - only for heads with services

    label = "".join(
        chr(each) if bytes([each]).isalpha() else f"_{each:02x}" for each in unit.encode()
    )
    path = f"/org/freedesktop/systemd1/unit/{label}"
    address = DBusAddress(path, _NAME, "org.freedesktop.DBus.Properties")
    message = new_method_call(address, method, "s" * len(arguments), arguments)
    return bytes(message.serialise(serial))


async def _replies(reader: asyncio.StreamReader, count: int) -> list[Any]:
    """Returns the results in the order of their calls. It skips signals without decoding them,
    because a failover causes thousands."""
    from jeepney.low_level import HeaderFields, Message, MessageType, calc_msg_size  # noqa: PLC0415

    values: dict[int, Any] = {}
    while len(values) < count:
        data = await reader.readexactly(_HEADER_BYTES)
        data += await reader.readexactly(calc_msg_size(data) - _HEADER_BYTES)
        if data[1] == MessageType.error.value:
            raise ValueError(Message.from_buffer(data).body)
        if data[1] == MessageType.method_return.value:
            message = Message.from_buffer(data)
            values[message.header.fields[HeaderFields.reply_serial]] = message.body[0]
    return [values[serial] for serial in range(1, count + 1)]

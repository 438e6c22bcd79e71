"""Reads a few properties of services from systemd, without starting a process.

It uses the socket that root's systemctl uses, which needs no message bus. A connection ends with
its query, because systemd sends it every signal, and closes it when it is re-executed.
"""

import asyncio
import os
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path

SOCKET = Path("/run/systemd/private")
_TIMEOUT_S = 1.0
_RECEIVED_MAX_BYTES = 256 << 10  # including signals
_NAME = "org.freedesktop.systemd1"

Property = tuple[str, str]
"""The last part of an interface's name, such as `Unit`, and the name of a property."""


async def read(
    socket: Path, units: Sequence[str], properties: tuple[Property, ...]
) -> dict[str, dict[str, object]] | None:
    """Returns each unit's values, or None if systemd does not give all of them in time. They are
    read one by one, so a unit can change in between."""
    calls = [(unit, *each) for unit in units for each in properties]
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(socket)
            try:
                await _authenticate(reader, writer)
                writer.write(b"".join(_get(*call, serial) for serial, call in enumerate(calls, 1)))
                values = await _replies(reader, len(calls))
            finally:
                writer.transport.abort()
        found: dict[str, dict[str, object]] = {unit: {} for unit in units}
        for serial, (unit, _, name) in enumerate(calls, 1):
            found[unit][name] = values[serial]
    except (OSError, ValueError, KeyError):
        return None
    return found


async def _authenticate(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Sends BEGIN early, like sd-bus: systemd can overlook a call that it reads along with it."""
    user = str(os.geteuid()).encode().hex()
    writer.write(f"\0AUTH EXTERNAL {user}\r\nBEGIN\r\n".encode())
    if not (await reader.readline()).startswith(b"OK "):
        raise ConnectionRefusedError


@lru_cache(maxsize=2048)
def _get(unit: str, interface: str, name: str, serial: int) -> bytes:
    from jeepney import DBusAddress, Properties  # noqa: PLC0415 - only for heads with services

    label = "".join(
        chr(each) if bytes([each]).isalpha() else f"_{each:02x}" for each in unit.encode()
    )
    address = DBusAddress(f"/org/freedesktop/systemd1/unit/{label}", _NAME, f"{_NAME}.{interface}")
    return bytes(Properties(address).get(name).serialise(serial))


async def _replies(reader: asyncio.StreamReader, count: int) -> dict[int, object]:
    """Returns the values by the serial numbers of their calls."""
    from jeepney import HeaderFields, MessageType, Parser  # noqa: PLC0415

    parser, left_bytes = Parser(), _RECEIVED_MAX_BYTES
    values: dict[int, object] = {}
    while len(values) < count:
        if not (data := await reader.read(left_bytes)):
            raise ConnectionAbortedError
        left_bytes -= len(data)
        for message in parser.feed(data):
            if message.header.message_type is MessageType.error:
                raise ValueError(message.body)
            if message.header.message_type is MessageType.method_return:
                _, values[message.header.fields[HeaderFields.reply_serial]] = message.body[0]
    return values

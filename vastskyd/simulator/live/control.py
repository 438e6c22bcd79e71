"""The `sim` program and its server. They exchange one line of JSON each over a Unix socket."""

import asyncio
import contextlib
import json
import os
import socket
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

from vastskyd.cli import exit_codes
from vastskyd.cli.simulation import VARIABLE
from vastskyd.model.errors import UnreachableError, VastskyError

_SOCKET = "sim"
_TIMEOUT_S = 60.0


async def listen(directory: Path, execute: Callable[[list[str]], Awaitable[str]]) -> asyncio.Server:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, ValueError):
            words = json.loads(await asyncio.wait_for(reader.readline(), _TIMEOUT_S))
            try:
                reply = (exit_codes.OK, await execute(words))
            except VastskyError as error:
                reply = _failure(error)
            writer.write(json.dumps(reply).encode() + b"\n")

    return await asyncio.start_unix_server(answer, directory / _SOCKET)


async def close(server: asyncio.Server) -> None:
    server.close()


def _failure(error: VastskyError) -> tuple[int, str]:
    hint = f"\nhint: {error.hint}" if error.hint else ""
    return exit_codes.exit_code(error), f"sim: {error.message}{hint}"


def main() -> None:
    try:
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile() as replies:
            connection.settimeout(_TIMEOUT_S)
            connection.connect(f"{os.environ[VARIABLE]}/{_SOCKET}")
            connection.sendall(json.dumps(sys.argv[1:]).encode() + b"\n")
            status, text = json.loads(replies.readline())
    except (KeyError, OSError, ValueError):
        status, text = _failure(
            UnreachableError("no simulation answers", hint="start one: `vastskyd --simulate`")
        )
    print(text, file=sys.stderr if status else sys.stdout)
    sys.exit(status)

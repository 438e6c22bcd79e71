"""Serves on a free port of this host while a test runs, and asks there."""

import asyncio
import ipaddress
from collections.abc import Awaitable, Callable
from http.client import HTTPConnection
from typing import Any

from tests.waiting import HANG_LIMIT_S
from vastskyd.http.server import HEAD_MAX, Handle, HttpServer, Rules

LOOPBACK = ipaddress.ip_network("127.0.0.0/8")
TIMEOUT_S = HANG_LIMIT_S


def serve(
    rules: Rules, handle: Handle, body: Callable[[int], Awaitable[None]], allowed: Any = LOOPBACK
) -> None:
    """Runs `body` with the port."""

    async def run() -> None:
        http = HttpServer(rules, handle, [allowed])
        server = await asyncio.start_server(http.connected, "127.0.0.1", 0, limit=HEAD_MAX)
        async with server:
            await body(server.sockets[0].getsockname()[1])

    asyncio.run(run())


async def ask(
    port: int, path: str = "/", method: str = "GET", body: bytes = b"", **headers: str
) -> tuple[int, bytes]:
    """The status and the content of the answer."""

    def work() -> tuple[int, bytes]:
        connection = HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
        try:
            connection.request(method, path, body or None, headers)
            answer = connection.getresponse()
            return answer.status, answer.read()
        finally:
            connection.close()

    return await asyncio.to_thread(work)

"""Serves HTTP, one request per connection, with limits on size, time and connection count."""

import asyncio
import contextlib
import http.client
import io
import ipaddress
import logging
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from typing import Final

import msgspec

from vastskyd.model.cluster.network import Network

log = logging.getLogger(__name__)

HEAD_MAX: Final = 16 * 1024  # of the request line and headers


class Request(msgspec.Struct, frozen=True):
    """An HTTP request. `caller` is the client's address, `accept` the Accept header."""

    caller: str
    path: str
    accept: str
    body: bytes


class Page(msgspec.Struct, frozen=True):
    content_type: str
    content: bytes


class Rules(msgspec.Struct, frozen=True, kw_only=True):
    """The requests that a server accepts, and its limits. `name` identifies the server in the log,
    and `setting` names its allow list. A request must arrive within `request_timeout_s`, and the
    response must be sent within `send_timeout_s`."""

    name: str
    setting: str
    method: str
    paths: tuple[str, ...]
    body_max: int = 0
    connections_max: int
    request_timeout_s: float
    send_timeout_s: float


Handle = Callable[[Request], Awaitable[Page]]
"""Returns the response to a request, or raises RefusedError."""


class RefusedError(Exception):
    """Rejects a request with an HTTP error status."""

    def __init__(self, status: HTTPStatus) -> None:
        super().__init__(status.phrase)
        self.status = status


class HttpServer:
    """Passes the requests from the `allowed` networks to `handle`."""

    def __init__(self, rules: Rules, handle: Handle, allowed: Sequence[Network]) -> None:
        self._rules = rules
        self._handle = handle
        self._allowed = allowed
        self._connections = 0

    async def connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connections += 1
        try:
            await self._serve(reader, writer)
        except (ConnectionError, TimeoutError, asyncio.IncompleteReadError) as error:
            log.debug("%s: a connection closed early: %s", self._rules.name, error)
        finally:
            self._connections -= 1
            writer.close()
            with contextlib.suppress(ConnectionError, TimeoutError):
                await writer.wait_closed()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            caller = self._admit(writer.get_extra_info("peername")[0])
            async with asyncio.timeout(self._rules.request_timeout_s):
                request = await self._read(caller, reader, writer)
            status, page = HTTPStatus.OK, await self._handle(request)
        except RefusedError as refused:
            text = f"{refused.status.phrase}\n".encode()
            status, page = refused.status, Page("text/plain; charset=utf-8", text)
        writer.write(_head(status, page) + page.content)
        async with asyncio.timeout(self._rules.send_timeout_s):
            await writer.drain()

    def _admit(self, address: str) -> str:
        """Returns the client's address, or raises RefusedError if the client is not admitted."""
        caller = ipaddress.ip_address(address)
        if isinstance(caller, ipaddress.IPv6Address) and caller.ipv4_mapped:
            caller = caller.ipv4_mapped
        if not any(caller in network for network in self._allowed):
            log.warning(
                "%s: %s is not allowed by %s", self._rules.name, caller, self._rules.setting
            )
            raise RefusedError(HTTPStatus.FORBIDDEN)
        if self._connections > self._rules.connections_max:
            raise RefusedError(HTTPStatus.SERVICE_UNAVAILABLE)
        return str(caller)

    async def _read(
        self, caller: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> Request:
        try:
            head = await reader.readuntil(b"\r\n\r\n")
        except asyncio.LimitOverrunError:
            raise RefusedError(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE) from None
        first, _, rest = head.partition(b"\r\n")
        try:
            method, target, _ = first.decode("ascii").split()
            headers = http.client.parse_headers(io.BytesIO(rest))
        except (ValueError, http.client.HTTPException):
            raise RefusedError(HTTPStatus.BAD_REQUEST) from None
        if method != self._rules.method:
            raise RefusedError(HTTPStatus.METHOD_NOT_ALLOWED)
        path = target.partition("?")[0]
        if path not in self._rules.paths:
            raise RefusedError(HTTPStatus.NOT_FOUND)
        body = b""
        if self._rules.body_max:
            length = _body_length(headers, self._rules.body_max)
            if headers.get("Expect", "").lower() == "100-continue":  # curl waits for it
                writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            body = await reader.readexactly(length)
        return Request(caller, path, ",".join(headers.get_all("Accept", [])), body)


def _body_length(headers: http.client.HTTPMessage, limit: int) -> int:
    length = headers.get("Content-Length", "")
    if not (length.isascii() and length.isdigit()):
        raise RefusedError(HTTPStatus.LENGTH_REQUIRED)
    if len(length) > len(str(limit)) or int(length) > limit:
        raise RefusedError(HTTPStatus.REQUEST_ENTITY_TOO_LARGE)
    return int(length)


def _head(status: HTTPStatus, page: Page) -> bytes:
    lines = (
        f"HTTP/1.1 {status.value} {status.phrase}",
        f"Content-Type: {page.content_type}",
        f"Content-Length: {len(page.content)}",
        "Connection: close",
    )
    return "".join(f"{line}\r\n" for line in (*lines, "")).encode()

"""Bounds the resources that a connection can hold, and reports HTTP errors as S3 errors."""

import asyncio
import contextlib
import secrets
import socket
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import NamedTuple

from aiohttp import EMPTY_PAYLOAD, StreamReader, web
from aiohttp.http_exceptions import LineTooLong

from vastskyd.objects.s3 import documents
from vastskyd.objects.s3.call import Reply
from vastskyd.objects.s3.errors import S3Error

LINE_BYTES_MAX = 16 * 1024
HEAD_BYTES_MAX = 64 * 1024
HEADERS_MAX = 128
PIPELINED_MAX = 128


class Limits(NamedTuple):
    connections: int = 1000
    idle_s: float = 60
    """The time for the next request's headers to arrive completely."""
    stall_s: float = 60
    """The time for a request body or a response to make progress."""


def _render(error: S3Error, request_id: str) -> bytes:
    fields: documents.Children = [
        ("Code", error.code),
        ("Message", error.message),
        *error.elements.items(),
        ("RequestId", request_id),
    ]
    return documents.render("Error", fields)


def error_reply(error: S3Error) -> Reply:
    request_id = secrets.token_hex(8).upper()
    headers = {"Content-Type": "application/xml", "x-amz-request-id": request_id, **error.headers}
    return Reply(error.status, headers, _render(error, request_id))


class Connection(web.RequestHandler):
    """Debian 13's aiohttp 3.11 does not limit the number of headers, trailers and pipelined
    requests, or the time until the first request. Adding that needs its private attributes."""

    def __init__(self, server: "Server") -> None:
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            access_log=None,  # type: ignore[arg-type]
            auto_decompress=False,  # Content-Encoding describes the object
            keepalive_timeout=server.limits.idle_s,
            max_line_size=LINE_BYTES_MAX,
            max_field_size=LINE_BYTES_MAX,
            max_headers=2 * HEADERS_MAX,
            read_bufsize=128 * 1024,
        )
        self._server = server
        self._body: StreamReader = EMPTY_PAYLOAD
        self._head_bytes = 0
        self._first_request_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        limits = self._server.limits
        self._server.open_connections += 1
        self._first_request_timer = self._loop.call_later(limits.idle_s, self.force_close)
        # Linux applies this to a peer that does not read (tcp(7)), so writes need no timers.
        with contextlib.suppress(OSError):  # the peer may have disconnected
            transport.get_extra_info("socket").setsockopt(
                socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(limits.stall_s * 1000)
            )
        if self._server.open_connections > limits.connections:
            self._refuse(S3Error("SlowDown"))

    def connection_lost(self, exc: BaseException | None) -> None:
        if self._first_request_timer:
            self._first_request_timer.cancel()
            self._server.open_connections -= 1
        if self._task_handler and not self._request_in_progress:
            self._task_handler.cancel()  # it would go on waiting for the rest of a refused body
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        count, body, size = self._request_count, self._body, self._body.total_bytes
        super().data_received(data)
        if self._request_count == count:
            # Data that does not extend the body is part of a header or a trailer.
            self._head_bytes = self._head_bytes + len(data) if body.total_bytes == size else 0
            if self._head_bytes > HEAD_BYTES_MAX:
                self._refuse(S3Error("RequestHeaderSectionTooLarge"))
            return
        self._body, self._head_bytes = self._messages[-1][1], 0
        if not count and self._first_request_timer:
            self._first_request_timer.cancel()
        if not body.is_eof() and self._request_in_progress:
            body.set_exception(web.RequestPayloadError())  # the new message is a parser error
        elif not body.is_eof() or len(self._messages) > PIPELINED_MAX:
            self._refuse(S3Error("BadRequest"))

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        if status != HTTPStatus.BAD_REQUEST:
            return super().handle_error(request, status, exc, message)
        too_large = isinstance(exc, LineTooLong) or "Too many headers" in (message or "")
        reply = error_reply(S3Error("RequestHeaderSectionTooLarge" if too_large else "BadRequest"))
        response = web.Response(status=reply.status, headers=reply.headers, body=reply.body)
        response.force_close()
        return response

    def _refuse(self, error: S3Error) -> None:
        # Behind a pipelined request, the error would end up inside that request's response.
        if self.transport and not self._request_in_progress:
            body = _render(error, "")
            self.transport.write(
                f"HTTP/1.1 {error.status} {HTTPStatus(error.status).phrase}\r\n"
                f"Content-Type: application/xml\r\nContent-Length: {len(body)}\r\n"
                "Connection: close\r\n\r\n".encode()
                + body
            )
        self.force_close()


class Server(web.Server):
    def __init__(
        self, handler: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]], limits: Limits
    ) -> None:
        super().__init__(handler)
        self.limits = limits
        self.open_connections = 0

    def __call__(self) -> web.RequestHandler:
        return Connection(self)

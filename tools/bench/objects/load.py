"""A small S3 load generator on raw sockets. An SDK would need more CPU time than the servers."""

import hashlib
import hmac
import http.client
import os
import re
import select
import socket
import ssl
import time
from collections.abc import Generator, Iterable, Iterator
from contextlib import ExitStack, closing
from typing import NamedTuple

from vastskyd.model.units import MIB

BUCKET = "bench"
REGION = "us-east-1"
KEY_ID = "GK" + os.urandom(12).hex()  # the format that Garage requires
SECRET = os.urandom(32).hex()
LIMIT_S = 120
UNSIGNED = "UNSIGNED-PAYLOAD"
_HEADER_BYTES = 4096
_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.I)
# All threads read bodies into this, and discard them.
_BUFFER = memoryview(bytearray(4 * MIB))


class Workload(NamedTuple):
    name: str
    size: int
    connections: int


def _connect(port: int, tls: ssl.SSLContext | None) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), LIMIT_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return tls.wrap_socket(connection, server_hostname="127.0.0.1") if tls else connection


class Signer:
    """Signature version 4. Signatures are valid for 15 minutes."""

    def __init__(self, port: int, tls: ssl.SSLContext | None = None) -> None:
        self.port = port
        self.tls = tls
        self._time = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        self._scope = f"{self._time[:8]}/{REGION}/s3/aws4_request"
        self._key = f"AWS4{SECRET}".encode()
        for part in self._scope.split("/"):
            self._key = hmac.digest(self._key, part.encode(), "sha256")
        self._headers = {
            "host": f"127.0.0.1:{port}",
            "x-amz-content-sha256": UNSIGNED,
            "x-amz-date": self._time,
        }
        self._lines = "".join(f"{name}:{value}\n" for name, value in self._headers.items())
        self._names = ";".join(self._headers)

    def headers(self, method: str, target: str, payload: str = UNSIGNED) -> dict[str, str]:
        """`target` must be canonical: escaped, and with sorted parameters."""
        path, _, query = target.partition("?")
        lines = self._lines.replace(UNSIGNED, payload)
        canonical = f"{method}\n{path}\n{query}\n{lines}\n{self._names}\n{payload}"
        digest = hashlib.sha256(canonical.encode()).hexdigest()
        text = f"AWS4-HMAC-SHA256\n{self._time}\n{self._scope}\n{digest}"
        signature = hmac.digest(self._key, text.encode(), "sha256").hex()
        return self._headers | {
            "x-amz-content-sha256": payload,
            "authorization": f"AWS4-HMAC-SHA256 Credential={KEY_ID}/{self._scope},"
            f"SignedHeaders={self._names},Signature={signature}",
        }

    def head(self, method: str, target: str, length: int = 0, payload: str = UNSIGNED) -> bytes:
        headers = self.headers(method, target, payload)
        lines = "".join(f"{n}: {value}\r\n" for n, value in headers.items())
        return f"{method} {target} HTTP/1.1\r\n{lines}content-length: {length}\r\n\r\n".encode()

    def request(self, method: str, target: str, body: bytes = b"") -> bytes:
        """Sends one request outside of a measurement, and returns the response's body."""
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, LIMIT_S)) as connection:
            connection.sock = _connect(self.port, self.tls)
            connection.request(method, target, body, self.headers(method, target))
            response = connection.getresponse()
            content = response.read()
        if response.status != 200:
            raise ConnectionError(f"{method} {target}: {response.status} {content[:300]!r}")
        return content


class Request(NamedTuple):
    head: bytes
    body: Iterable[bytes | bytearray] = ()
    expected_bytes: int | None = None


def unique_body(block: bytearray, size: int) -> Iterator[bytearray]:
    """Repeats a random block with a new prefix each time, because Garage deduplicates."""
    for _ in range(size // len(block)):
        block[:16] = os.urandom(16)
        yield block


def puts(
    signer: Signer, size: int, keys: Iterable[str], *, signed: bool = False
) -> Iterator[Request]:
    """The requests of one connection."""
    block = bytearray(os.urandom(min(size, MIB)))
    for key in keys:
        body: Iterable[bytes | bytearray] = unique_body(block, size)
        payload = UNSIGNED
        if signed:
            content = b"".join(map(bytes, body))
            body, payload = [content], hashlib.sha256(content).hexdigest()
        yield Request(signer.head("PUT", f"/{BUCKET}/{key}", size, payload), body)


def get(signer: Signer, size: int, key: str) -> Request:
    return Request(signer.head("GET", f"/{BUCKET}/{key}"), expected_bytes=size)


def _send(connection: socket.socket, data: bytes | bytearray, flags: int) -> Iterator[int]:
    sent = 0
    while sent < len(data):
        try:
            sent += connection.send(memoryview(data)[sent:], flags)
        except (BlockingIOError, ssl.SSLWantWriteError):
            yield select.POLLOUT


def _receive(
    connection: socket.socket, buffer: memoryview, flags: int
) -> Generator[int, None, int]:
    """Tries before it waits, because TLS can have data that poll does not see."""
    while True:
        try:
            if count := connection.recv_into(buffer, len(buffer), flags):
                return count
        except (BlockingIOError, ssl.SSLWantReadError):
            yield select.POLLIN
        else:
            raise ConnectionError("the server closed the connection")


def _exchange(connection: socket.socket, request: Request) -> Iterator[int]:
    """Yields the events to wait for."""
    plain = not isinstance(connection, ssl.SSLSocket)
    yield from _send(connection, request.head, socket.MSG_MORE if plain and request.body else 0)
    for block in request.body:
        yield from _send(connection, block, 0)
    received, buffer = b"", memoryview(bytearray(2 * _HEADER_BYTES))
    yield select.POLLIN
    while b"\r\n\r\n" not in received:
        received += buffer[: (yield from _receive(connection, buffer, 0))]
    head, _, start = received.partition(b"\r\n\r\n")
    length = _LENGTH.search(head)
    if not head.startswith((b"HTTP/1.1 200", b"HTTP/1.1 206")) or not length:
        raise ConnectionError(f"unexpected response: {received[:600]!r}")
    if request.expected_bytes not in (None, int(length[1])):
        raise ConnectionError(f"received {int(length[1])} of {request.expected_bytes} bytes")
    left = 0 if request.head.startswith(b"HEAD") else int(length[1]) - len(start)
    while left:
        # With MSG_TRUNC, TCP discards the data without copying it; see tcp(7).
        left -= yield from _receive(connection, _BUFFER[:left], socket.MSG_TRUNC if plain else 0)


def _client(
    connection: socket.socket, requests: Iterable[Request], end_s: float
) -> Generator[int, None, int]:
    count = 0
    for request in requests:
        yield from _exchange(connection, request)
        count += 1
        if time.monotonic() > end_s:
            break
    return count


def run_load(
    port: int,
    connections: list[Iterable[Request]],
    seconds: float,
    tls: ssl.SSLContext | None = None,
) -> list[int]:
    """Starts requests for `seconds`, waits for all of them, and returns each connection's count."""
    counts = [0] * len(connections)
    poll = select.poll()
    with ExitStack() as stack:
        clients = {}
        end_s = time.monotonic() + seconds
        for number, requests in enumerate(connections):
            connection = stack.enter_context(_connect(port, tls))
            connection.setblocking(False)
            clients[connection.fileno()] = number, _client(connection, requests, end_s)
            poll.register(connection, select.POLLOUT)
        while clients:
            if not (events := poll.poll(LIMIT_S * 1000)):
                raise TimeoutError(f"no response within {LIMIT_S} s")
            for descriptor, _ in events:
                number, client = clients[descriptor]
                try:
                    poll.modify(descriptor, next(client))
                except StopIteration as finished:
                    counts[number] = finished.value
                    poll.unregister(descriptor)
                    del clients[descriptor]
    return counts

"""Serves MessagePack-RPC. A connection's requests are executed and answered in order."""

import asyncio
import logging
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from typing import Final

import msgpack

from vastskyd.objects.errors import StoreError
from vastskyd.objects.spread.calls import Data, call
from vastskyd.objects.spread.messages import (
    LARGE_MESSAGE_BYTES,
    ProtocolError,
    Request,
    RequestParser,
)
from vastskyd.objects.spread.operations import Operations

CONNECTIONS_MAX: Final = 256
# Requests are held in memory, so only a few connections at a time may receive a large one.
LARGE_MESSAGES_MAX: Final = 4
_READ_BYTES: Final = 64 * 1024

log = logging.getLogger(__name__)


def _pack(value: object) -> bytes:
    """Uses only the types that MessagePack had in 2011, which SpreadOSD's clients know."""
    return bytes(msgpack.packb(value, use_bin_type=False))


class _Connection:
    def __init__(
        self,
        operations: Operations,
        large_messages: asyncio.Semaphore,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        self._operations = operations
        self._large_messages = large_messages
        self._reader = reader
        self._writer = writer
        self._parser = RequestParser()
        self._wait_s = operations.options.wait_s
        self._local_host = writer.get_extra_info("sockname")[0]
        self._busy = False
        self._stopping = False

    def stop(self) -> None:
        """Closes the connection once the requests in progress have been answered."""
        self._stopping = True
        if not self._busy:
            self._writer.close()

    async def run(self) -> None:
        while not self._stopping or self._busy:
            await self._serve_batch()
            self._busy = self._parser.pending_bytes > 0

    async def _serve_batch(self) -> None:
        """Answers one batch. Returning frees it, so that an idle connection holds no request."""
        async with AsyncExitStack() as slot:
            for request in await self._receive(slot):
                await self._respond(request)

    async def _receive(self, slot: AsyncExitStack) -> list[Request]:
        """Returns at least one request. An idle connection has no time limit."""
        requests = [] if self._busy else await self._read()
        self._busy = True
        large = False
        async with asyncio.timeout(self._wait_s):
            while not requests:
                if not large and self._parser.pending_bytes > LARGE_MESSAGE_BYTES:
                    await slot.enter_async_context(self._large_messages)
                    large = True
                requests = await self._read()
        return requests

    async def _read(self) -> list[Request]:
        data = await self._reader.read(_READ_BYTES)
        if not data:
            raise EOFError
        return list(self._parser.feed(data))

    async def _respond(self, request: Request) -> None:
        async with AsyncExitStack() as stack:
            try:
                result = await call(
                    self._operations, request.method, request.arguments, self._local_host
                )
                if request.id is None:
                    return
                if not isinstance(result, Data):
                    await self._send(_pack((1, request.id, None, result)))
                    return
                chunks = result.reader.chunks(result.start, result.end)
                await stack.enter_async_context(aclosing(chunks))
                first = await anext(chunks, b"")
            except StoreError as error:
                if request.id is not None:
                    await self._send(_pack((1, request.id, str(error), None)))
                return
            # [1, id, nil, result], where the result is a raw 32, or an array that starts with one.
            head = b"\x94\x01" + _pack(request.id) + b"\xc0" + b"\x92" * result.with_attributes
            await self._send(head + struct.pack(">BI", 0xDB, result.end - result.start) + first)
            async for chunk in chunks:
                await self._send(chunk)
            if result.with_attributes:
                await self._send(_pack(result.reader.info.attributes.metadata))

    async def _send(self, data: bytes) -> None:
        if self._writer.is_closing():
            raise EOFError
        self._writer.write(data)
        async with asyncio.timeout(self._wait_s):
            await self._writer.drain()


@asynccontextmanager
async def serve_rpc(
    operations: Operations, listener: socket.socket, stop_wait_s: float
) -> AsyncIterator[None]:
    """Serves RPC. On exit, requests in progress get `stop_wait_s` to finish."""
    connections: dict[asyncio.Task[None], _Connection] = {}
    large_messages = asyncio.Semaphore(LARGE_MESSAGES_MAX)

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = writer.get_extra_info("peername")
        if not peer or not operations.options.allows(peer[0]):
            writer.transport.abort()
        elif len(connections) >= CONNECTIONS_MAX:
            log.warning("refused an RPC connection: %d are open", CONNECTIONS_MAX)
            writer.transport.abort()
        else:
            connection = _Connection(operations, large_messages, reader, writer)
            task = asyncio.create_task(_run(connection, writer, peer[0]))
            connections[task] = connection
            task.add_done_callback(connections.pop)

    # Accepted sockets inherit this, which frees the connections of hosts that have crashed.
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    server = await asyncio.start_server(accept, sock=listener)
    try:
        yield
    finally:
        server.close()
        for connection in connections.values():
            connection.stop()
        if connections:
            _, late = await asyncio.wait(connections, timeout=stop_wait_s)
            for task in late:
                task.cancel()
            await asyncio.gather(*late, return_exceptions=True)


async def _run(connection: _Connection, writer: asyncio.StreamWriter, peer: str) -> None:
    # Without a write buffer, a response is complete when drain() returns.
    writer.transport.set_write_buffer_limits(0)
    try:
        await connection.run()
    except (ProtocolError, StoreError, TimeoutError) as error:
        log.warning("closed the RPC connection of %s: %s", peer, str(error) or "timed out")
    except (EOFError, OSError):
        pass
    finally:
        writer.transport.abort()

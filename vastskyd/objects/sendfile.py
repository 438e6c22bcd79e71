"""Sends the pieces of `Reader.pieces` in an HTTP response, files without a copy if possible."""

import asyncio
import os

from aiohttp import web

from vastskyd.objects.errors import CorruptError
from vastskyd.objects.values import FileRange

_COPY_BYTES = 128 * 1024  # TLS keeps several copies of each write


async def write_piece(
    request: web.BaseRequest, response: web.StreamResponse, piece: bytes | FileRange
) -> None:
    """Sends the piece. The response must be prepared, and have a Content-Length."""
    if isinstance(piece, bytes):
        for start in range(0, len(piece), _COPY_BYTES):
            await response.write(memoryview(piece)[start : start + _COPY_BYTES])
        return
    source, offset, end = piece.file.fileno(), piece.offset, piece.offset + piece.size
    while offset < end:
        transport = request.transport
        if transport is None or transport.is_closing():
            raise ConnectionResetError("The client disconnected.")
        if request.secure or transport.get_write_buffer_size():
            # The store has just verified this range, so it is in the page cache.
            data = os.pread(source, min(end - offset, _COPY_BYTES), offset)
            await response.write(data)
            sent = len(data)
        else:
            target = transport.get_extra_info("socket").fileno()
            try:
                sent = os.sendfile(target, source, offset, end - offset)
            except BlockingIOError:
                await _writable(target)
                continue
        if not sent:
            raise CorruptError("The object's file is truncated.")
        offset += sent


async def _writable(descriptor: int) -> None:
    """Waits until the socket is writable, using a duplicate. uvloop has no loop.sendfile, and no
    event loop watches a descriptor of its transports."""
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    duplicate = os.dup(descriptor)
    try:
        loop.add_writer(duplicate, ready.set)
        await ready.wait()
    finally:
        loop.remove_writer(duplicate)
        os.close(duplicate)

"""Serves a local set to the other gateways. Any certificate of the store's CA has access."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from aiohttp import web
from aiohttp.http import HttpProcessingError

from vastskyd.objects.config import TlsFiles
from vastskyd.objects.errors import ConfigError, CorruptError, NoSpaceError, UnavailableError
from vastskyd.objects.sets import file_format
from vastskyd.objects.sets.base import CHUNK_BYTES, url_path
from vastskyd.objects.sets.local import LocalSet
from vastskyd.objects.sets.tls import create_context

_NUMBER: Final = re.compile(r"[0-9]{1,15}")
# Longer than a front waits for its own client, whose pace a streamed file follows.
_BODY_IDLE_S: Final = 600.0
_SHUTDOWN_S: Final = 1.0


@asynccontextmanager
async def serve_set(
    local: LocalSet, store_id: str, address: tuple[str, int], tls: TlsFiles
) -> AsyncIterator[None]:
    context = create_context(tls, server=True)
    handler = _Handler(local, url_path(store_id, local.id))
    server = web.Server(
        handler.handle, access_log=None, auto_decompress=False, read_bufsize=CHUNK_BYTES // 2
    )
    runner = web.ServerRunner(server, shutdown_timeout=_SHUTDOWN_S)
    await runner.setup()
    try:
        try:
            await web.TCPSite(runner, *address, ssl_context=context, reuse_port=True).start()
        except OSError as error:
            raise ConfigError(f"Cannot serve the set: {error.strerror}") from error
        yield
    finally:
        await runner.cleanup()


class _Handler:
    def __init__(self, local: LocalSet, prefix: str) -> None:
        self._set = local
        self._prefix = prefix

    async def handle(self, request: web.BaseRequest) -> web.Response:
        try:
            return await self._dispatch(request)
        except CorruptError as error:
            return web.Response(status=410, text=str(error))
        except NoSpaceError as error:
            return web.Response(status=507, text=str(error))
        except UnavailableError as error:
            return web.Response(status=503, text=str(error))
        except (OSError, HttpProcessingError, web.RequestPayloadError):
            return web.Response(status=400, text="The body is incomplete.")

    async def _dispatch(self, request: web.BaseRequest) -> web.Response:
        if not request.path.startswith(self._prefix):
            return web.Response(status=421, text="This gateway holds another set.")
        name = request.path.removeprefix(self._prefix)
        if not name and request.method == "GET":
            await self._set.probe()
        elif not file_format.NAME.fullmatch(name):
            return web.Response(status=400, text="The file name is not valid.")
        elif request.method == "GET":
            return await self._read(request, name)
        elif request.method == "POST":
            return web.Response(text=str(await self._write(request, name)))
        elif request.method == "DELETE":
            await self._set.delete([name])
        else:
            return web.Response(status=405)
        return web.Response()

    async def _read(self, request: web.BaseRequest, name: str) -> web.Response:
        values = [request.query.get(each, "") for each in ("size", "start", "end")]
        if all(map(_NUMBER.fullmatch, values)):
            size, start, end = map(int, values)
            if start < end <= min(size, start + CHUNK_BYTES):
                return web.Response(body=await self._set.read(name, size, start, end))
        return web.Response(status=400, text="The range is not valid.")

    async def _write(self, request: web.BaseRequest, name: str) -> int:
        sink = self._set.create(name)
        pieces: list[bytes] = []
        size = written = 0
        try:
            while piece := await self._next_piece(request):
                pieces.append(piece)
                size += len(piece)
                if size - written >= CHUNK_BYTES:
                    if not written:
                        await sink.start()
                    await sink.append(b"".join(pieces))
                    pieces, written = [], size
            await sink.finish(b"".join(pieces))
        except BaseException:
            sink.discard()
            raise
        return size

    @staticmethod
    async def _next_piece(request: web.BaseRequest) -> bytes:
        async with asyncio.timeout(_BODY_IDLE_S):
            return await request.content.readany()

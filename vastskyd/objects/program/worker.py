"""A worker process: opens the store and serves requests until it receives SIGTERM."""

import asyncio
import os
import signal
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from multiprocessing import parent_process
from multiprocessing.connection import Connection
from typing import Final

from aiohttp import web
from msgspec import Struct

from vastskyd.objects import event_loop
from vastskyd.objects.config import AccessKey, StoreOptions
from vastskyd.objects.errors import StoreError
from vastskyd.objects.gateway import open_store
from vastskyd.objects.program.sockets import BACKLOG, address_of
from vastskyd.objects.s3.server import create_server
from vastskyd.objects.spread.http import create_http_server
from vastskyd.objects.spread.operations import Operations, prepare_bucket
from vastskyd.objects.spread.options import SpreadOptions
from vastskyd.objects.spread.rpc import serve_rpc
from vastskyd.objects.store import Store

STOP_WAIT_S: Final = 30.0


class SpreadFront(Struct, frozen=True):
    options: SpreadOptions
    rpc: socket.socket
    http: socket.socket


class Assignment(Struct, frozen=True):
    store: StoreOptions
    keys: dict[str, AccessKey]
    s3: socket.socket
    tls: ssl.SSLContext | None
    spread: SpreadFront | None
    dns_names: frozenset[str]


def run(assignment: Assignment, report: Connection) -> None:
    """Sends None to `report` when it is ready, or the reason why it cannot start."""
    try:
        event_loop.run(_serve(assignment, report))
    except StoreError as error:
        report.send(str(error))
        raise SystemExit(1) from error


async def _serve(assignment: Assignment, report: Connection) -> None:
    loop = asyncio.get_running_loop()
    if supervisor := parent_process():
        # Killing the supervisor kills the gateway. The store is safe against that at any time.
        loop.add_reader(supervisor.sentinel, os._exit, 1)
    async with open_store(assignment.store) as store:
        fronts = await _fronts(store, assignment)
        stacks = [AsyncExitStack() for _ in fronts]
        try:
            for stack, front in zip(stacks, fronts, strict=True):
                await stack.enter_async_context(front)
            stop = asyncio.Event()
            loop.add_signal_handler(signal.SIGTERM, stop.set)
            report.send(None)
            await stop.wait()
        finally:
            await asyncio.gather(*(stack.aclose() for stack in stacks))


async def _fronts(store: Store, assignment: Assignment) -> list[AbstractAsyncContextManager[None]]:
    def find_key(key_id: str) -> AccessKey | None:
        return assignment.keys.get(key_id) or store.access_key(key_id)

    server = create_server(store, find_key, dns_names=lambda: assignment.dns_names)
    fronts = [serve_http(server, assignment.s3, assignment.tls)]
    if spread := assignment.spread:
        await prepare_bucket(store, spread.options)
        operations = Operations(store, spread.options, address_of(spread.http))
        fronts.append(serve_http(create_http_server(operations), spread.http))
        fronts.append(serve_rpc(operations, spread.rpc, STOP_WAIT_S))
    return list(fronts)


@asynccontextmanager
async def serve_http(
    server: web.Server,
    listener: socket.socket,
    tls: ssl.SSLContext | None = None,
    stop_wait_s: float = STOP_WAIT_S,
) -> AsyncIterator[None]:
    """Serves HTTP. On exit, waits for the requests in flight. aiohttp's own shutdown would stop
    reading their bodies, so it runs afterwards."""
    handler = server.request_handler
    in_flight: set[asyncio.Task[object] | None] = set()
    stopping = False
    finished = asyncio.Event()

    async def count(request: web.BaseRequest) -> web.StreamResponse:
        in_flight.add(task := asyncio.current_task())
        try:
            response = await handler(request)
        finally:
            in_flight.remove(task)
            if stopping and not in_flight:
                finished.set()
        if stopping:
            response.force_close()
        return response

    server.request_handler = count
    runner = web.ServerRunner(server, shutdown_timeout=1)
    await runner.setup()
    try:
        site = web.SockSite(runner, listener, ssl_context=tls, backlog=BACKLOG)
        await site.start()
        yield
        stopping = True
        await site.stop()
        if in_flight:
            with suppress(TimeoutError):
                await asyncio.wait_for(finished.wait(), stop_wait_s)
    finally:
        await runner.cleanup()
        # aiohttp forgets the requests of disconnected clients, which would outlive the store.
        if late := [each for each in in_flight if each and each.cancel()]:
            await asyncio.wait(late, timeout=1)

"""The gateway on a served volume, which vastskyd queries through a socket.

It listens before it reaches the index, so that clients wait during a failover. It follows the
index and the sets from head to head without a restart.
"""

import asyncio
import logging
import os
import ssl
from collections.abc import Awaitable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, closing, suppress
from pathlib import Path
from typing import Final

import msgspec
from cryptography import x509
from msgspec.structs import replace

# Imported at the start, because a package upgrade replaces the modules under a running gateway.
import vastskyd.objects.sets.remote
import vastskyd.objects.sets.server  # noqa: F401
from vastskyd.model.cluster.objects.services import LOCATED_MAX, LocatedVersion
from vastskyd.model.protocol import object_units
from vastskyd.model.protocol.object_units import ControlReply, ControlRequest, UnitSettings
from vastskyd.objects import event_loop, gateway
from vastskyd.objects.cluster import plan
from vastskyd.objects.cluster.lease import Lease, LeasedIndex
from vastskyd.objects.cluster.monitor import Monitor
from vastskyd.objects.cluster.unit import (
    Ports,
    read_index_id,
    read_settings,
    record_index_id,
)
from vastskyd.objects.cluster.workers import Listeners, Workers, merged
from vastskyd.objects.errors import (
    ConfigError,
    InvalidArgumentError,
    NoSuchBucketError,
    StoreError,
    UnavailableError,
)
from vastskyd.objects.index import schema
from vastskyd.objects.index.postgres import PostgresDatabase
from vastskyd.objects.program import sockets
from vastskyd.objects.program.worker import serve_http
from vastskyd.objects.s3.server import create_server
from vastskyd.objects.sets.tls import create_context
from vastskyd.objects.spread.http import create_http_server
from vastskyd.objects.spread.operations import Operations, prepare_bucket
from vastskyd.objects.spread.rpc import serve_rpc
from vastskyd.objects.store import Store

_POLL_S: Final = 1.0
_OPEN_S: Final = 5.0
# A gateway stops when its volume moves, and the next head waits for that.
_STOP_WAIT_S: Final = 3.0
_REQUEST_BYTES_MAX: Final = 16 * 1024
_NAME_CHARACTERS_MAX: Final = 255

log = logging.getLogger(__name__)


def run(directory: Path, settings: UnitSettings, volume: Path, ports: Ports) -> None:
    def run_worker(own: Listeners) -> None:
        with suppress(ConfigError):  # the main process reads the same files, and reports it
            event_loop.run(_Gateway(directory, settings, volume, own, None).serve())

    with closing(Workers()) as workers:
        own = workers.start(directory, settings, ports, run_worker)
        event_loop.run(_Gateway(directory, settings, volume, own, workers).serve())


class _Gateway:
    def __init__(
        self,
        directory: Path,
        settings: UnitSettings,
        volume: Path,
        listeners: Listeners,
        workers: Workers | None,
    ) -> None:
        """`workers` is None in a worker, which serves only S3."""
        self._is_main = workers is not None
        self._workers = workers or Workers()
        self._control, (self._s3, self._rpc, self._http) = listeners
        self._directory = directory
        self._volume = volume
        self._service = service = settings.service
        self._is_anchor = bool(service.index_url) and not service.set_id
        self._settings_state: object = None
        options = plan.store_options(service, volume, tls := plan.tls_files(directory))
        self._options = replace(options, maintenance=self._is_main)
        index_tls = None if service.index_url else create_context(tls, server=False)
        url = plan.index_url(service, directory)
        self._index = PostgresDatabase(url, self._options.wait_s, index_tls)
        self._dns_names: frozenset[str] = frozenset()
        self._s3_tls = self._load_s3_identity() if service.s3_identity else None
        self._store: Store | None = None
        self._client_store: Store | None = None
        self._monitor: Monitor | None = None
        self._started = False
        self._start_problem = self._settings_problem = ""

    def _load_s3_identity(self) -> ssl.SSLContext:
        def use_latest(connection: ssl.SSLObject, *_: object) -> None:
            connection.context = self._s3_tls or context

        path = self._directory / object_units.S3_IDENTITY_FILE
        context = sockets.load_certificate(path, path)
        context.sni_callback = use_latest
        extensions = x509.load_pem_x509_certificate(path.read_bytes()).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        self._dns_names = frozenset(map(str.lower, names.get_values_for_type(x509.DNSName)))
        return context

    async def serve(self) -> None:
        server = await asyncio.start_unix_server(
            self._answer, sock=self._control, limit=_REQUEST_BYTES_MAX
        )
        work = asyncio.create_task(self._work())
        self._workers.on_stop(work.cancel)
        with closing(server), suppress(asyncio.CancelledError):
            await work

    async def _work(self) -> None:
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self._index.close)
            await stack.enter_async_context(gateway.running([("Reload", self._reload, _POLL_S)]))
            for step in (self._open_index, self._note_index, self._open_store, self._open_spread):
                while not await self._try(step(stack)):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_S if self._start_problem else 0)
            self._started = True
            if self._is_main:
                log.info("The gateway is ready.")
            await asyncio.Event().wait()

    async def _try(self, step: Awaitable[None]) -> bool:
        """Returns whether the step succeeded. No failure is final: its cause can be repaired."""
        problem = ""
        try:
            await step
            return True
        except UnavailableError:
            return False
        except StoreError as error:
            if (problem := str(error)) != self._start_problem:
                log.error("%s", problem)
            return False
        finally:
            self._start_problem = problem

    async def _open_index(self, _: AsyncExitStack) -> None:
        """Opens the index. The anchor has an external one's ID: a URL can name any database."""
        known = read_index_id(self._volume) if self._is_anchor else ""
        if self._is_anchor and self._service.new and not known:
            known = record_index_id(self._volume, schema.new_id())
        self._index.expected_id = known
        await self._index.open(_OPEN_S, create=self._service.new)

    async def _note_index(self, _: AsyncExitStack) -> None:
        """Records an external index's ID, which an adopted store learns at its first start."""
        if self._is_anchor and not self._index.expected_id:
            record_index_id(self._volume, self._index.store_id)

    async def _open_store(self, stack: AsyncExitStack) -> None:
        config = plan.store_config(self._service.config)
        opening = gateway.assemble(self._options, self._index, config)
        self._store = self._client_store = store = await stack.enter_async_context(opening)
        holds_index = not (self._service.set_id or self._service.index_url)
        if not holds_index:  # otherwise the heartbeat is a write to this volume
            index = LeasedIndex(self._index, Lease(self._volume, self._options.wait_s))
            self._client_store = Store(self._options, index, store.sets)
        self._configure()  # the settings may have changed meanwhile
        self._monitor = monitor = Monitor(store, self._volume, holds_index=holds_index)
        if self._is_main:
            await stack.enter_async_context(gateway.running(monitor.jobs(_POLL_S)))
        for listener in self._s3:
            server = create_server(self._client_store, dns_names=lambda: self._dns_names)
            front = serve_http(monitor.count_requests(server), listener, self._s3_tls, _STOP_WAIT_S)
            await stack.enter_async_context(front)

    def _configure(self) -> None:
        for store in filter(None, (self._store, self._client_store)):
            store.configure(plan.store_config(self._service.config))
            store.reclaimed_ms = self._service.config.reclaimed_ms
            store.keeps_files = self._service.config.keeps_files

    async def _open_spread(self, stack: AsyncExitStack) -> None:
        if not (self._is_main and self._service.spread and self._store and self._client_store):
            return
        options = plan.spread_options(self._service.spread)
        await prepare_bucket(self._store, options)
        fronts: list[AbstractAsyncContextManager[None]] = []
        for rpc, http in zip(self._rpc, self._http, strict=True):
            operations = Operations(self._client_store, options, sockets.address_of(http))
            fronts.append(serve_http(create_http_server(operations), http, None, _STOP_WAIT_S))
            fronts.append(serve_rpc(operations, rpc, _STOP_WAIT_S))
        for front in fronts:
            await stack.enter_async_context(front)

    async def _reload(self) -> None:
        """Applies the settings file if it was replaced. Other changes restart the unit."""
        status = os.stat(self._directory / object_units.SETTINGS_FILE)
        if (state := (status.st_ino, status.st_ctime_ns)) == self._settings_state:
            return
        self._settings_state, self._settings_problem = state, ""
        try:
            old, self._service = self._service, read_settings(self._directory).service
            self._index.move(plan.index_url(self._service, self._directory))
            self._configure()
            if self._s3_tls and self._service.s3_identity not in (None, old.s3_identity):
                self._s3_tls = self._load_s3_identity()
        except ConfigError as error:
            self._settings_problem = str(error)
            raise

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, ValueError, msgspec.DecodeError):
            async with asyncio.timeout(object_units.CONTROL_TIMEOUT_S):
                request = msgspec.json.decode(await reader.readline(), type=ControlRequest)
                with suppress(ConfigError):  # the reply has it
                    await self._reload()
                reply = merged(self._status(), await self._workers.ask())
                if request.locate and self._store and not reply.waiting:
                    reply = await _locate(self._store, *request.locate)
                writer.write(msgspec.json.encode(reply) + b"\n")
                await writer.drain()

    def _status(self) -> ControlReply:
        waiting = self._index.problem() or ("" if self._started else "The gateway is starting.")
        problem = self._settings_problem or self._start_problem or self._set_problem()
        if self._monitor is None:
            return ControlReply(waiting=waiting, problem=problem)
        return ControlReply(waiting=waiting, problem=problem, report=self._monitor.report())

    def _set_problem(self) -> str:
        own = self._store.sets.own() if self._store else None
        if own is None or own.is_present:
            return ""
        return (
            f"the files of set {own.id} are missing from {self._volume}; restore its volume from a"
            " snapshot or a backup"
        )


async def _locate(store: Store, bucket: str, key: str) -> ControlReply:
    try:
        found = await store.locate(bucket, key.encode(), LOCATED_MAX)
    except (NoSuchBucketError, InvalidArgumentError):
        return ControlReply(no_such_bucket=True)
    except StoreError as error:
        return ControlReply(problem=str(error))
    versions = (
        LocatedVersion(
            version_id=each.info.version_id,
            modified_ms=each.info.modified_ms,
            size_bytes=each.info.size,
            name=each.info.vname.decode(errors="replace")[:_NAME_CHARACTERS_MAX],
            sets=each.sets,
        )
        for each in found
    )
    return ControlReply(versions=tuple(versions))

"""Assembles a store from its options, and runs its background tasks."""

import asyncio
import functools
import logging
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from vastskyd.objects import maintenance
from vastskyd.objects.config import SET_ID_MAX, Config, StoreOptions, read_config
from vastskyd.objects.errors import ConfigError, StoreError
from vastskyd.objects.index import files
from vastskyd.objects.index.database import Database, now_ms
from vastskyd.objects.index.sqlite import FILE_NAME, SqliteDatabase
from vastskyd.objects.sets.local import LocalSet, check_mount, find_roots
from vastskyd.objects.sets.table import SetTable
from vastskyd.objects.store import Store

log = logging.getLogger(__name__)
POLL_S = 1.0
_TIMER_POLL_S: Final = 60.0
_BACKOFF_MAX_S: Final = 60.0
_EXPIRY_INTERVAL_MS: Final = 3_600_000
_SWEEP_INTERVAL_MS: Final = 86_400_000
_CLOCK_TRUST_S: Final = 86_400

Job = tuple[str, Callable[[], Awaitable[object]], float]
"""A background task's name, one pass of it, and the interval in seconds."""


@asynccontextmanager
async def open_store(options: StoreOptions) -> AsyncIterator[Store]:
    """Opens the store, and creates it if necessary. Raises ConfigError, or UnavailableError if
    the index does not respond within `options.wait_s`."""
    _check(options)
    watcher = _ConfigWatcher(options.config_file)
    config = watcher.read()
    async with AsyncExitStack() as stack:
        index = await open_index(
            options, stack, open_s=options.wait_s, create=_may_be_new(options, config)
        )
        store = await stack.enter_async_context(assemble(options, index, config))
        async with running([("Reload", functools.partial(watcher.reload, store), POLL_S)]):
            yield store


@asynccontextmanager
async def assemble(options: StoreOptions, index: Database, config: Config) -> AsyncIterator[Store]:
    """Opens and serves the sets of a store whose index is open, and runs its maintenance."""
    async with AsyncExitStack() as stack:
        sets = SetTable(options, index)
        stack.push_async_callback(sets.close)
        store = Store(options, index, sets)
        store.configure(config)
        sets.horizon_ms = await index.read(files.horizon)
        await sets.initialize()
        if options.set_listen and options.tls and (own := sets.own()):
            from vastskyd.objects.sets.server import serve_set  # noqa: PLC0415

            server = serve_set(own, index.store_id, options.set_listen, options.tls)
            await stack.enter_async_context(server)
        if options.maintenance and isinstance(index, SqliteDatabase):
            await stack.enter_async_context(running([("Shrinking", index.shrink, POLL_S)]))
        async with running(_jobs(store), store.problems):
            yield store


def _check(options: StoreOptions) -> None:
    if options.directory is None and options.index_url is None:
        raise ConfigError("A gateway needs a directory or an index URL.")
    if options.directory is not None and not options.directory.is_dir():
        raise ConfigError(f"{options.directory} is not a directory.")
    if options.set_listen and not (options.tls and options.directory):
        raise ConfigError("Serving a set requires a directory, a CA, a certificate and a key.")
    if not 1 <= options.set_id <= SET_ID_MAX:
        raise ConfigError(f"The set ID must be from 1 to {SET_ID_MAX}.")
    if options.locations < 1:
        raise ConfigError("The number of locations must be at least 1.")


def _may_be_new(options: StoreOptions, config: Config) -> bool:
    """Returns whether no set exists yet. Otherwise a missing index must not be replaced."""
    paths = [Path(each.path) for each in config.sets if each.path]
    directories = [options.directory, *paths] if options.directory else paths
    return bool(directories) and not any(map(find_roots, directories))


async def open_index(
    options: StoreOptions, stack: AsyncExitStack, *, open_s: float, create: bool
) -> Database:
    index: Database
    if options.directory and options.index_url is None:
        if create and not (options.directory / FILE_NAME).exists():
            check_mount(options.directory, options)
        index = SqliteDatabase(options.directory, options.wait_s)
    else:
        try:
            from vastskyd.objects.index.postgres import PostgresDatabase  # noqa: PLC0415
        except ImportError as error:
            raise ConfigError("An index in PostgreSQL requires python3-asyncpg.") from error
        index = PostgresDatabase(options.index_url or "", options.wait_s)
    stack.push_async_callback(index.close)
    await index.open(open_s, create=create)
    return index


class _ConfigWatcher:
    def __init__(self, path: Path | None) -> None:
        self._path = path
        self._loaded = self._polled = self._state()

    def _state(self) -> tuple[int, ...]:
        with suppress(OSError):
            if self._path:
                status = self._path.stat()
                return status.st_ino, status.st_size, status.st_ctime_ns
        return ()

    def read(self) -> Config:
        return read_config(self._path) if self._path else Config()

    async def reload(self, store: Store) -> None:
        """Waits until a change is one poll old: the first part of a file is often valid too."""
        previous, self._polled = self._polled, self._state()
        if self._polled != previous or self._polled == self._loaded:
            return
        self._loaded = self._polled
        try:
            store.configure(self.read())
            log.info("Reloaded %s.", self._path)
        except ConfigError as error:
            log.error("Keeping the previous configuration: %s", error)


def _clock_offset_ms() -> int:
    return now_ms() - int(time.monotonic() * 1000)


def _jobs(store: Store) -> list[Job]:
    offsets_ms = deque([_clock_offset_ms()], maxlen=int(_CLOCK_TRUST_S / _TIMER_POLL_S))

    async def each_set(work: Callable[[Store, LocalSet], Awaitable[object]]) -> None:
        passes = (work(store, local) for local in store.sets.local())
        for result in await asyncio.gather(*passes, return_exceptions=True):
            if isinstance(result, BaseException):
                raise result

    async def sweep(store: Store, local: LocalSet) -> None:
        if await store.index.write(files.claim_timer, f"sweep {local.id}", _SWEEP_INTERVAL_MS):
            await maintenance.sweep(store, local)

    async def expire() -> None:
        """Ignores a forward step of the clock until it has lasted for a day."""
        offsets_ms.append(_clock_offset_ms())
        if await store.index.write(files.claim_timer, "expiry", _EXPIRY_INTERVAL_MS):
            await maintenance.expire(store, int(time.monotonic() * 1000) + min(offsets_ms))

    jobs: list[Job] = [
        ("Initialization", store.sets.initialize, POLL_S),
        ("Probe", store.sets.probe_failed, POLL_S),
    ]
    if store.options.maintenance:
        jobs += [
            ("Deletion", functools.partial(each_set, maintenance.delete_queued), POLL_S),
            ("Drain", functools.partial(each_set, maintenance.drain), POLL_S),
            ("Sweep", functools.partial(each_set, sweep), _TIMER_POLL_S),
            ("Expiry", expire, _TIMER_POLL_S),
        ]
    return jobs


@asynccontextmanager
async def running(jobs: list[Job], problems: dict[str, str] | None = None) -> AsyncIterator[None]:
    tasks = [
        asyncio.create_task(_repeat(job, {} if problems is None else problems)) for job in jobs
    ]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _repeat(job: Job, problems: dict[str, str]) -> None:
    name, work, interval_s = job
    delay_s = interval_s
    while True:
        await asyncio.sleep(delay_s)
        try:
            await work()
            problems.pop(name, None)
            delay_s = interval_s
        except Exception as error:
            if str(error) != problems.get(name):
                log.error("%s failed: %s", name, error, exc_info=not isinstance(error, StoreError))
            problems[name], delay_s = str(error), min(2 * delay_s, _BACKOFF_MAX_S)

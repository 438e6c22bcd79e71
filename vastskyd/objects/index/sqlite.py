"""The index in SQLite, with group commit. Several processes can share the file.

Statements run on the event loop, where they take microseconds, while a thread would have to
reacquire the GIL after each. Only the commit and the wait for another process use a thread.
"""

import asyncio
import contextlib
import fcntl
import functools
import os
import sqlite3
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterable, Sequence
from pathlib import Path
from typing import Any, Final

from vastskyd.directories import sync_directory
from vastskyd.objects.errors import (
    CommitUnknownError,
    ConfigError,
    CorruptError,
    NoSpaceError,
    StoreError,
    UnavailableError,
)
from vastskyd.objects.index import schema, sqlite_space
from vastskyd.objects.index.database import Row, Session, entry_end
from vastskyd.objects.threads import Threads

FILE_NAME: Final = "index.sqlite"
_DIALECT: Final = {"text": "TEXT", "bytes": "BLOB", "clustered": "WITHOUT ROWID"}
_BATCH_MAX: Final = 256
_BUSY_RETRY_S: Final = 0.01
_SPACE_CHECK_S: Final = 0.05
_SHRINK_BUSY_MS: Final = 20
_EMPTY: Final = "The index is empty, so the list of objects is lost. Restore it from a backup."
_PRAGMAS: Final = (
    "journal_mode = WAL",
    "synchronous = FULL",
    "wal_autocheckpoint = 4000",
    "journal_size_limit = 33554432",
    "temp_store = MEMORY",
    "secure_delete = OFF",  # Debian's build enables it, which writes every freed page.
    "foreign_keys = ON",
    "busy_timeout = 0",
)


@functools.lru_cache(maxsize=256)
def _translate(sql: str) -> str:
    return sql.replace("$", "?")


class _Session:
    def __init__(self, path: Path, wait_s: float) -> None:
        new = not path.stat().st_size
        self.connection = sqlite3.connect(
            path, timeout=wait_s, isolation_level=None, check_same_thread=False
        )
        try:
            if new:
                self.connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
            for pragma in _PRAGMAS:
                self.connection.execute(f"PRAGMA {pragma}").fetchall()  # it commits after its row
            self.connection.create_function("entry_end", 3, entry_end, deterministic=True)
        except sqlite3.Error:
            self.connection.close()
            raise

    async def run(self, sql: str, *args: object) -> Sequence[Row]:
        return self.connection.execute(_translate(sql), args).fetchall()

    async def run_many(self, sql: str, args: Iterable[Row]) -> None:
        self.connection.executemany(_translate(sql), args)

    defer = run_many

    async def lock(self, *path: bytes) -> None:
        """Does nothing, because SQLite has one writer at a time."""

    async def snapshot(self) -> None:
        self.connection.execute("BEGIN")


class _Write:
    __slots__ = ("args", "error", "future", "operation", "repeated", "result")

    def __init__(self, operation: Callable[..., Coroutine[Any, Any, Any]], args: Row) -> None:
        self.operation = operation
        self.args = args
        self.future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self.result: Any = None
        self.repeated = False
        self.error: Exception | None = None


def _is_busy(error: sqlite3.Error) -> bool:
    return getattr(error, "sqlite_errorcode", 0) & 0xFF == sqlite3.SQLITE_BUSY


def _failure(error: Exception, kind: type[StoreError] = UnavailableError) -> StoreError:
    if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_FULL:
        return NoSpaceError("The file system of the index is full.")
    if getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_CORRUPT and kind is UnavailableError:
        return CorruptError("The index is corrupt; restore it from a backup.")
    return kind(f"The index failed: {error}")


class SqliteDatabase:
    def __init__(self, directory: Path, wait_s: float) -> None:
        self.store_id = ""
        self._path = directory / FILE_NAME
        self._wait_s = wait_s
        self._thread = Threads(1)
        self._scan_thread = Threads(1)
        self._free_bytes = 0
        self._space_expires_s = 0.0
        self._queue: deque[_Write] = deque()
        self._committer: asyncio.Task[None] | None = None
        self._sessions: list[_Session] = []
        self._lock_fd = -1

    async def open(self, wait_s: float, *, create: bool) -> None:
        if not (create or await self._thread.run(os.path.exists, self._path)):
            raise ConfigError(
                f"{self._path.parent} has no readable index. If its set belongs to another index,"
                " specify that with --index."
            )
        try:
            if not create and await self._thread.run(os.path.getsize, self._path) == 0:
                raise CorruptError(_EMPTY)  # SQLite would delete the log
            await self._thread.run(self._connect)
            self._reader, self._writer = self._sessions
            self.store_id = await self.write(self._prepare, create)
        except (OSError, sqlite3.Error, UnavailableError, CorruptError) as error:
            raise ConfigError(f"{self._path}: {error}") from error

    def _connect(self) -> None:
        # Writers queue on this lock. SQLite's own locks can only be polled.
        self._lock_fd = os.open(self._path.with_suffix(".lock"), os.O_RDWR | os.O_CREAT, 0o600)
        fcntl.flock(self._lock_fd, fcntl.LOCK_EX)
        try:
            # Closing a descriptor of an existing database would drop this process's POSIX locks.
            if not self._path.exists():
                self._path.touch(0o600)
                sync_directory(self._path.parent)
            sqlite_space.release_reserve_if_full(self._path)
            for _ in range(2):
                self._sessions.append(_Session(self._path, self._wait_s))
        finally:
            fcntl.flock(self._lock_fd, fcntl.LOCK_UN)

    @staticmethod
    async def _prepare(session: Session, create: bool) -> str:
        if not await session.run("SELECT 1 FROM sqlite_master LIMIT 1"):
            if not create:
                raise CorruptError(_EMPTY)
            await schema.create(session, _DIALECT)
        store_id = await schema.identify(session)
        await schema.migrate(session, _DIALECT)
        return store_id

    async def shrink(self, *, rewrite: bool = False) -> None:
        """Returns free pages to the file system. `rewrite` converts an index of any size."""
        try:
            while await self._scan_thread.run(self._shrink, rewrite):  # noqa: ASYNC110
                await asyncio.sleep(_BUSY_RETRY_S)  # lets writers take the lock
        except (OSError, sqlite3.Error) as error:
            raise _failure(error) from error
        self._space_expires_s = 0.0

    def _shrink(self, rewrite: bool) -> bool:
        with self._path.with_suffix(".lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            with contextlib.closing(_Session(self._path, self._wait_s).connection) as connection:
                connection.execute(f"PRAGMA busy_timeout = {_SHRINK_BUSY_MS}")
                return sqlite_space.shrink(connection, self._path, rewrite)

    async def close(self) -> None:
        if self._committer and (await asyncio.wait([self._committer], timeout=self._wait_s))[1]:
            self._committer.cancel()  # The thread hangs, and may still use the connection.
        else:
            await self._thread.run(self._disconnect)
        self._thread.close()
        self._scan_thread.close()

    def _disconnect(self) -> None:
        for session in self._sessions:
            session.connection.close()
        if self._lock_fd >= 0:
            os.close(self._lock_fd)
            self._lock_fd = -1

    async def read[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        deadline_s = time.monotonic() + self._wait_s
        while True:
            try:
                try:
                    return await operation(self._reader, *args)
                finally:
                    self._reader.connection.rollback()
            except sqlite3.Error as error:
                if not _is_busy(error) or time.monotonic() > deadline_s:
                    raise _failure(error) from error
            await asyncio.sleep(_BUSY_RETRY_S)

    async def scan[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        async def on_own_connection() -> T:
            session = _Session(self._path, self._wait_s)
            with contextlib.closing(session.connection):
                session.connection.execute(f"PRAGMA busy_timeout = {self._wait_s * 1000:.0f}")
                return await operation(session, *args)

        try:
            return await self._scan_thread.run(lambda: asyncio.run(on_own_connection()))
        except sqlite3.Error as error:
            raise _failure(error) from error

    def has_space(self, reserve_bytes: int) -> bool:
        if time.monotonic() >= self._space_expires_s:
            status = os.fstatvfs(self._lock_fd)
            self._free_bytes = status.f_bavail * status.f_frsize
            self._space_expires_s = time.monotonic() + _SPACE_CHECK_S
        return self._free_bytes >= reserve_bytes

    async def write[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        write = _Write(operation, args)
        self._queue.append(write)
        loop = write.future.get_loop()
        if self._committer is None:
            self._committer = loop.create_task(self._commit_queue())
        timer = loop.call_later(self._wait_s, self._expire, write)
        try:
            result: T = await write.future
            return result
        finally:
            timer.cancel()

    def _expire(self, write: _Write) -> None:
        if write.future.done():
            return
        if write in self._queue:
            self._queue.remove(write)
            write.future.set_exception(UnavailableError("The index is locked."))
        else:
            write.future.set_exception(CommitUnknownError("The commit did not finish in time."))

    async def _commit_queue(self) -> None:
        try:
            while self._queue:
                try:
                    fcntl.flock(self._lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    await self._thread.run(fcntl.flock, self._lock_fd, fcntl.LOCK_EX)
                await self._commit_batch()
        finally:
            self._committer = None

    async def _commit_batch(self) -> None:
        """Requires the lock, and releases it."""
        batch = [self._queue.popleft() for _ in range(min(len(self._queue), _BATCH_MAX))]
        batch = [write for write in batch if not write.future.done()]
        failure = None
        try:
            await self._execute(batch)
        except sqlite3.Error as error:
            self._release()
            if _is_busy(error):  # Another program has the database open.
                self._queue.extendleft(reversed(batch))
                await asyncio.sleep(_BUSY_RETRY_S)
                return
            failure = _failure(error)
        else:
            try:
                await self._thread.run(self._commit)
            except sqlite3.Error as error:
                failure = _failure(error, CommitUnknownError)
        if isinstance(failure, NoSpaceError):
            batch = await self._repeat_with_space(batch)
        # Refusals wait for the commit too, because they may depend on the batch's other writes.
        for write in batch:
            if write.future.done():
                continue
            if outcome := failure or write.error:
                write.future.set_exception(outcome)
            else:
                write.future.set_result(write.result)

    async def _repeat_with_space(self, batch: list[_Write]) -> list[_Write]:
        """Queues each write once more. Returns those that have failed for the second time."""
        await self._thread.run(sqlite_space.recover, self._writer.connection, self._path)
        failed = [write for write in batch if write.repeated]
        for write in reversed(batch):
            if not write.repeated:
                write.repeated = True
                self._queue.appendleft(write)
        return failed

    async def _execute(self, batch: list[_Write]) -> None:
        """Operations normally refuse before they change anything. If one fails later, the others
        are repeated without it, which is cheaper overall than a savepoint for each."""
        connection = self._writer.connection
        while True:
            connection.execute("BEGIN IMMEDIATE")
            for write in batch:
                changes = connection.total_changes
                try:
                    write.result = await write.operation(self._writer, *write.args)
                    write.error = None
                except sqlite3.Error:
                    raise
                except Exception as error:  # noqa: BLE001
                    write.error = error
                    if connection.total_changes != changes:
                        connection.rollback()
                        batch = [each for each in batch if each is not write]
                        break
            else:
                return

    def _commit(self) -> None:
        try:
            self._writer.connection.commit()
        finally:
            self._release()

    def _release(self) -> None:
        try:
            self._writer.connection.rollback()
        finally:
            fcntl.flock(self._lock_fd, fcntl.LOCK_UN)

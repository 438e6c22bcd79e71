"""Stores the manager's records in an SQLite database.

WAL mode with synchronous=FULL makes each commit durable. A lock file beside the database excludes a
second manager. Other programs may read the database while the manager runs.
"""

import asyncio
import fcntl
import os
import sqlite3
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from vastskyd.directories import sync_directory
from vastskyd.model.errors import (
    ConflictError,
    DamagedError,
    DeviceError,
    NoSpaceError,
    VastskyError,
)
from vastskyd.model.units import KIB

_BUSY_TIMEOUT_S = 5.0
_SPACE_TO_OPEN_BYTES = 64 * KIB
_ROWS_AT_ONCE = 1000
_RESTORE = "`vastskyctl cluster recover` rebuilds the records from the disks and heads"

Migration = Callable[[sqlite3.Connection], None]


def _create_tables(connection: sqlite3.Connection) -> None:
    connection.execute("CREATE TABLE meta (name TEXT PRIMARY KEY, value INTEGER NOT NULL) STRICT")
    connection.execute(
        "CREATE TABLE record (kind TEXT NOT NULL, key TEXT NOT NULL, content BLOB NOT NULL,"
        " PRIMARY KEY (kind, key)) STRICT, WITHOUT ROWID"
    )


# The function at index N upgrades the database from version N to N + 1. A new file has version 0.
MIGRATIONS: tuple[Migration, ...] = (_create_tables,)


class SqliteStore:
    """A database with the manager's records. Implements ports.store.Store, and is thread-safe."""

    def __init__(self, path: Path, migrations: tuple[Migration, ...] = MIGRATIONS) -> None:
        """Opens or creates the database, checks it and upgrades it to the latest version.

        Raises ConflictError if another process uses the database, DamagedError if the file is
        corrupted, not vastskyd's or of a later version, and DeviceError for other I/O errors.
        """
        self._path = path.resolve()
        self._mutex = threading.Lock()
        # A dedicated thread: the default executor's may all be blocked on hung disks.
        self._thread = ThreadPoolExecutor(1, "records")
        self._write_failure = ""
        try:
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._lock = _take_lock(self._path)
        except OSError as error:
            raise DeviceError(f"{self._path}: {error.strerror}") from error
        try:
            self._connection = _open(self._path, migrations)
        except BaseException:
            os.close(self._lock)
            raise

    def load(self) -> dict[str, dict[str, bytes]]:
        records: dict[str, dict[str, bytes]] = {}
        for kind, key, content in self.rows():
            records.setdefault(kind, {})[key] = content
        return records

    def rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        """Yields the kind, key and content of each record, sorted by kind and key. `kind` restricts
        it to one kind."""
        query = "SELECT kind, key, content FROM record"
        only = (" WHERE kind = ?", (kind,)) if kind else ("", ())
        try:
            with self._mutex:
                found = self._connection.execute(f"{query}{only[0]} ORDER BY kind, key", only[1])
            while True:
                with self._mutex:
                    rows = found.fetchmany(_ROWS_AT_ONCE)
                if not rows:
                    return
                yield from rows
        except sqlite3.Error as error:
            raise vastsky_error(self._path, error) from error

    def commit(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        """Deletes and then writes records, in one durable transaction.

        A commit that fails changes no record. After an I/O error, the state of the disk is unknown,
        so all later commits fail until the database is opened again.
        """
        with self._mutex:
            if self._lock < 0:
                raise DeviceError(f"{self._path} was closed")
            if self._write_failure:
                raise DeviceError(
                    f"{self._path}: writes are disabled after an error: {self._write_failure}",
                    hint=_repair_hint(self._path),
                )
            try:
                self._connection.execute("BEGIN IMMEDIATE")
                self._connection.executemany(
                    "DELETE FROM record WHERE kind = ? AND key = ?", deletes
                )
                self._connection.executemany("INSERT OR REPLACE INTO record VALUES (?, ?, ?)", puts)
                self._connection.execute("COMMIT")
            except sqlite3.Error as error:
                if _code(error) == sqlite3.SQLITE_IOERR:
                    self._write_failure = str(error)
                raise vastsky_error(self._path, error) from error
            finally:
                if self._connection.in_transaction:
                    self._connection.rollback()

    async def commit_in_thread(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        loop = asyncio.get_running_loop()
        await loop.run_in_executor(self._thread, self.commit, puts, deletes)

    def integrity(self) -> str:
        """Returns "ok", or the first error that SQLite finds in the database."""
        with self._mutex:
            try:
                (verdict,) = self._connection.execute("PRAGMA integrity_check(1)").fetchone()
            except sqlite3.Error as error:
                raise vastsky_error(self._path, error) from error
        return str(verdict)

    def close(self) -> None:
        """Closes the database and releases its lock. May be called more than once."""
        self._thread.shutdown(wait=False, cancel_futures=True)
        with self._mutex:
            self._connection.close()
            if self._lock >= 0:
                os.close(self._lock)
                self._lock = -1


def _take_lock(path: Path) -> int:
    """Returns a file descriptor that holds the lock on the database."""
    # SQLite's own locks do not suffice: POSIX releases a record lock when any part of the process
    # closes the file.
    name = path.with_name(path.name + ".lock")
    descriptor = os.open(name, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        os.close(descriptor)
        raise ConflictError(
            f"{path} is in use by another vastskyd",
            hint=f"`fuser -v {path}` shows the process; stop it, and start vastskyd again",
        ) from error
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _open(path: Path, migrations: tuple[Migration, ...]) -> sqlite3.Connection:
    try:
        # SQLite would create the file world-readable, but it contains the digests of join secrets.
        os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))
        connection = sqlite3.connect(
            path, timeout=_BUSY_TIMEOUT_S, isolation_level=None, check_same_thread=False
        )
    except OSError as error:
        raise DeviceError(f"{path}: {error.strerror}") from error
    try:
        _check(path, connection)
        _configure(connection)
        migrate(path, connection, migrations)
        sync_directory(path.parent)
    except sqlite3.Error as error:
        connection.close()
        # SQLite needs space for its WAL index before anything is written.
        if _code(error) == sqlite3.SQLITE_IOERR and free_bytes(path.parent) < _SPACE_TO_OPEN_BYTES:
            raise _no_space(path, "not enough space to open it") from error
        raise vastsky_error(path, error) from error
    except BaseException:
        connection.close()
        raise
    return connection


def free_bytes(directory: Path) -> int:
    """Returns the free space of the directory's file system, including the part reserved for
    root."""
    file_system = os.statvfs(directory)
    return file_system.f_bfree * file_system.f_frsize


def _check(path: Path, connection: sqlite3.Connection) -> None:
    (verdict,) = connection.execute("PRAGMA quick_check(1)").fetchone()
    if verdict != "ok":
        raise DamagedError(f"{path} is damaged: {verdict}", hint=_RESTORE)


def _configure(connection: sqlite3.Connection) -> None:
    # The change is committed, and can fail, only after its row has been read.
    connection.execute("PRAGMA journal_mode = WAL").fetchall()
    connection.execute("PRAGMA synchronous = FULL")


def migrate(path: Path, connection: sqlite3.Connection, migrations: tuple[Migration, ...]) -> None:
    """Upgrades the database to the latest version. Each migration is a transaction, so a crash
    leaves a complete version."""
    version = _version(path, connection)
    if version > len(migrations):
        raise DamagedError(
            f"{path} has version {version}; this vastskyd supports version {len(migrations)}",
            hint="a newer vastskyd wrote it; upgrade this host to that release",
        )
    for number, migration in enumerate(migrations[version:], version + 1):
        connection.execute("BEGIN IMMEDIATE")
        try:
            migration(connection)
            connection.execute("INSERT OR REPLACE INTO meta VALUES ('version', ?)", (number,))
            connection.execute("COMMIT")
        finally:
            if connection.in_transaction:
                connection.rollback()


def _version(path: Path, connection: sqlite3.Connection) -> int:
    tables = {name for (name,) in connection.execute("SELECT name FROM sqlite_schema")}
    if not tables:
        return 0
    if "meta" not in tables or "record" not in tables:
        raise DamagedError(f"{path} is a database, but not vastskyd's", hint=_RESTORE)
    row = connection.execute("SELECT value FROM meta WHERE name = 'version'").fetchone()
    if row is None:
        raise DamagedError(f"{path} has no version", hint=_RESTORE)
    return int(row[0])


def vastsky_error(path: Path, error: sqlite3.Error) -> VastskyError:
    code = _code(error)
    if code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB):
        return DamagedError(f"{path} is damaged: {error}", hint=_RESTORE)
    if code == sqlite3.SQLITE_FULL:
        return _no_space(path, str(error))
    is_unusable = code in (sqlite3.SQLITE_IOERR, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN)
    return DeviceError(f"{path}: {error}", hint=_repair_hint(path) if is_unusable else "")


def _repair_hint(path: Path) -> str:
    return f"check `journalctl -k` for disk errors, and repair the file system of {path.parent}"


def _no_space(path: Path, reason: str) -> NoSpaceError:
    return NoSpaceError(
        f"{path}: {reason}", hint=f"free some space in {path.parent}: `df {path.parent}`"
    )


def _code(error: sqlite3.Error) -> int:
    """Returns SQLite's primary result code, or 0 for an error of Python's sqlite3 module."""
    return getattr(error, "sqlite_errorcode", 0) & 0xFF

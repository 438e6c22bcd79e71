"""Opens, archives and replaces the manager's database file. Implements ports.store.DatabaseFile."""

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from vastskyd.directories import sync_directory
from vastskyd.model.cluster.manager_records import Access
from vastskyd.model.errors import DECODE_ERRORS, DeviceError, NotFoundError
from vastskyd.store.identity_file import write_file, write_json

# All hosts use this module, but only managers load SQLite, which takes 1 MiB.
if TYPE_CHECKING:
    from vastskyd.store.new_database import Records
    from vastskyd.store.sqlite import SqliteStore

DATABASE: Final = "manager.db"
# The records from a restored backup. They are too old to be used directly.
RESTORED: Final = "manager.db.restored"
_ACCESS: Final = "access.json"

# SQLite's write-ahead log, which holds the latest commits, and the index of that log.
_LOG = "-wal"
_INDEX = "-shm"
_NEW = ".new"
# A complete new database, for which the old one is being archived.
_READY = ".ready"


class SqliteDatabaseFile:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._log = _beside(path, _LOG)
        self._index = _beside(path, _INDEX)
        self._ready = _beside(path, _READY)
        self._store: SqliteStore | None = None

    def open(self) -> "SqliteStore":
        """Opens the existing database. Raises NotFoundError if the file is missing."""
        from vastskyd.store.sqlite import SqliteStore  # noqa: PLC0415 - see above

        self.close()
        self.finish_replacement()
        if not self._path.exists():
            raise NotFoundError(
                f"{self._path} is missing",
                hint="if it was moved away, put it back, then `systemctl restart vastskyd`",
            )
        self._store = SqliteStore(self._path)
        return self._store

    def restored(self) -> Iterator[tuple[str, str, bytes]]:
        from vastskyd.store.database_copy import read_copy  # noqa: PLC0415

        try:
            content = self._path.with_name(RESTORED).read_bytes()
        except FileNotFoundError:
            return
        except OSError as error:
            raise DeviceError(f"{RESTORED} cannot be read: {error.strerror}") from error
        yield from read_copy(content)

    def save_restored(self, puts: "Records") -> None:
        from vastskyd.store.database_copy import content_of  # noqa: PLC0415

        write_file(self._path.with_name(RESTORED), content_of(puts), 0o600)

    def access(self) -> Access | None:
        with contextlib.suppress(OSError, *DECODE_ERRORS):
            return msgspec.json.decode(self._path.with_name(_ACCESS).read_bytes(), type=Access)
        return None

    def save_access(self, access: Access) -> None:
        write_json(self._path.with_name(_ACCESS), access, 0o600)

    def close(self) -> None:
        if self._store is not None:
            self._store.close()
            self._store = None

    def archive(self, now_s: float) -> str:
        """Renames the database to NAME.TIMESTAMP and returns the new path. Returns "" if there is
        no database. After a crash, the database is complete under its old or its new name."""
        self.close()
        if not self._path.exists():
            return ""
        stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(now_s))
        archived = self._free_name(f"{self._path.name}.{stamp}")
        self.move_to(archived)
        return str(archived)

    @property
    def exists(self) -> bool:
        return self._path.exists()

    def move_to(self, archived: Path) -> None:
        """Renames the database to a free name in its directory."""
        self.close()
        try:
            # The latest commits may be only in the log. While the database is renamed, the log has
            # both names, so that it belongs to the database under either name.
            if self._log.exists():
                os.link(self._log, _beside(archived, _LOG))
                sync_directory(self._path.parent)
            self._path.rename(archived)
            sync_directory(self._path.parent)
            self._log.unlink(missing_ok=True)
            if self._index.exists():
                self._index.rename(_beside(archived, _INDEX))
        except OSError as error:
            raise DeviceError(f"{self._path} cannot be renamed: {error.strerror}") from error

    def _free_name(self, name: str) -> Path:
        archived = self._path.with_name(name)
        number = 1
        while archived.exists() or _beside(archived, _LOG).exists():
            number += 1
            archived = self._path.with_name(f"{name}.{number}")
        return archived

    def replace(self, puts: "Records", now_s: float) -> str:
        """Archives the database and puts a new one with these records in its place. Returns the
        path of the archived database, or "". After a crash, `finish_replacement` leaves the old
        database or the new one."""
        from vastskyd.store.new_database import write_database  # noqa: PLC0415

        self.finish_replacement()
        new = _beside(self._path, _NEW)
        try:
            remove_database(new)
            write_database(new, puts)
            new.rename(self._ready)
            sync_directory(self._path.parent)
            archived = self.archive(now_s)
            self._install(archived)
        except OSError as error:
            raise DeviceError(f"{self._path} cannot be created: {error.strerror}") from error
        finally:
            with contextlib.suppress(OSError):
                remove_database(new)
                if self._path.exists():
                    self._ready.unlink(missing_ok=True)
        return archived

    def finish_replacement(self) -> None:
        """Completes an interrupted `replace` if the old database is gone, or else undoes it."""
        try:
            if self._ready.exists() and self._path.exists():
                self._ready.unlink()
                sync_directory(self._path.parent)
            elif self._ready.exists():
                self._install("")
        except OSError as error:
            raise DeviceError(
                f"the interrupted replacement of {self._path} cannot be finished: {error.strerror}",
                hint="check `journalctl -k` for disk errors, then `systemctl restart vastskyd`",
            ) from error

    def _install(self, archived: str) -> None:
        # SQLite would apply a log that was left by a crash to the new database.
        self._log.unlink(missing_ok=True)
        self._index.unlink(missing_ok=True)
        try:
            self._ready.rename(self._path)
            sync_directory(self._path.parent)
        except OSError:
            if archived and not self._path.exists():
                self._restore(Path(archived))
            raise
        self._path.with_name(RESTORED).unlink(missing_ok=True)

    def _restore(self, archived: Path) -> None:
        log = _beside(archived, _LOG)
        if log.exists():
            os.link(log, self._log)
        archived.rename(self._path)
        log.unlink(missing_ok=True)


def remove_database(path: Path) -> None:
    """Removes a database with its log, index, journal and lock file."""
    # The database comes first: after a crash, SQLite ignores the other files without it.
    for suffix in ("", _LOG, _INDEX, "-journal", ".lock"):
        _beside(path, suffix).unlink(missing_ok=True)


def record_files(path: Path) -> list[Path]:
    """Returns the database, its archives and copies, and the access settings, where they exist."""
    return [each for name in (path.name, _ACCESS) for each in path.parent.glob(f"{name}*")]


def _beside(path: Path, suffix: str) -> Path:
    return path.with_name(path.name + suffix)

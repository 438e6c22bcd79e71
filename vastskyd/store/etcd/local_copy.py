"""Keeps a copy of the shared records in a file, for a recovery on this host.

The member's own data does not serve: after a start, etcd answers no client until it has had a
majority (server/embed/serve.go, ReadyNotify), and the data may be what is damaged.
"""

import logging
import threading
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from vastskyd.model.errors import DamagedError, VastskyError
from vastskyd.ports.store import is_well_formed
from vastskyd.store.database_file import SqliteDatabaseFile, remove_database
from vastskyd.store.sqlite import SqliteStore

log = logging.getLogger(__name__)

SUFFIX: Final = ".copy"
_PAUSE_S: Final = 1.0
_CHECK_S: Final = 30.0

Rows = Iterable[tuple[str, str, bytes]]
Changes = Mapping[tuple[str, str], bytes | None]


class LocalCopy:
    """A thread writes the changes in batches, so that no commit waits for the copy. `problem`
    says why the last write has failed."""

    def __init__(self, path: Path) -> None:
        self.problem = ""
        self._path = path
        self._store: SqliteStore | None = None
        self._pending: dict[tuple[str, str], bytes | None] = {}
        self._is_complete = False  # `_pending` has all records
        self._queueing = threading.Lock()
        self._writing = threading.RLock()
        self._due, self._closed = threading.Event(), threading.Event()
        self._thread = threading.Thread(target=self._run, name="copy records", daemon=True)

    def replace(self, rows: Rows) -> None:
        """Makes these the only records, unless they hold no cluster."""
        records = {(kind, key): content for kind, key, content in rows}
        if any(kind == "cluster" for kind, _ in records):
            self.change(records, is_complete=True)

    def change(self, changes: Changes, *, is_complete: bool = False) -> None:
        """Writes records, and deletes those whose content is None."""
        with self._queueing:
            if is_complete:
                self._pending, self._is_complete = {}, True
            self._pending.update(changes)
            if self._thread.ident is None:
                self._thread.start()
        self._due.set()

    def rows(self) -> list[tuple[str, str, bytes]]:
        """Returns the records. Raises DamagedError, DeviceError or NoSpaceError."""
        with self._writing:
            self._write()
            return list(self._open().rows()) if self._path.exists() else []

    def archive(self, now_s: float) -> str:
        """Ends the copy, renames its file, and returns the new path."""
        self.close()
        with closing(SqliteDatabaseFile(self._path)) as file:
            return file.archive(now_s)

    def close(self) -> None:
        with self._writing, suppress(VastskyError, OSError):  # the next start rewrites the copy
            self._write()
        self._closed.set()
        self._due.set()
        with self._writing:
            self._close_store()

    def _close_store(self) -> None:
        if self._store is not None:
            self._store.close()
            self._store = None

    def _run(self) -> None:
        while not self._closed.is_set():
            self._due.wait(_CHECK_S)
            self._due.clear()
            try:
                with self._writing:
                    self._write()
            except (VastskyError, OSError):
                self._due.set()
            if self._closed.wait(_PAUSE_S):
                return

    def _open(self, *, may_discard: bool = False) -> SqliteStore:
        try:
            self._store = self._store or SqliteStore(self._path)
        except DamagedError:
            if not may_discard:
                raise
            remove_database(self._path)
            self._store = SqliteStore(self._path)
        return self._store

    def _requeue_if_deleted(self) -> None:
        """SQLite keeps using a deleted file without an error."""
        if self._store is None or self._path.exists():
            return
        rows = {(kind, key): content for kind, key, content in self._store.rows()}
        with self._queueing:
            if not self._is_complete:
                self._pending, self._is_complete = {**rows, **self._pending}, True
        self._close_store()
        remove_database(self._path)

    def _write(self) -> None:
        self._requeue_if_deleted()
        with self._queueing:
            changes, is_complete = self._pending, self._is_complete
            self._pending, self._is_complete = {}, False
        if not changes or self._closed.is_set():
            return
        try:
            _commit(self._open(may_discard=is_complete), changes, is_complete=is_complete)
            self.problem = ""
        except (VastskyError, OSError) as error:
            if self.problem != str(error):
                log.warning("cannot update the local copy of the records: %s", error)
            self.problem = str(error)
            self._close_store()
            with self._queueing:
                if not self._is_complete:
                    self._pending, self._is_complete = changes | self._pending, is_complete
            raise


def _commit(store: SqliteStore, changes: Changes, *, is_complete: bool) -> None:
    """Stores what differs. A record that is damaged in etcd keeps its last good content."""
    wanted = dict(changes)
    for kind, key, content in store.rows() if is_complete else ():
        if wanted.setdefault((kind, key), None) == content:
            del wanted[kind, key]
    puts = tuple((*name, new) for name, new in wanted.items() if new and is_well_formed(new))
    store.commit(puts, tuple(name for name, new in wanted.items() if new is None))

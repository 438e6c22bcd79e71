"""Stores a host's part of a pair in the directory `pair`. Implements ports.pair.PairFiles.

The standby's copy is a database like the manager's, with one more record that describes it.
"""

import asyncio
import contextlib
import logging
import os
import shutil
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from vastskyd.directories import sync_directory
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, DeviceError, VastskyError
from vastskyd.model.protocol.pair_requests import Change
from vastskyd.ports.pair import CopyNote, CopyState, Lead
from vastskyd.store.database_file import SqliteDatabaseFile, remove_database
from vastskyd.store.identity_file import write_json

if TYPE_CHECKING:
    from vastskyd.store.sqlite import SqliteStore

log = logging.getLogger(__name__)

DIRECTORY: Final = "pair"
# Beside the manager's database, but not matched by `record_files`.
FORMER: Final = "former-manager.db"
_STATE: Final = "copy"


def _open_store(path: Path) -> "SqliteStore":
    from vastskyd.store.sqlite import SqliteStore  # noqa: PLC0415 - most hosts do not need SQLite

    return SqliteStore(path)


class LocalPairFiles:
    """`write_ca` writes the files of the cluster's CA."""

    def __init__(
        self,
        state_path: Path,
        runtime_path: Path,
        database: SqliteDatabaseFile,
        write_ca: Callable[[Mapping[str, str]], None],
    ) -> None:
        self._database = database
        self._former_path = state_path / FORMER
        self._directory = state_path / DIRECTORY
        self._lead_path = self._directory / "lead.json"
        self._copy_path = self._directory / "copy.db"
        self._note_path = runtime_path / "pair-note.json"
        self._write_ca = write_ca
        self._store: SqliteStore | None = None
        self._opening = threading.Lock()
        self._is_closed = self._is_saving = False

    @cached_property
    def _thread(self) -> ThreadPoolExecutor:
        """A dedicated thread keeps the changes in order. The default ones may all be blocked."""
        return ThreadPoolExecutor(1, "pair")

    def close(self) -> None:
        """Does not wait for a hung disk. The next user then finds the copy locked for a while."""
        self._is_closed = True
        if self._is_saving:
            self._thread.submit(self._close_store)
        else:
            self._close_store()
        if "_thread" in vars(self):
            self._thread.shutdown(wait=False)

    def discard(self) -> None:
        self._close_store()
        self._state, self._note = None, CopyNote()
        with contextlib.suppress(OSError):
            self._note_path.unlink(missing_ok=True)
        try:
            if self._directory.exists():
                shutil.rmtree(self._directory)
                sync_directory(self._directory.parent)
        except OSError as error:
            log.warning("cannot delete %s: %s", self._directory, error.strerror)

    def install_ca(self, texts: Mapping[str, str]) -> None:
        self._write_ca(texts)

    # --- the former database ----------------------------------------------------------------

    def retire_database(self) -> None:
        if self._database.exists:
            self.discard_former()
            self._database.move_to(self._former_path)

    def former_rows(self) -> Iterator[tuple[str, str, bytes]]:
        if self._former_path.exists():
            with contextlib.closing(_open_store(self._former_path)) as store:
                yield from store.rows()

    def discard_former(self) -> None:
        try:
            remove_database(self._former_path)
        except OSError as error:
            log.warning("cannot delete %s: %s", self._former_path, error.strerror)

    # --- the manager's file -----------------------------------------------------------------

    def lead(self) -> Lead | None:
        try:
            return msgspec.json.decode(self._lead_path.read_bytes(), type=Lead)
        except FileNotFoundError:
            return None
        except (OSError, *DECODE_ERRORS) as error:
            log.error("%s cannot be read: %s", self._lead_path, error)
            return Lead(may_fence=True)

    def save_lead(self, lead: Lead) -> None:
        if self._is_closed:  # a request has outlived its services, whose successor owns the file
            raise DeviceError(f"{self._lead_path} was closed")
        self._create_directory()
        write_json(self._lead_path, lead, 0o600)

    def spoil_lead(self) -> None:
        if self._is_closed:
            raise DeviceError(f"{self._lead_path} was closed")
        try:
            with self._lead_path.open("wb") as emptied:
                os.fsync(emptied.fileno())
        except OSError as error:
            raise DeviceError(f"{self._lead_path} cannot be emptied: {error.strerror}") from error

    def _create_directory(self) -> None:
        try:
            if not self._directory.exists():
                self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                sync_directory(self._directory.parent)
        except OSError as error:
            raise DeviceError(f"{self._directory} cannot be created: {error.strerror}") from error

    # --- the copy ---------------------------------------------------------------------------

    @cached_property
    def _state(self) -> CopyState | None:
        """Raises errors that may pass, so that they are not cached."""
        if not self._copy_path.exists():
            return None
        try:
            rows = [content for _, _, content in self._open().rows(_STATE)]
            return msgspec.msgpack.decode(rows[0], type=CopyState) if rows else None
        except (DamagedError, *DECODE_ERRORS) as error:
            log.error("the copy of the manager's records cannot be used: %s", error)
            return None

    def copy_state(self) -> CopyState | None:
        if self._is_saving and "_state" not in vars(self):  # the disk may hang
            return None
        try:
            return self._state
        except VastskyError as error:  # such as a full disk; the next save reports it
            log.debug("the copy of the manager's records cannot be read: %s", error.message)
            return None

    def copy_rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        return (row for row in self._open().rows(kind) if row[0] != _STATE)

    async def save_copy(
        self, state: CopyState, changes: Sequence[Change] = (), *, replace: bool = False
    ) -> None:
        await self._in_thread(lambda: self._save(state, changes, replace))

    def _save(self, state: CopyState, changes: Sequence[Change], replace: bool) -> None:
        puts = [(kind, key, content) for kind, key, content in changes if content is not None]
        deletes = [(kind, key) for kind, key, content in changes if content is None]
        try:
            deletes += self._all_keys() if replace else ()
            described = (_STATE, "state", msgspec.msgpack.encode(state))
            self._open().commit((*puts, described), tuple(deletes))
        except DeviceError:  # a database accepts no commit after an I/O error until it is reopened
            self._close_store()
            raise
        self._state = state

    def _all_keys(self) -> list[tuple[str, str]]:
        try:
            return [(kind, key) for kind, key, _ in self._open().rows()]
        except DamagedError:
            self._delete_copy()
            return []

    async def discard_copy(self) -> None:
        await self._in_thread(self._delete_copy)

    def _delete_copy(self) -> None:
        self._close_store()
        try:
            if self._copy_path.exists():
                remove_database(self._copy_path)
                sync_directory(self._directory)
        except OSError as error:
            raise DeviceError(f"{self._copy_path} cannot be deleted: {error.strerror}") from error
        self._state = None

    async def _in_thread(self, work: Callable[[], None]) -> None:
        if self._is_closed:
            raise DeviceError(f"{self._copy_path} was closed")

        def tracked() -> None:
            self._is_saving = True
            try:
                work()
            finally:
                self._is_saving = False

        await asyncio.get_running_loop().run_in_executor(self._thread, tracked)

    def _open(self) -> "SqliteStore":
        with self._opening:
            if self._is_closed:
                raise DeviceError(f"{self._copy_path} was closed")
            if self._store is None:
                self._create_directory()
                self._store = _open_store(self._copy_path)
            return self._store

    def _close_store(self) -> None:
        with self._opening:
            if self._store is not None:
                self._store.close()
                self._store = None

    # --- the note ---------------------------------------------------------------------------

    @cached_property
    def _note(self) -> CopyNote:
        with contextlib.suppress(OSError, *DECODE_ERRORS):
            return msgspec.json.decode(self._note_path.read_bytes(), type=CopyNote)
        return CopyNote()

    def note(self) -> CopyNote:
        return self._note

    def save_note(self, note: CopyNote) -> None:
        self._note = note
        with contextlib.suppress(OSError):  # without it, a takeover asks about a longer time
            self._note_path.write_bytes(msgspec.json.encode(note))

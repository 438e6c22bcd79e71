"""Defines the ports for the manager's database."""

from collections.abc import Iterator
from typing import Protocol

import msgspec

from vastskyd.model.cluster.manager_records import Access
from vastskyd.model.errors import DECODE_ERRORS


def is_well_formed(content: bytes) -> bool:
    """Returns whether a record's content is a MessagePack map.

    >>> [is_well_formed(bytes.fromhex(each)) for each in ("80", "01", "81", "818001", "81918001")]
    [True, False, False, False, False]
    """
    try:
        return isinstance(msgspec.msgpack.decode(content), dict)
    except (*DECODE_ERRORS, TypeError):  # a map as the key of a map is unhashable
        return False


class Store(Protocol):
    """An open database. Each record has a kind and a key."""

    def rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        """Yields the kind, key and content of each record, sorted by kind. `kind` restricts it to
        one kind. Do not commit until the iteration has finished."""

    def commit(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        """Deletes and writes records in one transaction, which is durable when this returns. After
        an error nothing was changed; a NoSpaceError may be temporary."""

    async def commit_in_thread(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        """Like `commit`, without blocking the event loop. If it is cancelled, the records may still
        be written, but not after the database has been reopened."""


class DatabaseFile(Protocol):
    """The file of the manager's database. It can be replaced, and the old one is kept."""

    def open(self) -> Store:
        """Opens the database, and closes it first if it is open. Raises NotFoundError if the file
        is missing, and DamagedError if it cannot be used."""

    def restored(self) -> Iterator[tuple[str, str, bytes]]:
        """Yields the records of a backup that was restored, like Store.rows, until the next
        `replace`. Raises DamagedError if they cannot be read."""

    def save_restored(self, puts: tuple[tuple[str, str, bytes], ...]) -> None:
        """Durably replaces the records that `restored` yields. Raises DeviceError."""

    def access(self) -> Access | None:
        """Returns what was last saved, or None if that is missing or unreadable."""

    def save_access(self, access: Access) -> None:
        """Stores the record durably in a file of its own. Raises DeviceError."""

    def archive(self, now_s: float) -> str:
        """Renames the file and returns its new path, or an empty string if there was none."""

    def replace(self, puts: tuple[tuple[str, str, bytes], ...], now_s: float) -> str:
        """Creates a database with exactly these records, archives the old one, and returns what
        `archive` does."""

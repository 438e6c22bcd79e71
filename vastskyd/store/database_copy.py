"""Copies the manager's database while it is in use, and reads such a copy."""

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

from vastskyd.model.errors import DamagedError, NotFoundError
from vastskyd.store.sqlite import MIGRATIONS, migrate, vastsky_error

# The file format version bytes, set to rollback-journal mode because a copy has no WAL file. See
# SQLite's "Database File Format", section 1.3.3.
_JOURNAL: Final = slice(18, 20)
_NO_LOG: Final = b"\x01\x01"


def copy_database(path: Path) -> bytes:
    """Returns the content of a database file that includes all commits so far."""
    if not path.exists():
        raise NotFoundError(
            f"{path} is missing", hint="`vastskyctl cluster recover` rebuilds the records"
        )
    try:
        with (
            closing(sqlite3.connect(f"{path.resolve().as_uri()}?mode=ro", uri=True)) as file,
            closing(sqlite3.connect(":memory:")) as memory,
        ):
            file.backup(memory)
            content = bytearray(memory.serialize())
    except sqlite3.Error as error:
        raise vastsky_error(path, error) from error
    content[_JOURNAL] = _NO_LOG
    return bytes(content)


def content_of(rows: Iterable[tuple[str, str, bytes]]) -> bytes:
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as memory:
        migrate(Path(":memory:"), memory, MIGRATIONS)
        memory.execute("BEGIN")
        memory.executemany("INSERT INTO record VALUES (?, ?, ?)", rows)
        memory.execute("COMMIT")
        return memory.serialize()


def read_copy(content: bytes) -> Iterator[tuple[str, str, bytes]]:
    """Yields the kind, key and content of each record, sorted by kind. Raises DamagedError if it is
    not an intact manager database."""
    with closing(sqlite3.connect(":memory:")) as memory:
        try:
            memory.deserialize(content)
            (verdict,) = memory.execute("PRAGMA integrity_check(1)").fetchone()
            if verdict != "ok":
                raise DamagedError(f"the records are damaged: {verdict}")
            yield from memory.execute("SELECT kind, key, content FROM record ORDER BY kind, key")
        except sqlite3.Error as error:
            raise DamagedError(f"the records are damaged: {error}") from error

"""Returns the free pages of an SQLite index to the file system, and reserves space for deleting.

The functions block.
"""

import contextlib
import os
import shutil
import sqlite3
import time
from pathlib import Path
from typing import Final

RESERVE_NAME: Final = "index.reserve"
_RESERVE_BYTES: Final = 4 * 1024 * 1024
_FREE_PAGES_MIN: Final = 128
_STEP_PAGES: Final = 1024
# Rewriting an index of release 0.4.0 blocks writes, so a larger one waits for --reclaim.
REWRITE_BYTES_MAX = 256 * 1024 * 1024
# A log that is in use keeps its size, because commits that extend it are slower.
IDLE_S = 1.0


def pragma(connection: sqlite3.Connection, name: str) -> int:
    return int(connection.execute(f"PRAGMA {name}").fetchall()[0][0])


def release_reserve(path: Path) -> None:
    with contextlib.suppress(OSError):
        path.with_name(RESERVE_NAME).unlink()


def release_reserve_if_full(path: Path) -> None:
    if shutil.disk_usage(path.parent).free < _RESERVE_BYTES:
        release_reserve(path)


def recover(connection: sqlite3.Connection, path: Path) -> None:
    """Frees the reserve and checkpoints, so that the log is overwritten instead of extended."""
    release_reserve(path)
    with contextlib.suppress(sqlite3.Error):
        pragma(connection, "wal_checkpoint(RESTART)")


def _has_idle_log(path: Path, larger_than_bytes: int) -> bool:
    """The log exists as long as a connection is open."""
    log = path.with_name(f"{path.name}-wal").stat()
    return log.st_size > larger_than_bytes and abs(time.time() - log.st_mtime) >= IDLE_S


def shrink(connection: sqlite3.Connection, path: Path, rewrite: bool) -> bool:
    """Makes one short step, and returns whether another one is due. Needs the writers' lock."""
    available = shutil.disk_usage(path.parent).free
    if available > 2 * _RESERVE_BYTES and not path.with_name(RESERVE_NAME).exists():
        with contextlib.suppress(OSError), path.with_name(RESERVE_NAME).open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, _RESERVE_BYTES)
    free, page_bytes = pragma(connection, "freelist_count"), pragma(connection, "page_size")
    used = (pragma(connection, "page_count") - free) * page_bytes
    is_due, can_shrink = free >= _FREE_PAGES_MIN, pragma(connection, "auto_vacuum")
    if can_shrink and is_due:
        # Each page that moves also changes its parent, and both must fit into the log.
        step = max(1, min(_STEP_PAGES, available // page_bytes // 4))
        connection.executescript(f"PRAGMA incremental_vacuum({step})")
    elif not can_shrink and (rewrite or (is_due and used < min(REWRITE_BYTES_MAX, available / 3))):
        connection.executescript(
            "PRAGMA temp_store = FILE; PRAGMA auto_vacuum = INCREMENTAL; VACUUM"
        )
    size = pragma(connection, "page_count") * page_bytes
    growth = size - path.stat().st_size
    is_oversized = growth < 0 or _has_idle_log(path, max(size, _FREE_PAGES_MIN * page_bytes))
    truncate = is_oversized and available > _RESERVE_BYTES
    # Growth is applied promptly too, so that `recover` needs little space for its checkpoint.
    if growth or truncate:
        mode = "TRUNCATE" if truncate else "PASSIVE"
        if pragma(connection, f"wal_checkpoint({mode})"):
            return False  # a reader is in the way, so further steps would only extend the log
    return bool(can_shrink and is_due)

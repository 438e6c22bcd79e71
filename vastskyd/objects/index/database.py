"""Defines what the index needs from a database.

An operation is an async function of a Session. It awaits nothing else and has no other effects,
because the database may repeat it. Its SQL is the same for SQLite and PostgreSQL.
"""

import time
from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import Any, Final, Protocol

from vastskyd.objects.values import KEY_BYTES_MAX

Row = Sequence[Any]

INTEGER_MAX: Final = 2**63 - 1
# How long a server's results count after it has committed a heartbeat; see postgres.py.
TRUST_S: Final = 3.0
# No key that starts with a prefix sorts after that prefix followed by this.
KEY_PADDING: Final = b"\xff" * KEY_BYTES_MAX


class Session(Protocol):
    async def run(self, sql: str, *args: object) -> Sequence[Row]:
        """Executes one statement with parameters $1, $2 and so on, and returns its rows."""

    async def run_many(self, sql: str, args: Iterable[Row]) -> None: ...

    async def defer(self, sql: str, args: Sequence[Row]) -> None:
        """Like `run_many`, but may wait until the next other call or the commit, which then raises
        its errors. Consecutive calls can become one statement, so none may read or change the rows
        of another, except through a foreign key."""

    async def lock(self, *path: bytes) -> None:
        """Locks the store (), a bucket (name) or a key (bucket, key) until the commit, which also
        excludes the locks above and below it. At most once, at the start of a write."""

    async def snapshot(self) -> None:
        """Makes the remaining statements of a read see a single state."""


class Database(Protocol):
    store_id: str

    async def open(self, wait_s: float, *, create: bool) -> None:
        """Waits up to `wait_s` for a server, and sets `store_id`. A missing index is created, or
        is a ConfigError."""

    async def read[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        """Runs an operation that sees every commit acknowledged before the call."""

    async def scan[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        """Like `read`, for an operation that is too slow to run on the event loop."""

    async def write[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        """Runs an operation atomically and durably. After any Exception other than
        CommitUnknownError, nothing was changed."""

    def has_space(self, reserve_bytes: int) -> bool:
        """Returns False if the index is known to have less free space than this."""

    async def close(self) -> None: ...


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def common_prefix(key: bytes, start: int, delimiter: bytes) -> bytes | None:
    """Returns the key up to and including the first delimiter at or after `start`, if any."""
    found = key.find(delimiter, start) if delimiter else -1
    return None if found < 0 else key[: found + len(delimiter)]


def entry_end(key: bytes, start: int, delimiter: bytes) -> bytes:
    """Returns the upper bound of the keys with the common prefix of `key`, or `key` if it has none.
    Each database provides this function in SQL."""
    prefix = common_prefix(key, start, delimiter)
    return key if prefix is None else prefix + KEY_PADDING

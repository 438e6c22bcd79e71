"""The index in PostgreSQL.

A server whose volume was fenced can still answer queries from memory while its successor accepts
writes. It cannot commit, though. So a result counts only if it arrives within TRUST_S of sending
a heartbeat that the same server process committed.
"""

import asyncio
import contextlib
import functools
import logging
import re
import secrets
import ssl
import time
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import Any, Final

import asyncpg

from vastskyd.objects.errors import CommitUnknownError, ConfigError, NoSpaceError, UnavailableError
from vastskyd.objects.index import database, schema, sets
from vastskyd.objects.index.database import KEY_PADDING, Row, Session, now_ms

log = logging.getLogger(__name__)
TRUST_S = database.TRUST_S
HEARTBEAT_S = 1.0
_RETRY_S: Final = 0.1
_CONNECT_S: Final = 5.0
_CONNECTIONS: Final = 8
# Each combination of deferred rows is another prepared statement.
_DEFERRED_MAX: Final = 12
_HEARTBEAT_ROWS: Final = 64
# The first key of the advisory locks on the store; those on buckets and keys use the next two.
_LOCK_CLASS: Final = 0x56534B00
_DIALECT: Final = {"text": 'TEXT COLLATE "C"', "bytes": "BYTEA", "clustered": ""}
_SETTINGS: Final = {
    "application_name": "vastsky-objects",
    "search_path": "vastsky_objects",
    "default_transaction_isolation": "read committed",
    # Releases the locks of a gateway that has lost power.
    "idle_in_transaction_session_timeout": "10s",
    # Every query has an index, which its cached plan must use even if it was made for few rows.
    "enable_seqscan": "off",
    "enable_bitmapscan": "off",
    "enable_sort": "off",
    "plan_cache_mode": "force_generic_plan",
    "jit": "off",
}
_ENTRY_END: Final = f"""
CREATE FUNCTION entry_end(key bytea, start integer, delimiter bytea) RETURNS bytea
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE position(delimiter IN substr(key, start + 1)) WHEN 0 THEN key
    ELSE substr(key, 1,
        start + position(delimiter IN substr(key, start + 1)) + length(delimiter) - 1)
        || '\\x{KEY_PADDING.hex()}'::bytea END $$"""
_HEARTBEAT: Final = f"""
INSERT INTO timers VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET time_ms = $2
RETURNING (SELECT time_ms FROM timers WHERE name = '{sets.INDEX_SPACE}')"""
_DRIVER_ERRORS: Final = (
    OSError,
    asyncpg.PostgresError,
    asyncpg.InterfaceError,
    asyncpg.InternalClientError,
)
# SQLSTATE classes that a retry cannot fix: authorization, unknown database, access rules.
_SETUP_STATES: Final = ("28", "3D", "42")
_DATA_STATES: Final = ("22", "23")
_DISK_FULL: Final = "53100"


class _RetryError(Exception):
    """The connection is unusable, and nothing was committed on it."""


def _clock_s() -> float:
    """Reads a clock that, unlike the monotonic one, advances while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def _state(error: BaseException | None) -> str:
    return getattr(error, "sqlstate", None) or ""


@functools.lru_cache(maxsize=64)
def _combined(*statements: tuple[str, int]) -> str:
    """Joins writes, each given with the number of its parameters.

    >>> _combined(("A $1 $2", 2), ("B $1 $1", 1), ("C $1", 1))
    'WITH w0 AS (A $1 $2), w1 AS (B $3 $3) C $4'
    """
    shifted, offset = [], 0
    for sql, count in statements:
        pieces = re.split(r"(?<=\$)(\d+)", sql)
        pieces[1::2] = [str(int(number) + offset) for number in pieces[1::2]]
        shifted.append("".join(pieces))
        offset += count
    others = ", ".join(f"w{number} AS ({sql})" for number, sql in enumerate(shifted[:-1]))
    return f"WITH {others} {shifted[-1]}" if others else shifted[-1]


class _Session:
    def __init__(self, connection: Any) -> None:
        self.connection = connection
        # Distinguishes the runs of the server.
        self.server: object = None
        # Sent with the next statement where possible, to save a round trip.
        self.begin = ""
        self._deferred: list[tuple[str, Row]] = []

    async def _call(self, method: Callable[..., Awaitable[Any]], *args: object) -> Any:
        await self.flush()
        try:
            if self.begin:
                begin, self.begin = self.begin, ""
                await self.connection.execute(begin)
            return await method(*args)
        except _DRIVER_ERRORS as error:
            if _state(error) == _DISK_FULL:
                raise NoSpaceError("The file system of the index is full.") from error
            if _state(error).startswith(_DATA_STATES):
                raise
            raise _RetryError(str(error) or type(error).__name__) from error

    async def script(self, sql: str) -> None:
        await self.flush()
        begin, self.begin = self.begin, ""
        await self._call(self.connection.execute, begin + sql)

    async def run(self, sql: str, *args: object) -> Sequence[Row]:
        rows: Sequence[Row] = await self._call(self.connection.fetch, sql, *args)
        return rows

    async def run_many(self, sql: str, args: Iterable[Row]) -> None:
        await self._call(self.connection.executemany, sql, args)

    async def defer(self, sql: str, args: Sequence[Row]) -> None:
        if len(self._deferred) + len(args) > _DEFERRED_MAX:
            await self.run_many(sql, args)
        else:
            self._deferred += [(sql, row) for row in args]

    async def flush(self) -> None:
        if deferred := self._deferred:
            self._deferred = []
            sql = _combined(*[(each, len(row)) for each, row in deferred])
            await self.run(sql, *[value for _, row in deferred for value in row])

    async def lock(self, *path: bytes) -> None:
        calls = []
        for depth in range(len(path) + 1):
            mode = "_shared" if depth < len(path) else ""
            key = zlib.crc32(b"/".join(path[:depth])) >> 1
            calls.append(f"pg_advisory_xact_lock{mode}({_LOCK_CLASS + depth}, {key})")
        await self.script(f"SELECT {', '.join(calls)}")

    async def snapshot(self) -> None:
        self.begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;"

    async def rollback(self) -> None:
        self.begin, self._deferred = "", []
        if self.connection.is_in_transaction():
            await self.script("ROLLBACK")


class PostgresDatabase:
    def __init__(self, url: str, wait_s: float, tls: ssl.SSLContext | None = None) -> None:
        """An empty URL means that the server's address is not known yet."""
        self.store_id = ""
        self.expected_id = ""
        """If it is set before `open`, a new index gets this ID, and any other is refused."""
        self._may_create = False
        self._url = url
        self._tls = tls
        self._connecting: set[asyncio.Timeout] = set()
        self._space: int | None = None
        self._wait_s = wait_s
        self._slots = asyncio.Semaphore(_CONNECTIONS)
        self._sessions: set[_Session] = set()
        self._idle: list[_Session] = []
        self._heart: asyncio.Task[None] | None = None
        self._heart_session: _Session | None = None
        self._heartbeat_row = f"heartbeat {secrets.randbelow(_HEARTBEAT_ROWS)}"
        self._server: object = None
        self._trusted_until_s = 0.0
        self._problem = "no response"

    async def open(self, wait_s: float, *, create: bool) -> None:
        self._may_create = create
        if self._url and not self._url.startswith(("postgresql://", "postgres://")):
            raise ConfigError("The index URL must start with postgresql://.")
        try:
            async with asyncio.timeout(wait_s):
                while not await self._try_open():  # noqa: ASYNC110
                    await asyncio.sleep(_RETRY_S)
        except TimeoutError:
            raise self._unavailable() from None
        self._heart = asyncio.create_task(self._keep_beating())

    async def _try_open(self) -> bool:
        try:
            await self._beat()
        except _RetryError as error:
            cause = error.__cause__
            if type(cause) is ValueError:  # The URL parser's message can quote the password.
                raise ConfigError(
                    "The index cannot be used: its URL is malformed, or lacks percent-encoding."
                ) from None
            if isinstance(cause, ValueError) or _state(cause).startswith(_SETUP_STATES):
                raise ConfigError(f"The index cannot be used: {error}") from error
            self._problem = str(error)
            return False
        return True

    async def close(self) -> None:
        if self._heart:
            self._heart.cancel()
            await asyncio.wait([self._heart])
        for session in list(self._sessions):
            self._drop(session)
        await asyncio.sleep(0)  # Lets the transports close their sockets.

    def _unavailable(self) -> UnavailableError:
        return UnavailableError(f"The index is unavailable: {self._problem}")

    def problem(self) -> str:
        """Returns why requests would have to wait now, or an empty text."""
        return "" if _clock_s() < self._trusted_until_s else str(self._unavailable())

    def move(self, url: str) -> None:
        """Continues at another address, without waiting for the previous one to time out."""
        if url in ("", self._url):
            return
        self._url = url
        for session in list(self._sessions):
            self._drop(session)
        for attempt in self._connecting:
            if not attempt.expired():
                attempt.reschedule(0)

    async def _dial(self) -> Any:
        if not (url := self._url):
            raise _RetryError("its volume is not attached")
        attempt = asyncio.timeout(_CONNECT_S)
        try:
            async with attempt:
                self._connecting.add(attempt)
                return await asyncpg.connect(
                    url, ssl=self._tls, server_settings=_SETTINGS, max_cached_statement_lifetime=0
                )
        except (*_DRIVER_ERRORS, ValueError, OverflowError) as error:
            if isinstance(error, FileNotFoundError) and self._tls:  # the only file is the socket
                raise _RetryError("its server is not running") from error
            raise _RetryError(str(error) or type(error).__name__) from error
        finally:
            self._connecting.discard(attempt)

    async def _connect(self) -> _Session:
        session = _Session(await self._dial())
        self._sessions.add(session)
        try:
            await self._identify(session)
        except BaseException:
            self._drop(session)
            raise
        return session

    async def _identify(self, session: _Session) -> None:
        sql = """SELECT pg_postmaster_start_time(), current_setting('fsync'),
            current_setting('synchronous_commit'), to_regclass($1) IS NOT NULL"""
        ((session.server, fsync, synchronous, migrated),) = await session.run(
            sql, schema.ADDED_TABLE
        )
        if fsync != "on":
            raise ConfigError("The index's server runs with fsync off, so commits are not durable.")
        if synchronous == "off":
            await session.script("SET synchronous_commit = on")
        if not self.store_id:
            await self._create(session)
        store_id = await schema.identify(session)
        if (self.store_id or self.expected_id) not in ("", store_id):
            raise ConfigError("The database holds the index of another store.")
        if not migrated:
            session.begin = "BEGIN;"
            await session.lock()
            await schema.migrate(session, _DIALECT)
            await session.script("COMMIT")
        self.store_id = store_id

    async def _create(self, session: _Session) -> None:
        session.begin = "BEGIN;"
        await session.lock()
        sql = """SELECT tablename FROM pg_namespace LEFT JOIN pg_tables ON schemaname = nspname
            WHERE nspname = 'vastsky_objects'"""
        tables = [row[0] for row in await session.run(sql)]
        if not (any(tables) or self._may_create):
            raise ConfigError(
                "The database holds no index. Only the first gateway of a new store creates one."
            )
        if not tables:
            await session.script("CREATE SCHEMA vastsky_objects")
        if not any(tables):
            await session.script(_ENTRY_END)
            await schema.create(session, _DIALECT, self.expected_id)
        await session.script("COMMIT")

    def _drop(self, session: _Session) -> None:
        self._sessions.discard(session)
        if session in self._idle:
            self._idle.remove(session)
        session.connection.terminate()

    async def _beat(self) -> None:
        """Has its own connection, so that it never waits behind requests."""
        session, self._heart_session = self._heart_session or await self._connect(), None
        sent_s = _clock_s()
        try:
            ((self._space,),) = await session.run(_HEARTBEAT, self._heartbeat_row, now_ms())
        except BaseException:
            self._drop(session)
            raise
        self._heart_session = session
        self._server, self._trusted_until_s = session.server, sent_s + TRUST_S
        # Requests that hang on the previous server continue on this one.
        for other in [each for each in self._sessions if each.server not in (None, self._server)]:
            self._drop(other)

    async def _keep_beating(self) -> None:
        healthy = True
        while True:
            await asyncio.sleep(HEARTBEAT_S if healthy else _RETRY_S)
            try:
                async with asyncio.timeout(_CONNECT_S):
                    await self._beat()
            except Exception as error:  # noqa: BLE001
                self._problem = str(error) or "no response"
                if healthy:
                    log.warning("%s", self._unavailable())
                healthy = False
            else:
                if not healthy:
                    log.info("The index is available again.")
                healthy, self._problem = True, "no response"

    def _check_trust(self, session: _Session) -> None:
        if session.server != self._server or _clock_s() >= self._trusted_until_s:
            raise _RetryError("the server has not committed a recent heartbeat")

    async def read[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        return await self._run(operation, args, write=False)

    scan = read

    def has_space(self, reserve_bytes: int) -> bool:
        """Returns False if the server is known to be full. Only a gateway on the server's own
        volume can measure it, and has its own reserve."""
        return self._space != 0

    async def write[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        return await self._run(operation, args, write=True)

    async def _run[T](
        self, operation: Callable[..., Coroutine[Any, Any, T]], args: Row, *, write: bool
    ) -> T:
        committing = False
        try:
            async with asyncio.timeout(self._wait_s) as limit:
                while True:
                    try:
                        async with self._session() as session:
                            result = await self._attempt(session, operation, args, write)
                            if not write:
                                await session.rollback()
                                return result
                            committing = True
                            await session.script("COMMIT")
                            return result
                    except _RetryError as error:
                        if committing:
                            raise
                        self._problem = str(error)
                    await asyncio.sleep(_RETRY_S)
        except Exception as error:
            if committing:
                raise CommitUnknownError("The index did not confirm the commit.") from error
            if limit.expired():
                raise self._unavailable() from None
            raise

    @contextlib.asynccontextmanager
    async def _session(self) -> AsyncIterator[_Session]:
        async with self._slots:
            while _clock_s() >= self._trusted_until_s:  # noqa: ASYNC110
                await asyncio.sleep(_RETRY_S)
            try:
                session = self._idle.pop() if self._idle else await self._connect()
            except ConfigError as error:
                raise _RetryError(str(error)) from error
            reusable = False
            try:
                yield session
                reusable = True
            except Exception as error:
                reusable = not isinstance(error, _RetryError)
                raise
            finally:
                if reusable and session in self._sessions:
                    self._idle.append(session)
                else:
                    self._drop(session)

    async def _attempt[T](
        self,
        session: _Session,
        operation: Callable[..., Coroutine[Any, Any, T]],
        args: Row,
        write: bool,
    ) -> T:
        """Runs the operation, and checks the session's trust even after a refusal ("not found")."""
        session.begin = "BEGIN;" if write else ""
        try:
            result = await operation(session, *args)
            await session.flush()
        except _RetryError:
            raise
        except Exception:
            self._check_trust(session)
            await session.rollback()
            raise
        self._check_trust(session)
        return result

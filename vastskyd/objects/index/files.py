"""Operations on the rows of files, the deletion queue and the sweep horizon."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from vastskyd.objects.errors import UnavailableError
from vastskyd.objects.index import sets
from vastskyd.objects.index.database import INTEGER_MAX, Row, Session, now_ms
from vastskyd.objects.sets.file_format import created_ms
from vastskyd.objects.values import Checksum, SetUsage


class File(NamedTuple):
    """One copy of an object's data, or of its part `number`."""

    set_id: int
    name: str
    content: str
    number: int
    size: int


class Data(Struct, frozen=True):
    """A received body: either inline, or durable in `copies`, which maps sets to file names."""

    size: int
    etag: str
    checksum: Checksum | None
    inline: bytes = b""
    copies: dict[int, str] = {}


class SweptError(UnavailableError):
    """The file is older than the sweep horizon, so it may have been deleted."""

    def __init__(self, horizon_ms: int) -> None:
        super().__init__("The upload took too long.")
        self.horizon_ms = horizon_ms


async def horizon(session: Session) -> int:
    return int((await session.run("SELECT sweep_horizon_ms FROM store"))[0][0])


def admission(copies: Mapping[int, str], first: int = 1) -> tuple[str, list[str]]:
    """Returns the columns for `check_admission`, and their parameters from number `first` on."""
    closed, values = sets.count_closed(copies, first)
    return f"(SELECT sweep_horizon_ms FROM store), {closed}", values


def check_admission(copies: Mapping[int, str], horizon_ms: int, closed: int) -> None:
    """Refuses a file that is in a closed set or predates the sweep's horizon. Must precede any new
    row for a file, under a lock, which keeps the horizon in place and the sets open."""
    if closed:
        raise UnavailableError("The data was written to a set that has been drained.")
    if created_ms(min(copies.values())) < horizon_ms:
        raise SweptError(horizon_ms)


async def _check_new(session: Session, copies: Mapping[int, str]) -> None:
    columns, values = admission(copies)
    (row,) = await session.run(f"SELECT {columns}", *values)
    check_admission(copies, *row)


async def advance_horizon(session: Session, horizon_ms: int) -> None:
    await session.lock()
    sql = "UPDATE store SET sweep_horizon_ms = $1 WHERE sweep_horizon_ms < $1"
    await session.run(sql, horizon_ms)


async def add(session: Session, content: str, number: int, data: Data) -> None:
    await _check_new(session, data.copies)
    await add_admitted(session, content, number, data)


async def add_admitted(session: Session, content: str, number: int, data: Data) -> None:
    rows = [File(set_id, name, content, number, data.size) for set_id, name in data.copies.items()]
    await session.defer("INSERT INTO files VALUES ($1, $2, $3, $4, $5)", rows)


async def of_content(
    session: Session, content: str, first: int = 0, last: int = INTEGER_MAX
) -> list[File]:
    sql = """SELECT set_id, name, content, number, size FROM files
        WHERE content = $1 AND number BETWEEN $2 AND $3 ORDER BY number"""
    return [File(*row) for row in await session.run(sql, content, first, last)]


def sizes(copies: Sequence[File]) -> dict[int, int]:
    return {file.number: file.size for file in copies}


async def sets_of(session: Session, content: str) -> tuple[int, ...]:
    sql = "SELECT DISTINCT set_id FROM files WHERE content = $1"
    return tuple(sorted(row[0] for row in await session.run(sql, content)))


async def release(session: Session, content: str, first: int = 0, last: int = INTEGER_MAX) -> None:
    """Removes the parts `first` to `last` of a content, and queues their files for deletion."""
    where = "WHERE content = $1 AND number BETWEEN $2 AND $3"
    sql = f"DELETE FROM files {where} RETURNING name, set_id, size"
    await _queue(session, await session.run(sql, content, first, last))
    await session.defer(f"DELETE FROM parts {where}", [(content, first, last)])


async def _queue(session: Session, files: Sequence[Row]) -> None:
    if files:
        rows = [(set_id, now_ms(), name) for name, set_id, _ in files]
        await session.defer("INSERT INTO deletions VALUES ($1, $2, $3)", rows)
        await session.defer("INSERT INTO deletion_sizes VALUES ($1, $2, $3)", files)


async def queued(session: Session, limit: int = INTEGER_MAX) -> list[SetUsage]:
    """Counts up to `limit` files of the deletion queue. Release 0.4.0 recorded no sizes."""
    sql = """SELECT set_id, count(*), sum(size) FROM (SELECT set_id, size FROM deletions
        LEFT JOIN deletion_sizes USING (name, set_id) LIMIT $1) page GROUP BY set_id"""
    return [SetUsage(row[0], row[1], int(row[2] or 0)) for row in await session.run(sql, limit)]


async def expedite(session: Session, set_id: int, queued_by_ms: int, limit: int) -> int:
    """Makes queued files due at once, and returns their number."""
    sql = """SELECT name, set_id FROM deletions WHERE set_id = $1 AND queued_ms BETWEEN 1 AND $2
        ORDER BY queued_ms LIMIT $3"""
    rows = sorted(map(tuple, await session.run(sql, set_id, queued_by_ms, limit)))
    await session.run_many(
        "UPDATE deletions SET queued_ms = 0 WHERE name = $1 AND set_id = $2", rows
    )
    return len(rows)


async def move(session: Session, old: File, copies: Sequence[File], set_id: int, name: str) -> bool:
    """Replaces `old`, one of `copies`, with a new file. Returns False if any of them has been
    deleted or moved, because the new file's rack was chosen by theirs."""
    await session.lock(b"", old.content.encode())
    await _check_new(session, {set_id: name})
    sql = "SELECT set_id, name, content, number, size FROM files WHERE content = $1 AND number = $2"
    if {File(*row) for row in await session.run(sql, old.content, old.number)} != set(copies):
        return False
    sql = "UPDATE files SET set_id = $3, name = $4 WHERE set_id = $1 AND name = $2 RETURNING 1"
    if not await session.run(sql, old.set_id, old.name, set_id, name):
        return False
    await _queue(session, [(old.name, old.set_id, old.size)])
    return True


async def in_set(session: Session, set_id: int, after: str, limit: int) -> list[File]:
    sql = """SELECT set_id, name, content, number, size FROM files
        WHERE set_id = $1 AND name > $2 ORDER BY name LIMIT $3"""
    return [File(*row) for row in await session.run(sql, set_id, after, limit)]


async def due(session: Session, set_id: int, queued_by_ms: int, limit: int) -> list[str]:
    sql = """SELECT name FROM deletions WHERE set_id = $1 AND queued_ms <= $2
        ORDER BY queued_ms LIMIT $3"""
    return [row[0] for row in await session.run(sql, set_id, queued_by_ms, limit)]


async def dequeue(session: Session, set_id: int, names: Sequence[str]) -> None:
    sql = "DELETE FROM deletions WHERE name = $1 AND set_id = $2"
    await session.run_many(sql, [(name, set_id) for name in sorted(names)])


async def listed(
    session: Session, set_id: int, names: Sequence[str], table: str = "files"
) -> set[str]:
    """Returns the names that have a row in the table."""
    marks = ", ".join(f"${position + 2}" for position in range(len(names)))
    sql = f"SELECT name FROM {table} WHERE set_id = $1 AND name IN ({marks})"
    return {row[0] for row in await session.run(sql, set_id, *names)} if names else set()


async def unreferenced(session: Session, set_id: int, names: Sequence[str]) -> list[str]:
    """Returns the names that have no row. A row moves only from `files` to `deletions`, so the
    tables are read in that order."""
    for table in ("files", "deletions"):
        known = await listed(session, set_id, names, table)
        names = [name for name in names if name not in known]
    return list(names)


async def usage(session: Session) -> list[SetUsage]:
    sql = "SELECT set_id, count(*), sum(size) FROM files GROUP BY set_id ORDER BY set_id"
    return [SetUsage(row[0], row[1], int(row[2])) for row in await session.run(sql)]


async def usage_page(session: Session, set_id: int, after: str, limit: int) -> tuple[int, int, str]:
    """Returns the number and the size of the next files of a set, and the last name."""
    sql = """SELECT count(*), sum(size), max(name) FROM (SELECT name, size FROM files
        WHERE set_id = $1 AND name > $2 ORDER BY name LIMIT $3) page"""
    ((count, size, last),) = await session.run(sql, set_id, after, limit)
    return count, int(size or 0), last or after


async def claim_timer(session: Session, name: str, interval_ms: int) -> bool:
    """Returns True to one caller per interval, across gateways and restarts."""
    sql = """INSERT INTO timers VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET time_ms = $2
        WHERE abs(timers.time_ms - $2) >= $3 RETURNING 1"""
    return bool(await session.run(sql, name, now_ms(), interval_ms))

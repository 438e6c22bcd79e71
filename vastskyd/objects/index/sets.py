"""Operations on the state of sets and of the index's own volume, which are rows of `timers`."""

from collections.abc import Collection
from typing import Final

from vastskyd.objects.index.database import Session, now_ms

INDEX_SPACE: Final = "index space"
# Inline data leaves this much of the index's volume for the log and for the rows of files.
_RESERVE_SHARE: Final = 0.3
_RESERVE_BYTES_MAX: Final = 2 * 1024**3


async def _is_closed(session: Session, set_id: int) -> bool:
    return bool(await session.run("SELECT 1 FROM timers WHERE name = $1", f"closed {set_id}"))


async def is_unused(session: Session, set_id: int) -> bool:
    """Returns whether the set is unknown, or closed and thus empty. IDs recur after a restore."""
    known = await session.run("SELECT 1 FROM sets WHERE id = $1", set_id)
    return not known or await _is_closed(session, set_id)


async def unlisted(session: Session, listed: Collection[int]) -> tuple[int, ...]:
    """Returns the other sets that have files."""
    found = []
    for (set_id,) in await session.run("SELECT id FROM sets ORDER BY id"):
        sql = "SELECT 1 FROM files WHERE set_id = $1 LIMIT 1"
        if set_id not in listed and await session.run(sql, set_id):
            found.append(int(set_id))
    return tuple(found)


async def claim(session: Session, set_id: int, token: int) -> None:
    """Records the directory that is to become the set, unless another one has claimed the ID.
    The token 0 stands for an existing root."""
    sql = "INSERT INTO sets VALUES ($1) ON CONFLICT DO NOTHING RETURNING 1"
    if await session.run(sql, set_id) or (token and await _is_closed(session, set_id)):
        sql = "INSERT INTO timers VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET time_ms = $2"
        await session.run(sql, f"claim {set_id}", token)


async def claimed_token(session: Session, set_id: int) -> int:
    rows = await session.run("SELECT time_ms FROM timers WHERE name = $1", f"claim {set_id}")
    return int(rows[0][0]) if rows else 0


async def close_if_empty(session: Session, set_id: int) -> bool:
    """Returns whether the set has no files. It then gets none until it is reopened, even from a
    gateway that does not know that it is draining."""
    await session.lock()
    if await session.run("SELECT 1 FROM files WHERE set_id = $1 LIMIT 1", set_id):
        return False
    sql = "INSERT INTO timers VALUES ($1, $2) ON CONFLICT DO NOTHING"
    await session.run(sql, f"closed {set_id}", now_ms())
    return True


async def reopen(session: Session, set_id: int) -> None:
    await session.run("DELETE FROM timers WHERE name = $1", f"closed {set_id}")


def count_closed(set_ids: Collection[int], first: int) -> tuple[str, list[str]]:
    """Returns an SQL expression, and its parameters, which are numbered from `first`."""
    marks = ", ".join([f"${first + position}" for position in range(len(set_ids))])
    sql = f"(SELECT count(*) FROM timers WHERE name IN ({marks}))"
    return sql, [f"closed {each}" for each in set_ids]


def accepts_inline_data(size_bytes: int, free_bytes: int) -> bool:
    """Decides by the space on the index's volume.

    >>> [accepts_inline_data(size << 30, 1 << 30) for size in (3, 4)]
    [True, False]
    """
    return free_bytes > min(size_bytes * _RESERVE_SHARE, _RESERVE_BYTES_MAX)


async def record_index_space(session: Session, has_space: bool) -> None:
    """Tells all gateways whether the index accepts inline data."""
    sql = "INSERT INTO timers VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET time_ms = $2"
    await session.run(sql, INDEX_SPACE, int(has_space))

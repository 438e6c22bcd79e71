"""Operations on the versions of one key.

`versions` has every version and delete marker. `objects` repeats the newest version of each key
unless that is a marker, so that a listing never has to skip rows.
"""

import re
import time
import zlib
from collections.abc import Callable
from typing import Final, NamedTuple

from msgspec.structs import replace

from vastskyd.objects.errors import (
    CorruptError,
    InvalidArgumentError,
    KeyTooLongError,
    NoSuchKeyError,
    NoSuchVersionError,
    ProtectedError,
)
from vastskyd.objects.index import buckets, files, protection, records
from vastskyd.objects.index.database import INTEGER_MAX, Row, Session, now_ms
from vastskyd.objects.index.files import Data, File
from vastskyd.objects.values import (
    KEY_BYTES_MAX,
    LATEST,
    NO_ATTRIBUTES,
    NULL_VERSION,
    VNAME_BYTES_MAX,
    Attributes,
    Bucket,
    Condition,
    Location,
    ObjectInfo,
    Selector,
)

COLUMNS: Final = """key, sequence, version_id, marker, size, etag, modified_ms, vtime, vname,
    part_count, content, checksum"""
_OF_KEY: Final = "FROM versions WHERE bucket = $1 AND key = $2"
_NEWEST: Final = "ORDER BY sequence DESC LIMIT 1"
_SELECT: Final = f"SELECT {COLUMNS}, attributes {_OF_KEY}"
# Saves a round trip for a version that has one file, in one copy.
_ONLY_FILE: Final = """CASE WHEN content <> '' AND part_count = 0 THEN (
    SELECT CASE count(*) WHEN 1 THEN min(f.set_id || ' ' || f.name) END FROM files f
    WHERE f.content = versions.content AND f.size = versions.size AND f.number = 0) END"""
_SELECT_WITH_DATA: Final = f"SELECT {COLUMNS}, attributes, data_crc, data, {_ONLY_FILE} {_OF_KEY}"
_INSERT: Final = """INSERT INTO versions
    VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16)"""
_VERSION_ID: Final = re.compile(r"[0-7][0-9a-f]{15}")
DAMAGED: Final = Attributes()
"""What `find` returns for attributes that fail their CRC. Compare it by identity."""


class Stored(NamedTuple):
    info: ObjectInfo
    inline: bytes
    files: list[File]
    part_map: bytes = b""
    """If there is one, `files` is empty, and a read loads those that it needs."""


class NewVersion(NamedTuple):
    """With `data` None, a delete marker."""

    data: Data | None
    attributes: Attributes = NO_ATTRIBUTES
    vname: bytes = b""
    content: str = ""
    part_count: int = 0
    append_only: bool = False
    """Refuses to replace a version."""


def check_names(key: bytes, vname: bytes = b"") -> None:
    if not key:
        raise InvalidArgumentError("The key is empty.")
    if len(key) > KEY_BYTES_MAX:
        raise KeyTooLongError(f"The key is longer than {KEY_BYTES_MAX} bytes.")
    if len(vname) > VNAME_BYTES_MAX:
        raise InvalidArgumentError(f"The version name is longer than {VNAME_BYTES_MAX} bytes.")


def sequence_of(version_id: str) -> int:
    if not _VERSION_ID.fullmatch(version_id):
        raise InvalidArgumentError("The version ID is not valid.")
    return int(version_id, 16)


def to_info(row: Row, is_latest: bool, attributes: Attributes | None = None) -> ObjectInfo:
    """Converts COLUMNS, which the attributes follow unless they are given."""
    return ObjectInfo(
        key=row[0],
        sequence=row[1],
        version_id=row[2],
        is_latest=is_latest,
        is_marker=bool(row[3]),
        size=row[4],
        etag=row[5],
        modified_ms=row[6],
        vtime=row[7],
        vname=row[8],
        part_count=row[9],
        content=row[10],
        checksum=records.decode_checksum(row[11]),
        attributes=attributes or records.decode_attributes(row[12], row[:12]),
    )


def _filter(selector: Selector) -> tuple[str, list[object]]:
    terms: list[tuple[str, object]] = []
    if selector.version_id is not None:
        if selector.version_id != NULL_VERSION:
            terms.append(("sequence =", sequence_of(selector.version_id)))
        terms.append(("version_id =", selector.version_id))
    for comparison, seconds in (("vtime <=", selector.at_time), ("vtime =", selector.vtime)):
        if seconds is not None:
            terms.append((comparison, max(-1, min(seconds, INTEGER_MAX))))
    if selector.vname is not None:
        terms.append(("vname =", selector.vname))
    sql = " ".join(f"AND {term} ${position + 3}" for position, (term, _) in enumerate(terms))
    return sql, [value for _, value in terms]


async def _select(
    session: Session, select: str, bucket: str, key: bytes, selector: Selector
) -> tuple[Row, bool] | None:
    """Returns the row, and whether it is the key's newest."""
    if selector == LATEST:
        rows = await session.run(f"{select} {_NEWEST}", bucket, key)
        return (rows[0], True) if rows else None
    terms, values = _filter(selector)
    for row in await session.run(f"{select} {terms} {_NEWEST}", bucket, key, *values):
        return row, not await has_successor(session, bucket, key, row[1])
    return None


async def has_successor(session: Session, bucket: str, key: bytes, sequence: int) -> bool:
    sql = f"SELECT 1 {_OF_KEY} AND sequence > $3 LIMIT 1"
    return bool(await session.run(sql, bucket, key, sequence))


async def find(
    session: Session, bucket: str, key: bytes, selector: Selector = LATEST
) -> ObjectInfo | None:
    """Tolerates a damaged row, so that the version can be replaced or deleted."""
    if not (found := await _select(session, _SELECT, bucket, key, selector)):
        return None
    try:
        return to_info(*found)
    except CorruptError:
        return to_info((*found[0][:11], None), found[1], DAMAGED)


async def _require(
    session: Session, select: str, bucket: str, key: bytes, selector: Selector
) -> tuple[ObjectInfo, Row]:
    found = await _select(session, select, buckets.checked(bucket), key, selector)
    if found is None:
        await buckets.get(session, bucket)
        if selector.version_id is not None:
            raise NoSuchVersionError("The version does not exist.")
        raise NoSuchKeyError("The key does not exist.")
    if (info := to_info(*found)).is_marker:
        raise NoSuchKeyError("The key was deleted.", info)
    return info, found[0]


async def get(session: Session, bucket: str, key: bytes, selector: Selector) -> ObjectInfo:
    return (await _require(session, _SELECT, bucket, key, selector))[0]


async def get_with_data(session: Session, bucket: str, key: bytes, selector: Selector) -> Stored:
    for in_snapshot in (False, True):
        if in_snapshot:  # The version was replaced between the two statements.
            await session.snapshot()
        info, row = await _require(session, _SELECT_WITH_DATA, bucket, key, selector)
        if not info.content:
            if zlib.crc32(row[14]) == row[13] and len(row[14]) == info.size:
                return Stored(info, row[14], [])
            break
        if row[14] and zlib.crc32(row[14]) == row[13]:
            return Stored(info, b"", [], row[14])
        if row[15]:
            set_id, _, name = row[15].partition(" ")
            return Stored(info, b"", [File(int(set_id), name, info.content, 0, info.size)])
        if copies := await files.of_content(session, info.content):
            if sum(files.sizes(copies).values()) == info.size:
                return Stored(info, b"", copies)
            break
    raise CorruptError("The object's rows in the index are corrupt.")


def check_condition(latest: ObjectInfo | None, condition: Condition | None) -> None:
    if condition:
        condition(None if latest is None or latest.is_marker else latest)


async def put(
    session: Session, name: str, key: bytes, new: NewVersion, condition: Condition | None
) -> ObjectInfo:
    await session.lock(buckets.checked(name).encode(), key)
    copies = new.data.copies if new.data else {}
    columns, values = files.admission(copies, 3) if copies else ("NULL", [])
    bucket, (exists, *admission) = await buckets.get_with(
        session, name, f"EXISTS (SELECT 1 {_OF_KEY}), {columns}", key, *values
    )
    latest = await find(session, name, key) if exists else None
    check_condition(latest, condition)
    if copies:
        files.check_admission(copies, *admission)
    info = await append(session, bucket, key, latest, new)
    if new.data and copies:
        await files.add_admitted(session, new.content, 0, new.data)
    return info


async def renew(
    session: Session,
    name: str,
    old: ObjectInfo,
    attributes: Attributes,
    condition: Condition | None,
) -> ObjectInfo | None:
    bucket = await buckets.lock(session, name, old.key)
    latest = await find(session, name, old.key)
    if bucket.settings.keeps_versions or latest != old:
        return None
    check_condition(latest, condition)
    sql = f"DELETE {_OF_KEY} AND sequence = $3 RETURNING data_crc, data"
    ((crc, mapped),) = await session.run(sql, name, old.key, old.sequence)
    data = Data(old.size, old.etag, old.checksum, mapped if zlib.crc32(mapped) == crc else b"")
    new = NewVersion(data, attributes, b"", old.content, old.part_count)
    return await append(session, bucket, old.key, latest, new)


async def _check_no_null_version(session: Session, bucket: str, key: bytes) -> None:
    null = await find(session, bucket, key, Selector(NULL_VERSION))
    if null and not null.is_marker:
        raise protection.append_only("replace or delete an object unless versioning is enabled")


async def append(
    session: Session, bucket: Bucket, key: bytes, latest: ObjectInfo | None, new: NewVersion
) -> ObjectInfo:
    """Adds the newest version. Unless versioning is enabled, it replaces the null version."""
    now_us = time.time_ns() // 1000
    sequence = max(now_us, latest.sequence + 1 if latest else 0)
    versioned = bucket.settings.keeps_versions
    attributes = new.attributes
    if new.data:
        attributes = protection.for_new_version(
            bucket.settings, attributes, sequence // 1000, append_only=new.append_only
        )
    data = new.data or Data(0, "", None)
    row = (
        key,
        sequence,
        f"{sequence:016x}" if versioned else NULL_VERSION,
        int(new.data is None),
        data.size,
        data.etag,
        sequence // 1000,
        max(now_us // 1_000_000, latest.vtime + 1 if latest else 0),
        new.vname,
        new.part_count,
        new.content,
        records.encode_checksum(data.checksum),
    )
    encoded = records.encode(attributes, row)
    if latest and not versioned:
        if new.append_only:
            await _check_no_null_version(session, bucket.name, key)
        await _remove(session, bucket.name, key, "version_id", NULL_VERSION)
    crc = zlib.crc32(data.inline)
    await session.defer(_INSERT, [(bucket.name, *row, encoded, crc, data.inline)])
    info = to_info(row, True, attributes)
    await _publish(session, bucket.name, key, info)
    return info


async def _remove(session: Session, bucket: str, key: bytes, column: str, value: object) -> None:
    sql = f"DELETE {_OF_KEY} AND {column} = $3 RETURNING content"
    for (content,) in await session.run(sql, bucket, key, value):
        if content:
            await files.release(session, content)


async def _publish(session: Session, bucket: str, key: bytes, latest: ObjectInfo | None) -> None:
    if latest is None or latest.is_marker:
        await session.run("DELETE FROM objects WHERE bucket = $1 AND key = $2", bucket, key)
    else:
        sql = """INSERT INTO objects VALUES ($1, $2, $3, $4, $5)
            ON CONFLICT (bucket, key) DO UPDATE SET size = $3, etag = $4, modified_ms = $5"""
        await session.defer(sql, [(bucket, key, latest.size, latest.etag, latest.modified_ms)])


async def remove(
    session: Session, bucket: Bucket, info: ObjectInfo, time_ms: int, *, bypass: bool = False
) -> None:
    """Removes an unlocked version. Nothing else removes one from a bucket that keeps versions."""
    if bucket.settings.versioning == "locked":
        if info.attributes is DAMAGED:
            raise ProtectedError("The version may be locked: its row in the index is corrupt.")
        protection.check_unlocked(info.attributes, time_ms, bypass=bypass)
    await _remove(session, bucket.name, info.key, "sequence", info.sequence)
    if info.is_latest:
        await _publish(session, bucket.name, info.key, await find(session, bucket.name, info.key))


async def delete_current(
    session: Session, bucket: Bucket, key: bytes, latest: ObjectInfo | None
) -> ObjectInfo | None:
    if bucket.settings.versioning != "off":
        return await append(session, bucket, key, latest, NewVersion(None))
    if latest:
        await remove(session, bucket, latest, now_ms())
    return None


async def delete(
    session: Session, name: str, key: bytes, condition: Condition | None, append_only: bool
) -> ObjectInfo | None:
    bucket = await buckets.lock(session, name, key)
    latest = await find(session, name, key)
    check_condition(latest, condition)
    if append_only and not bucket.settings.keeps_versions:
        await _check_no_null_version(session, name, key)
    return await delete_current(session, bucket, key, latest)


async def delete_version(
    session: Session,
    name: str,
    key: bytes,
    selector: Selector,
    condition: Condition | None,
    bypass: bool,
) -> ObjectInfo | None:
    bucket = await buckets.lock(session, name, key)
    info = await find(session, name, key, selector)
    if condition:
        condition(info)
    if info:
        await remove(session, bucket, info, now_ms(), bypass=bypass)
    return info


async def update_attributes(
    session: Session,
    bucket: str,
    key: bytes,
    selector: Selector,
    change: Callable[[Attributes], Attributes],
    bypass: bool,
    append_only: bool,
) -> ObjectInfo:
    settings = (await buckets.lock(session, bucket, key)).settings
    info, row = await _require(session, _SELECT, bucket, key, selector)
    attributes = change(info.attributes)
    protection.check_supported(settings, attributes)
    protection.check_change(
        info.attributes, attributes, now_ms(), bypass=bypass and not append_only
    )
    if append_only:
        protection.check_append_only_change(settings, info.attributes, attributes, now_ms())
    sql = "UPDATE versions SET attributes = $4 WHERE bucket = $1 AND key = $2 AND sequence = $3"
    await session.run(sql, bucket, key, info.sequence, records.encode(attributes, row[:12]))
    return replace(info, attributes=attributes)


async def locate(session: Session, bucket: str, key: bytes, limit: int) -> list[Location]:
    await session.snapshot()
    await buckets.get(session, bucket)
    latest = await find(session, bucket, key)
    sql = f"SELECT {COLUMNS} {_OF_KEY} AND marker = 0 ORDER BY sequence DESC LIMIT $3"
    return [
        Location(
            to_info(row, latest is not None and row[1] == latest.sequence, NO_ATTRIBUTES),
            await files.sets_of(session, row[10]),
        )
        for row in await session.run(sql, bucket, key, limit)
    ]


async def count(session: Session, bucket: str) -> int:
    await buckets.get(session, bucket)
    sql = "SELECT count(*) FROM versions WHERE bucket = $1 AND marker = 0"
    return int((await session.run(sql, bucket))[0][0])

"""Operations on multipart uploads. An upload's ID is the content ID of its parts and files."""

import hashlib
import itertools
import re
import secrets
import time
from collections.abc import Sequence
from typing import Final, NamedTuple

from vastskyd.objects.errors import (
    BucketNotEmptyError,
    InvalidPartError,
    InvalidPartOrderError,
    NoSuchKeyError,
    NoSuchUploadError,
    PartTooSmallError,
)
from vastskyd.objects.index import buckets, files, part_map, protection, records, versions
from vastskyd.objects.index.database import Row, Session, now_ms
from vastskyd.objects.index.files import Data
from vastskyd.objects.values import (
    PART_NUMBER_MAX,
    Attributes,
    Checksum,
    Condition,
    ObjectInfo,
    Part,
    Upload,
    VerifyParts,
)

COLUMNS: Final = "key, id, created_ms, attributes, checksum"
ID: Final = re.compile(r"[0-9a-f]{40}")
_ONE: Final = "FROM uploads WHERE bucket = $1 AND key = $2 AND id = $3"


class Completion(NamedTuple):
    parts: Sequence[tuple[int, str]]
    part_bytes_min: int
    verify: VerifyParts | None
    condition: Condition | None
    append_only: bool


def to_upload(row: Row) -> Upload:
    attributes = records.decode_attributes(row[3])
    return Upload(row[0], row[1], row[2], attributes, records.decode_checksum(row[4]))


async def create(
    session: Session, bucket: str, key: bytes, attributes: Attributes, checksum: Checksum | None
) -> Upload:
    protection.check_supported((await buckets.lock(session, bucket, key)).settings, attributes)
    now_us = time.time_ns() // 1000
    upload_id = f"{now_us:016x}{secrets.token_hex(12)}"
    encoded = records.encode(attributes), records.encode_checksum(checksum)
    row = (key, upload_id, now_us // 1000, *encoded)
    await session.run("INSERT INTO uploads VALUES ($1, $2, $3, $4, $5, $6)", bucket, *row)
    return to_upload(row)


async def get(session: Session, bucket: str, key: bytes, upload_id: str) -> Upload:
    if ID.fullmatch(upload_id):
        sql = f"SELECT {COLUMNS} {_ONE}"
        for row in await session.run(sql, buckets.checked(bucket), key, upload_id):
            return to_upload(row)
    await buckets.get(session, bucket)
    raise NoSuchUploadError("The upload does not exist.")


async def put_part(
    session: Session, bucket: str, key: bytes, upload_id: str, number: int, data: Data
) -> Part:
    await buckets.lock(session, bucket, key)
    await get(session, bucket, key, upload_id)
    await files.release(session, upload_id, number, number)
    await files.add(session, upload_id, number, data)
    row = (number, data.size, data.etag, now_ms())
    sql = "INSERT INTO parts VALUES ($1, $2, $3, $4, $5, $6)"
    await session.run(sql, upload_id, *row, records.encode_checksum(data.checksum))
    return Part(*row, data.checksum)


async def _parts(
    session: Session, content: str, after: int = 0, limit: int = PART_NUMBER_MAX
) -> list[Part]:
    sql = """SELECT number, size, etag, modified_ms, checksum FROM parts
        WHERE content = $1 AND number > $2 ORDER BY number LIMIT $3"""
    after, limit = (max(0, min(each, PART_NUMBER_MAX)) for each in (after, limit))
    rows = await session.run(sql, content, after, limit)
    return [Part(row[0], row[1], row[2], row[3], records.decode_checksum(row[4])) for row in rows]


async def list_parts(
    session: Session, bucket: str, key: bytes, upload_id: str, after: int, limit: int
) -> list[Part]:
    await session.snapshot()
    await get(session, bucket, key, upload_id)
    return await _parts(session, upload_id, after, limit)


async def object_parts(session: Session, info: ObjectInfo, after: int, limit: int) -> list[Part]:
    if not info.part_count:
        return []
    parts = await _parts(session, info.content, after, limit)
    if not (parts or await _parts(session, info.content, 0, 1)):
        raise NoSuchKeyError("The version was deleted.")
    return parts


def _choose(uploaded: Sequence[Part], request: Completion) -> list[Part]:
    if not request.parts:
        raise InvalidPartError("At least one part is required.")
    if any(a[0] >= b[0] for a, b in itertools.pairwise(request.parts)):
        raise InvalidPartOrderError("The part numbers are not in ascending order.")
    known = {(part.number, part.etag): part for part in uploaded}
    for number, etag in request.parts:
        if (number, etag) not in known:
            raise InvalidPartError(f"Part {number} was not uploaded, or has another ETag.")
    chosen = [known[number, etag] for number, etag in request.parts]
    for part in chosen[:-1]:
        if part.size < request.part_bytes_min:
            raise PartTooSmallError(
                f"Part {part.number} is smaller than {request.part_bytes_min} bytes."
            )
    return chosen


async def complete(
    session: Session, name: str, key: bytes, upload_id: str, request: Completion
) -> ObjectInfo:
    bucket = await buckets.lock(session, name, key)
    latest = await versions.find(session, name, key)
    if latest and latest.part_count and latest.content == upload_id:
        stored = [(part.number, part.etag) for part in await _parts(session, upload_id)]
        if stored == list(request.parts):
            return latest
    upload = await get(session, name, key, upload_id)
    uploaded = await _parts(session, upload_id)
    chosen = _choose(uploaded, request)
    checksum = request.verify(upload, chosen) if request.verify else None
    versions.check_condition(latest, request.condition)
    for number in {part.number for part in uploaded} - {part.number for part in chosen}:
        await files.release(session, upload_id, number, number)
    await session.run(f"DELETE {_ONE}", name, key, upload_id)
    digests = bytes.fromhex("".join(part.etag for part in chosen))
    etag = f"{hashlib.md5(digests, usedforsecurity=False).hexdigest()}-{len(chosen)}"
    sizes = {part.number: part.size for part in chosen}
    data = Data(sum(sizes.values()), etag, checksum, part_map.build(sizes))
    new = versions.NewVersion(
        data, upload.attributes, b"", upload_id, len(chosen), request.append_only
    )
    return await versions.append(session, bucket, key, latest, new)


async def abort(session: Session, bucket: str, key: bytes, upload_id: str) -> None:
    await buckets.lock(session, bucket, key)
    await get(session, bucket, key, upload_id)
    await session.run(f"DELETE {_ONE}", bucket, key, upload_id)
    await files.release(session, upload_id)


async def delete_bucket(session: Session, bucket: str) -> None:
    await buckets.lock(session, bucket)
    if await session.run("SELECT 1 FROM versions WHERE bucket = $1 LIMIT 1", bucket):
        raise BucketNotEmptyError("The bucket is not empty.")
    for row in await session.run("DELETE FROM uploads WHERE bucket = $1 RETURNING id", bucket):
        await files.release(session, row[0])
    await session.run("DELETE FROM buckets WHERE name = $1", bucket)

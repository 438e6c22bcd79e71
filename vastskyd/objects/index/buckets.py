"""Operations on buckets."""

import re
from collections.abc import Callable
from typing import Final

from vastskyd.objects.errors import (
    BucketExistsError,
    BucketStateError,
    CorruptError,
    InvalidArgumentError,
    NoSuchBucketError,
)
from vastskyd.objects.index import records
from vastskyd.objects.index.database import Row, Session, now_ms
from vastskyd.objects.values import DEFAULT_SETTINGS, Bucket, BucketSettings

BUCKETS_MAX: Final = 10_000
_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,255}")
_MISSING: Final = "The bucket does not exist."


def checked(name: str) -> str:
    """Keeps text that a database would reject, such as NUL, out of a lookup."""
    if not _NAME.fullmatch(name):
        raise NoSuchBucketError(_MISSING)
    return name


async def lock(session: Session, name: str, *key: bytes) -> Bucket:
    """Locks a bucket or one of its keys, and returns the bucket."""
    await session.lock(checked(name).encode(), *key)
    return await get(session, name)


async def get(session: Session, name: str) -> Bucket:
    return (await get_with(session, name, "NULL"))[0]


async def get_with(session: Session, name: str, columns: str, *args: object) -> tuple[Bucket, Row]:
    """Also selects `columns`, to save round trips. In them, $1 is the name, and `args` follow."""
    sql = f"SELECT created_ms, settings, {columns} FROM buckets WHERE name = $1"
    for row in await session.run(sql, checked(name), *args):
        return Bucket(name, row[0], records.decode_settings(row[1])), row[2:]
    raise NoSuchBucketError(_MISSING)


async def get_all(session: Session) -> list[Bucket]:
    rows = await session.run("SELECT name, created_ms, settings FROM buckets ORDER BY name")
    return [Bucket(row[0], row[1], _settings_or_default(row[2])) for row in rows]


def _settings_or_default(encoded: bytes) -> BucketSettings:
    """Decodes the settings. Damage yields defaults, so that other buckets still list and expire."""
    try:
        return records.decode_settings(encoded)
    except CorruptError:
        return DEFAULT_SETTINGS


async def create(session: Session, name: str, settings: BucketSettings) -> Bucket:
    if not _NAME.fullmatch(name):
        raise InvalidArgumentError("A bucket name consists of 1 to 255 of A-Za-z0-9._-.")
    encoded = _encode(settings)
    await session.lock(name.encode())
    if await session.run("SELECT 1 FROM buckets WHERE name = $1", name):
        raise BucketExistsError("The bucket exists already.")
    if (await session.run("SELECT count(*) FROM buckets"))[0][0] >= BUCKETS_MAX:
        raise InvalidArgumentError(f"A store can have at most {BUCKETS_MAX} buckets.")
    bucket = Bucket(name, now_ms(), settings)
    await session.run("INSERT INTO buckets VALUES ($1, $2, $3)", name, bucket.created_ms, encoded)
    return bucket


async def update(
    session: Session, name: str, change: Callable[[BucketSettings], BucketSettings]
) -> Bucket:
    bucket = await lock(session, name)
    settings = change(bucket.settings)
    if bucket.settings.versioning == "locked" != settings.versioning:
        raise BucketStateError("Versioning cannot be suspended in a bucket with Object Lock.")
    if settings.versioning == "locked" and not bucket.settings.keeps_versions:
        raise BucketStateError("Object Lock needs versioning; enable it on the bucket first.")
    if settings.versioning == "off" and bucket.settings.versioning != "off":
        raise InvalidArgumentError("Versioning can be suspended, but not turned off.")
    await session.run("UPDATE buckets SET settings = $2 WHERE name = $1", name, _encode(settings))
    return Bucket(name, bucket.created_ms, settings)


def _encode(settings: BucketSettings) -> bytes:
    if settings.locations is not None and settings.locations < 1:
        raise InvalidArgumentError("The number of locations must be at least 1.")
    for rule in settings.expiry:
        ages = (rule.days, rule.noncurrent_days, rule.upload_days)
        if any(days is not None and days < 1 for days in ages):
            raise InvalidArgumentError("An expiry age must be at least 1 day.")
    return records.encode(settings)

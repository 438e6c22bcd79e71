"""Decides and applies expiry by age for one version."""

from collections.abc import Iterable
from contextlib import suppress

from vastskyd.objects.errors import ProtectedError
from vastskyd.objects.index import buckets, versions
from vastskyd.objects.index.database import Session
from vastskyd.objects.values import ExpiryRule, ObjectInfo, Selector, Upload, expiry_time_ms


def _matching(rules: Iterable[ExpiryRule], key: bytes) -> list[ExpiryRule]:
    return [rule for rule in rules if rule.enabled and key.startswith(rule.prefix)]


def _reached(days: int | None, since_ms: int, now_ms: int) -> bool:
    return days is not None and expiry_time_ms(since_ms, days) <= now_ms


def upload_is_due(rules: Iterable[ExpiryRule], upload: Upload, now_ms: int) -> bool:
    matching = _matching(rules, upload.key)
    return any(_reached(rule.upload_days, upload.created_ms, now_ms) for rule in matching)


def is_due(rules: Iterable[ExpiryRule], info: ObjectInfo, since_ms: int, now_ms: int) -> bool:
    """Returns whether the version has expired. `since_ms` is when it was written or, if it is
    noncurrent, replaced."""
    return any(
        _reached(rule.days if info.is_latest else rule.noncurrent_days, since_ms, now_ms)
        or (info.is_latest and info.is_marker and rule.expired_markers)
        for rule in _matching(rules, info.key)
    )


async def expire(session: Session, name: str, seen: ObjectInfo, now_ms: int) -> None:
    """Decides again under the lock, because the key or the rules may have changed."""
    bucket = await buckets.lock(session, name, seen.key)
    info = await versions.find(session, name, seen.key, Selector(seen.version_id))
    if info is None or info.attributes is versions.DAMAGED:
        return
    of_key = "FROM versions WHERE bucket = $1 AND key = $2"
    sql = f"SELECT modified_ms {of_key} AND sequence > $3 ORDER BY sequence LIMIT 1"
    successor = await session.run(sql, name, info.key, info.sequence)
    since_ms = successor[0][0] if successor else info.modified_ms
    if not is_due(bucket.settings.expiry, info, since_ms, now_ms):
        return
    if not info.is_latest:
        with suppress(ProtectedError):  # A later pass removes it, once the lock has ended.
            await versions.remove(session, bucket, info, now_ms)
    elif not info.is_marker:
        await versions.delete_current(session, bucket, info.key, info)
    elif len(await session.run(f"SELECT 1 {of_key} LIMIT 2", name, info.key)) == 1:
        await versions.remove(session, bucket, info, now_ms)

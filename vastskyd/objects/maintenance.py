"""Background work: deletion, drain and sweep of a gateway's local sets, and expiry by age.

Each function makes one pass, and is safe to interrupt or to run on several gateways at once.
"""

import asyncio
import contextlib
import itertools
import logging
from collections.abc import Iterator
from contextlib import aclosing
from typing import Final

from vastskyd.objects.errors import (
    CorruptError,
    NoSpaceError,
    NoSuchBucketError,
    NoSuchUploadError,
    UnavailableError,
)
from vastskyd.objects.index import expiry, files
from vastskyd.objects.index.database import now_ms
from vastskyd.objects.index.files import File
from vastskyd.objects.reader import Content
from vastskyd.objects.sets.file_format import created_ms
from vastskyd.objects.sets.local import LocalSet
from vastskyd.objects.store import Store
from vastskyd.objects.values import Bucket
from vastskyd.objects.writer import Writer

log = logging.getLogger(__name__)
_BATCH: Final = 200
_DRAIN_CONCURRENCY: Final = 4


async def delete_queued(store: Store, local: LocalSet) -> None:
    queued_by_ms = now_ms() - int(store.options.delete_delay_s * 1000)
    if store.reclaimed_ms <= now_ms():  # A time in the future would turn the delay off.
        queued_by_ms = max(queued_by_ms, store.reclaimed_ms)
    while names := await store.index.read(files.due, local.id, queued_by_ms, _BATCH):
        if store.keeps_files:
            return
        await local.delete(names)
        await store.index.write(files.dequeue, local.id, names)


def _take(names: Iterator[str]) -> list[str]:
    return list(itertools.islice(names, _BATCH))


async def sweep(store: Store, local: LocalSet) -> int:
    """Deletes old files without a row, which interrupted writes leave. Returns their number."""
    horizon_ms = now_ms() - int(store.options.sweep_age_s * 1000)
    await store.index.write(files.advance_horizon, horizon_ms)
    names, deleted = local.names(), 0
    while not store.keeps_files and (batch := await local.call(_take, names)):
        old = [name for name in batch if created_ms(name) < horizon_ms]
        if orphans := await store.index.read(files.unreferenced, local.id, old):
            await local.delete(orphans)
            deleted += len(orphans)
    if deleted:
        log.info("Swept %d files without a row from set %d.", deleted, local.id)
    return deleted


async def drain(store: Store, local: LocalSet) -> None:
    """Moves the files of a draining set to other sets. A file that is corrupt, unreadable or
    without an eligible destination does not hold up the others."""
    after, skipped, reason = "", 0, None
    while (config := store.sets.config(local.id)) and config.draining:
        batch = await store.index.read(files.in_set, local.id, after, _DRAIN_CONCURRENCY)
        if not batch:
            break
        moves = (_move(store, file) for file in batch)
        for result in await asyncio.gather(*moves, return_exceptions=True):
            if isinstance(result, CorruptError | NoSpaceError | UnavailableError):
                skipped, reason = skipped + 1, result
            elif result is not None:
                raise result
        after = batch[-1].name
    if skipped:
        raise UnavailableError(f"{skipped} files of set {local.id} were not moved: {reason}")
    if after and not await store.index.read(files.in_set, local.id, "", 1):
        log.info("Set %d is drained.", local.id)


async def _move(store: Store, file: File) -> None:
    copies = await store.index.read(files.of_content, file.content, file.number, file.number)
    if file not in copies:
        return
    racks = store.sets.racks([copy.set_id for copy in copies if copy != file])
    if len(racks) >= store.options.locations and store.sets.writable_racks() <= racks:
        racks = set()  # the number of locations was reduced, and no other rack remains
    source = Content(copies, store.index, store.sets).chunks(0, file.size)
    async with aclosing(source), Writer(store.sets, 1, inline=False, avoid_racks=racks) as writer:
        data = await writer.receive(source, (), None)
        ((set_id, name),) = data.copies.items()
        if not await store.index.write(files.move, file, copies, set_id, name):
            writer.discard()


async def expire(store: Store, time_ms: int) -> None:
    for bucket in await store.list_buckets():
        with contextlib.suppress(NoSuchBucketError):
            prefixes = sorted({rule.prefix for rule in bucket.settings.expiry if rule.enabled})
            for prefix in prefixes:
                if not any(prefix != other and prefix.startswith(other) for other in prefixes):
                    await _expire_versions(store, bucket, prefix, time_ms)
                    await _expire_uploads(store, bucket, prefix, time_ms)


async def _expire_versions(store: Store, bucket: Bucket, prefix: bytes, time_ms: int) -> None:
    after, after_id, successor_ms = b"", None, 0
    while True:
        page = await store.list_versions(
            bucket.name, prefix=prefix, after=after, after_id=after_id, limit=_BATCH
        )
        for info in page.entries:
            since_ms = info.modified_ms if info.is_latest else successor_ms
            successor_ms = info.modified_ms
            if expiry.is_due(bucket.settings.expiry, info, since_ms, time_ms):
                await store.index.write(expiry.expire, bucket.name, info, time_ms)
        if not page.truncated:
            return
        after, after_id = page.next_key, page.next_id
        await asyncio.sleep(0)  # SQLite's reads never yield to the event loop.


async def _expire_uploads(store: Store, bucket: Bucket, prefix: bytes, time_ms: int) -> None:
    after, after_id = b"", None
    while True:
        page = await store.list_uploads(bucket.name, prefix=prefix, after=after, after_id=after_id)
        rules = (await store.get_bucket(bucket.name)).settings.expiry
        for upload in page.entries:
            if expiry.upload_is_due(rules, upload, time_ms):
                with contextlib.suppress(NoSuchUploadError):
                    await store.abort_upload(bucket.name, upload.key, upload.id)
        if not page.truncated:
            return
        after, after_id = page.next_key, page.next_id
        await asyncio.sleep(0)

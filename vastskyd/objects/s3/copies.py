"""Opens the source of CopyObject and UploadPartCopy."""

import asyncio
import logging
import re
from collections.abc import AsyncGenerator, Coroutine
from typing import Any, cast

from vastskyd.objects.errors import NoSuchBucketError, NoSuchKeyError, StoreError
from vastskyd.objects.reader import Reader
from vastskyd.objects.s3 import checksums, conditions
from vastskyd.objects.s3.call import (
    Call,
    Reply,
    Stream,
    check_bucket_access,
    names_marker,
    select_version,
    xml,
)
from vastskyd.objects.s3.connection import error_reply
from vastskyd.objects.s3.documents import Children
from vastskyd.objects.s3.errors import S3Error, translate, unsupported
from vastskyd.objects.s3.payload import OBJECT_BYTES_MAX
from vastskyd.objects.s3.target import Target, describe, parse_target
from vastskyd.objects.threads import abandon
from vastskyd.objects.values import NULL_VERSION, Checksum, ObjectInfo, Part, Received

log = logging.getLogger(__name__)
# Below the read timeouts of the AWS SDKs: 30 s in Java, 60 s in Python.
SILENCE_S = 20.0


class CopyChecksum:
    """Provides the `hashers` and `verify` arguments of the store."""

    def __init__(self, algorithm: str | None, kind: str = "") -> None:
        self._algorithm = algorithm or ""
        self._kind = kind
        self.hashers = [checksums.new_digest(algorithm)] if algorithm else []

    def verify(self, _: Received) -> Checksum | None:
        if not self.hashers:
            return None
        return Checksum(self._algorithm, checksums.encode(self.hashers[0].digest()), self._kind)


def parse_source(text: str) -> Target:
    """Parses the header like a form value: + is a space, and slashes may be escaped."""
    source = parse_target(re.sub("^(/|%2[Ff])?", "/", text.replace("+", " ")))
    if source.bucket.startswith("arn:"):
        raise unsupported("An ARN as the copy source")
    if not source.key or source.query.keys() - {"versionId"}:
        raise S3Error("InvalidArgument", "The copy source must be BUCKET/KEY[?versionId=ID].")
    return source


async def open_source(call: Call) -> tuple[Target, Reader]:
    source = parse_source(call.headers["x-amz-copy-source"])
    if call.access_key:
        check_bucket_access(call.access_key, source.bucket)
    selector = select_version(source.query.get("versionId"))
    try:
        reader = await call.store.open(source.bucket, source.key, selector)
    except (NoSuchBucketError, NoSuchKeyError) as error:
        if isinstance(error, NoSuchKeyError) and names_marker(error, selector):
            raise S3Error("InvalidRequest", "The copy source is a delete marker.") from None
        raise describe(translate(error), source) from None
    if not conditions.is_modified(call.headers, reader.info, "x-amz-copy-source-"):
        raise S3Error("PreconditionFailed")
    return source, reader


def check_size(size: int) -> None:
    if size > OBJECT_BYTES_MAX:
        raise S3Error("InvalidRequest", "A copy of more than 5 GiB requires a multipart upload.")


def result(root: str, source: ObjectInfo, copy: ObjectInfo | Part) -> Reply:
    fields: Children = [
        ("LastModified", conditions.iso_date(copy.modified_ms // 1000)),
        ("ETag", f'"{copy.etag}"'),
        *checksums.to_elements(copy.checksum),
    ]
    versioned = source.version_id != NULL_VERSION
    return xml(
        root, fields, {"x-amz-copy-source-version-id": source.version_id} if versioned else {}
    )


async def keep_alive(copy: Coroutine[Any, Any, Reply]) -> Reply:
    """Returns the reply. As in S3, a long copy sends 200 and white space before its outcome."""
    task = asyncio.create_task(copy)
    pieces = _while_running(task)
    if first := await anext(pieces, None):
        return Reply(200, {"Content-Type": "application/xml"}, Stream(first, pieces))
    return task.result()


async def _while_running(task: asyncio.Task[Reply]) -> AsyncGenerator[bytes]:
    """Yields nothing if the task ends in time for an ordinary response."""
    started = False
    try:
        while (await asyncio.wait([task], timeout=SILENCE_S))[1]:
            yield b" " if started else b'<?xml version="1.0" encoding="UTF-8"?>\n'
            started = True
    finally:
        abandon(task)
    if started:
        try:
            reply = task.result()
        except (S3Error, StoreError) as error:
            log.warning("A copy failed: %s", error)
            reply = error_reply(translate(error))
        yield cast("bytes", reply.body).partition(b"\n")[2]

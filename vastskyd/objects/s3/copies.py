"""Opens the source of CopyObject and UploadPartCopy."""

import re

from vastskyd.objects.errors import NoSuchBucketError, NoSuchKeyError
from vastskyd.objects.reader import Reader
from vastskyd.objects.s3 import checksums, conditions
from vastskyd.objects.s3.call import (
    Call,
    Reply,
    check_bucket_access,
    names_marker,
    select_version,
    xml,
)
from vastskyd.objects.s3.documents import Children
from vastskyd.objects.s3.errors import S3Error, translate, unsupported
from vastskyd.objects.s3.payload import OBJECT_BYTES_MAX
from vastskyd.objects.s3.target import Target, describe, parse_target
from vastskyd.objects.values import NULL_VERSION, Checksum, ObjectInfo, Part, Received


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
    """Clients encode the header like a form value: + is a space, and slashes may be escaped."""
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

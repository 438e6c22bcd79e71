"""Lists objects, versions and multipart uploads."""

import re
from base64 import b64decode, urlsafe_b64encode
from urllib.parse import quote

from vastskyd.objects.s3 import policies
from vastskyd.objects.s3.call import OWNER, Call, Reply, xml
from vastskyd.objects.s3.conditions import iso_date
from vastskyd.objects.s3.documents import Children, Content
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.s3.target import to_bytes
from vastskyd.objects.values import ObjectInfo, Page, Summary

_NEEDS_ENCODING = re.compile("[%+\x00-\x08\x0b-\x1f\ud800-\udfff\ufffe\uffff]")


class _Listing:
    """The parameters and response elements that all listings share."""

    def __init__(self, call: Call, limit_name: str) -> None:
        self._query = call.query
        self.prefix = self.parameter("prefix")
        self.delimiter = self.parameter("delimiter")
        self.plain_prefix = False
        self.limit = call.page_size(limit_name)
        self._encoding = call.query.get("encoding-type")
        if self._encoding not in (None, "url"):
            raise S3Error("InvalidArgument", "encoding-type must be url.")

    def parameter(self, name: str) -> bytes:
        return to_bytes(self._query.get(name, ""))

    def encode(self, key: bytes) -> str | bytes:
        return quote(key) if self._encoding else key

    def next_key[Entry](self, page: Page[Entry]) -> Content:
        return self.encode(page.next_key) if page.truncated else None

    def summary(self, entry: Summary | ObjectInfo, with_owner: bool) -> Children:
        return [
            ("Key", self.encode(entry.key)),
            ("LastModified", iso_date(entry.modified_ms // 1000)),
            ("ETag", f'"{entry.etag}"'),
            ("Size", entry.size),
            ("StorageClass", "STANDARD"),
            ("Owner", OWNER if with_owner else None),
        ]

    def reply[Entry](
        self, root: str, page: Page[Entry], fields: Children, entries: Children
    ) -> Reply:
        common: Children = [
            ("Prefix", self.prefix if self.plain_prefix else self.encode(self.prefix)),
            ("Delimiter", self.encode(self.delimiter) or None),
            ("EncodingType", self._encoding),
            ("IsTruncated", page.truncated),
        ]
        prefixes = [("CommonPrefixes", [("Prefix", self.encode(each))]) for each in page.prefixes]
        return xml(root, [*fields, *common, *entries, *prefixes])


def _parse_token(token: str) -> bytes:
    try:
        return b64decode(token, altchars="-_", validate=True)
    except ValueError:
        raise S3Error("InvalidArgument", "The continuation token is invalid.") from None


async def _objects(call: Call, listing: _Listing, after: bytes) -> Page[Summary]:
    await policies.check_public(call, "s3:ListBucket", call.query.get("prefix", ""))
    return await call.store.list_objects(
        call.bucket,
        prefix=listing.prefix,
        delimiter=listing.delimiter,
        after=after,
        limit=listing.limit,
    )


async def list_objects(call: Call) -> Reply:
    listing = _Listing(call, "max-keys")
    # Some SDKs decode this listing's Prefix and botocore does not, so encode it only if necessary.
    listing.plain_prefix = not _NEEDS_ENCODING.search(call.query.get("prefix", ""))
    marker = listing.parameter("marker")
    page = await _objects(call, listing, marker)
    fields: Children = [
        ("Name", call.bucket),
        ("Marker", listing.encode(marker)),
        ("NextMarker", listing.next_key(page)),
        ("MaxKeys", listing.limit),
    ]
    entries: Children = [("Contents", listing.summary(each, True)) for each in page.entries]
    return listing.reply("ListBucketResult", page, fields, entries)


async def list_objects_v2(call: Call) -> Reply:
    if call.query["list-type"] != "2":
        raise S3Error("InvalidArgument", "list-type must be 2.")
    listing = _Listing(call, "max-keys")
    token, start = call.query.get("continuation-token"), listing.parameter("start-after")
    page = await _objects(call, listing, _parse_token(token) if token else start)
    fields: Children = [
        ("Name", call.bucket),
        ("StartAfter", listing.encode(start) or None),
        ("ContinuationToken", token),
        ("NextContinuationToken", urlsafe_b64encode(page.next_key) if page.truncated else None),
        ("KeyCount", len(page.entries) + len(page.prefixes)),
        ("MaxKeys", listing.limit),
    ]
    with_owner = call.query.get("fetch-owner", "").lower() == "true"
    entries: Children = [("Contents", listing.summary(each, with_owner)) for each in page.entries]
    return listing.reply("ListBucketResult", page, fields, entries)


def _version(listing: _Listing, info: ObjectInfo) -> tuple[str, Content]:
    key, *fields = listing.summary(info, True)
    if info.is_marker:
        fields = [each for each in fields if each[0] in ("LastModified", "Owner")]
    fields = [key, ("VersionId", info.version_id), ("IsLatest", info.is_latest), *fields]
    return "DeleteMarker" if info.is_marker else "Version", fields


async def list_versions(call: Call) -> Reply:
    listing = _Listing(call, "max-keys")
    after, after_id = listing.parameter("key-marker"), call.query.get("version-id-marker")
    if after_id and not after:
        raise S3Error("InvalidArgument", "version-id-marker requires key-marker.")
    await policies.check_public(call, "s3:ListBucketVersions", call.query.get("prefix", ""))
    page = await call.store.list_versions(
        call.bucket,
        prefix=listing.prefix,
        delimiter=listing.delimiter,
        after=after,
        after_id=after_id or None,
        limit=listing.limit,
    )
    fields: Children = [
        ("Name", call.bucket),
        ("KeyMarker", listing.encode(after)),
        ("VersionIdMarker", after_id or ""),
        ("NextKeyMarker", listing.next_key(page)),
        ("NextVersionIdMarker", page.next_id),
        ("MaxKeys", listing.limit),
    ]
    entries = [_version(listing, info) for info in page.entries]
    return listing.reply("ListVersionsResult", page, fields, entries)


async def list_uploads(call: Call) -> Reply:
    listing = _Listing(call, "max-uploads")
    after, after_id = listing.parameter("key-marker"), call.query.get("upload-id-marker")
    page = await call.store.list_uploads(
        call.bucket,
        prefix=listing.prefix,
        delimiter=listing.delimiter,
        after=after,
        after_id=after_id if after and after_id else None,
        limit=listing.limit,
    )
    fields: Children = [
        ("Bucket", call.bucket),
        ("KeyMarker", listing.encode(after)),
        ("UploadIdMarker", after_id or ""),
        ("NextKeyMarker", listing.next_key(page)),
        ("NextUploadIdMarker", page.next_id),
        ("MaxUploads", listing.limit),
    ]
    entries: Children = []
    for upload in page.entries:
        entry: Children = [
            ("Key", listing.encode(upload.key)),
            ("UploadId", upload.id),
            ("Initiator", OWNER),
            ("Owner", OWNER),
            ("StorageClass", "STANDARD"),
            ("Initiated", iso_date(upload.created_ms // 1000)),
            ("ChecksumAlgorithm", upload.checksum.algorithm if upload.checksum else None),
            ("ChecksumType", upload.checksum.type if upload.checksum else None),
        ]
        entries.append(("Upload", entry))
    return listing.reply("ListMultipartUploadsResult", page, fields, entries)

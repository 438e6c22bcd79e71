"""GetObject, HeadObject and GetObjectAttributes."""

from msgspec.structs import replace

from vastskyd.objects.errors import NoSuchKeyError, VanishedError
from vastskyd.objects.reader import Reader
from vastskyd.objects.s3 import attributes, checksums, conditions, lifecycle, locks, policies
from vastskyd.objects.s3.call import Call, Reply, Stream, names_marker, version_header, xml
from vastskyd.objects.s3.documents import Children
from vastskyd.objects.s3.errors import S3Error, translate
from vastskyd.objects.s3.target import parse_count, parse_part_number, to_text
from vastskyd.objects.values import PAGE_ENTRIES_MAX, Checksum, ObjectInfo

OVERRIDES = {f"response-{lower}": name for lower, name in attributes.STORED_HEADERS.items()}

_BUFFERED_BYTES_MAX = 256 * 1024
_NOT_MODIFIED_HEADERS = ("ETag", "Last-Modified", "Cache-Control", "Expires", "x-amz-version-id")
_ATTRIBUTES = ("ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize")


async def _open(call: Call) -> Reader:
    try:
        reader = await call.store.open(call.bucket, call.key, call.selector)
    except NoSuchKeyError as error:
        await policies.check_public(call, "s3:ListBucket", to_text(call.key))
        if names_marker(error, call.selector):
            headers = {"Allow": "DELETE", **translate(error).headers}
            raise S3Error("MethodNotAllowed", "The version is a delete marker.", headers) from None
        raise
    if not call.access_key and reader.info.attributes.acl != "public-read":
        action = "s3:GetObjectVersion" if "versionId" in call.query else "s3:GetObject"
        await policies.check_public(call, action, to_text(call.key))
    return reader


def _headers(call: Call, info: ObjectInfo) -> dict[str, str]:
    headers = attributes.to_headers(info.attributes)
    headers["ETag"] = f'"{info.etag}"'
    headers["Last-Modified"] = conditions.http_date(info.modified_ms // 1000)
    headers["Accept-Ranges"] = "bytes"
    headers |= version_header(info, call.selector)
    if info.attributes.tags and call.access_key:
        headers["x-amz-tagging-count"] = str(len(info.attributes.tags))
    if call.access_key:
        headers |= locks.to_headers(info.attributes)
    for name, value in call.query.items():
        if name in OVERRIDES:
            if not call.access_key:
                raise S3Error("InvalidRequest", f"An anonymous request cannot use {name}.")
            headers[OVERRIDES[name]] = attributes.header_value(value)
    return headers


async def _select_part(call: Call, reader: Reader) -> tuple[int, int, Checksum | None]:
    info, number = reader.info, parse_part_number(call.query["partNumber"])
    if "range" in call.headers:
        raise S3Error("InvalidRequest", "Range and partNumber cannot be combined.")
    if number > max(info.part_count, 1):
        raise S3Error("InvalidPart", f"The object has no part {number}.")
    if not info.part_count:
        return 0, info.size, info.checksum
    start, part = await reader.part(number - 1)
    checksum = None
    if info.checksum and part.checksum:
        checksum = replace(part.checksum, type=info.checksum.type)
    return start, start + part.size, checksum


async def get_object(call: Call) -> Reply:
    try:
        return await _get_version(call)
    except VanishedError:
        return await _get_version(call)


async def _get_version(call: Call) -> Reply:
    reader = await _open(call)
    info = reader.info
    headers = _headers(call, info)
    if not conditions.is_modified(call.headers, info):
        return Reply(
            304, {name: headers[name] for name in _NOT_MODIFIED_HEADERS if name in headers}
        )
    status, start, end, checksum = 200, 0, info.size, info.checksum
    if "partNumber" in call.query:
        start, end, checksum = await _select_part(call, reader)
        status = 206 if start < end else 200
        if info.part_count:
            headers["x-amz-mp-parts-count"] = str(info.part_count)
    elif selected := conditions.select_range(call.headers, info):
        status, (start, end), checksum = 206, selected, None
    if status == 206:
        headers["Content-Range"] = f"bytes {start}-{end - 1}/{info.size}"
    if call.headers.get("x-amz-checksum-mode", "").upper() == "ENABLED":
        headers |= checksums.to_headers(checksum)
    headers["Content-Length"] = str(end - start)
    if call.method == "HEAD":
        rules = (await call.store.get_bucket(call.bucket)).settings.expiry
        return Reply(status, headers | lifecycle.expiration_header(rules, info))
    if end - start <= _BUFFERED_BYTES_MAX:
        return Reply(status, headers, await reader.read(start, end))
    pieces = reader.pieces(start, end)
    return Reply(status, headers, Stream(await anext(pieces), pieces))


async def _object_parts(call: Call, info: ObjectInfo) -> Children:
    after, limit = (
        parse_count(call.headers.get(name, str(default)), name)
        for name, default in (
            ("x-amz-part-number-marker", 0),
            ("x-amz-max-parts", PAGE_ENTRIES_MAX),
        )
    )
    limit = min(limit, PAGE_ENTRIES_MAX)
    parts = await call.store.object_parts(info, after=after, limit=limit + 1)
    page = parts[:limit]
    fields: Children = [
        ("PartsCount", info.part_count),
        ("PartNumberMarker", after),
        ("NextPartNumberMarker", page[-1].number if page else after),
        ("MaxParts", limit),
        ("IsTruncated", len(parts) > limit),
    ]
    for part in page:
        checksum = checksums.to_elements(part.checksum if info.checksum else None)
        fields.append(("Part", [("PartNumber", part.number), ("Size", part.size), *checksum]))
    return fields


async def get_object_attributes(call: Call) -> Reply:
    wanted = set(call.headers.get("x-amz-object-attributes", "").replace(",", " ").split())
    if not wanted or not wanted <= set(_ATTRIBUTES):
        expected = ", ".join(_ATTRIBUTES)
        raise S3Error("InvalidArgument", f"x-amz-object-attributes must list some of {expected}.")
    info = (await _open(call)).info
    if not conditions.is_modified(call.headers, info):
        return Reply(304, {})
    with_parts = info.part_count and "ObjectParts" in wanted
    fields: Children = [
        ("ETag", info.etag),
        ("Checksum", checksums.to_elements(info.checksum) or None),
        ("ObjectParts", await _object_parts(call, info) if with_parts else None),
        ("StorageClass", "STANDARD"),
        ("ObjectSize", info.size),
    ]
    modified = {"Last-Modified": conditions.http_date(info.modified_ms // 1000)}
    fields = [field for field in fields if field[0] in wanted]
    return xml("GetObjectAttributesResponse", fields, modified | version_header(info))

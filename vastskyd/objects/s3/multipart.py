"""Multipart uploads."""

from collections.abc import Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from vastskyd.objects.s3 import attributes, checksums, conditions, copies, documents
from vastskyd.objects.s3.call import LIST_BYTES_MAX, OWNER, Call, Reply, empty, version_header, xml
from vastskyd.objects.s3.documents import Children
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.s3.target import parse_count, parse_part_number, to_text
from vastskyd.objects.values import PART_NUMBER_MAX, Checksum, Part, Received, Upload

_CHECKSUM_ELEMENTS = {f"Checksum{algorithm}": algorithm for algorithm in checksums.ALGORITHMS}


class ListedPart(NamedTuple):
    number: int
    etag: str
    checksums: list[Checksum]


async def create_upload(call: Call) -> Reply:
    call.check_new_key()
    checksum = checksums.for_upload(
        call.headers.get("x-amz-checksum-algorithm"), call.headers.get("x-amz-checksum-type")
    )
    upload = await call.store.create_upload(
        call.bucket, call.key, attributes=attributes.from_headers(call.headers), checksum=checksum
    )
    headers = {}
    if checksum:
        headers["x-amz-checksum-algorithm"] = checksum.algorithm
        headers["x-amz-checksum-type"] = checksum.type
    fields: Children = [
        ("Bucket", call.bucket),
        ("Key", to_text(call.key)),
        ("UploadId", upload.id),
    ]
    return xml("InitiateMultipartUploadResult", fields, headers)


async def _upload(call: Call) -> Upload:
    return await call.store.get_upload(call.bucket, call.key, call.query["uploadId"])


async def upload_part(call: Call) -> Reply:
    number = parse_part_number(call.query.get("partNumber", ""))
    upload = await _upload(call)
    payload = call.payload()
    payload.select_checksum(upload.checksum.algorithm if upload.checksum else None)

    def verify(received: Received) -> Checksum | None:
        checksum = payload.verify(received)
        return replace(checksum, type="") if checksum else None

    body = await payload.body()
    part = await call.store.put_part(
        call.bucket, call.key, upload.id, number, body, hashers=payload.hashers, verify=verify
    )
    return Reply(200, {"ETag": f'"{part.etag}"'} | checksums.to_headers(part.checksum))


async def copy_part(call: Call) -> Reply:
    return await copies.keep_alive(_copy_part(call))


async def _copy_part(call: Call) -> Reply:
    number = parse_part_number(call.query.get("partNumber", ""))
    upload = await _upload(call)
    _, reader = await copies.open_source(call)
    start, end = 0, reader.info.size
    if "x-amz-copy-source-range" in call.headers:
        start, end = conditions.parse_copy_range(call.headers["x-amz-copy-source-range"], end)
    copies.check_size(end - start)
    checksum = copies.CopyChecksum(upload.checksum.algorithm if upload.checksum else None)
    async with aclosing(reader.chunks(start, end)) as chunks:
        part = await call.store.put_part(
            call.bucket,
            call.key,
            upload.id,
            number,
            chunks,
            hashers=checksum.hashers,
            verify=checksum.verify,
        )
    return copies.result("CopyPartResult", reader.info, part)


def parse_part_list(data: bytes) -> list[ListedPart]:
    parts = []
    for part in documents.parse(data, "CompleteMultipartUpload").only("Part").children:
        number = part.only("PartNumber", "ETag", *_CHECKSUM_ELEMENTS).integer("PartNumber")
        if number is None:
            raise documents.malformed("Part has no PartNumber")
        declared = [
            Checksum(_CHECKSUM_ELEMENTS[child.name], child.text)
            for child in part.children
            if child.name in _CHECKSUM_ELEMENTS and child.only().text
        ]
        parts.append(ListedPart(number, part.required("ETag").strip().strip('"'), declared))
    if not 0 < len(parts) <= PART_NUMBER_MAX:
        raise documents.malformed(f"an upload has 1 to {PART_NUMBER_MAX} parts")
    return parts


def _verify_parts(
    headers: Mapping[str, str], listed: Sequence[ListedPart], upload: Upload, parts: Sequence[Part]
) -> Checksum | None:
    for claim, part in zip(listed, parts, strict=True):
        if any(each != part.checksum for each in claim.checksums):
            raise S3Error("InvalidPart", f"The checksum of part {part.number} does not match.")
    size = headers.get("x-amz-mp-object-size")
    if size and parse_count(size, "x-amz-mp-object-size") != sum(part.size for part in parts):
        raise S3Error("InvalidRequest", "x-amz-mp-object-size differs from the size of the parts.")
    declared, kind = checksums.from_headers(headers), headers.get("x-amz-checksum-type")
    scheme = upload.checksum or (
        checksums.for_upload(declared.algorithm, kind) if declared else None
    )
    if scheme is None:
        return None
    values = [
        (part.checksum.value, part.size)
        for part in parts
        if part.checksum and part.checksum.algorithm == scheme.algorithm
    ]
    if len(values) < len(parts):
        raise S3Error("InvalidRequest", f"A part has no {scheme.algorithm} checksum.")
    if kind and kind.upper() != scheme.type:
        raise S3Error("BadDigest", f"The upload has the checksum type {scheme.type}.")
    checksum = checksums.combine(scheme, values)
    accepted = (checksum.value, checksum.value.partition("-")[0])
    if declared and (declared.algorithm != checksum.algorithm or declared.value not in accepted):
        raise S3Error("BadDigest", f"The {declared.algorithm} checksum does not match the object.")
    return checksum


async def complete_upload(call: Call) -> Reply:
    # Here the x-amz-checksum headers describe the object, not the request body.
    listed = parse_part_list(await call.payload().document(LIST_BYTES_MAX))
    info = await call.store.complete_upload(
        call.bucket,
        call.key,
        call.query["uploadId"],
        [(part.number, part.etag) for part in listed],
        verify=partial(_verify_parts, call.headers, listed),
        condition=conditions.write_condition(call.headers),
    )
    fields: Children = [
        ("Location", call.url),
        ("Bucket", call.bucket),
        ("Key", to_text(call.key)),
        ("ETag", f'"{info.etag}"'),
        *checksums.to_elements(info.checksum),
    ]
    return xml("CompleteMultipartUploadResult", fields, version_header(info))


async def abort_upload(call: Call) -> Reply:
    await call.store.abort_upload(call.bucket, call.key, call.query["uploadId"])
    return empty(204)


async def list_parts(call: Call) -> Reply:
    limit = call.page_size("max-parts")
    after = parse_count(call.query.get("part-number-marker") or "0", "part-number-marker")
    upload = await _upload(call)
    parts = await call.store.list_parts(
        call.bucket, call.key, upload.id, after=min(after, PART_NUMBER_MAX), limit=limit + 1
    )
    page = parts[:limit]
    fields: Children = [
        ("Bucket", call.bucket),
        ("Key", to_text(call.key)),
        ("UploadId", upload.id),
        ("Initiator", OWNER),
        ("Owner", OWNER),
        ("StorageClass", "STANDARD"),
        ("ChecksumAlgorithm", upload.checksum.algorithm if upload.checksum else None),
        ("ChecksumType", upload.checksum.type if upload.checksum else None),
        ("PartNumberMarker", after),
        ("NextPartNumberMarker", page[-1].number if page else after),
        ("MaxParts", limit),
        ("IsTruncated", 0 < limit < len(parts)),
    ]
    for part in page:
        entry: Children = [
            ("PartNumber", part.number),
            ("LastModified", conditions.iso_date(part.modified_ms // 1000)),
            ("ETag", f'"{part.etag}"'),
            ("Size", part.size),
            *checksums.to_elements(part.checksum),
        ]
        fields.append(("Part", entry))
    return xml("ListPartsResult", fields)

"""PutObject, CopyObject, DeleteObject and DeleteObjects."""

import asyncio
from contextlib import aclosing
from itertools import batched
from typing import NamedTuple

from msgspec.structs import replace

from vastskyd.objects.errors import StoreError
from vastskyd.objects.reader import Reader
from vastskyd.objects.s3 import attributes, checksums, conditions, copies, documents, locks
from vastskyd.objects.s3.call import (
    LIST_BYTES_MAX,
    Call,
    Reply,
    select_version,
    version_header,
    xml,
)
from vastskyd.objects.s3.errors import S3Error, translate
from vastskyd.objects.s3.target import parse_count
from vastskyd.objects.values import Attributes, Condition, ObjectInfo

BATCH_KEYS_MAX = 1000
_CONCURRENT_DELETIONS = 100


class Deletion(NamedTuple):
    key: bytes
    version_id: str | None
    condition: Condition | None


async def put_object(call: Call) -> Reply:
    call.check_new_key()
    requested = attributes.from_headers(call.headers)
    payload = call.payload()
    payload.select_checksum()
    info = await call.store.put(
        call.bucket,
        call.key,
        await payload.body(),
        attributes=requested,
        hashers=payload.hashers,
        verify=payload.verify,
        condition=conditions.write_condition(call.headers),
    )
    headers = {"ETag": f'"{info.etag}"'} | checksums.to_headers(info.checksum)
    return Reply(200, headers | version_header(info))


def _replaces(call: Call, name: str) -> bool:
    directive = call.headers.get(name, "COPY").upper()
    if directive not in ("COPY", "REPLACE"):
        raise S3Error("InvalidArgument", f"{name} must be COPY or REPLACE.")
    return directive == "REPLACE"


async def copy_object(call: Call) -> Reply:
    call.check_new_key()
    requested = attributes.from_headers(call.headers)
    source, reader = await copies.open_source(call)
    old = reader.info
    copies.check_size(old.size)
    in_place = (source.bucket, source.key) == (call.bucket, call.key)
    if not _replaces(call, "x-amz-tagging-directive"):
        requested = replace(requested, tags=old.attributes.tags)
    if not _replaces(call, "x-amz-metadata-directive"):
        changes = call.headers.keys() & {"x-amz-checksum-algorithm", "x-amz-storage-class"}
        if in_place and not (source.query or changes):
            raise S3Error("InvalidRequest", "Copying an object to itself requires a change.")
        requested = replace(
            requested, headers=old.attributes.headers, metadata=old.attributes.metadata
        )
    return await copies.keep_alive(_copy(call, reader, requested, in_place))


async def _copy(call: Call, reader: Reader, requested: Attributes, in_place: bool) -> Reply:
    old, info, condition = reader.info, None, conditions.write_condition(call.headers)
    algorithm = stored = old.checksum.algorithm if old.checksum else None
    if "x-amz-checksum-algorithm" in call.headers:
        algorithm = checksums.parse_algorithm(call.headers["x-amz-checksum-algorithm"])
    if in_place and algorithm == stored:
        info = await call.store.renew(call.bucket, old, requested, condition)
    if info is None:
        checksum = copies.CopyChecksum(algorithm, checksums.FULL_OBJECT)
        async with aclosing(reader.chunks()) as chunks:
            info = await call.store.put(
                call.bucket,
                call.key,
                chunks,
                attributes=requested,
                hashers=checksum.hashers,
                verify=checksum.verify,
                condition=condition,
            )
    reply = copies.result("CopyObjectResult", old, info)
    reply.headers.update(version_header(info))
    return reply


async def _delete(call: Call, deletion: Deletion) -> ObjectInfo | None:
    """Returns the delete marker that was created or removed, if any."""
    key, version_id, condition = deletion
    if version_id is None:
        return await call.store.delete(call.bucket, key, condition=condition)
    selector = select_version(version_id)
    info = await call.store.delete_version(
        call.bucket, key, selector, condition=condition, bypass=locks.bypasses(call)
    )
    return info if info and info.is_marker else None


async def delete_object(call: Call) -> Reply:
    size = call.headers.get("x-amz-if-match-size")
    condition = conditions.delete_condition(
        call.headers.get("if-match"),
        None if size is None else parse_count(size, "x-amz-if-match-size"),
        call.headers.get("x-amz-if-match-last-modified-time"),
    )
    version_id = call.query.get("versionId")
    marker = await _delete(call, Deletion(call.key, version_id, condition))
    if marker:
        return Reply(204, {"x-amz-delete-marker": "true", "x-amz-version-id": marker.version_id})
    return Reply(204, {"x-amz-version-id": version_id} if version_id else {})


def parse_deletions(data: bytes) -> tuple[list[Deletion], bool]:
    """Returns the deletions, and whether the response omits those that succeed."""
    root = documents.parse(data, "Delete").only("Object", "Quiet")
    deletions = []
    for entry in root.all("Object"):
        entry.only("Key", "VersionId", "ETag", "Size", "LastModifiedTime")
        condition = conditions.delete_condition(
            entry.optional("ETag"), entry.integer("Size"), entry.optional("LastModifiedTime")
        )
        key = entry.required("Key").encode()
        deletions.append(Deletion(key, entry.optional("VersionId") or None, condition))
    if not 0 < len(deletions) <= BATCH_KEYS_MAX:
        raise documents.malformed(f"a request deletes 1 to {BATCH_KEYS_MAX} objects")
    return deletions, root.boolean("Quiet")


async def _delete_and_report(call: Call, deletion: Deletion) -> tuple[str, documents.Content]:
    fields: documents.Children = [("Key", deletion.key), ("VersionId", deletion.version_id)]
    try:
        marker = await _delete(call, deletion)
    except (S3Error, StoreError) as cause:
        error = translate(cause)
        if error.code == "ServiceUnavailable":
            raise  # clients retry a 503, but not an entry of the result
        return "Error", [*fields, ("Code", error.code), ("Message", error.message)]
    if marker:
        fields += [("DeleteMarker", True), ("DeleteMarkerVersionId", marker.version_id)]
    return "Deleted", fields


async def delete_objects(call: Call) -> Reply:
    await call.store.get_bucket(call.bucket)
    deletions, quiet = parse_deletions(await call.read(LIST_BYTES_MAX))
    results: documents.Children = []
    for batch in batched(deletions, _CONCURRENT_DELETIONS):
        results += await asyncio.gather(*(_delete_and_report(call, each) for each in batch))
    return xml("DeleteResult", [each for each in results if not quiet or each[0] == "Error"])

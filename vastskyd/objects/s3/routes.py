"""Maps requests to operations, and authorizes them.

Each route lists the parameters and the x-amz- and conditional headers that it implements. Other
such headers and other subresources get 501, so that no request for a feature is ignored, even one
that S3 adds later.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import NamedTuple

from vastskyd.objects.s3 import (
    acl,
    buckets,
    checksums,
    cors,
    lifecycle,
    listings,
    locks,
    multipart,
    policies,
    reads,
    signature,
    tags,
    writes,
)
from vastskyd.objects.s3.attributes import METADATA_PREFIX
from vastskyd.objects.s3.call import OWNER_ID, Call, Reply, check_bucket_access
from vastskyd.objects.s3.errors import S3Error, unsupported
from vastskyd.objects.s3.target import SUBRESOURCES

Operation = Callable[[Call], Awaitable[Reply]]


def _amz(names: str) -> list[str]:
    return [f"x-amz-{name}" for name in names.split()]


_OWNERS = _amz("expected-bucket-owner source-expected-bucket-owner")
# Nobody is billed, so request-payer is satisfied. x-amz-te only offers an encoding.
_ALWAYS = [
    *_amz("date content-sha256 user-agent api-version te request-payer checksum-mode"),
    *_amz("bypass-governance-retention sdk-checksum-algorithm"),
    *_OWNERS,
]
_BODY = [*checksums.HEADERS, *_amz("checksum-algorithm trailer decoded-content-length")]
_NEW_OBJECT = [
    METADATA_PREFIX,
    *locks.HEADERS,
    *_amz("acl tagging storage-class checksum-algorithm"),
]
_WRITE_IF = ["if-match", "if-none-match"]
_READ_IF = [*_WRITE_IF, "if-modified-since", "if-unmodified-since", "if-range"]
_SOURCE = ["x-amz-copy-source", *(f"x-amz-copy-source-{name}" for name in _READ_IF[:4])]
# No object has annotations, so it makes no difference whether they are copied.
_DIRECTIVES = _amz("metadata-directive tagging-directive object-annotation-directive")
# `mc --preserve` asks MinIO for the tags with this header, which S3 defines only for copies.
_READ_HEADERS = [*_READ_IF, "x-amz-tagging-directive"]
_COPY = [*_SOURCE, *_NEW_OBJECT, *_WRITE_IF, *_DIRECTIVES]
# s3fs-fuse begins a multipart copy with the directive, although there is no source yet.
_NEW_UPLOAD = [*_NEW_OBJECT, *_amz("checksum-type metadata-directive")]
_COMPLETE = [*_BODY, *_WRITE_IF, *_amz("checksum-type mp-object-size")]
_DELETE_IF = ["if-match", *_amz("if-match-size if-match-last-modified-time")]
_NEW_BUCKET = [*_BODY, *_amz("acl bucket-object-lock-enabled object-ownership")]
_POLICY = [*_BODY, "x-amz-confirm-remove-self-bucket-access"]
_ATTRIBUTES = [*_READ_IF, *_amz("object-attributes max-parts part-number-marker")]
# The only optional attribute is the restore status, which applies to archived objects.
_LIST_HEADERS = _amz("optional-object-attributes")
_LIST = "prefix delimiter encoding-type"
_READ = f"versionId partNumber {' '.join(reads.OVERRIDES)}"


class Route(NamedTuple):
    operation: Operation
    parameters: frozenset[str]
    headers: frozenset[str]


def _route(operation: Operation, parameters: str = "", headers: Iterable[str] = ()) -> Route:
    names = ("x-id", *signature.PARAMETERS, *parameters.split())
    return Route(operation, frozenset(names), frozenset((*_ALWAYS, *headers)))


# By method and subresource. COPY is a PUT with x-amz-copy-source.
_SERVICE = {
    ("GET", ""): _route(buckets.list_buckets, "prefix max-buckets continuation-token bucket-region")
}
_BUCKET = {
    ("PUT", ""): _route(buckets.create_bucket, "", _NEW_BUCKET),
    ("HEAD", ""): _route(buckets.head_bucket),
    ("DELETE", ""): _route(buckets.delete_bucket),
    ("GET", ""): _route(listings.list_objects, f"{_LIST} max-keys marker", _LIST_HEADERS),
    ("GET", "list-type"): _route(
        listings.list_objects_v2,
        f"{_LIST} max-keys continuation-token start-after fetch-owner",
        _LIST_HEADERS,
    ),
    ("GET", "versions"): _route(
        listings.list_versions, f"{_LIST} max-keys key-marker version-id-marker", _LIST_HEADERS
    ),
    ("GET", "uploads"): _route(
        listings.list_uploads, f"{_LIST} max-uploads key-marker upload-id-marker"
    ),
    ("POST", "delete"): _route(writes.delete_objects, "", _BODY),
    ("GET", "location"): _route(buckets.get_location),
    ("GET", "versioning"): _route(buckets.get_versioning),
    ("PUT", "versioning"): _route(buckets.put_versioning, "", _BODY),
    ("GET", "acl"): _route(acl.get_bucket_acl),
    ("PUT", "acl"): _route(acl.put_bucket_acl, "", [*_BODY, "x-amz-acl"]),
    ("GET", "tagging"): _route(tags.get_bucket_tags),
    ("PUT", "tagging"): _route(tags.set_bucket_tags, "", _BODY),
    ("DELETE", "tagging"): _route(tags.set_bucket_tags),
    ("GET", "object-lock"): _route(locks.get_configuration),
    ("PUT", "object-lock"): _route(
        locks.put_configuration, "", [*_BODY, "x-amz-bucket-object-lock-token"]
    ),
    ("GET", "policy"): _route(policies.get_policy),
    ("PUT", "policy"): _route(policies.set_policy, "", _POLICY),
    ("DELETE", "policy"): _route(policies.set_policy),
    ("GET", "policyStatus"): _route(policies.get_status),
    ("GET", "cors"): _route(cors.get_cors),
    ("PUT", "cors"): _route(cors.put_cors, "", _BODY),
    ("DELETE", "cors"): _route(cors.delete_cors),
    ("GET", "lifecycle"): _route(lifecycle.get_lifecycle),
    ("PUT", "lifecycle"): _route(lifecycle.put_lifecycle, "", [*_BODY, lifecycle.MINIMUM_SIZE]),
    ("DELETE", "lifecycle"): _route(lifecycle.delete_lifecycle),
}
_OBJECT = {
    ("GET", ""): _route(reads.get_object, _READ, _READ_HEADERS),
    ("HEAD", ""): _route(reads.get_object, _READ, _READ_HEADERS),
    ("GET", "attributes"): _route(reads.get_object_attributes, "versionId", _ATTRIBUTES),
    ("PUT", ""): _route(writes.put_object, "", [*_BODY, *_NEW_OBJECT, *_WRITE_IF]),
    ("COPY", ""): _route(writes.copy_object, "", _COPY),
    ("DELETE", ""): _route(writes.delete_object, "versionId", _DELETE_IF),
    ("GET", "acl"): _route(acl.get_object_acl, "versionId"),
    ("PUT", "acl"): _route(acl.put_object_acl, "versionId", [*_BODY, "x-amz-acl"]),
    ("GET", "tagging"): _route(tags.get_object_tags, "versionId"),
    ("PUT", "tagging"): _route(tags.set_object_tags, "versionId", _BODY),
    ("DELETE", "tagging"): _route(tags.set_object_tags, "versionId"),
    ("GET", "retention"): _route(locks.get_retention, "versionId"),
    ("PUT", "retention"): _route(locks.put_retention, "versionId", _BODY),
    ("GET", "legal-hold"): _route(locks.get_legal_hold, "versionId"),
    ("PUT", "legal-hold"): _route(locks.put_legal_hold, "versionId", _BODY),
    ("POST", "uploads"): _route(multipart.create_upload, "", _NEW_UPLOAD),
    ("PUT", "uploadId"): _route(multipart.upload_part, "partNumber", _BODY),
    ("COPY", "uploadId"): _route(
        multipart.copy_part, "partNumber", [*_SOURCE, "x-amz-copy-source-range"]
    ),
    ("POST", "uploadId"): _route(multipart.complete_upload, "", _COMPLETE),
    ("GET", "uploadId"): _route(multipart.list_parts, "max-parts part-number-marker"),
    ("DELETE", "uploadId"): _route(multipart.abort_upload),
}
# These operations check the ACL and the policy themselves.
_PUBLIC = {
    reads.get_object,
    buckets.head_bucket,
    buckets.get_location,
    listings.list_objects,
    listings.list_objects_v2,
    listings.list_versions,
}
_METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE")
_S3_PARAMETERS = SUBRESOURCES.union(
    *({name, *each.parameters} for (_, name), each in (*_BUCKET.items(), *_OBJECT.items()))
)


def _is_feature(name: str, value: str, route: Route | None) -> bool:
    """Returns whether a parameter that the route lacks must not be ignored."""
    if route and route.operation is reads.get_object:
        # Web pages add arbitrary parameters to defeat caches.
        return name == "uploadId" or (name in SUBRESOURCES and not value)
    # Without a value it may be a new subresource, whose DELETE must not delete the object.
    return name in _S3_PARAMETERS or not (value or name.startswith("x-"))


def _find(call: Call) -> Route:
    if call.method not in _METHODS:
        raise S3Error("MethodNotAllowed", headers={"Allow": ", ".join(_METHODS)})
    routes = _OBJECT if call.key else _BUCKET if call.bucket else _SERVICE
    method = "COPY" if call.method == "PUT" and "x-amz-copy-source" in call.headers else call.method
    subresource = next((name for name in call.query if (method, name) in routes), "")
    route = routes.get((method, subresource))
    for name, value in call.query.items():
        if route and (name == subresource or name in route.parameters):
            continue
        if _is_feature(name, value, route):
            raise unsupported(f"The parameter or subresource {name[:64]}")
    if route is None:
        raise unsupported(f"{call.method} on this resource")
    return route


def _check_headers(call: Call, route: Route) -> None:
    for name in call.headers:
        if name in route.headers or not name.startswith(("x-amz-", "if-")):
            continue
        if name.startswith("if-") and call.method in ("GET", "HEAD"):
            continue  # a cache's revalidation, for which the full response is correct
        if not (name.startswith(METADATA_PREFIX) and METADATA_PREFIX in route.headers):
            raise unsupported(f"The header {name[:64]} in this request")
    if call.method == "PUT" and "content-range" in call.headers:
        raise unsupported("A partial PUT")


async def _deny(call: Call) -> Reply:
    if call.key:
        await call.store.get_bucket(call.bucket)  # a missing bucket takes precedence
    raise S3Error("AccessDenied")


def _authorize(call: Call) -> None:
    key = call.access_key
    if key and key.read_only and call.method not in ("GET", "HEAD"):
        raise S3Error("AccessDenied", "The access key is read-only.")
    if key and call.bucket:
        check_bucket_access(key, call.bucket)
    for name in _OWNERS:
        if call.headers.get(name, OWNER_ID) != OWNER_ID:
            raise S3Error("AccessDenied", f"The owner of all buckets is {OWNER_ID}.")


def select_operation(call: Call) -> Operation:
    if call.method == "OPTIONS":
        return cors.preflight
    route = _find(call)
    if call.access_key is None and route.operation not in _PUBLIC:
        return _deny
    _authorize(call)
    _check_headers(call, route)
    return route.operation

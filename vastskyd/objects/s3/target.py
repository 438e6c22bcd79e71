"""Parses addresses: HOST/BUCKET/KEY?QUERY, or the virtual-hosted BUCKET.HOST/KEY?QUERY."""

import re
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import unquote_to_bytes

from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.values import KEY_BYTES_MAX, PART_NUMBER_MAX

PARAMETERS_MAX = 100
_SUBRESOURCES = """
    abac accelerate acl analytics annotation attributes cors delete encryption intelligent-tiering
    inventory legal-hold lifecycle location logging metrics notification object-lock
    ownershipControls part policy policyStatus publicAccessBlock renameObject replication
    requestPayment restore retention select session tagging torrent uploads versioning versions
    website
"""
SUBRESOURCES = frozenset(_SUBRESOURCES.split())

_BAD_ESCAPE = re.compile("%(?![0-9A-Fa-f]{2})")


class Target(NamedTuple):
    path: str
    """As it was sent. It is never normalized, because `..` and `//` are ordinary parts of keys."""
    bucket: str
    key: bytes
    query: dict[str, str]
    is_hosted: bool
    """Whether the bucket is in the host name instead of the path."""


def to_bytes(text: str) -> bytes:
    """Returns the bytes from which a header or parameter was decoded."""
    return text.encode("utf-8", "surrogateescape")


def to_text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def _unquote(text: str) -> bytes:
    if "%" not in text:
        return to_bytes(text)
    if _BAD_ESCAPE.search(text):
        raise S3Error("InvalidURI", "The URI has an invalid percent escape.")
    return unquote_to_bytes(to_bytes(text))


def parse_query(text: str) -> dict[str, str]:
    query: dict[str, str] = {}
    for pair in filter(None, text.replace("+", " ").split("&")):
        quoted, _, value = pair.partition("=")
        name = to_text(_unquote(quoted))
        if name in query or len(query) == PARAMETERS_MAX:
            raise S3Error("InvalidArgument", "There are duplicate or too many parameters.")
        query[name] = to_text(_unquote(value))
    return query


@lru_cache(maxsize=64)
def parse_host(host: str, dns_names: frozenset[str]) -> tuple[str, tuple[str, ...]]:
    """Returns the bucket that a Host header names below one of `dns_names`. For an unknown host
    name, returns instead those of its prefixes that could be buckets."""
    name = host.partition(":")[0].lower().removesuffix(".")
    if name in dns_names or name.rpartition(".")[2].isdigit():
        return "", ()
    dots = [index for index, character in enumerate(name[:64]) if character == "." and index >= 3]
    for index in dots:
        if name[index + 1 :] in dns_names:
            return name[:index], ()
    return "", tuple(name[:index] for index in dots)


def parse_target(text: str, host_bucket: str = "") -> Target:
    if text.startswith(("http://", "https://")):  # the absolute form of RFC 9112
        text = "/" + "".join(text.split("/", 3)[3:])
    path, _, query = text.partition("?")
    bucket, key = to_bytes(host_bucket), _unquote(path)[1:]
    if not bucket:
        bucket, _, key = key.partition(b"/")
    if not path.startswith("/") or (key and not bucket):
        raise S3Error("InvalidURI")
    if len(key) > KEY_BYTES_MAX:
        raise S3Error("KeyTooLongError")
    return Target(
        path, to_text(bucket), key, parse_query(query) if query else {}, bool(host_bucket)
    )


def describe(error: S3Error, target: Target) -> S3Error:
    """Names the subject of an error, unless it has one."""
    error.elements = {
        "BucketName": target.bucket or None,
        "Key": to_text(target.key) or None,
        "VersionId": target.query.get("versionId"),
        "UploadId": target.query.get("uploadId"),
        "Resource": target.path,
    } | error.elements
    return error


def parse_count(text: str, name: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= 18):
        raise S3Error("InvalidArgument", f"{name} must be a non-negative integer.")
    return int(text)


def parse_part_number(text: str) -> int:
    number = parse_count(text, "The part number")
    if not 1 <= number <= PART_NUMBER_MAX:
        raise S3Error("InvalidArgument", f"The part number must be from 1 to {PART_NUMBER_MAX}.")
    return number

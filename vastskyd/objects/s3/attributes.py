"""Converts an object's attributes from request headers and to response headers."""

import re
from base64 import b64encode
from collections.abc import Mapping

from vastskyd.objects.s3 import acl, locks, tags
from vastskyd.objects.s3.errors import S3Error, unsupported
from vastskyd.objects.s3.target import to_bytes, to_text
from vastskyd.objects.values import Attributes

METADATA_PREFIX = "x-amz-meta-"
METADATA_BYTES_MAX = 8 * 1024
# Keeps a response below the 100 headers that Python's http.client accepts.
METADATA_ENTRIES_MAX = 75
STORED_HEADERS = {
    name.lower(): name
    for name in (
        "Cache-Control",
        "Content-Disposition",
        "Content-Encoding",
        "Content-Language",
        "Content-Type",
        "Expires",
    )
}

_TOKEN = re.compile(rb"[a-zA-Z0-9!#$%&'*+.^_`|~-]+")
_UNSAFE = re.compile("[\x00-\x08\x0a-\x1f\x7f\ud800-\udfff]")


def header_value(text: str) -> str:
    """Encodes text that a header cannot carry as in RFC 2047, as Amazon S3 does."""
    if _UNSAFE.search(text):
        return f"=?UTF-8?B?{b64encode(to_bytes(text)).decode()}?="
    return text


def from_headers(headers: Mapping[str, str]) -> Attributes:
    if (storage_class := headers.get("x-amz-storage-class")) not in (None, "", "STANDARD"):
        raise unsupported(f"The storage class {storage_class}")
    stored, metadata, size = {}, {}, 0
    for name, value in headers.items():
        if name in STORED_HEADERS:
            stored[STORED_HEADERS[name]] = header_value(value)
        elif name.startswith(METADATA_PREFIX):
            key = to_bytes(name.removeprefix(METADATA_PREFIX))
            metadata[key] = to_bytes(value)
            size += len(key) + len(metadata[key])
    if size > METADATA_BYTES_MAX or len(metadata) > METADATA_ENTRIES_MAX:
        raise S3Error("MetadataTooLarge")
    if "aws-chunked" in stored.get("Content-Encoding", ""):
        codings = map(str.strip, stored.pop("Content-Encoding").split(","))
        if remaining := ", ".join(each for each in codings if each != "aws-chunked"):
            stored["Content-Encoding"] = remaining
    plain = Attributes(stored, metadata, tags.from_headers(headers), acl.from_headers(headers))
    return locks.from_headers(headers, plain)


def to_headers(attributes: Attributes) -> dict[str, str]:
    headers = {"Content-Type": "binary/octet-stream", **attributes.headers}
    size = count = 0
    # SpreadOSD's attributes are arbitrary bytes, and have other limits.
    for name, value in attributes.metadata.items():
        fits = size + len(name) + len(value) <= METADATA_BYTES_MAX and count < METADATA_ENTRIES_MAX
        if fits and _TOKEN.fullmatch(name):
            headers[METADATA_PREFIX + name.decode()] = header_value(to_text(value))
            size, count = size + len(name) + len(value), count + 1
    if count < len(attributes.metadata):
        headers["x-amz-missing-meta"] = str(len(attributes.metadata) - count)
    return headers

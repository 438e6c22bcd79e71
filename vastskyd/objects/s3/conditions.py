"""Evaluates ranges and preconditions (RFC 9110, sections 13 and 14)."""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from email.utils import formatdate, parsedate_to_datetime
from functools import lru_cache

from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.values import Condition, ObjectInfo

_RANGE = re.compile(r"bytes=([0-9]{0,20})-([0-9]{0,20})")


def parse_http_date(text: str) -> float | None:
    try:
        parsed = parsedate_to_datetime(text)
        return (parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)).timestamp()
    except (ValueError, OverflowError, IndexError):
        return None


@lru_cache(maxsize=1024)
def http_date(seconds: int) -> str:
    return formatdate(seconds, usegmt=True)


@lru_cache(maxsize=1024)
def iso_date(seconds: int) -> str:
    """Has the resolution of Last-Modified, so that listings and HeadObject agree."""
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.000Z"


def parse_range(text: str, size: int) -> tuple[int, int] | None:
    """Returns [start, end), or None for a header that HTTP lets a server ignore.

    >>> parse_range("bytes=2-", 10), parse_range("bytes=-3", 10), parse_range("bytes=0-1,4-5", 10)
    ((2, 10), (7, 10), None)
    """
    match = _RANGE.fullmatch(text)
    first, last = match.groups() if match else ("", "")
    if not (first or last) or (first and last and int(first) > int(last)):
        return None
    if first:
        start, end = int(first), min(int(last or size) + 1, size)
    else:
        start, end = max(size - int(last), 0), size
    if start >= end:
        headers = {"Content-Range": f"bytes */{size}"}
        raise S3Error("InvalidRange", "", headers, RangeRequested=text, ActualObjectSize=str(size))
    return start, end


def parse_copy_range(text: str, size: int) -> tuple[int, int]:
    match = _RANGE.fullmatch(text)
    if not (match and match[1] and match[2] and int(match[1]) <= int(match[2])):
        raise S3Error("InvalidArgument", "x-amz-copy-source-range must be bytes=FIRST-LAST.")
    if int(match[2]) >= size:
        raise S3Error("InvalidRange", f"The source has only {size} bytes.")
    return int(match[1]), int(match[2]) + 1


def etag_matches(text: str, etag: str, *, weak: bool = False) -> bool:
    tags = (each.strip().removeprefix("W/" if weak else "") for each in text.split(","))
    return any(each == "*" or each.strip('"') == etag for each in tags)


def select_range(headers: Mapping[str, str], info: ObjectInfo) -> tuple[int, int] | None:
    if "range" not in headers:
        return None
    current = (None, f'"{info.etag}"', http_date(info.modified_ms // 1000))
    return parse_range(headers["range"], info.size) if headers.get("if-range") in current else None


def is_modified(headers: Mapping[str, str], info: ObjectInfo, prefix: str = "") -> bool:
    """Evaluates the preconditions of a read. False means 304 Not Modified."""
    modified = info.modified_ms // 1000
    if (text := headers.get(prefix + "if-match")) is not None:
        if not etag_matches(text, info.etag):
            raise S3Error("PreconditionFailed", Condition=f"{prefix}If-Match")
    elif text := headers.get(prefix + "if-unmodified-since"):
        limit = parse_http_date(text)
        if limit is not None and modified > limit:
            raise S3Error("PreconditionFailed", Condition=f"{prefix}If-Unmodified-Since")
    if (text := headers.get(prefix + "if-none-match")) is not None:
        return not etag_matches(text, info.etag, weak=True)
    if text := headers.get(prefix + "if-modified-since"):
        limit = parse_http_date(text)
        return limit is None or modified > limit
    return True


def write_condition(headers: Mapping[str, str]) -> Condition | None:
    match, none_match = headers.get("if-match"), headers.get("if-none-match")
    if match is None and none_match is None:
        return None

    def check(current: ObjectInfo | None) -> None:
        if current is None:
            if match is not None:
                raise S3Error("NoSuchKey")
        elif match is not None and not etag_matches(match, current.etag):
            raise S3Error("PreconditionFailed", Condition="If-Match")
        elif none_match is not None and etag_matches(none_match, current.etag, weak=True):
            raise S3Error("PreconditionFailed", Condition="If-None-Match")

    return check


def delete_condition(etag: str | None, size: int | None, modified: str | None) -> Condition | None:
    """Returns the condition. A missing object satisfies it, so that a deletion can be repeated."""
    if etag is None and size is None and modified is None:
        return None
    seconds = None if modified is None else _parse_any_date(modified)

    def check(current: ObjectInfo | None) -> None:
        if current is not None and not (
            (etag is None or etag_matches(etag, current.etag))
            and size in (None, current.size)
            and seconds in (None, current.modified_ms // 1000)
        ):
            raise S3Error("PreconditionFailed")

    return check


def _parse_any_date(text: str) -> int:
    try:
        parsed = datetime.fromisoformat(text)
        return int((parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)).timestamp())
    except ValueError:
        seconds = parse_http_date(text)
    if seconds is None:
        raise S3Error("InvalidArgument", "The modification time is not a valid date.")
    return int(seconds)

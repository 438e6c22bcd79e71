"""Defines the values that the store exchanges with its fronts.

Keys are bytes, ordered bytewise. Times ending in `_ms` are milliseconds since the Unix epoch.
BucketSettings, Attributes and Checksum are stored by field name: a new field needs a default.
"""

from collections.abc import AsyncIterable, Callable, Sequence
from typing import BinaryIO, Final, Literal, NamedTuple, Protocol

from msgspec import Struct

KEY_BYTES_MAX: Final = 1024
VNAME_BYTES_MAX: Final = 1024
INLINE_BYTES_MAX: Final = 16 * 1024
# The encoded size of one version's Attributes, and of one bucket's settings.
RECORD_BYTES_MAX: Final = 256 * 1024
PART_NUMBER_MAX: Final = 10_000
PAGE_ENTRIES_MAX: Final = 1000
# The ID of a version that was written while versioning was not enabled.
NULL_VERSION: Final = "null"

# "locked" is "enabled" with Object Lock. Release 0.4.0 cannot decode that value, and every write
# decodes its bucket's settings, so a gateway that would ignore locks cannot change such a bucket.
Versioning = Literal["off", "enabled", "suspended", "locked"]
RetentionMode = Literal["GOVERNANCE", "COMPLIANCE"]
Acl = Literal["private", "public-read"]


class CorsRule(Struct, frozen=True, omit_defaults=True):
    origins: tuple[str, ...]
    methods: tuple[str, ...]
    headers: tuple[str, ...] = ()
    expose_headers: tuple[str, ...] = ()
    max_age_s: int | None = None
    id: str | None = None


class ExpiryRule(Struct, frozen=True, omit_defaults=True):
    """Deletes by age under `prefix`. See `expiry_time_ms` for when an age is reached."""

    id: str = ""
    prefix: bytes = b""
    enabled: bool = True
    days: int | None = None
    """Deletes the current version, as `Store.delete` does."""
    noncurrent_days: int | None = None
    """Removes a version this long after its successor was written."""
    upload_days: int | None = None
    """Aborts incomplete multipart uploads."""
    expired_markers: bool = False
    """Removes a delete marker that is a key's only version. `days` does so too, by its age."""


class Retention(Struct, frozen=True):
    mode: RetentionMode
    until_ms: int


class DefaultRetention(Struct, frozen=True, omit_defaults=True):
    mode: RetentionMode
    days: int = 0
    years: int = 0


class BucketSettings(Struct, frozen=True, omit_defaults=True):
    versioning: Versioning = "off"
    acl: Acl = "private"
    cors: tuple[CorsRule, ...] = ()
    expiry: tuple[ExpiryRule, ...] = ()
    tags: dict[str, str] = {}
    owner: str = ""
    inline: bool = True
    """Whether objects of up to INLINE_BYTES_MAX are stored in the index."""
    locations: int | None = None
    """The number of racks that receive each new file. None means `StoreOptions.locations`."""
    extra: dict[str, str] = {}
    """Further settings of a front, which the store does not interpret."""
    retention: DefaultRetention | None = None
    """For new versions that have none of their own."""

    @property
    def keeps_versions(self) -> bool:
        return self.versioning in ("enabled", "locked")


class Bucket(Struct, frozen=True):
    name: str
    created_ms: int
    settings: BucketSettings


class Attributes(Struct, frozen=True, omit_defaults=True):
    """The mutable properties of a version. The store interprets only its lock."""

    headers: dict[str, str] = {}
    """Content-Type and similar headers."""
    metadata: dict[bytes, bytes] = {}
    """S3's user metadata without the x-amz-meta- prefix, and SpreadOSD's attributes."""
    tags: dict[str, str] = {}
    acl: Acl = "private"
    owner: str = ""
    retention: Retention | None = None
    legal_hold: bool | None = None
    """None if it has never been set."""


class Checksum(Struct, frozen=True, omit_defaults=True):
    """A front's checksum of an object or a part. The store does not interpret it."""

    algorithm: str
    value: str = ""
    type: str = ""


class ObjectInfo(Struct, frozen=True):
    """One version of a key, or a delete marker."""

    key: bytes
    version_id: str
    is_latest: bool
    is_marker: bool
    size: int
    etag: str
    """Without quotes: the MD5 in hexadecimal, or S3's "MD5-N" for a multipart object."""
    modified_ms: int
    vtime: int
    """Unix seconds, but at least the predecessor's vtime plus 1."""
    vname: bytes
    part_count: int
    """0 unless the object was created by a multipart upload."""
    attributes: Attributes
    checksum: Checksum | None
    sequence: int
    """Orders the versions of a key."""
    content: str
    """Identifies the version's files in the index; empty if it has none."""


class Summary(Struct, frozen=True):
    """The current version of a key, in a listing."""

    key: bytes
    size: int
    etag: str
    modified_ms: int


class Selector(Struct, frozen=True):
    """Selects the newest version or delete marker that matches all fields that are set."""

    version_id: str | None = None
    at_time: int | None = None
    """Matches a vtime at or before this one."""
    vtime: int | None = None
    vname: bytes | None = None


LATEST: Final = Selector()
NO_ATTRIBUTES: Final = Attributes()
DEFAULT_SETTINGS: Final = BucketSettings()


class Upload(Struct, frozen=True):
    key: bytes
    id: str
    created_ms: int
    attributes: Attributes
    checksum: Checksum | None


class Part(Struct, frozen=True):
    number: int
    size: int
    etag: str
    modified_ms: int
    checksum: Checksum | None


class Page[Entry](Struct, frozen=True):
    """One page of a listing. Entries and common prefixes both count towards its limit."""

    entries: list[Entry]
    prefixes: list[bytes]
    truncated: bool
    next_key: bytes = b""
    """If truncated, the last key or prefix of the page: the `after` of the next request."""
    next_id: str | None = None
    """If truncated at a version or an upload, its ID: the `after_id` of the next request."""


class Location(Struct, frozen=True):
    info: ObjectInfo
    sets: tuple[int, ...]
    """The sets that hold its files; empty if the data is stored in the index."""


class SetUsage(Struct, frozen=True):
    set_id: int
    files: int
    size: int


class Received(Struct, frozen=True):
    """A body that has been read completely but not yet committed."""

    size: int
    md5: bytes


class FileRange(NamedTuple):
    """Verified data in a local file, for sendfile. Valid until the next piece is requested."""

    file: BinaryIO
    offset: int
    size: int


class Hasher(Protocol):
    def update(self, data: bytes, /) -> object: ...


# An exception from a body or from any of these callbacks aborts the operation, changes nothing
# and reaches the caller unchanged.
Body = bytes | AsyncIterable[bytes]
# Runs after the last byte and before the commit. Returns the checksum to store.
Verify = Callable[[Received], Checksum | None]
# The following run inside the transaction, possibly more than once, and must not block.
# Receives the current version; None if there is none, or if it is a delete marker.
Condition = Callable[[ObjectInfo | None], None]
# Receives the upload and the listed parts. Returns the checksum to store.
VerifyParts = Callable[[Upload, Sequence[Part]], Checksum | None]

DAY_MS: Final = 86_400_000


def expiry_time_ms(since_ms: int, days: int) -> int:
    """Returns when an age of `days` is reached: as in S3, rounded up to the next midnight UTC.

    >>> expiry_time_ms(DAY_MS + 1, 2) // DAY_MS
    4
    """
    return (since_ms // DAY_MS + days + 1) * DAY_MS

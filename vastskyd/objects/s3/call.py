"""Defines what an operation receives and returns."""

from collections.abc import AsyncGenerator, Mapping
from typing import NamedTuple
from urllib.parse import quote

from aiohttp import web

from vastskyd.objects.config import AccessKey
from vastskyd.objects.errors import NoSuchKeyError
from vastskyd.objects.s3 import documents
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.s3.payload import Payload
from vastskyd.objects.s3.signature import Signer
from vastskyd.objects.s3.target import Target, parse_count
from vastskyd.objects.store import Store
from vastskyd.objects.values import (
    LATEST,
    NULL_VERSION,
    PAGE_ENTRIES_MAX,
    Body,
    FileRange,
    ObjectInfo,
    Selector,
)

SETTINGS_BYTES_MAX = 128 * 1024
LIST_BYTES_MAX = 4 * 1024 * 1024

# All access keys belong to one account, which owns everything.
OWNER_ID = "vastsky"
OWNER: documents.Children = [("ID", OWNER_ID), ("DisplayName", OWNER_ID)]


class Stream(NamedTuple):
    """The first piece is read in advance, so that its failure can still change the status."""

    first: bytes | FileRange
    rest: AsyncGenerator[bytes | FileRange]


class Reply(NamedTuple):
    status: int
    headers: dict[str, str]
    body: bytes | Stream = b""


def empty(status: int = 200) -> Reply:
    return Reply(status, {})


def xml(
    root: str, content: str | documents.Children, headers: Mapping[str, str] | None = None
) -> Reply:
    headers = {"Content-Type": "application/xml", **(headers or {})}
    return Reply(200, headers, documents.render(root, content))


def version_header(info: ObjectInfo, selector: Selector = LATEST) -> dict[str, str]:
    implicit = info.version_id == NULL_VERSION and selector is LATEST
    return {} if implicit else {"x-amz-version-id": info.version_id}


def select_version(version_id: str | None) -> Selector:
    if version_id is None:
        return LATEST
    if not (version_id and version_id.isascii() and version_id.isprintable()):
        raise S3Error("InvalidArgument", "The version ID is invalid.")
    return Selector(version_id=version_id)


def check_bucket_access(key: AccessKey, bucket: str) -> None:
    if not key.allows(bucket):
        raise S3Error("AccessDenied", "The access key is limited to other buckets.")


def names_marker(error: NoSuchKeyError, selector: Selector) -> bool:
    """Whether a request addressed a delete marker by its version ID."""
    return error.marker is not None and selector is not LATEST


class Call:
    """An authenticated or anonymous request. Header names are in lowercase."""

    __slots__ = (
        "_is_hosted",
        "_request",
        "_signer",
        "_store",
        "_timeout_s",
        "access_key",
        "bucket",
        "form_file",
        "headers",
        "key",
        "method",
        "query",
    )

    def __init__(
        self,
        store: Store,
        request: web.BaseRequest,
        target: Target,
        headers: dict[str, str],
        signer: Signer | None,
        timeout_s: float,
    ) -> None:
        self._store = store
        self.method = request.method
        _, self.bucket, self.key, self.query, self._is_hosted = target
        self.headers = headers
        self.access_key = signer.key if signer else None
        self.form_file: Body | None = None
        self._request = request
        self._signer = signer
        self._timeout_s = timeout_s

    @property
    def store(self) -> Store:
        return self._store.for_key(self.access_key)

    @property
    def selector(self) -> Selector:
        return select_version(self.query.get("versionId"))

    @property
    def url(self) -> str:
        path = quote(self.key) if self._is_hosted else f"{self.bucket}/{quote(self.key)}"
        return f"{self._request.scheme}://{self.headers.get('host', '')}/{path}"

    def page_size(self, name: str) -> int:
        text = self.query.get(name)
        return PAGE_ENTRIES_MAX if text is None else min(parse_count(text, name), PAGE_ENTRIES_MAX)

    def payload(self) -> Payload:
        return Payload(self._request, self.headers, self._signer, self._timeout_s, self.form_file)

    async def read(self, limit: int = SETTINGS_BYTES_MAX) -> bytes:
        payload = self.payload()
        payload.select_checksum()
        return await payload.document(limit)

    async def document(self, *roots: str) -> documents.Element:
        return documents.parse(await self.read(), *roots)

    def check_new_key(self) -> None:
        """Refuses a key that is not UTF-8. Those that SpreadOSD created can be read and deleted."""
        try:
            self.key.decode()
        except UnicodeDecodeError:
            raise S3Error("InvalidURI", "The key is not valid UTF-8.") from None

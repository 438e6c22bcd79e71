"""Implements SpreadOSD's operations on the store, for both of its protocols.

An operation on a missing object raises NoSuchKeyError.
"""

import os
import time
from collections import Counter
from contextlib import suppress
from typing import Final, NamedTuple
from urllib.parse import quote

from msgspec.structs import replace

from vastskyd import __version__
from vastskyd.objects.errors import (
    BucketExistsError,
    ConfigError,
    InvalidArgumentError,
    NoSuchBucketError,
    NoSuchKeyError,
    StoreError,
)
from vastskyd.objects.reader import Reader
from vastskyd.objects.spread.options import SpreadOptions
from vastskyd.objects.store import Store
from vastskyd.objects.values import LATEST, Attributes, Body, BucketSettings, ObjectInfo, Selector

# The index stores signed 64-bit integers.
INTEGER_MAX: Final = 2**63 - 1


class ReadOnlyError(StoreError):
    """The front does not accept changes."""


class ObjectKey(NamedTuple):
    """SpreadOSD's "okey". The set is 0 for data that is stored in the index."""

    key: bytes
    vtime: int
    set_id: int


async def prepare_bucket(store: Store, options: SpreadOptions) -> None:
    """Creates the bucket, or checks that an existing one keeps versions."""
    try:
        if not options.read_only:
            with suppress(BucketExistsError):
                settings = BucketSettings(versioning="enabled", inline=False)
                await store.create_bucket(options.bucket, settings)
        bucket = await store.get_bucket(options.bucket)
    except (NoSuchBucketError, InvalidArgumentError) as error:
        raise ConfigError(f"cannot use the bucket {options.bucket}: {error}") from error
    if not options.read_only and not bucket.settings.keeps_versions:
        raise ConfigError(
            f"the SpreadOSD API needs versioning; enable it on the bucket {options.bucket}"
        )


def _require_object(info: ObjectInfo | None) -> None:
    if info is None or info.is_marker:
        raise NoSuchKeyError("The key does not exist.")


class Operations:
    def __init__(self, store: Store, options: SpreadOptions, http_address: tuple[str, int]) -> None:
        self.options = options
        self._store = store
        self._bucket = options.bucket
        self._http_address = http_address
        self._started_s = time.monotonic()
        self._counters: Counter[bytes] = Counter(
            {b"cmd_read": 0, b"cmd_write": 0, b"cmd_delete": 0}
        )

    async def open(self, key: bytes, version: Selector) -> Reader:
        self._counters[b"cmd_read"] += 1
        return await self._store.open(self._bucket, key, self._or_default(version))

    async def attributes(self, key: bytes, version: Selector) -> dict[bytes, bytes]:
        info = await self._store.head(self._bucket, key, self._or_default(version))
        return info.attributes.metadata

    async def add(
        self, key: bytes, data: Body, attributes: dict[bytes, bytes], vname: bytes
    ) -> ObjectKey:
        self._require_writable()
        info = await self._store.put(
            self._bucket, key, data, attributes=Attributes(metadata=attributes), vname=vname
        )
        self._counters[b"cmd_write"] += 1
        return await self._object_key(info)

    async def update_attributes(self, key: bytes, attributes: dict[bytes, bytes]) -> ObjectKey:
        self._require_writable()
        info = await self._store.update_attributes(
            self._bucket, key, lambda old: replace(old, metadata=attributes)
        )
        return await self._object_key(info)

    async def remove(self, key: bytes) -> None:
        """Adds a delete marker, so that older versions remain readable by time and name."""
        self._require_writable()
        await self._store.delete(self._bucket, key, condition=_require_object)

    async def delete(self, key: bytes, version: Selector) -> None:
        """Deletes one version permanently."""
        self._require_writable()
        store = self._store
        _require_object(
            await store.delete_version(self._bucket, key, version, condition=_require_object)
        )
        self._counters[b"cmd_delete"] += 1

    async def url(self, key: bytes, version: Selector, local_host: str) -> str:
        """Returns a URL of the version on its set's gateway or, failing that, on this one.
        `local_host` is the address to which the client has connected."""
        info = await self._store.head(self._bucket, key, self._or_default(version))
        set_id = (await self._object_key(info)).set_id
        base = next((s.direct_url for s in self._store.config.sets if s.id == set_id), None)
        if base is None:
            host, port = self._http_address
            host = local_host if host in ("0.0.0.0", "::") else host  # noqa: S104
            base = f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"
        return f"{base.rstrip('/')}/direct/{set_id}/{info.vtime}/{quote(key, safe='')}"

    async def locate(self, key: bytes) -> list[tuple[ObjectKey, bytes | None]]:
        return [
            (ObjectKey(key, each.info.vtime, min(each.sets, default=0)), each.info.vname or None)
            for each in await self._store.locate(self._bucket, key)
        ]

    async def stat(self, name: bytes) -> int | str:
        if name == b"db_items":
            return await self._store.count_objects(self._bucket)
        values: dict[bytes, int | str] = {
            b"uptime": int(time.monotonic() - self._started_s),
            b"time": int(time.time()),
            b"pid": os.getpid(),
            b"version": __version__,
            **self._counters,
        }
        if name not in values:
            raise InvalidArgumentError("no such status")
        return values[name]

    def _or_default(self, version: Selector) -> Selector:
        return self.options.default_version if version == LATEST else version

    def _require_writable(self) -> None:
        if self.options.read_only:
            raise ReadOnlyError("read-only mode")

    async def _object_key(self, info: ObjectInfo) -> ObjectKey:
        return ObjectKey(info.key, info.vtime, min(await self._store.sets_of(info), default=0))

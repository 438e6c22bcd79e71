"""The store: buckets, versions and multipart uploads, as the fronts use them.

    async with open_store(StoreOptions(directory=path)) as store:   # from objects.gateway
        await store.put("bucket", b"key", b"data")

A method that returns has made its change durable and visible to all gateways. Besides the errors
that its docstring names, a method can raise NoSuchBucketError, InvalidArgumentError,
UnavailableError and, if it writes, NoSpaceError and ProtectedError. Cancelling a call is safe; its
change is then either applied completely or not at all.
"""

import copy
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress

from vastskyd.model.units import format_size
from vastskyd.objects.config import AccessKey, Config, StoreOptions
from vastskyd.objects.errors import (
    BucketExistsError,
    InvalidArgumentError,
    NoSpaceError,
    NoSuchBucketError,
    UnavailableError,
)
from vastskyd.objects.index import buckets, files, listing, part_map, protection, uploads, versions
from vastskyd.objects.index.database import Database, now_ms
from vastskyd.objects.reader import Reader
from vastskyd.objects.sets.table import SetTable
from vastskyd.objects.values import (
    DEFAULT_SETTINGS,
    LATEST,
    NO_ATTRIBUTES,
    NULL_VERSION,
    PAGE_ENTRIES_MAX,
    PART_NUMBER_MAX,
    Attributes,
    Body,
    Bucket,
    BucketSettings,
    Checksum,
    Condition,
    Hasher,
    Location,
    ObjectInfo,
    Page,
    Part,
    Selector,
    Summary,
    Upload,
    Verify,
    VerifyParts,
)
from vastskyd.objects.writer import Writer

_QUEUED_COUNT_MAX = 10_000


class Store:
    def __init__(self, options: StoreOptions, index: Database, sets: SetTable) -> None:
        self.options = options
        self.index = index
        self.sets = sets
        self.config = Config()
        self.problems: dict[str, str] = {}
        """The background tasks whose last pass has failed, with the reason."""
        self.reclaimed_ms = 0
        """Files that were queued for deletion by this time need not wait."""
        self.keeps_files = False
        """Suspends the deletion queue and the sweep."""
        self._keys: dict[str, AccessKey] = {}
        self._append_only = False

    def configure(self, config: Config) -> None:
        """Applies a new configuration, or raises ConfigError and keeps the previous one."""
        self.sets.configure(config.sets)
        self.config = config
        self._keys = {key.id: key for key in config.keys}

    def access_key(self, key_id: str) -> AccessKey | None:
        """Looks up a key in the current configuration file."""
        return self._keys.get(key_id)

    def for_key(self, key: AccessKey | None) -> "Store":
        """Returns the store for one request, which refuses what an append-only key must not do."""
        if not (key and key.append_only):
            return self
        restricted = copy.copy(self)
        restricted._append_only = True
        return restricted

    def _check_lock(self, settings: BucketSettings, attributes: Attributes) -> None:
        protection.check_supported(settings, attributes)
        if self._append_only and attributes.retention:
            protection.check_append_only_lock(settings, attributes.retention, now_ms())

    def _refuse_append_only(self, action: str) -> None:
        if self._append_only:
            raise protection.append_only(action)

    async def create_bucket(self, name: str, settings: BucketSettings = DEFAULT_SETTINGS) -> Bucket:
        """Raises BucketExistsError. Accepts 1 to 255 of A-Za-z0-9._-; fronts can be stricter."""
        if self._append_only:  # Clients such as rclone create the bucket before each upload.
            with suppress(NoSuchBucketError):
                await self.get_bucket(name)
                raise BucketExistsError("The bucket exists already.")
            raise protection.append_only("create a bucket")
        return await self.index.write(buckets.create, name, settings)

    async def get_bucket(self, name: str) -> Bucket:
        return await self.index.read(buckets.get, name)

    async def list_buckets(self) -> list[Bucket]:
        """Returns all buckets, ordered by name."""
        return await self.index.read(buckets.get_all)

    async def update_bucket(
        self, name: str, change: Callable[[BucketSettings], BucketSettings]
    ) -> Bucket:
        """Applies `change` atomically. Versioning cannot return to "off", or leave "locked"."""
        self._refuse_append_only("change a bucket")
        return await self.index.write(buckets.update, name, change)

    async def delete_bucket(self, name: str) -> None:
        """Raises BucketNotEmptyError. Aborts the bucket's incomplete uploads."""
        self._refuse_append_only("delete a bucket")
        await self.index.write(uploads.delete_bucket, name)

    async def put(
        self,
        bucket: str,
        key: bytes,
        body: Body,
        *,
        attributes: Attributes = NO_ATTRIBUTES,
        vname: bytes = b"",
        hashers: Sequence[Hasher] = (),
        verify: Verify | None = None,
        condition: Condition | None = None,
    ) -> ObjectInfo:
        """Stores a new version. A missing bucket is reported before the body is read.

        The store computes the MD5. It also feeds the body to `hashers`, in a thread unless the
        body is small, and then calls `verify`. To copy an object, pass `Reader.chunks()`.
        """
        versions.check_names(key, vname)
        settings = (await self.get_bucket(bucket)).settings
        self._check_lock(settings, attributes)
        # Deleting needs space in the index too, so inline data must not use it up.
        inline = settings.inline and self.index.has_space(self.options.reserve_bytes)
        async with self._writer(settings, inline=inline) as writer:
            data = await writer.receive(body, hashers, verify)
            content = min(data.copies.values(), default="")
            new = versions.NewVersion(data, attributes, vname, content, 0, self._append_only)
            return await self.index.write(versions.put, bucket, key, new, condition)

    async def renew(
        self, bucket: str, old: ObjectInfo, attributes: Attributes, condition: Condition | None
    ) -> ObjectInfo | None:
        """Like a `put` of the data of `old`, but reuses its files. Returns None and changes nothing
        unless that `put` would replace `old`, because a file belongs to only one version."""
        if self._append_only or old.version_id != NULL_VERSION or not old.content:
            return None
        return await self.index.write(versions.renew, bucket, old, attributes, condition)

    async def head(self, bucket: str, key: bytes, selector: Selector = LATEST) -> ObjectInfo:
        """Raises NoSuchKeyError, also at a delete marker, or its subclass NoSuchVersionError."""
        return await self.index.read(versions.get, bucket, key, selector)

    async def open(self, bucket: str, key: bytes, selector: Selector = LATEST) -> Reader:
        """Like `head`, for reading. The Reader holds no resources and needs no closing.

        reader.info                                the ObjectInfo
        await reader.read(start=0, end=None)       the bytes [start, end), cut at the object's end
        reader.chunks(start=0, end=None)           the same as an async generator of bytes
        reader.pieces(start=0, end=None)           likewise, of bytes or FileRange (sendfile)

        Data is verified before it is yielded, so get the first chunk before sending the status,
        and abort the connection at a later CorruptError or UnavailableError. Wrap a generator in
        contextlib.aclosing. If a version with many parts is deleted before its first chunk, that
        raises VanishedError.
        """
        stored = await self.index.read(versions.get_with_data, bucket, key, selector)
        if stored.info.part_count > part_map.STEP and not stored.part_map:  # from release 0.4.0
            stored = stored._replace(part_map=part_map.build(files.sizes(stored.files)))
            with suppress(NoSpaceError, UnavailableError):
                await self.index.write(part_map.save, bucket, stored.info, stored.part_map)
        return Reader(stored, self.index, self.sets)

    async def update_attributes(
        self,
        bucket: str,
        key: bytes,
        change: Callable[[Attributes], Attributes],
        selector: Selector = LATEST,
        *,
        bypass: bool = False,
    ) -> ObjectInfo:
        """Changes tags, ACL, metadata or the lock atomically, without a new version. Raises like
        `head`. `bypass` overrides governance retention."""
        return await self.index.write(
            versions.update_attributes, bucket, key, selector, change, bypass, self._append_only
        )

    async def delete(
        self, bucket: str, key: bytes, *, condition: Condition | None = None
    ) -> ObjectInfo | None:
        """Deletes a key, which need not exist. Returns the new delete marker, or None if
        versioning is off. Concurrent calls share commits, so use asyncio.gather for a batch."""
        versions.check_names(key)
        return await self.index.write(versions.delete, bucket, key, condition, self._append_only)

    async def delete_version(
        self,
        bucket: str,
        key: bytes,
        selector: Selector,
        *,
        condition: Condition | None = None,
        bypass: bool = False,
    ) -> ObjectInfo | None:
        """Removes one version or delete marker permanently and returns it, or None if nothing
        matches. Here `condition` receives the selected version, even if it is a marker."""
        self._refuse_append_only("delete a version")
        return await self.index.write(
            versions.delete_version, bucket, key, selector, condition, bypass
        )

    async def list_objects(
        self,
        bucket: str,
        *,
        prefix: bytes = b"",
        delimiter: bytes = b"",
        after: bytes = b"",
        limit: int = PAGE_ENTRIES_MAX,
    ) -> Page[Summary]:
        """Lists the current keys and common prefixes that sort after `after`."""
        query = listing.Query(bucket, prefix, delimiter, after, None, limit)
        return await self.index.read(listing.objects, query)

    async def list_versions(
        self,
        bucket: str,
        *,
        prefix: bytes = b"",
        delimiter: bytes = b"",
        after: bytes = b"",
        after_id: str | None = None,
        limit: int = PAGE_ENTRIES_MAX,
    ) -> Page[ObjectInfo]:
        """Lists versions and delete markers by key, newest first, without their attributes. The
        version `after_id` need not exist any more."""
        query = listing.Query(bucket, prefix, delimiter, after, after_id, limit)
        return await self.index.read(listing.all_versions, query)

    async def locate(self, bucket: str, key: bytes, limit: int = 10_000) -> list[Location]:
        """Returns the newest `limit` versions of a key, newest first, without delete markers."""
        return await self.index.read(versions.locate, bucket, key, limit)

    async def sets_of(self, info: ObjectInfo) -> tuple[int, ...]:
        """Returns the sets that hold a version's files. `sets.config(id)` describes a set."""
        return await self.index.read(files.sets_of, info.content)

    async def count_objects(self, bucket: str) -> int:
        """Counts the versions that are not delete markers. The time is linear in their number."""
        return await self.index.scan(versions.count, bucket)

    async def create_upload(
        self,
        bucket: str,
        key: bytes,
        *,
        attributes: Attributes = NO_ATTRIBUTES,
        checksum: Checksum | None = None,
    ) -> Upload:
        """Starts a multipart upload. `checksum` records the algorithm and type for its parts."""
        versions.check_names(key)
        if attributes.retention:
            self._check_lock((await self.get_bucket(bucket)).settings, attributes)
        return await self.index.write(uploads.create, bucket, key, attributes, checksum)

    async def get_upload(self, bucket: str, key: bytes, upload_id: str) -> Upload:
        """Raises NoSuchUploadError, as do all methods with an `upload_id`."""
        return await self.index.read(uploads.get, bucket, key, upload_id)

    async def put_part(
        self,
        bucket: str,
        key: bytes,
        upload_id: str,
        number: int,
        body: Body,
        *,
        hashers: Sequence[Hasher] = (),
        verify: Verify | None = None,
    ) -> Part:
        """Stores or replaces a part, like `put`."""
        if not 1 <= number <= PART_NUMBER_MAX:
            raise InvalidArgumentError(f"The part number must be from 1 to {PART_NUMBER_MAX}.")
        settings = (await self.get_bucket(bucket)).settings
        await self.get_upload(bucket, key, upload_id)
        async with self._writer(settings, inline=False) as writer:
            data = await writer.receive(body, hashers, verify)
            return await self.index.write(uploads.put_part, bucket, key, upload_id, number, data)

    async def list_parts(
        self,
        bucket: str,
        key: bytes,
        upload_id: str,
        *,
        after: int = 0,
        limit: int = PART_NUMBER_MAX,
    ) -> list[Part]:
        """Returns the uploaded parts with a number above `after`, in ascending order."""
        return await self.index.read(uploads.list_parts, bucket, key, upload_id, after, limit)

    async def object_parts(
        self, info: ObjectInfo, *, after: int = 0, limit: int = PART_NUMBER_MAX
    ) -> list[Part]:
        """Returns the parts of a completed multipart object, or [] for any other object. Raises
        NoSuchKeyError if the version has been deleted since."""
        return await self.index.read(uploads.object_parts, info, after, limit)

    async def complete_upload(
        self,
        bucket: str,
        key: bytes,
        upload_id: str,
        parts: Sequence[tuple[int, str]],
        *,
        verify: VerifyParts | None = None,
        condition: Condition | None = None,
    ) -> ObjectInfo:
        """Joins `parts`, given as (number, ETag without quotes), and discards the others.

        Raises InvalidPartError, InvalidPartOrderError or PartTooSmallError. Repeating the call
        returns the same version, as long as it is the current one.
        """
        request = uploads.Completion(
            parts, self.options.part_bytes_min, verify, condition, self._append_only
        )
        return await self.index.write(uploads.complete, bucket, key, upload_id, request)

    async def abort_upload(self, bucket: str, key: bytes, upload_id: str) -> None:
        await self.index.write(uploads.abort, bucket, key, upload_id)

    async def list_uploads(
        self,
        bucket: str,
        *,
        prefix: bytes = b"",
        delimiter: bytes = b"",
        after: bytes = b"",
        after_id: str | None = None,
        limit: int = PAGE_ENTRIES_MAX,
    ) -> Page[Upload]:
        """Lists incomplete uploads by key, oldest first."""
        query = listing.Query(bucket, prefix, delimiter, after, after_id, limit)
        return await self.index.read(listing.incomplete_uploads, query)

    @asynccontextmanager
    async def _writer(self, settings: BucketSettings, *, inline: bool) -> AsyncIterator[Writer]:
        locations = settings.locations or self.options.locations
        try:
            async with Writer(self.sets, locations, inline=inline) as writer:
                yield writer
        except NoSpaceError as error:
            if not (queued := await self.index.read(files.queued, _QUEUED_COUNT_MAX)):
                raise
            raise NoSpaceError(
                f"{error} Deleted objects still occupy at least"
                f" {format_size(sum(each.size for each in queued))} for up to"
                f" {self.options.delete_delay_s:.0f} s; `{self.options.reclaim_command}` frees"
                " that space now."
            ) from error

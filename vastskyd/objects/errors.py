"""Defines the errors that the store raises. Each front maps them to its own protocol."""

from vastskyd.objects.values import ObjectInfo


class StoreError(Exception):
    """Base of the store's errors. The message can be shown to a client."""


class ConfigError(StoreError):
    """The options, the configuration file, the index or a set's directory cannot be used."""


class InvalidArgumentError(StoreError):
    """A name, a version ID or an attribute is malformed or exceeds its limit."""


class KeyTooLongError(InvalidArgumentError):
    """The key exceeds KEY_BYTES_MAX."""


class NoSuchBucketError(StoreError):
    """The bucket does not exist."""


class BucketExistsError(StoreError):
    """A bucket of that name exists already."""


class BucketNotEmptyError(StoreError):
    """The bucket still has versions or delete markers."""


class BucketStateError(StoreError):
    """The change conflicts with the bucket's versioning or Object Lock."""


class NoObjectLockError(StoreError):
    """The request needs a bucket with Object Lock."""


class ProtectedError(StoreError):
    """A lock or an append-only access key forbids the change."""


class NoSuchKeyError(StoreError):
    """No version matches. If the match is a delete marker, `marker` describes it."""

    def __init__(self, message: str, marker: ObjectInfo | None = None) -> None:
        super().__init__(message)
        self.marker = marker


class NoSuchVersionError(NoSuchKeyError):
    """The key has no version with the requested ID."""


class NoSuchUploadError(StoreError):
    """The multipart upload does not exist, or was completed or aborted."""


class InvalidPartError(StoreError):
    """A listed part was not uploaded, or has another ETag."""


class InvalidPartOrderError(StoreError):
    """The listed part numbers are not ascending."""


class PartTooSmallError(StoreError):
    """A part other than the last is below the minimum size."""


class NoSpaceError(StoreError):
    """The index, or every eligible set, is full."""


class UnavailableError(StoreError):
    """The index or a set did not respond in time. The request can be repeated."""


class CommitUnknownError(UnavailableError):
    """The index did not confirm a commit, so the change may or may not have been applied."""


class VanishedError(UnavailableError):
    """The version was deleted while it was being read."""

    def __init__(self) -> None:
        super().__init__("The object was deleted while it was being read.")


class CorruptError(StoreError):
    """Every copy of the requested data is missing or fails its checksum."""

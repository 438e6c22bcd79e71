"""Decides what Object Lock and append-only access keys allow."""

from datetime import UTC, datetime

from msgspec.structs import replace

from vastskyd.objects.errors import NoObjectLockError, ProtectedError
from vastskyd.objects.values import DAY_MS, Attributes, BucketSettings, Retention


def append_only(action: str) -> ProtectedError:
    return ProtectedError(f"The access key is append-only, so it cannot {action}.")


def require_object_lock(settings: BucketSettings) -> None:
    if settings.versioning != "locked":
        raise NoObjectLockError("The bucket does not have Object Lock enabled.")


def check_supported(settings: BucketSettings, attributes: Attributes) -> None:
    if attributes.retention or attributes.legal_hold is not None:
        require_object_lock(settings)


def for_new_version(settings: BucketSettings, attributes: Attributes, now_ms: int) -> Attributes:
    check_supported(settings, attributes)
    if attributes.retention or not (default := settings.retention):
        return attributes
    days = default.days + 365 * default.years + (default.years + 3) // 4  # with all leap days
    return replace(attributes, retention=Retention(default.mode, now_ms + days * DAY_MS))


def _check_retention(retention: Retention | None, now_ms: int, bypass: bool) -> None:
    if retention and now_ms < retention.until_ms and (retention.mode == "COMPLIANCE" or not bypass):
        until = datetime.fromtimestamp(retention.until_ms // 1000, UTC)
        raise ProtectedError(
            f"The version is locked in {retention.mode.lower()} mode until {until:%F %T} UTC."
        )


def check_unlocked(attributes: Attributes, now_ms: int, *, bypass: bool = False) -> None:
    """Raises ProtectedError for a locked version. `bypass` overrides governance retention."""
    if attributes.legal_hold:
        raise ProtectedError("The version has a legal hold.")
    _check_retention(attributes.retention, now_ms, bypass)


def check_change(old: Attributes, new: Attributes, now_ms: int, *, bypass: bool) -> None:
    """Refuses changes that a lock forbids. S3 allows new tags, ACLs and a longer retention."""
    if (old.headers, old.metadata) != (new.headers, new.metadata):
        check_unlocked(old, now_ms)
    before, after = old.retention, new.retention
    if before and not (after and after.mode == before.mode and after.until_ms >= before.until_ms):
        _check_retention(before, now_ms, bypass)


def check_append_only_change(old: Attributes, new: Attributes) -> None:
    if new != replace(old, retention=new.retention, legal_hold=old.legal_hold or new.legal_hold):
        raise append_only("release a legal hold, or change the tags or the ACL of a version")

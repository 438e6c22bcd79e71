"""Decides what Object Lock and append-only access keys allow."""

from datetime import UTC, datetime, timedelta

from msgspec.structs import replace

from vastskyd.objects.errors import NoObjectLockError, ProtectedError
from vastskyd.objects.values import DAY_MS, Attributes, BucketSettings, DefaultRetention, Retention

# Nobody can shorten a compliance lock, so an append-only key's are limited to this or the default.
_COMPLIANCE_DAYS_MAX = 366
# Clients compute dates with their own clocks, which signatures allow to differ by this much.
_SKEW_MS = 15 * 60 * 1000


def append_only(action: str) -> ProtectedError:
    return ProtectedError(f"The access key is append-only, so it cannot {action}.")


def require_object_lock(settings: BucketSettings) -> None:
    if settings.versioning != "locked":
        raise NoObjectLockError("The bucket does not have Object Lock enabled.")


def check_supported(settings: BucketSettings, attributes: Attributes) -> None:
    if attributes.retention or attributes.legal_hold is not None:
        require_object_lock(settings)


def _end_ms(default: DefaultRetention, now_ms: int) -> int:
    """Uses whole seconds, like clients that renew a lock. 29 February can become 1 March."""
    now = datetime.fromtimestamp(now_ms // 1000, UTC)
    month = now.replace(year=now.year + default.years, day=1)
    return int((month + timedelta(now.day - 1 + default.days)).timestamp()) * 1000


def _at_least(asked: Retention | None, default: DefaultRetention, now_ms: int) -> Retention:
    mode = asked.mode if asked and default.mode == "GOVERNANCE" else default.mode
    return Retention(mode, max(asked.until_ms if asked else 0, _end_ms(default, now_ms)))


def for_new_version(
    settings: BucketSettings, attributes: Attributes, now_ms: int, *, append_only: bool = False
) -> Attributes:
    """An append-only key gets at least the default, however long its upload has taken."""
    check_supported(settings, attributes)
    if (attributes.retention and not append_only) or not (default := settings.retention):
        return attributes
    return replace(attributes, retention=_at_least(attributes.retention, default, now_ms))


def _check_bounded(settings: BucketSettings, asked: Retention, now_ms: int) -> None:
    default_ms = _end_ms(settings.retention, now_ms) if settings.retention else 0
    most_ms = max(default_ms, now_ms + _COMPLIANCE_DAYS_MAX * DAY_MS)
    if asked.mode == "COMPLIANCE" and asked.until_ms > most_ms + _SKEW_MS:
        raise append_only(
            f"lock a version in compliance mode for more than {_COMPLIANCE_DAYS_MAX} days, unless"
            " the bucket's default retention is that long"
        )


def check_append_only_lock(settings: BucketSettings, asked: Retention, now_ms: int) -> None:
    _check_bounded(settings, asked, now_ms)
    if settings.retention and _at_least(asked, settings.retention, now_ms - _SKEW_MS) != asked:
        raise append_only("ask for a shorter or weaker retention than the bucket's default")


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


def check_append_only_change(
    settings: BucketSettings, old: Attributes, new: Attributes, now_ms: int
) -> None:
    if new.retention and new.retention != old.retention:
        _check_bounded(settings, new.retention, now_ms)
    if new != replace(old, retention=new.retention, legal_hold=old.legal_hold or new.legal_hold):
        raise append_only("release a legal hold, or change the tags or the ACL of a version")

"""Adapts records for peers that run an older release.

Each side sends its protocol level in the hello. A release that adds fields to records raises
`LEVEL` and lists them in the record's `ADDED`. Peers ignore unknown fields, but a user's request
that needs one is refused, because the peer would do something other than what was requested.
"""

from typing import Any, Final

import msgspec

from vastskyd.model.errors import (
    ConflictError,
    RefusedError,
    RivalError,
    SupersededError,
    VastskyError,
)
from vastskyd.model.record import Record

OLDEST: Final = 5
"""The lowest level of a peer. Stored records of all levels stay readable."""
OLDEST_RELEASE: Final = "0.7.0"
LEVEL: Final = 8
"""The level of this release. A feature gate compares with the level that introduced the feature,
never with this one."""


def adapt_request(request: Record, level: int | None) -> Any:
    """Returns the request without the fields that the peer does not support. Without a hello, its
    level is None.

    Raises ConflictError if the request uses one of them.
    """
    if level is None:
        return without_unused_fields(request)
    for part in (request, *getattr(request, "add_nfs", ()), *(getattr(request, "nfs", ()) or ())):
        for member, since in part.ADDED.items():
            if since > level and member not in part.ADVISORY and not _has_default(part, member):
                raise ConflictError(
                    f"the other host runs an older vastskyd, which does not support {member!r}",
                    hint="upgrade vastskyd there first; `vastskyd --version` shows the version",
                )
    # All releases reject unknown fields in user requests.
    unknown = {member for member, since in request.ADDED.items() if since > level}
    return _without(request, unknown) if unknown else request


def without_unused_fields(value: Any) -> Any:
    """Omits added fields that have their defaults, so that all releases encode the value alike."""
    if isinstance(value, Record):
        value = _without(value, {each for each in value.ADDED if _has_default(value, each)})
    if isinstance(value, tuple | list):
        return [without_unused_fields(item) for item in value]
    if isinstance(value, dict):
        return {key: without_unused_fields(item) for key, item in value.items()}
    return value


def with_fixed_copies(request: Record) -> Record:
    """Replaces a request for the cluster's default number of copies as stored digests expect."""
    if getattr(request, "copies", None) != 0:
        return request
    fixed = msgspec.structs.replace(request, copies=2)
    return fixed if _has_default(fixed, "copies") else request


def _without(record: Record, omitted: set[str]) -> Any:
    keys = record.__struct_encode_fields__  # type: ignore[attr-defined, unused-ignore]
    names = zip(record.__struct_fields__, keys, strict=True)
    members = {key: getattr(record, name) for name, key in names if name not in omitted}
    return list(members.values()) if record.__struct_config__.array_like else members


def _has_default(record: Record, member: str) -> bool:
    field = next(field for field in msgspec.structs.fields(record) if field.name == member)
    default = field.default
    if field.default_factory is not msgspec.NODEFAULT:
        default = field.default_factory()
    return bool(getattr(record, member) == default)


def error_code(error: VastskyError) -> str:
    # Only peers that name their history cause the last two.
    if isinstance(error, RefusedError | SupersededError | RivalError):
        return error.peer_code
    return error.code

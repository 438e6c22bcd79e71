"""Adapts records for peers that run an older release.

Each side sends its protocol level in the hello. A release that adds fields to records raises
`LEVEL` and lists them in the record's `ADDED`. Release 0.2.0 rejects unknown fields, so they are
omitted for it. Later releases ignore unknown fields, but a user's request that needs one is
refused, because the peer would do something other than what was requested.
"""

from functools import cache
from typing import Any, Final, get_args

import msgspec

from vastskyd.model.api.views import VolumeView
from vastskyd.model.cluster.jobs import ADDED_JOB_KINDS, JobKind
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.pools import Pool
from vastskyd.model.cluster.records import DEFAULT_LAYOUT, Cluster, Layout
from vastskyd.model.errors import (
    ConflictError,
    RefusedError,
    RivalError,
    SupersededError,
    VastskyError,
)
from vastskyd.model.ondisk.disk_metadata import ExtentRecord
from vastskyd.model.protocol.peer_requests import ApplyDesiredState
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import VolumeSpec

OLDEST: Final = 0
"""The level of release 0.2.0, whose hello contains no level."""
LEVEL: Final = 5
"""The level of this release. A feature gate compares with the level that introduced the feature,
never with this one."""

ADDED_LAYOUTS: Final = {Layout.MIRROR: 1, Layout.RAID5: 2, Layout.RAID6: 2}
"""The layouts that older releases do not support, with the level that introduced each.

An older release would reject an answer that contains one, so it receives the default layout
instead. The manager places no leg of such a volume on its host.
"""

_MARKS_REFUSALS: Final = 2

# From this level on, peers ignore unknown fields. Converting records for them would cost time and
# add default values to sparse records, so it is limited to those that can contain one of _NEWER.
_UNCONVERTED_FROM: Final = 1
# The types that can carry a job kind or layout that such a peer lacks. A desired state has only
# layouts that its host has reported, and a report lists them as plain strings.
_NEWER: Final = (JobKind, VolumeView, ExtentRecord)
_ALL_KNOWN_FROM: Final = max(
    *ADDED_LAYOUTS.values(), *(since for since, _ in ADDED_JOB_KINDS.values())
)
_PARITY_FROM: Final = ADDED_LAYOUTS[Layout.RAID5]
_UNZEROED_FROM: Final = Pool.ADDED["unzeroed"]
_CRYPT_FROM: Final = VolumeSpec.ADDED["crypt"]
_PLAIN: Final = frozenset({str, int, float, bool, bytes, type(None)})


def adapt_request(request: Record, level: int | None) -> Any:
    """Returns the request without the fields that the peer does not support.

    Raises ConflictError if the request uses one of them.
    """
    if level is not None and level < Cluster.ADDED["copies"]:
        request = with_fixed_copies(request)
    for part in (request, *getattr(request, "add_nfs", ()), *(getattr(request, "nfs", ()) or ())):
        for member, since in part.ADDED.items():
            if level is not None and since > level and not _has_default(part, member):
                raise _unknown(member)
    for value in msgspec.structs.astuple(request):
        if level is not None and isinstance(value, Layout) and not _knows_layout(value, level):
            raise _unknown(value)
    if isinstance(request, ApplyDesiredState) and level is not None and level < _CRYPT_FROM:
        request = _without_encrypted_devices(request)
    if level is not None and any(since > level for since in request.ADDED.values()):
        return _adapt_record(request, level)  # all releases reject unknown fields in user requests
    return adapt(request, level)


def with_fixed_copies(request: Record) -> Record:
    """Replaces a request for the cluster's default number of copies with that of older releases."""
    if getattr(request, "copies", None) != 0:
        return request
    fixed = msgspec.structs.replace(request, copies=2)
    return fixed if _has_default(fixed, "copies") else request


def _without_encrypted_devices(request: ApplyDesiredState) -> ApplyDesiredState:
    """Keeps a head that was downgraded from exposing encrypted volumes as plain ones."""
    replace, head = msgspec.structs.replace, request.desired.head
    if not any(volume.crypt for volume in head.volumes):
        return request
    volumes = tuple(replace(v, exposed=False) if v.crypt else v for v in head.volumes)
    return replace(request, desired=replace(request.desired, head=replace(head, volumes=volumes)))


def _unknown(name: str) -> ConflictError:
    return ConflictError(
        f"the other host runs an older vastskyd, which does not support {str(name)!r}",
        hint="upgrade vastskyd there first; `vastskyd --version` shows the version",
    )


def _knows_layout(layout: Layout, level: int) -> bool:
    return ADDED_LAYOUTS.get(layout, OLDEST) <= level


def adapt(value: Any, level: int | None) -> Any:
    """Returns the value in a form that a peer of that level can decode.

    Before the hello the level is None, and new fields are omitted if they have their default
    values.
    """
    if type(value) in _PLAIN or (level is not None and _is_understood(value, level)):
        return value
    if isinstance(value, Record):
        if level is not None and level < _PARITY_FROM:
            value = _without_parity(value)
        if level is not None and level < _UNZEROED_FROM:
            _refuse_unzeroed_pool(value)
        if level is not None and level < _CRYPT_FROM:
            _refuse_encrypted_extent(value)
        is_plain = level and isinstance(value, VolumeView | ExtentRecord)
        return value if is_plain else _adapt_record(value, level)
    if isinstance(value, Layout) and level is not None and not _knows_layout(value, level):
        return DEFAULT_LAYOUT
    if isinstance(value, JobKind) and level is not None and value in ADDED_JOB_KINDS:
        since, instead = ADDED_JOB_KINDS[value]
        return value if since <= level else instead
    if isinstance(value, tuple | list):
        return [adapt(item, level) for item in value]
    if isinstance(value, dict):
        return {key: adapt(item, level) for key, item in value.items()}
    return value


def _without_parity(record: Record) -> Record:
    """Presents a volume with parity as the mirror that tolerates as many failures.

    Raises ConflictError for disk metadata, from which a manager would rebuild such a mirror.
    """
    if isinstance(record, ExtentRecord) and (record.parity or is_journal(record.segment)):
        raise _unknown("parity")
    if not isinstance(record, VolumeView) or not record.parity_legs:
        return record
    note = (
        f"its layout is {record.layout} with {record.data_legs}+{record.parity_legs} legs;"
        " upgrade vastskyd on this host to see that"
    )
    return msgspec.structs.replace(
        record,
        layout=DEFAULT_LAYOUT,
        copies=record.parity_legs + 1,
        message="; ".join(filter(None, (record.message, note))),
    )


def _refuse_unzeroed_pool(record: Record) -> None:
    """Raises ConflictError for disk metadata from which an older manager would rebuild a pool
    without its new fields."""
    if isinstance(record, ExtentRecord) and record.pool is not None and record.pool.unzeroed:
        raise _unknown("unzeroed pools")


def _refuse_encrypted_extent(record: Record) -> None:
    """Raises ConflictError for disk metadata from which an older manager would rebuild an encrypted
    volume as a plain one."""
    if isinstance(record, ExtentRecord) and record.key_id:
        raise _unknown("encrypted volumes")


def _is_understood(value: Any, level: int) -> bool:
    if level < _UNCONVERTED_FROM or level >= _ALL_KNOWN_FROM:
        return level >= _UNCONVERTED_FROM
    kind: type = type(value)
    return not (isinstance(value, tuple | list | dict) or _has_newer(kind))


@cache
def _has_newer(kind: Any) -> bool:
    """Returns whether a value of this type can contain one of _NEWER."""
    parts = get_args(kind)
    if not parts and isinstance(kind, type) and issubclass(kind, Record):
        parts = tuple(field.type for field in msgspec.structs.fields(kind))
    return kind in _NEWER or any(map(_has_newer, parts))


def _adapt_record(record: Record, level: int | None) -> Any:
    known = _known_members(type(record), level) if level is not None else _used_members(record)
    members = {key: adapt(getattr(record, name), level) for name, key in known}
    return list(members.values()) if record.__struct_config__.array_like else members


@cache
def _known_members(kind: type[Record], level: int) -> tuple[tuple[str, str], ...]:
    """Returns the (attribute name, wire name) of each field that a peer of that level supports.

    The result is cached, because a storage host's desired state may have thousands of records.
    """
    names = zip(kind.__struct_fields__, kind.__struct_encode_fields__, strict=True)
    return tuple((name, key) for name, key in names if kind.ADDED.get(name, OLDEST) <= level)


def _used_members(record: Record) -> tuple[tuple[str, str], ...]:
    """Returns the fields of the oldest release, and later fields with non-default values."""
    names = zip(record.__struct_fields__, record.__struct_encode_fields__, strict=True)
    return tuple(
        (name, key)
        for name, key in names
        if record.ADDED.get(name, OLDEST) == OLDEST or not _has_default(record, name)
    )


def _has_default(record: Record, member: str) -> bool:
    field = next(field for field in msgspec.structs.fields(record) if field.name == member)
    default = field.default
    if field.default_factory is not msgspec.NODEFAULT:
        default = field.default_factory()
    return bool(getattr(record, member) == default)


def error_code(error: VastskyError, level: int = LEVEL) -> str:
    if isinstance(error, SupersededError | RivalError):  # only for peers that name their history
        return error.peer_code
    is_marked = isinstance(error, RefusedError) and level >= _MARKS_REFUSALS
    return RefusedError.peer_code if is_marked else error.code

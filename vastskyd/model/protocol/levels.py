"""Defines the protocol level, which each side sends in the hello, and the encoding of requests."""

from collections.abc import Iterator, Mapping
from enum import Enum
from functools import cache
from typing import Any, Final

import msgspec

from vastskyd.model.errors import (
    ConflictError,
    RefusedError,
    RivalError,
    SupersededError,
    VastskyError,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import previous_release
from vastskyd.model.record import Record

LEVEL: Final = 9
"""Each release raises it by one. A peer must have at least the previous one."""
OLDEST: Final = LEVEL - 1


def release_of(level: int) -> str:
    return f"0.{level + 2}.0"


def describe_outdated(node: NodeId, level: int) -> tuple[str, str]:
    """Returns why a node of this level is refused, without the node's name, and the remedy."""
    runs, current = f"runs vastskyd {release_of(level)}", release_of(LEVEL)
    if level >= OLDEST:
        return f"{runs}, but the cluster uses features of {current}", f"upgrade vastskyd on {node}"
    return f"{runs}, which cannot work beside {current}", (
        f"upgrade {node} offline: stop its programs and vastskyd, install the packages, and reboot"
        ' it; see "Upgrading an older release" in the manual'
    )


def without_defaults(value: Any) -> Any:
    """Omits the fields that have their defaults. A release that lacks such a field then accepts
    the request, and computes the same digest.

    msgspec's `omit_defaults` compares by identity, so it would keep a decoded 0.0.
    """
    if isinstance(value, Record) and not value.__struct_config__.array_like:
        return {key: without_defaults(member) for key, member in _set_fields(value)}
    if isinstance(value, tuple | list):
        return [without_defaults(item) for item in value]
    if isinstance(value, Mapping):
        return {key: without_defaults(item) for key, item in value.items()}
    return value


def new_feature(request: Record) -> str:
    """Describes the first part of the request that the previous release lacks; empty if none."""
    parts = _parts(request) if previous_release.NEW else ()
    return next((words for name, words in parts if name in previous_release.NEW), "")


def needs_upgrade_error(feature: str, nodes: str) -> ConflictError:
    return ConflictError(
        f"{feature} is new in vastskyd {release_of(LEVEL)}, and needs that release on {nodes}",
        hint="upgrade the remaining hosts first, or remove a lost one with `vastskyctl node remove"
        " NODE`",
    )


def _parts(value: Any) -> Iterator[tuple[str, str]]:
    """Yields each record, set field and enum member in the value: its name as in `NEW`, and words
    for a message."""
    kind = type(value).__name__
    if isinstance(value, Record):
        yield kind, f"the request {kind}"
        for key, member in _set_fields(value):
            yield f"{kind}.{key}", f"the option {key!r}"
            yield from _parts(member)
    elif isinstance(value, Enum):
        yield f"{kind}.{value.value}", f"the value {value.value!r}"
    elif isinstance(value, tuple | list | Mapping):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _parts(item)


def _set_fields(record: Record) -> Iterator[tuple[str, Any]]:
    """Yields the encoded name and the value of each field that differs from its default."""
    for name, key, default in _defaults(type(record)):
        if (member := getattr(record, name)) != default:
            yield key, member


@cache
def _defaults(kind: type[Record]) -> list[tuple[str, str, object]]:
    def default_of(field: msgspec.structs.FieldInfo) -> object:
        factory = field.default_factory
        return field.default if factory is msgspec.NODEFAULT else factory()

    return [(f.name, f.encode_name, default_of(f)) for f in msgspec.structs.fields(kind)]


def error_code(error: VastskyError) -> str:
    if isinstance(error, RefusedError | SupersededError | RivalError):
        return error.peer_code
    return error.code

"""Converts records to D-Bus values and back.

A record becomes a{sv} with its members' names; members that are None are left out. Strings and
enums are s, booleans b, durations d, integers t if their name ends in _bytes, else x. Points in
time are t, in microseconds like those of systemd, and lose the suffix _s: `started_s` becomes
`started`. A tuple becomes an array, or a struct if its length is fixed. The signature depends only
on the declared type, so an empty list has the same type as a full one.

When reading, unknown members are ignored and missing optional members are None, because the sender
may run another release. `strict` refuses both; it is for the arguments of calls.
"""

from collections.abc import Callable, Iterator
from functools import cache
from typing import TYPE_CHECKING, Any, Final, cast

import msgspec
from msgspec import inspect

from vastskyd.model.errors import InvalidError
from vastskyd.model.record import Duration, PointInTime, Record

if TYPE_CHECKING:
    from dbus_next.signature import Variant

Wrap = Callable[[str, Any], Any]
"""Builds a variant from a signature and a value."""
Entry = tuple[str, str, Any]
"""A member of an a{sv}: its name, its signature, and its value, which may contain records."""

_POINT_IN_TIME: Final = inspect.type_info(PointInTime)
_DURATION: Final = inspect.type_info(Duration)
_SECOND_US: Final = 1_000_000
OBJECT: Final = "object"  # added to a record that describes an object: the object's path


@cache
def _variant_class() -> "type[Variant]":
    from dbus_next.signature import Variant  # noqa: PLC0415 - too slow to load for vastskyctl

    return Variant


def variant(kind: str, value: Any) -> "Variant":
    """Returns a variant for the daemon, which uses dbus-next."""
    return _variant_class()(kind, value)


def client_variant(kind: str, value: Any) -> tuple[str, Any]:
    """Returns a variant for vastskyctl, which uses jeepney."""
    return kind, value


def _per_class[T](function: Callable[[type[Record]], T]) -> Callable[[type[Record]], T]:
    """Caches a function. With msgspec 0.19's stubs, mypy takes record classes for unhashable."""
    return cast("Callable[[type[Record]], T]", cache(function))


@_per_class
def members(record: type[Record]) -> dict[str, inspect.Field]:
    """Returns the record's members by their names on D-Bus, in the order of their declaration."""
    described = inspect.type_info(record)
    if not isinstance(described, inspect.StructType):
        raise TypeError(f"{record.__name__} is not a record")
    return {_dbus_name(member): member for member in described.fields}


def _dbus_name(member: inspect.Field) -> str:
    return member.name.removesuffix("_s") if is_point_in_time(member.type) else member.name


def is_point_in_time(kind: inspect.Type) -> bool:
    return _without_none(kind) == _POINT_IN_TIME


def _without_none(kind: inspect.Type) -> inspect.Type:
    """Returns `X` for `X | None`, and other types unchanged."""
    if isinstance(kind, inspect.UnionType):
        (other,) = (part for part in kind.types if not isinstance(part, inspect.NoneType))
        return other
    return kind


def signature(kind: inspect.Type, name: str = "") -> str:
    """Returns the D-Bus signature of a member with this declared type and name."""
    kind = _without_none(kind)
    if kind == _POINT_IN_TIME:
        return "t"
    if kind == _DURATION:
        return "d"
    match kind:
        case inspect.BoolType():
            return "b"
        case inspect.IntType():
            return "t" if name.endswith("_bytes") else "x"
        case inspect.StrType() | inspect.EnumType():
            return "s"
        case inspect.StructType():
            return "a{sv}"
        case inspect.DictType(key_type=inspect.StrType(), value_type=inspect.StrType()):
            return "a{ss}"
        case inspect.VarTupleType(item_type=item):
            return "a" + signature(item, name)
        case inspect.TupleType(item_types=items):
            return "(" + "".join(signature(item, name) for item in items) + ")"
    raise TypeError(f"{name}: no D-Bus type for {kind!r}")


def empty_value(kind: str) -> Any:
    """Returns the value that stands for None in a property of this signature."""
    return {"s": "", "o": "/", "b": False, "d": 0.0, "a{sv}": {}}.get(
        kind, [] if kind.startswith("a") else 0
    )


def clean_text(value: str) -> str:
    """Replaces what D-Bus does not allow in strings: NUL bytes and lone surrogates.

    They occur in the serial numbers of disks, for example, and the bus would close the connection.
    """
    return value.replace("\0", "\N{REPLACEMENT CHARACTER}").encode("utf-8", "replace").decode()


def value_to_dbus(value: Any, wrap: Wrap = variant) -> Any:
    """Converts a member's value to its D-Bus representation."""
    if isinstance(value, Record):
        return record_out(value, wrap)
    if isinstance(value, tuple):
        return [value_to_dbus(item, wrap) for item in value]
    if isinstance(value, str):  # includes enums
        return clean_text(str(value))
    return value


def member_to_dbus(record: Record, name: str, wrap: Wrap = variant) -> Any:
    """Converts the value of the member with this D-Bus name; None stays None."""
    member = members(type(record))[name]
    value = getattr(record, member.name)
    if value is None or not is_point_in_time(member.type):
        return value_to_dbus(value, wrap)
    return _microseconds(value)


def _microseconds(time_s: float) -> int:
    return max(0, round(time_s * _SECOND_US))  # a wrong clock may be before 1970


@_per_class
def _layout(record: type[Record]) -> tuple[tuple[str, str, inspect.Field, bool], ...]:
    """Returns each member's D-Bus name, signature and field, and whether it is a point in time."""
    return tuple(
        (name, signature(member.type, name), member, is_point_in_time(member.type))
        for name, member in members(record).items()
    )


def entries(record: Record) -> Iterator[Entry]:
    for name, kind, member, is_time in _layout(type(record)):
        if (value := getattr(record, member.name)) is not None:
            yield name, kind, _microseconds(value) if is_time else value


def record_out(record: Record, wrap: Wrap = variant) -> dict[str, Any]:
    return {name: wrap(kind, value_to_dbus(value, wrap)) for name, kind, value in entries(record)}


def unwrap(value: Any) -> Any:
    """Replaces all Variants in a value, at any depth, by what they contain."""
    if hasattr(value, "signature"):  # avoids loading dbus-next for isinstance
        return unwrap(value.value)
    if isinstance(value, dict):
        return {key: unwrap(item) for key, item in value.items()}
    if isinstance(value, list):
        return [unwrap(item) for item in value]
    return value


def record_in[R: Record](record: type[R], values: dict[str, Any], *, strict: bool = False) -> R:
    """Converts a{sv} to a record. Raises InvalidError, which names the member that does not fit."""
    converted = _members_in(record, unwrap(values), strict)
    try:
        return msgspec.convert(converted, record)
    except msgspec.ValidationError as error:
        message, _, where = str(error).replace("$.", "").replace("`", "").partition(" - at ")
        allowed = _allowed_values(record, where)
        raise InvalidError(
            f"{where}: {message[0].lower()}{message[1:]}" if where else message,
            hint=f"valid values: {', '.join(allowed)}" if allowed else "",
        ) from None


def _members_in(record: type[Record], values: dict[str, Any], strict: bool) -> dict[str, Any]:
    """Returns the values by the members' names in the source, with points in time in seconds."""
    known = members(record)
    if strict and (unknown := values.keys() - known.keys() - {OBJECT}):
        raise InvalidError(f"{record.__name__} has no member {', '.join(sorted(unknown))}")
    answer = {}
    for name, kind, member, is_time in _layout(record):
        if name in values and not is_time and "{" not in kind:
            answer[member.name] = values[name]
        elif name in values:
            answer[member.name] = _value_in(member.type, values[name], name, strict)
        elif member.required and (strict or _without_none(member.type) is member.type):
            raise InvalidError(f"{record.__name__} lacks {name}")
        elif member.required:
            answer[member.name] = None
    return answer


def _value_in(kind: inspect.Type, value: Any, name: str, strict: bool) -> Any:
    if is_point_in_time(kind):
        if type(value) is not int or value < 0:  # excludes booleans
            raise InvalidError(
                f"{name}: must be a non-negative integer, in microseconds since 1970"
            )
        return value / _SECOND_US
    match _without_none(kind), value:
        case inspect.StructType(cls=record), dict() if issubclass(record, Record):
            return _members_in(record, value, strict)
        case inspect.VarTupleType(item_type=item), list():
            return [_value_in(item, each, name, strict) for each in value]
    return value


def _allowed_values(record: type[Record], member: str) -> tuple[str, ...]:
    """Returns the values of the enum that the member or its elements have, or nothing."""
    field = members(record).get(member.partition("[")[0])
    kind = None if field is None else _without_none(field.type)
    if isinstance(kind, inspect.VarTupleType):
        kind = kind.item_type
    return tuple(map(str, kind.cls)) if isinstance(kind, inspect.EnumType) else ()

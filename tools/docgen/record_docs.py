"""Describes records: the meaning of each member, and the records that an answer consists of."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache

from msgspec import inspect

from vastskyd.cli.field_docs import API_MARK, field_texts
from vastskyd.dbus.interface_types import Interface, Method, Property
from vastskyd.dbus.interfaces import INTERFACES
from vastskyd.dbus.variants import is_point_in_time, members, signature
from vastskyd.model.record import Record


@dataclass(frozen=True)
class RecordDocs:
    """Describes a record (`purpose`) and each of its members, by their names in the source."""

    purpose: str
    members: dict[str, str]


@cache
def docs_of(record: type[Record]) -> RecordDocs:
    """Returns the descriptions of the record and its members."""
    texts = {name: text.replace(API_MARK, " ") for name, text in field_texts(record).items()}
    return RecordDocs(" ".join((record.__doc__ or "").split()), texts)


def records_in(kind: inspect.Type) -> Iterator[type[Record]]:
    """Yields the records that a value of this type contains, outer records first."""
    match kind:
        case inspect.StructType(cls=record, fields=fields) if issubclass(record, Record):
            yield record
            for field in fields:
                yield from records_in(field.type)
        case inspect.VarTupleType(item_type=item):
            yield from records_in(item)
        case inspect.TupleType(item_types=kinds) | inspect.UnionType(types=kinds):
            for each in kinds:
                yield from records_in(each)


# --- D-Bus representation


def answer_records(method: Method) -> tuple[type[Record], ...]:
    """Returns the records that the method's answer consists of."""
    if "a{sv}" not in method.out_signature:
        return ()
    kind = inspect.type_info(method.answer)
    if method.outputs[0][0] != "answer":  # a list, or its only element
        kind = next(iter(members(method.answer).values())).type
    return tuple(dict.fromkeys(records_in(kind)))


def property_records(interface: Interface, prop: Property) -> tuple[type[Record], ...]:
    """Returns the records that the property's value consists of."""
    if prop.signature:
        return ()
    return tuple(dict.fromkeys(records_in(members(interface.record)[prop.member].type)))


def all_records() -> tuple[type[Record], ...]:
    """Returns the records of all options, answers and properties, sorted by name."""
    found: set[type[Record]] = set()
    for interface in INTERFACES:
        for method in interface.methods:
            found.update(answer_records(method))
            for name in method.option_names:
                found.update(records_in(members(method.request)[name].type))
        for prop in interface.properties:
            found.update(property_records(interface, prop))
    return tuple(sorted(found, key=lambda record: record.__name__))


def member_lines(record: type[Record]) -> Iterator[tuple[str, str, str]]:
    """Yields each member's name on D-Bus, its type and its description."""
    docs = docs_of(record).members
    for name, field in members(record).items():
        yield name, type_text(field.type, name), docs[field.name]


def type_text(kind: inspect.Type, name: str) -> str:
    """Returns the D-Bus signature of a member, with its unit, record or possible values."""
    return ", ".join((signature(kind, name), *_details(kind)))


def _details(kind: inspect.Type) -> Iterator[str]:
    if is_point_in_time(kind):
        yield "microseconds since 1970"
        return
    match kind:
        case inspect.StructType(cls=record):
            yield record.__name__
        case inspect.EnumType(cls=values):
            yield f"one of {', '.join(map(str, values))}"
        case inspect.VarTupleType(item_type=item):
            yield from _details(item)
        case inspect.UnionType(types=kinds):
            for each in kinds:
                yield from _details(each)

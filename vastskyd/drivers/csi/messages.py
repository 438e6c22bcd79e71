"""Builds the message classes from csi.proto. Code from protoc would tie the package to one version
of the protobuf library."""

import re
from functools import cache
from pathlib import Path
from typing import Any

from google.protobuf import message_factory
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto

type Message = Any
type Fields = dict[str, Any]

PACKAGE = "csi.v1"
_MAP = "map<string, string>"
_MESSAGE = re.compile(r"^message (\w+) \{([^}]*)\}", re.MULTILINE)
_FIELD = re.compile(rf"(repeated )?({_MAP}|\w+) (\w+) = (\d+);")


def message_class(name: str) -> Any:
    return _classes().get(f"{PACKAGE}.{name}", _classes()[f"{PACKAGE}.Empty"])


@cache
def _classes() -> dict[str, Any]:
    file = FileDescriptorProto(name="csi.proto", package=PACKAGE, syntax="proto3")
    for name, body in _MESSAGE.findall(Path(__file__).with_name(file.name).read_text()):
        _add_fields(file.message_type.add(name=name), body)
    return dict(message_factory.GetMessages([file]))


def _add_fields(message: Message, body: str) -> None:
    for repeated, kind, name, number in _FIELD.findall(body):
        label = "LABEL_REPEATED" if repeated or kind == _MAP else "LABEL_OPTIONAL"
        field = message.field.add(name=name, number=int(number), label=label, type="TYPE_MESSAGE")
        if kind == _MAP:
            entry = message.nested_type.add(name=f"{name.title().replace('_', '')}Entry")
            entry.options.map_entry = True
            _add_fields(entry, "string key = 1; string value = 2;")
            field.type_name = f".{PACKAGE}.{message.name}.{entry.name}"
        elif kind.islower():
            field.type = FieldDescriptorProto.Type.Value(f"TYPE_{kind.upper()}")
        else:
            field.type_name = f".{PACKAGE}.{kind}"

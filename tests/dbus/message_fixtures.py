"""Builds D-Bus messages."""

import io
from typing import Any

from dbus_next._private.unmarshaller import Unmarshaller
from dbus_next.message import Message

from vastskyd.dbus.blocking_connection import Call, _serialize
from vastskyd.dbus.object_paths import BUS_NAME


def as_received(call: Call) -> Message:
    """Returns the call as the daemon's library parses it."""
    return Unmarshaller(io.BytesIO(_serialize(call, 1))).unmarshall()


def call_of(path: str, interface: str, member: str, signature: str, body: list[Any]) -> Message:
    return Message(
        destination=BUS_NAME, path=path, interface=interface, member=member, signature=signature,
        body=body,
    )  # fmt: skip

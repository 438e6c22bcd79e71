"""Converts the name of a leg's path to the backend identifier that the kernel keeps, and back."""

import re

from vastskyd.model.device_names import PathName
from vastskyd.model.ids import ExtentId

_IDENTIFIER = re.compile(
    r"vastsky:([0-9a-f]{16}|[0-9a-f]{24}\.\d{1,10})"
    r":(\d{1,10}):(\d{1,2})(?::(\d{1,10})(?::([0-9a-f]{1,32}))?)?"
)


def format_path(name: PathName) -> str:
    """Returns the identifier, which omits turn 0."""
    turn = f":{name.turn}" if name.turn or name.cache else ""
    cache = f":{name.cache}" if name.cache else ""
    return f"vastsky:{name.extent}:{name.epoch}:{name.network}{turn}{cache}"


def parse_path(identifier: str) -> PathName | None:
    match = _IDENTIFIER.fullmatch(identifier)
    if match is None:
        return None
    extent, epoch, network, turn, cache = match.groups()
    return PathName(ExtentId(extent), int(epoch), int(network), int(turn or 0), cache or "")

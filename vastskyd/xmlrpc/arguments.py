"""Validates the struct that every XML-RPC method takes as its only parameter."""

import errno
import re
from collections.abc import Mapping
from typing import Any

from vastskyd.xmlrpc.faults import FaultError

VERSION = 5
_LIST_MAX = 4096
_ID = re.compile("[0-9]{1,10}")


class Arguments:
    """The members of a call's struct. A wrong type or a missing required member raises a fault."""

    def __init__(self, parameters: tuple[Any, ...]) -> None:
        if len(parameters) != 1 or not isinstance(parameters[0], dict):
            raise _invalid("each method takes exactly one struct")
        self._members: Mapping[str, Any] = parameters[0]
        if self._members.get("ver") != VERSION:
            raise FaultError(errno.EPROTO, f"only API version {VERSION} is supported")

    def __contains__(self, name: str) -> bool:
        return name in self._members

    def given(self, name: str) -> bool:
        """Returns whether the member is set. 0 and the empty string count as unset."""
        return bool(self._members.get(name))

    def identifier(self, name: str) -> int:
        """Returns an id. Decimal strings are accepted too, as by VastSky's manager, whose database
        converted them."""
        value = self._members.get(name)
        if isinstance(value, str) and _ID.fullmatch(value):
            return int(value)
        return self.number(name)

    def number(self, name: str, default: int | None = None) -> int:
        value = self._members.get(name, default)
        if not isinstance(value, int) or isinstance(value, bool):
            raise _invalid(f"{name} must be a number")
        return value

    def text(self, name: str) -> str:
        value = self._members.get(name)
        if not isinstance(value, str):
            raise _invalid(f"{name} must be a string")
        return value

    def numbers(self, name: str) -> list[int]:
        values = self._list(name)
        if not all(type(value) is int for value in values):
            raise _invalid(f"{name} must be an array of numbers")
        return values

    def texts(self, name: str) -> list[str]:
        values = self._list(name)
        if not all(isinstance(value, str) for value in values):
            raise _invalid(f"{name} must be an array of strings")
        return values

    def _list(self, name: str) -> list[Any]:
        value = self._members.get(name)
        if not isinstance(value, list) or len(value) > _LIST_MAX:
            raise _invalid(f"{name} must be an array of at most {_LIST_MAX} items")
        return value


def _invalid(text: str) -> FaultError:
    return FaultError(errno.EINVAL, text)

"""Loads the samples of earlier releases: see README.md."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from tools.releases import history
from vastskyd.model.protocol import previous_release

SAMPLES = Path(__file__).parent
_SLOT_HEADER_BYTES = 56


def sample(version: str, name: str) -> Any:
    return json.loads((SAMPLES / version / f"{name}.json").read_text())


def since(level: int) -> pytest.MarkDecorator:
    """Runs a test for each `version` with at least this protocol level."""
    versions = [version for version, each in history.RELEASES.items() if each.level >= level]
    return pytest.mark.parametrize("version", versions)


previous = pytest.mark.parametrize("version", [previous_release.RELEASE])
"""Runs a test for the one `version` whose hosts and programs must still work."""


def whole(value: Any) -> Any:
    """As msgspec.to_builtins, with the members that have their defaults."""
    if isinstance(value, msgspec.Struct):
        names = zip(value.__struct_fields__, value.__struct_encode_fields__, strict=True)
        members = {key: whole(getattr(value, name)) for name, key in names}
        return list(members.values()) if value.__struct_config__.array_like else members
    if isinstance(value, tuple):
        return [whole(each) for each in value]
    return msgspec.to_builtins(value)


def stored_in(slot: bytes) -> Any:
    """Returns all members in a slot of disk metadata, including unknown ones."""
    length = int.from_bytes(slot[12:16], "little")
    return msgspec.msgpack.decode(slot[_SLOT_HEADER_BYTES:][:length])


def lost(old: Any, new: Any, where: str = "") -> Iterator[str]:
    """Where the new value lacks or changes what the old one says."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            yield from lost(value, new[key], f"{where}.{key}") if key in new else [f"{where}.{key}"]
    elif isinstance(old, list) and isinstance(new, list | tuple) and len(old) == len(new):
        for number, (before, after) in enumerate(zip(old, new, strict=True)):
            yield from lost(before, after, f"{where}[{number}]")
    elif new not in (old, msgspec.to_builtins(old)):  # JSON has bytes in base64
        yield f"{where}: {old!r} is now {new!r}"


def require_history(version: str) -> None:
    """Skips the test if the release's source is unavailable."""
    try:
        history.source_tree(version)
    except history.NoHistoryError as error:
        pytest.skip(str(error))

"""Parses disk arguments: NODE:PATH, a path on this host, or NODE PATH for a single disk."""

import re
from collections.abc import Sequence

from vastskyd.cli.connect import Client, ask_local
from vastskyd.model.api import requests, views
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import SHORT_ID_DIGITS

_ID = re.compile(rf"[0-9a-f]{{{SHORT_ID_DIGITS}}}")


def nodes_and_paths(client: Client, typed: Sequence[str]) -> list[tuple[str, str]]:
    """Returns the node and path of each disk, which may not be enrolled yet."""
    return [_node_and_path(client, _by_serial(client, each)) for each in _joined(typed)]


def disks(client: Client, typed: Sequence[str]) -> list[str]:
    """Returns the NODE:PATH or id of each disk, without duplicates."""
    names = dict.fromkeys(_by_serial(client, each, or_id=True) for each in _joined(typed))
    return [f"{ask_local(client).node}:{each}" if each.startswith("/") else each for each in names]


def _by_serial(client: Client, word: str, *, or_id: bool = False) -> str:
    """Returns NODE:PATH if the word is a disk's serial number, and otherwise the word. With
    `or_id`, an enrolled disk is named by its id if another one has the same path."""
    if _names_disk(word):
        return word
    found = client.ask(requests.ListDisks(match=word), views.DiskList).disks
    names = [
        each.id if or_id and _shares_path(client, each) else f"{each.node}:{each.path}"
        for each in found
        if each.serial.lower() == word.lower()
    ]
    if len(names) > 1:
        raise InvalidError(f"{word} is ambiguous", hint=f"write {' or '.join(names)}")
    return names[0] if names else word


def _shares_path(client: Client, disk: views.DiskView) -> bool:
    if not disk.id:
        return False
    found = client.ask(requests.ListDisks(match=f"{disk.node}:{disk.path}"), views.DiskList).disks
    return sum((each.node, each.path) == (disk.node, disk.path) for each in found if each.id) > 1


def _joined(typed: Sequence[str]) -> Sequence[str]:
    """Turns the two words NODE PATH into NODE:PATH."""
    if len(typed) == 2 and typed[1].startswith("/") and not _names_disk(typed[0]):
        return [":".join(typed)]
    return typed


def _names_disk(word: str) -> bool:
    return not word or "/" in word or ":" in word or _ID.fullmatch(word) is not None


def _node_and_path(client: Client, where: str) -> tuple[str, str]:
    if where.startswith("/"):
        return ask_local(client).node, where
    node, colon, path = where.partition(":")
    if node and colon and path:
        return node, path
    raise InvalidError(
        f"{where!r} does not name a disk",
        hint="write it as `store1 /dev/sdb` or `store1:/dev/sdb`; see `vastskyctl disk list --all`",
    )

"""Validates, changes and matches the labels of volumes. A label is the text KEY or KEY=VALUE."""

import re
from collections.abc import Iterable
from typing import Final

from vastskyd.model.errors import InvalidError

LABELS_MAX: Final = 16
LABELS_LENGTH_MAX: Final = 512
"""The length of all labels of a volume. They share a disk's metadata slot with 800 extents."""
INCOMPLETE_IMPORT: Final = "vastsky/incomplete-import"
"""A volume has this label from the start of an import until its end."""
DRIVER_LABELS: Final = {"csi": "Kubernetes", "proxmox": "Proxmox VE"}
"""The keys that mark the volumes of drivers, each with the program that attaches them."""

_LABEL = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]{0,62}(=[!-~]{1,255})?")
_SHOWN_MAX = 40
_FOREIGN_VALUES = (
    (re.compile("=.*"), "has a value that begins with =: write KEY=VALUE"),
    (re.compile(r"(['\"]).*\1"), "has a value that includes the quotes"),
)
"""What selectors of kubectl and Prometheus leave after the first =."""
_PATTERN = re.compile(r"~.*|.*[*|].*|.*\?|.*\[.+\].*")


def _key(label: str) -> str:
    return label.partition("=")[0]


def check_labels(labels: Iterable[str]) -> None:
    for label in labels:
        if not _LABEL.fullmatch(label):
            raise InvalidError(
                f"{label[:_SHOWN_MAX]!r} is not a label",
                hint="write KEY or KEY=VALUE. A key has up to 63 letters, digits and ./-_, and"
                " starts with a letter or digit; a value has 1 to 255 ASCII characters, without"
                " spaces",
            )


def foreign_syntax(label: str, *, selects: bool) -> str:
    """Explains a valid label that other programs would read differently; otherwise returns ""."""
    value = label.partition("=")[2] if _LABEL.fullmatch(label) else ""
    for pattern, text in _FOREIGN_VALUES:
        if pattern.fullmatch(value):
            return text
    if selects and _PATTERN.fullmatch(value):
        return "means exactly this value, and is not a pattern: KEY alone matches every value"
    return ""


def changed_labels(
    labels: tuple[str, ...], add: tuple[str, ...], remove: tuple[str, ...] = ()
) -> tuple[str, ...]:
    """Returns the labels without those that match `remove`, and then with `add`, sorted by key.
    Raises InvalidError.

    >>> changed_labels(("new", "os=13", "vm=1"), add=("vm=2",), remove=("new", "os=12"))
    ('os=13', 'vm=2')
    """
    check_labels((*add, *remove))
    added = {_key(label): label for label in add}
    if len(added) < len(set(add)):
        raise InvalidError("a label has several values", hint="specify each key once")
    removed = set(remove)
    kept = {_key(each): each for each in labels if removed.isdisjoint((each, _key(each)))}
    changed = tuple(label for _, label in sorted((kept | added).items()))
    if len(changed) > LABELS_MAX or sum(map(len, changed)) > LABELS_LENGTH_MAX:
        raise InvalidError(
            f"a volume has at most {LABELS_MAX} labels, with {LABELS_LENGTH_MAX} characters in all",
            hint="use fewer or shorter labels",
        )
    return changed


def selectors(labels: tuple[str, ...]) -> set[str]:
    """Returns the texts that match one of the labels."""
    return {*labels, *map(_key, labels)}

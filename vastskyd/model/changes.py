"""Compares large collections in built-in functions, with no Python code per unchanged item."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import chain, compress, filterfalse
from operator import attrgetter, ne
from typing import Any


def by_id[V](items: Collection[V]) -> dict[Any, V]:
    return dict(zip(map(attrgetter("id"), items), items, strict=True))


def changed_keys[K](before: Mapping[K, object], after: Mapping[K, object]) -> Iterator[K]:
    differs = map(ne, map(before.get, after), after.values())
    return chain(compress(after, differs), filterfalse(after.__contains__, before))


def without[K, V](items: Mapping[K, V], keys: Iterable[Any] | None) -> dict[K, V]:
    """Returns the items with other keys. None stands for all keys."""
    kept = {} if keys is None else dict(items)
    for key in keys or ():
        kept.pop(key, None)
    return kept

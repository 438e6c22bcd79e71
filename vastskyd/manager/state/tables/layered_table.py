"""Keeps uncommitted changes to a large table in an overlay."""

from collections.abc import ItemsView, Iterable, Iterator, KeysView, ValuesView


class LayeredTable[K, V](dict[K, V]):
    """An overlay on `base`, which stays unchanged until `merge`. Copying the records of a large
    cluster would take longer than most changes.

    The dict itself holds the new values. It can be read like any dict, but changed only by
    `table[key] = value` and `del table[key]`.
    """

    def __init__(self, base: dict[K, V]) -> None:
        super().__init__()
        self._base = base
        self._deleted: set[K] = set()
        self._added = 0

    def merge(self) -> dict[K, V]:
        """Applies all changes to `base` and returns it."""
        for key in self._deleted:
            del self._base[key]
        self._base.update((key, dict.__getitem__(self, key)) for key in dict.__iter__(self))
        return self._base

    def __missing__(self, key: K) -> V:
        if key in self._deleted:
            raise KeyError(key)
        return self._base[key]

    def get(self, key: K, default: V | None = None) -> V | None:  # type: ignore[override]
        if dict.__contains__(self, key):
            return dict.__getitem__(self, key)
        return default if key in self._deleted else self._base.get(key, default)

    def present(self, keys: Iterable[K]) -> list[V]:
        """Returns the values of those keys that exist. It is faster than `get` for each."""
        base, deleted = self._base, self._deleted
        return [
            dict.__getitem__(self, key) if is_new else base[key]
            for key in keys
            if (is_new := dict.__contains__(self, key)) or (key in base and key not in deleted)
        ]

    def __contains__(self, key: object) -> bool:
        return dict.__contains__(self, key) or (key in self._base and key not in self._deleted)

    def __setitem__(self, key: K, value: V) -> None:
        self._added += key not in self._base and not dict.__contains__(self, key)
        self._deleted.discard(key)
        dict.__setitem__(self, key, value)

    def __delitem__(self, key: K) -> None:
        if key not in self:
            raise KeyError(key)
        if dict.__contains__(self, key):
            dict.__delitem__(self, key)
        if key in self._base:
            self._deleted.add(key)
        else:
            self._added -= 1

    def __len__(self) -> int:
        return len(self._base) - len(self._deleted) + self._added

    def __bool__(self) -> bool:
        return len(self) > 0

    def __iter__(self) -> Iterator[K]:
        yield from (key for key in self._base if key not in self._deleted)
        yield from (key for key in dict.__iter__(self) if key not in self._base)

    def keys(self) -> KeysView[K]:  # type: ignore[override]
        return KeysView(self)

    def values(self) -> ValuesView[V]:  # type: ignore[override]
        return ValuesView(self)

    def items(self) -> ItemsView[K, V]:  # type: ignore[override]
        return ItemsView(self)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, dict) and dict(self) == dict(other)

    __hash__ = None

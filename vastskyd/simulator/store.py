"""Implements ports.Store in memory."""

import copy
from collections.abc import Callable, Iterator

from vastskyd.model.cluster.manager_records import Access


class MemoryStore:
    """A store whose `records` outlive daemons: pass the same dict to the next one.

    `commits` counts the commits. `damage`, `missing` and `unreadable` simulate faults of the
    database file. `kept` holds archived records, and `restored` the records of a backup.
    """

    def __init__(self, records: dict[str, dict[str, bytes]] | None = None) -> None:
        self.records = {} if records is None else records
        self.commits = 0
        # Called after each commit, with its rows.
        self.observers: list[Callable[[tuple[tuple[str, str, bytes], ...]], None]] = []
        self.access: Access | None = None
        self.damage = ""
        self.missing = False
        self.unreadable = ""
        self.restored: dict[str, dict[str, bytes]] = {}
        # The host's copy of the records of several managers.
        self.copy: dict[str, dict[str, bytes]] = {}
        self.copy_problem = ""
        self.kept: list[dict[str, dict[str, bytes]]] = []

    def lose(self) -> None:
        """Simulates the deletion of the database file."""
        self.records.clear()
        self.missing = True
        self.commits += 1

    def archive(self) -> str:
        if self.missing:
            return ""
        self.kept.append(copy.deepcopy(self.records))
        self.lose()
        self.damage = ""
        return f"kept-{len(self.kept)}"

    def replace(self, puts: tuple[tuple[str, str, bytes], ...]) -> None:
        self.missing = False
        self.restored = {}
        self.commit(puts, ())

    def load(self) -> dict[str, dict[str, bytes]]:
        return {kind: dict(keys) for kind, keys in self.records.items() if keys}

    def rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        for each, keys in sorted(self.load().items()):
            if kind in ("", each):
                yield from ((each, key, content) for key, content in sorted(keys.items()))

    def commit(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        self.commits += 1
        for kind, key in deletes:
            self.records.get(kind, {}).pop(key, None)
        for kind, key, content in puts:
            self.records.setdefault(kind, {})[key] = bytes(content)
        for observer in self.observers:
            observer(puts)

    async def commit_in_thread(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        self.commit(puts, deletes)

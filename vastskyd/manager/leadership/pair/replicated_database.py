"""Presents the pair to the manager as its database."""

from collections.abc import Iterator

from vastskyd.manager.leadership.pair.replication import Replication
from vastskyd.model.cluster.manager_records import Access
from vastskyd.ports.store import DatabaseFile, Store


class ReplicatedDatabase:
    """Implements ports.store.DatabaseFile around the local one."""

    def __init__(self, database: DatabaseFile, replication: Replication) -> None:
        self._database = database
        self._replication = replication

    def open(self) -> Store:
        return self._replication.around(self._database.open())

    def replace(self, puts: tuple[tuple[str, str, bytes], ...], now_s: float) -> str:
        """The administrator has chosen these records, so the manager may lead with them."""
        kept_as = self._database.replace(puts, now_s)
        self._replication.allow_start()
        return kept_as

    def archive(self, now_s: float) -> str:
        return self._database.archive(now_s)

    def restored(self) -> Iterator[tuple[str, str, bytes]]:
        return self._database.restored()

    def save_restored(self, puts: tuple[tuple[str, str, bytes], ...]) -> None:
        self._database.save_restored(puts)

    def access(self) -> Access | None:
        return self._database.access()

    def save_access(self, access: Access) -> None:
        self._database.save_access(access)

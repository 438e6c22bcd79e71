"""Keeps the access settings beside the database, where a recovery finds them."""

from vastskyd.manager.state.access import access_of
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.errors import DeviceError
from vastskyd.ports.store import DatabaseFile
from vastskyd.ports.watchdog import Watchdog


class SavedAccess:
    def __init__(self, database: DatabaseFile, watchdog: Watchdog) -> None:
        self._database = database
        self._watchdog = watchdog
        self._saved = database.access()

    def follow(self, records: ClusterState | None) -> None:
        """Saves changed access settings. After an error, the next call tries again."""
        if records and records.cluster and (access := access_of(records)) != self._saved:
            try:
                self._database.save_access(access)
                self._saved, problem = access, ""
            except DeviceError as error:
                problem = error.message
            self._watchdog.tell("saving the access settings", problem)

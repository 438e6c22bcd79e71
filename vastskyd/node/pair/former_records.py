"""Completes the metadata of a host's disks from the database with which it has last led a pair."""

import logging

from vastskyd.manager.state.cluster_state import ClusterState, salvage
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import VastskyError
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.ports.pair import PairFiles

log = logging.getLogger(__name__)


class FormerRecords:
    def __init__(self, identity: Identity, files: PairFiles) -> None:
        self._cluster = identity.cluster
        self._files = files
        self._records: ClusterState | None = None
        self._is_member = False
        # Otherwise only its last commit can be missing elsewhere, and no head has learnt of that.
        lead = files.lead()
        self._has_run_alone = lead is None or not lead.is_replicated

    def complete(self, disk: DiskDescription) -> DiskDescription:
        if self._records is None:
            self._records = self._read() if self._has_run_alone else ClusterState()
        if self._cluster not in self._records.cluster:
            return disk
        from vastskyd.manager.rebuild import takeover  # noqa: PLC0415 - slow to load

        return takeover.with_last_commits(self._records, disk)

    def _read(self) -> ClusterState:
        try:
            return salvage(self._files.former_rows())
        except VastskyError as error:
            log.error("the database from before the takeover cannot be read: %s", error.message)
            return ClusterState()

    def note_desired_state(self, *, is_standby: bool) -> None:
        """The host has been readmitted. A standby keeps the database for disks that return later,
        because it holds the same secrets anyway."""
        self._records = None
        if not (self._is_member or is_standby):
            self._files.discard_former()
        self._is_member = True

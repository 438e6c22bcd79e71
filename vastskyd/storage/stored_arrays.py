"""Adds md's metadata to the report, for the extents whose specs ask for it."""

import logging

from msgspec.structs import replace

from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import ExtentSpec, StorageDesiredState
from vastskyd.model.state.reported_state import (
    ExtentCondition,
    ExtentStatus,
    StorageReportedState,
    StoredArray,
)
from vastskyd.ports.disks import Disks
from vastskyd.storage.enrolled_disks import EnrolledDisks

log = logging.getLogger(__name__)


class StoredArrays:
    def __init__(self, enrolled: EnrolledDisks, disks: Disks) -> None:
        self._enrolled = enrolled
        self._disks = disks
        self._read: dict[tuple[ExtentId, int], StoredArray] = {}

    async def add_to(
        self, report: StorageReportedState, desired: StorageDesiredState
    ) -> StorageReportedState:
        """Reads an extent once for each epoch, and only after earlier heads are fenced from it."""
        asked = {each.id: each for each in desired.extents if each.reports_array}
        before, self._read = self._read, {}
        if not asked:
            return report
        extents = []
        for status in report.extents:
            if (spec := asked.get(status.id)) and _is_fenced(status, spec):
                key = spec.id, spec.epoch
                self._read[key] = before.get(key) or await self._examine(spec)
                extents.append(replace(status, array=self._read[key]))
            else:
                extents.append(status)
        return replace(report, extents=tuple(extents))

    async def _examine(self, spec: ExtentSpec) -> StoredArray:
        disk = self._enrolled.get(spec.disk)
        if disk is None or spec.disk in self._enrolled.hung():
            return StoredArray()
        try:
            return await self._disks.read_array(disk.path, spec.offset_bytes)
        except VastskyError as error:
            log.warning("extent %s: %s", spec.id, error.message)
            return StoredArray()


def _is_fenced(status: ExtentStatus, spec: ExtentSpec) -> bool:
    return status.condition is ExtentCondition.READY and status.epoch == spec.epoch

"""Keeps the write cache of a disk disabled while an extent on it needs that."""

import logging
from collections.abc import Container

from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.errors import DeviceError, LateError
from vastskyd.model.ids import DiskId, ExtentId
from vastskyd.model.state.desired_state import ExtentSpec
from vastskyd.ports.disks import Disks
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage.enrolled_disks import EnrolledDisk, EnrolledDisks
from vastskyd.storage.extents import is_uncached

log = logging.getLogger(__name__)


class WriteCaches:
    """`refused` says why the kernel's targets cannot export a disk."""

    def __init__(self, enrolled: EnrolledDisks, disks: Disks) -> None:
        self.refused: dict[DiskId, str] = {}
        self._enrolled = enrolled
        self._disks = disks
        self._restored: set[DiskId] = set()

    async def converge(
        self, extents: tuple[ExtentSpec, ...], local: Container[ExtentId], blocked: set[DiskId]
    ) -> None:
        """Must follow the removal of stale exports, which `blocked` disks may still have. `local`
        are the directly mapped legs."""
        served = {spec.disk for spec in extents if not spec.transport.flushes_writes}
        direct = {spec.disk for spec in extents if spec.id in local and is_uncached(spec)}
        # This precedes the report that lets the head map them.
        wanted = {spec.disk for spec in extents if spec.uncached}
        parity = {spec.disk for spec in extents if spec.recovery.parity or is_journal(spec.segment)}
        self.refused = {}
        for disk, enrolled in sorted(self._enrolled.all().items()):
            if enrolled.failed:
                continue
            try:
                # The setting of a partition would also slow down the other users of its disk.
                if (
                    disk in served
                    or disk in wanted
                    or (disk in direct and not enrolled.block.partition)
                ):
                    self._restored.discard(disk)
                    # In every pass, since a reset can enable the cache again.
                    await self._turn_off(enrolled)
                elif enrolled.flush.keeps_cache and disk not in parity | self._restored | blocked:
                    self._restored.add(disk)
                    await self._disks.restore_write_cache(enrolled.path)
            except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                message = as_vastsky_error("write cache", raised).message
                if disk in served:
                    self.refused[disk] = message
                elif disk not in direct | wanted:
                    log.warning("the write cache of %s stays disabled: %s", enrolled.path, message)

    async def _turn_off(self, enrolled: EnrolledDisk) -> None:
        try:
            await self._disks.turn_off_write_cache(enrolled.path)
        except DeviceError as error:
            enrolled.has_fixed_cache |= not isinstance(error, LateError)
            raise
        enrolled.has_fixed_cache = False

"""Finds out whether disks that seem slow or hung answer a read."""

import asyncio
import logging

from vastskyd.model.ids import DiskId
from vastskyd.ports.disks import Disks
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage.enrolled_disks import EnrolledDisks
from vastskyd.storage.latency_monitor import LatencyMonitor

log = logging.getLogger(__name__)


class DiskProbes:
    def __init__(self, enrolled: EnrolledDisks, disks: Disks, latency: LatencyMonitor) -> None:
        self._enrolled = enrolled
        self._disks = disks
        self._latency = latency
        self._test_reads: dict[DiskId, asyncio.Task[None]] = {}

    def start(self) -> None:
        """Reads from slow disks that complete no requests, which would otherwise stay marked as
        slow or hung. Runs in the background, because such a disk may still be slow."""
        for disk, enrolled in self._enrolled.all().items():
            running = self._test_reads.get(disk)
            if self._latency.is_unproven(enrolled.block.kernel_name) and (
                running is None or running.done()
            ):
                self._test_reads[disk] = asyncio.create_task(
                    self._test_read(enrolled.path), name=f"test read {disk}"
                )

    async def _test_read(self, path: str) -> None:
        try:
            await self._disks.read_slots(path)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"read from {path}", raised)
            log.info("test read from the slow disk %s: %s", path, error.message)

    async def stop(self) -> None:
        for task in self._test_reads.values():
            task.cancel()
        await asyncio.gather(*self._test_reads.values(), return_exceptions=True)

"""Finds out whether disks that seem slow or hung answer a read, and failed ones a write."""

import asyncio
import logging

from vastskyd.model.ids import DiskId
from vastskyd.model.state.desired_state import DiskSpec
from vastskyd.ports.disks import Disks
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage.enrolled_disks import EnrolledDisk, EnrolledDisks
from vastskyd.storage.latency_monitor import LatencyMonitor

log = logging.getLogger(__name__)

_WRITE_AGAIN_S = 30.0


class DiskProbes:
    def __init__(self, enrolled: EnrolledDisks, disks: Disks, latency: LatencyMonitor) -> None:
        self._enrolled = enrolled
        self._disks = disks
        self._latency = latency
        self._test_reads: dict[DiskId, asyncio.Task[None]] = {}
        self._test_writes: dict[DiskId, tuple[float, asyncio.Task[None] | None]] = {}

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

    def retry_failed(self, specs: tuple[DiskSpec, ...], now_s: float) -> None:
        """Rewrites the metadata of failed disks in the background. Their errors may have ended,
        and they may hold a volume's last copy."""
        present = self._enrolled.all()
        for disk in (each.id for each in specs if each.id in present and present[each.id].failed):
            due_s, running = self._test_writes.setdefault(disk, (now_s + _WRITE_AGAIN_S, None))
            if now_s >= due_s and (running is None or running.done()):
                task = asyncio.create_task(self._test_write(disk, present[disk]))
                self._test_writes[disk] = now_s + _WRITE_AGAIN_S, task

    async def _test_write(self, disk: DiskId, enrolled: EnrolledDisk) -> None:
        try:
            await self._enrolled.verify(enrolled)
            await self._enrolled.describe(disk, lambda unchanged: unchanged)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"write to {enrolled.path}", raised)
            log.debug("test write to the failed disk %s: %s", enrolled.path, error.message)
        else:
            log.info("disk %s accepts writes again", enrolled.path)
            enrolled.failed = ""
            del self._test_writes[disk]

    async def stop(self) -> None:
        await cancel_all(*self._test_reads.values(), *(t for _, t in self._test_writes.values()))

"""Reads the SMART health of a storage host's disks at enrolment and at regular intervals."""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping

from vastskyd.model.cluster.smart import SmartHealth, SmartReading
from vastskyd.model.ids import DiskId
from vastskyd.ports.disks import Smart
from vastskyd.ports.host import Clock
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)


class SmartMonitor:
    """Keeps the last reading of each disk. Disks are read one after the other in the background,
    because a failing disk may take long to answer. `changed` is called after new readings. An
    `interval_s` of 0 switches SMART off."""

    def __init__(
        self, smart: Smart, clock: Clock, interval_s: float, changed: Callable[[], None]
    ) -> None:
        self.interval_s = interval_s
        self._smart = smart
        self._clock = clock
        self._changed = changed
        self._readings: dict[DiskId, SmartReading] = {}
        self._asked_s: dict[DiskId, float] = {}
        self._task: asyncio.Task[None] | None = None

    def update(self, paths: Mapping[DiskId, str], enrolling: Collection[DiskId] = ()) -> None:
        """Starts reading those of the disks that are due, and forgets all others. Sleeping disks
        are left asleep, except those in `enrolling`, which are about to be written to."""
        self._readings = {disk: last for disk, last in self._readings.items() if disk in paths}
        self._asked_s = {disk: when for disk, when in self._asked_s.items() if disk in paths}
        if not self.interval_s or (self._task is not None and not self._task.done()):
            return
        now_s = self._clock.monotonic_s()
        due = {
            disk: path
            for disk, path in paths.items()
            if now_s >= self._asked_s.get(disk, float("-inf")) + self.interval_s
        }
        if due:
            self._task = asyncio.create_task(self._read_all(due, set(enrolling)), name="SMART")

    def reading(self, disk: DiskId) -> SmartReading | None:
        """Returns the last reading; None if the disk was not read yet, or has slept ever since."""
        return self._readings.get(disk)

    def asked(self, disk: DiskId) -> bool:
        """Returns whether the first attempt to read the disk has finished, or SMART is disabled."""
        return not self.interval_s or disk in self._asked_s

    async def stop(self) -> None:
        await cancel_all(self._task)

    async def _read_all(self, paths: Mapping[DiskId, str], enrolling: set[DiskId]) -> None:
        for disk, path in paths.items():
            is_first = disk not in self._asked_s
            reading = await self._read(path, wake=is_first and disk in enrolling)
            self._asked_s[disk] = self._clock.monotonic_s()
            is_new = reading is not None and reading != self._readings.get(disk)
            if reading is not None and is_new:
                if reading.health is SmartHealth.UNKNOWN:
                    log.info("the SMART health of %s is unknown: %s", path, reading.reason)
                self._readings[disk] = reading
            if is_new or is_first:
                self._changed()

    async def _read(self, path: str, *, wake: bool) -> SmartReading | None:
        try:
            return await self._smart.read(path, wake=wake)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            reason = as_vastsky_error(f"SMART of {path}", raised).message
            return SmartReading(health=SmartHealth.UNKNOWN, reason=reason)

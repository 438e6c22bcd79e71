"""Reports queue limits that another program has raised.

They are not restored: a write freezes the queue until its requests have ended, which those of a
lost leg or a held volume may never do.
"""

import asyncio
import time
from collections.abc import Iterator
from contextlib import suppress

from vastskyd.kernel import sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.model.device_names import LegName, LinkName, SplitName, VolumeDeviceName
from vastskyd.model.errors import VastskyError
from vastskyd.transports.nbd import queue_limits

_INTERVAL_S = 30.0


class QueueMonitor:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._due_s = time.monotonic() + _INTERVAL_S
        self._task: asyncio.Task[None] | None = None
        self._seen: set[str] = set()
        self._lasting: list[str] = []

    def problem(self) -> str:
        """Returns the result of the last check, and starts the next one if it is due."""
        if time.monotonic() >= self._due_s:
            self._due_s = time.monotonic() + _INTERVAL_S
            self._task = asyncio.create_task(self.check(), name="queue limits")
        if not self._lasting:
            return ""
        return (
            "exclude Vastsky's devices from udev rules and TuneD, then attach the volumes again or"
            f" run `{self._lasting[0]}` (1 of {len(self._lasting)})"
        )

    async def check(self) -> None:
        """A limit must be seen twice, because a new device or table lacks it for a moment."""
        what = "read the queue limits"
        with suppress(VastskyError):
            seen = await self._calls.call(_remedies, _INTERVAL_S, what, exclusive_key=what)
            self._lasting, self._seen = sorted(seen & self._seen), seen

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()


def _remedies() -> set[str]:
    limits = (each for name in sysfs.names(sysfs.BLOCK) for each in _limits(name))
    return {
        f"echo {limit} >{sysfs.BLOCK}/{path}"
        for path, limit in limits
        if sysfs.first_number(sysfs.attribute(f"{sysfs.BLOCK}/{path}")) > limit
    }


def _limits(device: str) -> Iterator[tuple[str, int]]:
    """Yields the attributes and limits of a volume on md arrays, or of a device's NBD paths."""
    uuid = sysfs.attribute(f"{sysfs.BLOCK}/{device}/dm/uuid") or ""
    is_volume, is_link = VolumeDeviceName.parse(uuid), LinkName.parse(uuid)
    if not (is_volume or is_link or LegName.parse(uuid) or SplitName.parse(uuid)):
        return
    for below in sysfs.names(sysfs.BLOCK / device / "slaves"):
        if below.startswith("nbd"):
            requests = queue_limits.HELD_REQUESTS_MAX if is_link else queue_limits.REQUESTS
            yield f"{below}/queue/nr_requests", requests
            yield f"{below}/queue/max_sectors_kb", queue_limits.REQUEST_KIB
        elif is_volume and below.startswith("md"):
            yield f"{device}/queue/discard_max_bytes", 0
            return

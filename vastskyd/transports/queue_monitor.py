"""Reports queue settings that another program has changed.

They are not restored: a write freezes the queue until its requests have ended, which those of a
lost leg or a held volume may never do.
"""

import asyncio
import shlex
import time
from collections.abc import Iterator
from contextlib import suppress

from vastskyd.kernel import modules, queue_settings, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.model.device_names import (
    UUID_PREFIX,
    BaseName,
    CipherName,
    PoolName,
    UseName,
    VolumeDeviceName,
    parse_extent_uuid,
)
from vastskyd.model.errors import VastskyError
from vastskyd.transports.nbd import queue_limits
from vastskyd.transports.nbd.backend_identifier import parse_path

_INTERVAL_S = 30.0
_SHOWN_MAX = 4
# Lower values of these do no harm.
_LIMITS = ("nr_requests", "max_sectors_kb", "discard_max_bytes")
_FLUSHED = "write back"
# In older kernels, device-mapper counts its I/O although `iostats` is 0.
_DM_IOSTATS_FROM = (6, 5)

# A device's kernel name, an attribute of its queue, and the value.
_Setting = tuple[str, str, str]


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
            self._task = asyncio.create_task(self.check(), name="queue settings")
        if not self._lasting:
            return ""
        shown = self._lasting[:_SHOWN_MAX]
        return (
            "exclude Vastsky's devices and disks from udev rules and TuneD, then reboot the host or"
            f" run `{'; '.join(shown)}` ({len(shown)} of {len(self._lasting)})"
        )

    async def check(self) -> None:
        """A change must be seen twice, because a new device or table briefly lacks its settings."""
        what = "read the queue settings"
        with suppress(VastskyError):
            seen = await self._calls.call(_remedies, _INTERVAL_S, what, exclusive_key=what)
            self._lasting, self._seen = sorted(seen & self._seen), seen

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()


def _remedies() -> set[str]:
    settings = set(queue_settings.recorded())
    for device in sysfs.names(sysfs.BLOCK):
        if (uuid := _uuid(device)).startswith(UUID_PREFIX):
            settings.update(_settings(device, uuid))
    return {
        f"echo {shlex.quote(value)} >{sysfs.BLOCK}/{device}/queue/{attribute}"
        for device, attribute, value in settings
        if _is_changed(device, attribute, value)
    }


def _is_changed(device: str, attribute: str, value: str) -> bool:
    found = _read(device, attribute)
    if attribute in _LIMITS:
        return sysfs.first_number(found) > int(value)
    if found in (None, value):
        return False
    if value == _FLUSHED:
        # A device that never had a cache also lacks FUA (blk_validate_limits in blk-settings.c).
        return _read(device, "fua") == "1"
    if attribute == "iostats" and device.startswith("dm-"):
        return modules.kernel_version() >= _DM_IOSTATS_FROM
    return True


def _settings(device: str, uuid: str) -> Iterator[_Setting]:
    """Yields the fixed settings of a device-mapper device, and of the devices directly below it."""
    directory = sysfs.BLOCK / device / "slaves"
    below = [sysfs.whole(directory / name).name for name in sysfs.names(directory)]
    if not below:
        return
    for each in (device, *below):
        yield each, "iostats", "1"
    yield device, "write_cache", _FLUSHED
    if parse_extent_uuid(uuid):
        return  # the disk's other settings are the administrator's
    for each in below:
        if each.startswith("nbd"):
            yield from _nbd_settings(each)
        elif each.startswith("md"):
            yield each, "write_cache", _FLUSHED
    if (VolumeDeviceName.parse(uuid) or BaseName.parse(uuid)) and not any(
        PoolName.parse(each) or CipherName.parse(each) for each in map(_uuid, below)
    ):
        yield device, "discard_max_bytes", "0"


def _nbd_settings(device: str) -> Iterator[_Setting]:
    if path := parse_path(sysfs.attribute(f"{sysfs.BLOCK}/{device}/backend") or ""):
        depth = queue_limits.HELD_REQUESTS_MAX if UseName.of_path(path) else queue_limits.REQUESTS
        yield device, "nr_requests", str(depth)
        yield device, "max_sectors_kb", str(queue_limits.REQUEST_KIB)
        if path.cache:
            yield device, "write_cache", _FLUSHED


def _uuid(device: str) -> str:
    return sysfs.attribute(f"{sysfs.BLOCK}/{device}/dm/uuid") or ""


def _read(device: str, attribute: str) -> str | None:
    return sysfs.attribute(f"{sysfs.BLOCK}/{device}/queue/{attribute}")

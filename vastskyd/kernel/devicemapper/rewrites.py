"""Overwrites the unreadable sectors of an extent that is in use.

All other writes pass through the extent's device, which is suspended from the failed read until the
new data is durable. A lock on the disk's range covers that time, and outlasts a killed process
whose write is still in flight. Run these functions through kernel/call_client.py.
"""

import fcntl
import mmap
import os
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.devicemapper import active_table, ioctl, timeouts
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.kernel.direct_io import BLOCK_BYTES
from vastskyd.model.device_names import extent_dm_name, extent_dm_uuid
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.ids import ExtentId
from vastskyd.model.ondisk.disk_metadata import SLOT_OFFSETS_BYTES
from vastskyd.model.protocol.peer_requests import ExtentRanges
from vastskyd.model.ranges import merged
from vastskyd.model.units import SECTOR_BYTES, align_up

_BLKPBSZGET = 0x127B
_SUSPEND_S = 20.0
_HOLD_S = 0.5


def rewrite(path: str, extent: ExtentId, start: int, content: bytes) -> ExtentRanges:
    """Works in physical sectors: a disk cannot write a part of a bad one, and the other sectors of
    a block may be newer than `content`."""
    end, written = start + len(content), []
    with _locked(path, extent) as (fd, base), _suspended(extent_dm_name(extent)):
        unit, began_s = _sector_bytes(fd), time.monotonic()
        for at in range(align_up(start, unit), end - unit + 1, unit):
            if _is_bad(path, base + at, unit):
                with mmap.mmap(-1, unit) as buffer:
                    buffer[:] = content[at - start : at - start + unit]
                    os.pwrite(fd, buffer, base + at)
                written.append((at, at + unit))
            if time.monotonic() - began_s >= _HOLD_S:
                return ExtentRanges(ranges=merged(written), end=at + unit)
    return ExtentRanges(ranges=merged(written), end=end)


def resume(path: str, extent: ExtentId) -> None:
    with _locked(path, extent):
        _resume(extent_dm_name(extent))


def _sector_bytes(fd: int) -> int:
    return min(BLOCK_BYTES, int(struct.unpack("I", fcntl.ioctl(fd, _BLKPBSZGET, bytes(4)))[0]))


def _is_bad(path: str, offset_bytes: int, length_bytes: int) -> bool:
    """An outage of the whole disk may begin or end at any moment."""
    worked = direct_io.try_read(path, SLOT_OFFSETS_BYTES[0], BLOCK_BYTES)
    if direct_io.try_read(path, offset_bytes, length_bytes):
        return False
    if not (worked and direct_io.try_read(path, SLOT_OFFSETS_BYTES[0], BLOCK_BYTES)):
        raise DeviceError(f"{path} cannot be read at all")
    return True


@contextmanager
def _locked(path: str, extent: ExtentId) -> Iterator[tuple[int, int]]:
    """Yields the open disk, and the extent's offset on it."""
    (row,) = active_table.read_own(extent_dm_name(extent), extent_dm_uuid(extent))
    number, first = row.parameters.split()
    with direct_io.opened(path, os.O_RDWR | os.O_DIRECT | os.O_DSYNC) as fd:
        if number != sysfs.device_number(path):
            raise NotFoundError(f"extent {extent} is not mapped onto {path}")
        direct_io.lock_exclusive(fd, int(first) * SECTOR_BYTES, row.length_sectors * SECTOR_BYTES)
        yield fd, int(first) * SECTOR_BYTES


@contextmanager
def _suspended(name: str) -> Iterator[None]:
    def suspend() -> None:
        ioctl.call(Command.DEV_SUSPEND, name, flags=Flag.SUSPEND | Flag.SKIP_LOCKFS)

    timeouts.within(_SUSPEND_S, name, suspend, lambda: _resume(name))
    try:
        yield
    finally:
        _resume(name)


def _resume(name: str) -> None:
    ioctl.call(Command.DEV_SUSPEND, name, udev=ioctl.INTERNAL)

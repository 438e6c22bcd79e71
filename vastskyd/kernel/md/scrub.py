"""Provides md's operations for a scrub: checks, held writes, and direct I/O to the legs.

These calls may sleep in the kernel, so run them through kernel/call_client.py.
"""

import errno
import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import attributes, busy
from vastskyd.model.errors import BusyError, DeviceError, NotFoundError
from vastskyd.model.units import SECTOR_BYTES
from vastskyd.ports.md import CheckStatus


def start_check(array: str) -> None:
    """Starts a check. `array` is a kernel name, as in all functions here. sync_max is set to the
    array's end. md resets it to "max" only when a check gets there, which distinguishes a complete
    check from an interrupted one."""
    busy.retry(partial(_start_check, array))


def _start_check(array: str) -> None:
    directory = attributes.directory(array)
    action = sysfs.attribute(directory / "sync_action")
    whole = sysfs.size_bytes(sysfs.BLOCK / array) // SECTOR_BYTES
    if action == "check":
        begun = sysfs.attribute(directory / "sync_min"), sysfs.attribute(directory / "sync_max")
        if begun == ("0", str(whole)):
            return
        # Another program started this check, and it may cover only a part.
        sysfs.write_attribute(directory / "sync_action", "idle")
        action = sysfs.attribute(directory / "sync_action")
    if action is None:
        raise DeviceError(f"the array {array} is gone")
    if action != "idle":
        raise BusyError(f"md is running a {action} of {array}")
    sysfs.write_attribute(directory / "sync_min", "0")
    sysfs.write_attribute(directory / "sync_max", str(whole))
    sysfs.write_attribute(directory / "sync_action", "check")


def stop_check(array: str) -> None:
    directory = attributes.directory(array)
    if sysfs.attribute(directory / "sync_action") in attributes.SCRUBS:
        sysfs.write_attribute(directory / "sync_action", "idle")


def needed_sync_max(array: str) -> int:
    """Returns a raid1 array's sectors if a check has left a lower sync_max, else 0. A rebuild would
    pause there too (md_do_sync in drivers/md/md.c)."""
    md = attributes.directory(array)
    limit = sysfs.attribute(md / "sync_max") or ""
    if not limit.isdigit() or sysfs.attribute(md / "level") != "raid1":
        return 0
    whole = sysfs.first_number(sysfs.attribute(md.parent / "size"))
    is_checking = sysfs.attribute(md / "sync_action") in attributes.SCRUBS
    return whole if int(limit) < whole and not is_checking else 0


def check_status(array: str) -> CheckStatus:
    status = attributes.check_status(array)
    if status is None:
        raise DeviceError(f"the array {array} is gone")
    return status


def hold_writes(array: str, offset_bytes: int, length_bytes: int) -> None:
    """Holds writes to a range.

    At each of the two settings, md waits for writes in flight. It holds nothing as long as the low
    end is not below the high end.
    """
    directory = attributes.directory(array)
    low, high = offset_bytes // SECTOR_BYTES, (offset_bytes + length_bytes) // SECTOR_BYTES
    _set(directory / "suspend_lo", low)
    _set(directory / "suspend_hi", high)


def release_writes(array: str) -> None:
    """Releases held writes.

    Raises BusyError while a program is still writing to a leg, even one that was killed: the kernel
    keeps its lock until the write completes.
    """
    for member in attributes.members(array):
        try:
            with locked(f"/dev/{member}"):
                pass
        except NotFoundError:
            continue  # the leg is gone, and so is any write to it
    directory = attributes.directory(array)
    _set(directory / "suspend_hi", 0)
    _set(directory / "suspend_lo", 0)


def read_leg(leg: str, offset_bytes: int, length_bytes: int) -> bytes:
    content = direct_io.read(leg, _data_offset_bytes(leg) + offset_bytes, length_bytes)
    if len(content) != length_bytes:
        raise DeviceError(f"{leg} ends before byte {offset_bytes + length_bytes} of its data")
    return content


def write_leg(leg: str, offset_bytes: int, content: bytes) -> None:
    with locked(leg):
        direct_io.write(leg, _data_offset_bytes(leg) + offset_bytes, content)


def _data_offset_bytes(leg: str) -> int:
    member = sysfs.kernel_name(leg)
    array = attributes.array_of(member)
    offset = None if array is None else attributes.data_offset_bytes(array, member)
    if offset is None:
        raise DeviceError(f"{leg} is not a leg of an array")
    return offset


@contextmanager
def locked(leg: str) -> Iterator[None]:
    """Locks the leg's device against other writers of this module. udev locks only disks, never
    device-mapper devices."""
    with direct_io.opened(leg, os.O_RDONLY) as fd:
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            if error.errno != errno.EWOULDBLOCK:
                raise
            raise BusyError(f"a write to {leg} is in flight") from error
        yield


def _set(attribute: Path, sectors: int) -> None:
    sysfs.write_attribute(attribute, str(sectors))

"""Makes the kernel calls on md arrays, with timeouts and translated errors."""

import errno
import fcntl
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.md import (
    attributes,
    busy,
)
from vastskyd.model.errors import BusyError, DeviceError

CALL_TIMEOUT_S = 10.0
READ_TIMEOUT_S = 5.0
_NEW_ARRAY = Path("/sys/module/md_mod/parameters/new_array")
# Number 0x32 of md (major 9) in include/uapi/linux/raid/md_u.h.
_STOP_ARRAY = 0x932
_GONE = (errno.ENOENT, errno.ENODEV, errno.ENXIO)


class ArrayCalls:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def _write(self, device: str, attribute: Path, value: str, verb: str) -> None:
        act = partial(sysfs.write_attribute, attribute, value)
        await self._change(device, f"{verb} {device}", act)

    async def _change(self, device: str, what: str, act: Callable[[], None]) -> None:
        await self._calls.call(
            partial(translate_errors, what, act),
            CALL_TIMEOUT_S,
            what,
            exclusive_key=f"md:{device}",
        )

    async def _tune(self, device: str, name: str, value: int) -> None:
        """Sets an attribute that needs no lock in md, even while another call is blocked."""
        what, array = f"set {name} of {device}", attributes.directory(os.path.basename(device))
        act = partial(sysfs.write_attribute, array / name, str(value))
        await self._calls.call(partial(translate_errors, what, act), CALL_TIMEOUT_S, what)

    async def _scrub(self, kind: str, what: str, device: str, act: Callable[[str], None]) -> None:
        """Makes a kernel call for a scrub.

        It has separate keys, so that a leg can still be failed while a scrub call blocks in md.
        """
        array = os.path.basename(device)
        await self._calls.call(
            partial(translate_errors, what, partial(act, array)),
            CALL_TIMEOUT_S,
            what,
            exclusive_key=f"{kind}:{device}",
        )


def translate_errors[T](what: str, act: Callable[[], T]) -> T | None:
    """Runs `act`, and converts an OSError to the matching VastskyError.

    Returns None if the attribute or device is gone, since nothing is left to change.
    """
    try:
        return act()
    except OSError as error:
        if error.errno in _GONE:
            return None
        if error.errno == errno.EBUSY:
            raise BusyError(f"md: {what}: it is in use") from error
        raise DeviceError(f"md: {what}: {error.strerror}", hint="see `journalctl -k`") from error


def allocate(array: str, metadata_version: str) -> None:
    """Creates an array without members. `array` is its kernel name."""
    sysfs.write_attribute(_NEW_ARRAY, array)
    try:
        sysfs.write_attribute(attributes.directory(array) / "metadata_version", metadata_version)
    except OSError as error:
        stop_after(error, array)
        raise


def stop_after(failure: BaseException, array: str) -> None:
    """Stops an array whose start has failed. If it remains, the DeviceError names both failures."""
    try:
        busy.retry(partial(stop, f"/dev/{array}"))
    except OSError as error:
        if error.errno not in _GONE:
            message = f"{failure}; /dev/{array} could not be stopped: {error.strerror}"
            raise DeviceError(message, hint="see `journalctl -k`") from failure


def stop(device: str) -> None:
    """Stops the array by ioctl. Writing `clear` to array_state would stop even an array that is
    open (seen on 6.12)."""
    fd = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.ioctl(fd, _STOP_ARRAY)
    finally:
        os.close(fd)

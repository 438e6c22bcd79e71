"""Sets up loop devices on empty files in memory, for the targets that need a device below them."""

import errno
import fcntl
import os
import struct
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from vastskyd.kernel import direct_io, sysfs
from vastskyd.model.errors import BusyError, NotFoundError

# include/uapi/linux/loop.h; of struct loop_config, `fd` and `info.lo_flags`
_LOOP_CTL_GET_FREE, _LOOP_CONFIGURE, _AUTOCLEAR = 0x4C82, 0x4C0A, 4
_LOOP_CONFIG = struct.Struct("=I56xI240x")
# The kernel does not reserve the free device that it names, so another program can take it.
_ATTEMPTS_MAX = 10
_choosing = threading.Lock()


@contextmanager
def zeros(file_name: str, size_bytes: int) -> Iterator[str]:
    """Yields the number of a new loop device, which disappears with its last user."""
    with open(os.memfd_create(file_name), "wb") as file, ExitStack() as opened:
        file.truncate(size_bytes)
        with _choosing:
            device = _attach(file.fileno(), opened)
        yield sysfs.device_number(device)


def has_file(kernel_name: str, file_name: str) -> bool:
    """Returns whether a device is one of these loop devices, with this name of its file."""
    if not kernel_name.startswith("loop"):
        return False
    path = sysfs.attribute(sysfs.BLOCK / kernel_name / "loop" / "backing_file") or ""
    return path.startswith(f"/memfd:{file_name} ")


def _attach(file: int, opened: ExitStack) -> str:
    for _ in range(_ATTEMPTS_MAX):
        with direct_io.opened("/dev/loop-control", os.O_RDWR) as control:
            device = f"/dev/loop{fcntl.ioctl(control, _LOOP_CTL_GET_FREE)}"
        try:
            loop = opened.enter_context(direct_io.opened(device, os.O_RDWR))
            fcntl.ioctl(loop, _LOOP_CONFIGURE, _LOOP_CONFIG.pack(file, _AUTOCLEAR))
        except NotFoundError:
            continue
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
        else:
            return device
    raise BusyError("other programs have taken each free loop device")

"""Zeroes ranges of a disk at idle I/O priority. Call these functions through `call_client.py`."""

import ctypes
import os

from vastskyd.io_priority import IDLE, io_priority
from vastskyd.kernel import direct_io
from vastskyd.model.errors import ConflictError

_LIBC = ctypes.CDLL(None, use_errno=True)
# FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE
_PUNCH_HOLE = 0x01 | 0x02

# A disk stays open between calls, because udev probes it whenever a writer closes it
# (the option "watch" in udev(7)). A running call owns its descriptor.
_open: dict[str, int] = {}


def zero(device: str, offset_bytes: int, length_bytes: int) -> None:
    """Zeros the byte range durably, under the lock of `direct_io.zero`. Unless that fails, the
    device stays open until `close`."""
    fd = _open.pop(device, None)
    if fd is None:
        with direct_io.opened(device, os.O_RDWR) as new:
            fd = os.dup(new)
    try:
        if not os.path.samestat(os.fstat(fd), os.stat(device)):
            raise ConflictError(f"{device} has become the name of another disk")
        direct_io.lock_exclusive(fd, offset_bytes, length_bytes)
        with io_priority(IDLE):
            _zero_open(fd, offset_bytes, length_bytes)
        os.fsync(fd)
        direct_io.unlock(fd, offset_bytes, length_bytes)
    except BaseException:
        os.close(fd)
        raise
    if _open.setdefault(device, fd) != fd:
        os.close(fd)


def close(device: str) -> None:
    if (fd := _open.pop(device, None)) is not None:
        os.close(fd)


def _zero_open(fd: int, offset_bytes: int, length_bytes: int) -> None:
    # Both calls guarantee zeros, and use the disk's write-zeroes command. Only the first lets an
    # SSD or a thin LUN deallocate the range, and only the second works without that command
    # (blkdev_fallocate in block/fops.c, blk_ioctl_zeroout in block/ioctl.c).
    span = ctypes.c_int64(offset_bytes), ctypes.c_int64(length_bytes)
    if _LIBC.fallocate64(fd, _PUNCH_HOLE, *span) != 0:
        direct_io.zero_open(fd, offset_bytes, length_bytes)

"""Reads and writes block devices directly, because the page cache may hold outdated data.

These functions may sleep in the kernel: call them through `call_client.py`.
"""

import errno
import fcntl
import mmap
import os
import struct
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from vastskyd.model.errors import DeviceError, NotFoundError

BLOCK_BYTES = 4096
_BLKZEROOUT = 0x127F
_RANGE = struct.Struct("=QQ")
# struct flock of fcntl(2): type, whence, start, length, and 0 for a process.
_FLOCK = struct.Struct("@hhqqi4x")
# Byte N of the device is locked at this offset plus N, because other programs lock low offsets:
# QEMU locks bytes 100 to 263 of each device that it exports.
_LOCKS_FROM = 1 << 62
_SAMPLES, _SAMPLING_S = 16, 1.0


@contextmanager
def opened(device: str, flags: int) -> Iterator[int]:
    """Opens a device for the duration of a context. Raises NotFoundError if the device does not
    exist, and DeviceError if it cannot be opened or if I/O within the context fails."""
    try:
        fd = os.open(device, flags | os.O_CLOEXEC)
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENXIO, errno.ENODEV):
            raise NotFoundError(f"there is no device {device}") from error
        raise DeviceError(f"{device} cannot be opened: {error.strerror}") from error
    try:
        yield fd
    except OSError as error:
        raise DeviceError(f"I/O on {device} failed: {error.strerror}") from error
    finally:
        os.close(fd)


def read(device: str, offset_bytes: int, length_bytes: int, *, settled: bool = False) -> bytes:
    """Returns `length_bytes` from the device, or fewer at its end. Offset and length must be
    multiples of BLOCK_BYTES. With `settled`, first waits for earlier calls of `write` and `zero` on
    the same bytes, even if their process was killed."""
    with opened(device, os.O_RDONLY | os.O_DIRECT) as fd, mmap.mmap(-1, length_bytes) as buffer:
        if settled:
            _lock(fd, fcntl.F_RDLCK, offset_bytes, length_bytes)
        done = 0
        while done < length_bytes:
            with memoryview(buffer) as whole, whole[done:] as rest:
                count = os.preadv(fd, [rest], offset_bytes + done)
            if count == 0:
                break
            done += count
        return buffer[:done]


def try_read(device: str, offset_bytes: int, length_bytes: int) -> bytes | None:
    """Reads whole sectors in one attempt. Returns None if the device fails the request."""
    with opened(device, os.O_RDONLY | os.O_DIRECT) as fd, mmap.mmap(-1, length_bytes) as buffer:
        try:
            return buffer[:] if os.preadv(fd, [buffer], offset_bytes) == length_bytes else None
        except OSError as error:
            if error.errno in (errno.EINVAL, errno.ENOMEM):
                raise
            return None


def write(device: str, offset_bytes: int, content: bytes) -> None:
    """Writes the content durably, padded with zeros to whole blocks. First waits for earlier calls
    of `write` and `zero` on the same bytes, even if their process was killed."""
    length = -(-len(content) // BLOCK_BYTES) * BLOCK_BYTES
    flags = os.O_WRONLY | os.O_DIRECT | os.O_DSYNC
    with opened(device, flags) as fd, mmap.mmap(-1, length) as buffer:
        lock_exclusive(fd, offset_bytes, length)
        buffer[: len(content)] = content
        done = 0
        while done < length:
            with memoryview(buffer) as whole, whole[done:] as rest:
                done += os.pwritev(fd, [rest], offset_bytes + done)
        os.fsync(fd)


def time_block(device: str, offset_bytes: int) -> tuple[float, float]:
    """Overwrites a block, and returns the seconds for a write with a flush, and for a read."""
    with opened(device, os.O_RDWR | os.O_DIRECT) as fd, mmap.mmap(-1, BLOCK_BYTES) as buffer:

        def write_durably() -> None:
            os.pwrite(fd, buffer, offset_bytes)
            os.fdatasync(fd)

        buffer[:] = os.urandom(BLOCK_BYTES)  # some disks do not store zeros
        return _fastest_s(write_durably), _fastest_s(lambda: os.preadv(fd, [buffer], offset_bytes))


def _fastest_s(act: Callable[[], object]) -> float:
    """Returns the minimum, because other load on the disk or the CPU only adds time."""
    times_s: list[float] = []
    while len(times_s) < _SAMPLES and sum(times_s) < _SAMPLING_S:
        began_s = time.monotonic()
        act()
        times_s.append(time.monotonic() - began_s)
    return min(times_s)


def zero(device: str, offset_bytes: int, length_bytes: int) -> None:
    """Zeros the byte range durably. Waits for earlier calls as `write` does."""
    with opened(device, os.O_RDWR) as fd:
        lock_exclusive(fd, offset_bytes, length_bytes)
        zero_open(fd, offset_bytes, length_bytes)
        os.fsync(fd)


def lock_exclusive(fd: int, offset_bytes: int, length_bytes: int) -> None:
    """Locks the byte range against other writers in this module until `fd` is closed. Blocks while
    another writer holds the range, even a killed process whose write is still in the kernel."""
    # The kernel closes the files of a killed process, and so releases its locks, only after its
    # system calls have returned (do_exit in kernel/exit.c; fcntl_locking(2)).
    _lock(fd, fcntl.F_WRLCK, offset_bytes, length_bytes)


def unlock(fd: int, offset_bytes: int, length_bytes: int) -> None:
    _lock(fd, fcntl.F_UNLCK, offset_bytes, length_bytes)


def wait_for_writers(device: str, offset_bytes: int, length_bytes: int) -> None:
    """Waits until no writer holds a lock on the byte range."""
    with opened(device, os.O_RDONLY) as fd:
        _lock(fd, fcntl.F_RDLCK, offset_bytes, length_bytes)


def _lock(fd: int, kind: int, offset_bytes: int, length_bytes: int) -> None:
    lock = _FLOCK.pack(kind, os.SEEK_SET, _LOCKS_FROM + offset_bytes, length_bytes, 0)
    fcntl.fcntl(fd, fcntl.F_OFD_SETLKW, lock)


def zero_open(fd: int, offset_bytes: int, length_bytes: int) -> None:
    """Zeros a byte range of an open device, without a lock and without a flush."""
    # Unlike BLKDISCARD, BLKZEROOUT guarantees that the range then reads as zeros.
    fcntl.ioctl(fd, _BLKZEROOUT, _RANGE.pack(offset_bytes, length_bytes))

"""Writes an export stream or an image to a device.

The first MiB is zeroed at the start and written last, so that an incomplete import is never
mistaken for a file system.
"""

import errno
import fcntl
import os
import struct
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress

from vastskyd.model.cluster.pools import POOL_BLOCK_BYTES
from vastskyd.model.errors import BusyError, DeniedError, DeviceError
from vastskyd.model.units import MIB, align_up
from vastskyd.stream.direct_writer import DirectWriter
from vastskyd.stream.format import Part, is_zeros

_BLKDISCARD = 0x1277
_RANGE = struct.Struct("=QQ")
_LOCK, _UNLOCKED = struct.pack("h30x", fcntl.F_WRLCK), struct.pack("h", fcntl.F_UNLCK)


@contextmanager
def open_device(device: str, name: str, flags: int = os.O_RDONLY) -> Iterator[int]:
    """With O_EXCL, this fails if the device is mounted or otherwise claimed, and prevents mounting
    until it is closed. QEMU does not claim its guests' disks, but locks them."""
    hint = f"unmount it, or stop its virtual machine; `lsblk {device}` shows its users"
    busy = BusyError(f"{name} is in use", hint=hint)
    try:
        fd = os.open(device, flags | os.O_CLOEXEC)
    except PermissionError:
        raise DeniedError(f"opening {name} requires root") from None
    except OSError as error:
        failure = DeviceError(f"cannot open {device}: {error.strerror}")
        raise busy if error.errno == errno.EBUSY else failure from None
    try:
        if flags & os.O_EXCL and fcntl.fcntl(fd, fcntl.F_GETLK, _LOCK)[:2] != _UNLOCKED:
            raise busy
        yield fd
    finally:
        os.close(fd)


@contextmanager
def open_exclusive(device: str, name: str) -> Iterator[int]:
    try:
        with open_device(device, name, os.O_RDWR | os.O_EXCL) as fd:
            yield fd
    except OSError as error:
        raise DeviceError(f"{device}: {error.strerror}", hint="see `journalctl -k`") from error


def try_discard(fd: int, begin: int, end: int) -> bool:
    if begin < end:
        with suppress(OSError):
            fcntl.ioctl(fd, _BLKDISCARD, _RANGE.pack(begin, end - begin))
            return True
    return False


class VolumeWriter(ExitStack):
    """Applies a stream's parts to a device.

    Ranges absent from the stream are preserved if `incremental`, and zeroed otherwise. `discard`
    frees zeroed ranges on a thin volume. `show` receives the current offset. With
    `unwritten_gaps`, absent ranges may have any content, and are only discarded if possible: zeros
    would fill an encrypted thin volume. A `blank` device has only zeros, or the same data from an
    earlier attempt, so blocks of zeros are skipped.
    """

    def __init__(
        self,
        fd: int,
        *,
        incremental: bool = True,
        discard: bool = False,
        show: Callable[[int], None] = lambda _: None,
        unwritten_gaps: bool = False,
        blank: bool = False,
    ) -> None:
        super().__init__()
        self._fd = fd
        self._incremental = incremental
        self._discard = discard
        self._unwritten_gaps = unwritten_gaps
        self._show = show
        self._size_bytes = os.lseek(fd, 0, os.SEEK_END)
        self._position = 0
        self._first = bytearray(os.pread(fd, MIB, 0) if incremental else min(MIB, self._size_bytes))
        with ExitStack() as stack:
            self._writer = stack.enter_context(DirectWriter(fd, blank=blank))
            self._writer.write(0, bytes(len(self._first)))
            self.sync()
            self.push(stack.pop_all())

    def write(self, part: Part) -> None:
        """Writes a part. Parts must arrive in ascending order."""
        if not self._incremental:
            self._skip(self._position, part.offset_bytes)
        self._position = part.end_bytes
        if part.content:
            self.put(part.offset_bytes, part.content)
        else:
            kept = slice(part.offset_bytes, part.end_bytes)
            self._first[kept] = bytes(len(self._first[kept]))
            self._clear(part.offset_bytes, part.end_bytes)
        self._show(self._position)

    def put(self, offset: int, content: bytes | memoryview) -> None:
        """Writes data in any order, and leaves the gaps as they are."""
        kept_bytes = max(0, min(len(content), len(self._first) - offset))
        self._first[offset : offset + kept_bytes] = content[:kept_bytes]
        self._writer.write(offset + kept_bytes, content[kept_bytes:])

    def sync(self) -> None:
        """Makes the parts durable, except for the first MiB."""
        self._writer.sync()

    def end(self) -> None:
        """Writes the first MiB and flushes the device."""
        if not self._incremental:
            self._skip(self._position, self._size_bytes)
        self.sync()
        self._writer.write(0, bytes(self._first))
        self.sync()

    def _skip(self, begin: int, end: int) -> None:
        """Removes the old contents of a range that a full stream omits."""
        first = align_up(max(begin, len(self._first)), POOL_BLOCK_BYTES)
        last = end - end % POOL_BLOCK_BYTES
        if self._unwritten_gaps and self._discard and try_discard(self._fd, first, last):
            self._clear(begin, first)
            begin = last
        self._clear(begin, end)

    def _clear(self, begin: int, end: int) -> None:
        """Zeroes the range, except for the first MiB. Discards affect only whole blocks, so the
        range is read back; only non-zero data is overwritten, to avoid allocating space."""
        begin = max(begin, len(self._first))
        if self._discard:
            try_discard(self._fd, begin, end)
        for offset in range(begin, end, MIB):
            length = min(MIB, end - offset)
            if not is_zeros(os.pread(self._fd, length, offset)):
                self._writer.write(offset, bytes(length))
            os.posix_fadvise(self._fd, offset, length, os.POSIX_FADV_DONTNEED)
            self._show(offset)

"""Detects writes to a block device, so that it can be copied without a snapshot."""

import os
from contextlib import suppress
from pathlib import Path

from vastskyd.model.errors import BusyError

DEVICES = Path("/sys/dev/block")
# Fields of `stat`, see Documentation/block/stat.rst. Flushes count as writes, but have no sectors.
_READ_SECTORS, _WRITTEN_SECTORS, _DISCARDED_SECTORS = 2, 6, 13


class WrittenError(BusyError):
    """The device may have been written."""


class WriteWatch:
    """Compares the kernel's I/O statistics. An exclusive open would not keep all writers away."""

    def __init__(self, fd: int) -> None:
        number = os.fstat(fd).st_rdev
        self._fd = fd
        self._directory = DEVICES / f"{os.major(number)}:{os.minor(number)}"
        self._first_reads, self._first = self._counters()
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
        with suppress(OSError):  # the copy reports it
            os.pread(fd, 1, 0)

    def check(self) -> None:
        """Raises WrittenError unless all reads so far have seen the same contents.

        The first read proves that I/O is counted. `iostats` does not: older kernels always count
        the I/O of device-mapper devices, but show 0 there.
        """
        reads, counters = self._counters()
        if counters != self._first:
            raise WrittenError("it is being written")
        if reads == self._first_reads:
            raise WrittenError("its I/O statistics are off")

    def _counters(self) -> tuple[int, list[int]]:
        """Returns the sectors read, and the values that must not change. A write passes the page
        cache, `inflight` and `stat`, so they are examined in this order."""
        try:
            os.fsync(self._fd)
            (_, writes), stat = self._read("inflight"), self._read("stat")
            switch = self._read("queue/iostats")
        except OSError as error:
            raise WrittenError(f"its writes cannot be counted ({error.strerror})") from None
        if writes:
            raise WrittenError("it is being written")
        return stat[_READ_SECTORS], [stat[_WRITTEN_SECTORS], stat[_DISCARDED_SECTORS], *switch]

    def _read(self, name: str) -> list[int]:
        return [int(word) for word in (self._directory / name).read_text().split()]

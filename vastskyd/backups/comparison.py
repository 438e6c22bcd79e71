"""Compares the data that a restore returns with the snapshot that was backed up."""

import os
from collections import deque
from threading import Event

from vastskyd.backups.archive import CHUNK_BYTES
from vastskyd.backups.values import Ranges
from vastskyd.model.errors import CancelledError, DeviceError


class Comparison:
    """Receives a backup's data in ascending order. The snapshot must have zeros in the gaps, which
    are read only where it is `mapped`."""

    def __init__(self, fd: int, mapped: Ranges, cancel: Event) -> None:
        self._fd = fd
        self._mapped = deque(mapped)
        self._cancel = cancel
        self._position = 0
        self.first_difference: int | None = None

    def expect(self, offset: int, content: bytes) -> None:
        self.expect_zeros(offset)
        self._compare(offset, content)
        self._position = offset + len(content)

    def expect_zeros(self, until: int) -> None:
        while self._mapped:
            begin, length = self._mapped[0]
            end = min(begin + length, until)
            for offset in range(max(begin, self._position), end, CHUNK_BYTES):
                self._compare(offset, bytes(min(CHUNK_BYTES, end - offset)))
            if begin + length > until:
                return
            self._mapped.popleft()

    def _compare(self, offset: int, expected: bytes) -> None:
        if self._cancel.is_set():
            raise CancelledError("it was cancelled")
        found = os.pread(self._fd, len(expected), offset)
        os.posix_fadvise(self._fd, offset, len(expected), os.POSIX_FADV_DONTNEED)
        if len(found) < len(expected):
            raise DeviceError(f"cannot read the snapshot at byte {offset + len(found)}")
        if found != expected and self.first_difference is None:
            pairs = enumerate(zip(found, expected, strict=True), offset)
            self.first_difference = next(at for at, (one, other) in pairs if one != other)

"""Writes to a device or file with O_DIRECT, in large concurrent requests.

The page cache would submit a bio for every 4 KiB, each of which passes through md and all legs.
"""

import errno
import fcntl
import mmap
import os
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Final, Self

from vastskyd.io_priority import LOWEST_BEST_EFFORT, io_priority
from vastskyd.model.cluster.pools import POOL_BLOCK_BYTES
from vastskyd.model.units import KIB, MIB, align_up

WINDOW_BYTES: Final = MIB
INCOMPLETE_MAX: Final = 64
QUEUED_MAX: Final = 16
# A prime, so that windows at regular distances use all threads.
_THREADS: Final = 13
_ALIGNMENT_BYTES: Final = 4 * KIB
_ZEROS: Final = bytes(WINDOW_BYTES)

_Spans = list[tuple[int, int]]


@dataclass
class _Window:
    """An aligned part of the device. `spans` are the ranges of the buffer that have new data."""

    offset: int
    buffer: memoryview
    spans: _Spans = field(default_factory=list)
    filled_bytes: int = 0


class DirectWriter:
    """Collects data of any order and alignment in windows, and writes them in the background.

    A failed write raises OSError from a later call. If the device is `blank`, blocks of zeros are
    skipped. Pool blocks that receive no data are never written, so a thin volume stays thin.
    """

    def __init__(self, fd: int, *, blank: bool = False) -> None:
        self._size_bytes = os.lseek(fd, 0, os.SEEK_END)
        try:
            self._fd = os.open(f"/proc/self/fd/{fd}", os.O_RDWR | os.O_DIRECT)
        except OSError:  # not all file systems support it
            self._fd = os.dup(fd)
        self._blank = blank
        self._incomplete: dict[int, _Window] = {}
        self._queued: deque[tuple[Future[None], memoryview]] = deque()
        self._spare: list[memoryview] = []
        self._threads = [ThreadPoolExecutor(1) for _ in range(_THREADS)]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Waits for the requests in flight, and drops the remaining data."""
        for thread in self._threads:
            thread.shutdown(cancel_futures=True)
        os.close(self._fd)

    def write(self, offset: int, content: bytes | memoryview) -> None:
        if content and offset + len(content) > self._size_bytes:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        rest = memoryview(content)
        while rest:
            index, begin = divmod(offset, WINDOW_BYTES)
            length = min(len(rest), WINDOW_BYTES - begin)
            self._add(index, begin, rest[:length])
            offset, rest = offset + length, rest[length:]

    def sync(self) -> None:
        """Makes all data durable."""
        for index in sorted(self._incomplete):
            self._submit(index)
        self._wait(0)
        os.fsync(self._fd)

    def _add(self, index: int, begin: int, content: memoryview) -> None:
        end, window = begin + len(content), self._incomplete.get(index)
        if window is None:
            is_aligned = not (begin % POOL_BLOCK_BYTES or end % POOL_BLOCK_BYTES)
            if self._blank and is_aligned and _ZEROS.startswith(content):
                return
            window = self._new_window(index)
        window.buffer[begin:end] = content
        window.spans.append((begin, end))
        window.filled_bytes += len(content)
        if window.filled_bytes >= WINDOW_BYTES:
            self._submit(index)

    def _new_window(self, index: int) -> _Window:
        if len(self._incomplete) >= INCOMPLETE_MAX:
            self._submit(next(iter(self._incomplete)))
        buffer = self._spare.pop() if self._spare else _aligned_buffer()
        return self._incomplete.setdefault(index, _Window(index * WINDOW_BYTES, buffer))

    def _submit(self, index: int) -> None:
        self._wait(QUEUED_MAX - 1)
        window = self._incomplete.pop(index)
        # Two parts of a window can share a sector, so the same thread writes them in turn.
        thread = self._threads[index % _THREADS]
        self._queued.append((thread.submit(self._store, window), window.buffer))

    def _wait(self, remaining: int) -> None:
        """A failed write stays in the queue, so that no later `sync` succeeds."""
        while len(self._queued) > remaining or (self._queued and self._queued[0][0].done()):
            self._queued[0][0].result()
            self._spare.append(self._queued.popleft()[1])

    def _store(self, window: _Window) -> None:
        spans = _joined(window.spans)
        if self._blank:
            spans = _joined([each for span in spans for each in _with_data(window.buffer, *span)])
        # Backup jobs are in the idle class, whose requests mq-deadline delays by up to 10 s.
        with io_priority(LOWEST_BEST_EFFORT):
            for run in _runs(spans):
                self._store_run(window, run)

    def _store_run(self, window: _Window, run: _Spans) -> None:
        """Writes the spans in one request, together with the old data between and around them."""
        begin = run[0][0] - run[0][0] % _ALIGNMENT_BYTES
        end = min(align_up(run[-1][1], _ALIGNMENT_BYTES), self._size_bytes - window.offset)
        buffer = window.buffer
        if run != [(begin, end)]:
            buffer = _aligned_buffer()
            try:
                self._transfer(os.preadv, window.offset + begin, buffer[begin:end])
            except OSError:
                if len(run) == 1:
                    raise
                for span in run:  # the new data may replace a bad sector
                    self._store_run(window, [span])
                return
            for low, high in run:
                buffer[low:high] = window.buffer[low:high]
        self._transfer(os.pwritev, window.offset + begin, buffer[begin:end])

    def _transfer(
        self, call: Callable[[int, list[memoryview], int], int], offset: int, rest: memoryview
    ) -> None:
        while rest:
            try:
                count = call(self._fd, [rest], offset)
            except OSError as error:
                if error.errno != errno.EINVAL:
                    raise
                # A file can need a larger alignment, or end within a sector.
                fcntl.fcntl(self._fd, fcntl.F_SETFL, 0)
                count = call(self._fd, [rest], offset)
            if not count:
                raise OSError(errno.EIO, "unexpected end of the device")
            offset, rest = offset + count, rest[count:]


def _aligned_buffer() -> memoryview:
    """The mapping is shared, which makes fork(2) safe during direct I/O."""
    return memoryview(mmap.mmap(-1, WINDOW_BYTES))


def _joined(spans: _Spans) -> _Spans:
    joined: _Spans = []
    for begin, end in sorted(spans):
        if joined and begin <= joined[-1][1]:
            joined[-1] = (joined[-1][0], max(end, joined[-1][1]))
        else:
            joined.append((begin, end))
    return joined


def _with_data(buffer: memoryview, begin: int, end: int) -> Iterator[tuple[int, int]]:
    """Divides a span at pool blocks, and omits the parts that are zeros."""
    for block in range(begin - begin % POOL_BLOCK_BYTES, end, POOL_BLOCK_BYTES):
        low, high = max(begin, block), min(end, block + POOL_BLOCK_BYTES)
        if not _ZEROS.startswith(buffer[low:high]):
            yield low, high


def _runs(spans: _Spans) -> list[_Spans]:
    """Groups the spans that have no whole pool block between them."""
    runs: list[_Spans] = []
    for begin, end in spans:
        if not runs or begin - align_up(runs[-1][-1][1], POOL_BLOCK_BYTES) >= POOL_BLOCK_BYTES:
            runs.append([])
        runs[-1].append((begin, end))
    return runs

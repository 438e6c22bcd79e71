"""A disk with a write cache: an NBD server for QEMU, in threads of the lab's process.

nbdkit's delay filter does not delay flushes, and QEMU's filters neither delay nor drop them.
"""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import struct
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from operator import call
from pathlib import Path
from typing import BinaryIO

CACHE_BYTES = 64 << 20
# A SATA SSD, slowed down 50 times like a flush of 100 ms.
SATA_REQUEST_S, SATA_BYTES_S = 0.001, 10 << 20

# From the NBD protocol specification.
_OPTION = struct.Struct(">QII")
_OPTION_REPLY = struct.Struct(">QIII")
_REQUEST = struct.Struct(">IHHQQI")
_REPLY = struct.Struct(">IIQ")
_OPTION_REPLY_MAGIC, _REPLY_MAGIC = 0x3E889045565A9, 0x67446698
_FIXED_NEWSTYLE, _GO, _ACK, _INFO, _UNSUPPORTED = 1, 7, 1, 3, (1 << 31) + 1
_FLUSH_AND_FUA = 1 | 1 << 2 | 1 << 3
_READ, _WRITE, _DISCONNECT, _FLUSH = range(4)
_FUA = 1


@dataclass
class DiskCounts:
    """What a disk has received. `writes` includes `forced_writes`. `dropped_bytes` were lost from
    the cache."""

    writes: int = 0
    written_bytes: int = 0
    forced_writes: int = 0
    flushes: int = 0
    dropped_bytes: int = 0


class CachedDisk:
    """Serves `file` on a Unix socket.

    Flushes and forced writes take `flush_ms` each, one at a time, and make all earlier writes
    durable. Flushing a clean cache takes no time, and other requests do not wait for a flush.
    Writes go to the file at once. A `volatile` disk remembers what they replaced, and restores that
    when it loses its cache.

    With `is_sata`, reads and writes take time too, and wait for a flush, which SATA cannot queue
    (ata_std_qc_defer in Linux's drivers/ata/libata-core.c).
    """

    def __init__(self, file: Path, path: Path, flush_ms: float, volatile: bool) -> None:
        self.path = path
        self.flush_ms = flush_ms
        self.is_sata = False
        self._file = file
        self._volatile = volatile
        self._lock = threading.Lock()
        self._counts = DiskCounts()
        # The number of each unflushed write, its offset, and the bytes that it replaced.
        self._undo: deque[tuple[int, int, bytes]] = deque()
        self._undo_bytes = 0
        self._flushed_writes = 0
        self._off = threading.Event()
        self._sockets: list[socket.socket] = []
        self._thread: threading.Thread | None = None

    def counts(self) -> DiskCounts:
        """Returns the totals since the disk was plugged in, across power cuts."""
        with self._lock:
            return replace(self._counts)

    def is_cached(self, offset: int) -> bool:
        """Returns whether a volatile disk would lose a write to this byte with its cache."""
        with self._lock:
            return any(start <= offset < start + len(old) for _, start, old in self._undo)

    def power_on(self) -> None:
        if self._thread is not None:
            return
        self.path.unlink(missing_ok=True)
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(str(self.path))
        listener.listen()
        self._off.clear()
        self._sockets = [listener]
        self._thread = threading.Thread(target=self._accept, args=(listener,), daemon=True)
        self._thread.start()

    def cut_power(self) -> None:
        """Disconnects the client, and then drops the cache."""
        if self._thread is None:
            return
        with self._lock:
            self._off.set()
            for each in self._sockets:
                with contextlib.suppress(OSError):
                    each.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._thread = None
        self.drop_cache()

    def drop_cache(self) -> None:
        """Loses the unflushed writes without any notice to the client, like a disk that resets."""
        with self._lock:
            if not self._undo:
                return
            with self._file.open("r+b", buffering=0) as file:
                for _, offset, old in reversed(self._undo):
                    os.pwrite(file.fileno(), old, offset)
            self._counts.dropped_bytes += self._undo_bytes
            self._undo.clear()
            self._undo_bytes = 0

    def _accept(self, listener: socket.socket) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                with listener.accept()[0] as client:
                    with self._lock:
                        if self._off.is_set():
                            return
                        self._sockets = [listener, client]
                    with contextlib.suppress(OSError, EOFError):
                        self._serve(client)

    def _serve(self, client: socket.socket) -> None:
        sending = threading.Lock()

        def reply(cookie: int, data: bytes = b"", error: int = 0) -> None:
            with sending:
                client.sendall(_REPLY.pack(_REPLY_MAGIC, error, cookie) + data)

        def flush(cookie: int, writes: int) -> None:
            if not self._off.wait(self.flush_ms / 1000 if writes > self._flushed_writes else 0):
                self._commit(writes)
                reply(cookie)

        with (
            self._file.open("r+b", buffering=0) as file,
            client.makefile("rb") as stream,
            ThreadPoolExecutor(1, "lab-flush") as flusher,
        ):
            _negotiate(client, stream, self._file.stat().st_size)
            while True:
                _, flags, kind, cookie, offset, size = _REQUEST.unpack(_take(stream, _REQUEST.size))
                submit: Callable[..., object] = call if self.is_sata else flusher.submit
                if self.is_sata and size:
                    self._off.wait(SATA_REQUEST_S + size / SATA_BYTES_S)
                if kind == _READ:
                    reply(cookie, os.pread(file.fileno(), size, offset))
                elif kind == _WRITE:
                    self._write(file.fileno(), offset, _take(stream, size))
                    if flags & _FUA:
                        submit(flush, cookie, self._count_flush(forced=True))
                    else:
                        reply(cookie)
                elif kind == _FLUSH:
                    submit(flush, cookie, self._count_flush(forced=False))
                elif kind == _DISCONNECT:
                    return
                else:
                    reply(cookie, error=errno.EINVAL)

    def _write(self, fd: int, offset: int, data: bytes) -> None:
        with self._lock:
            self._counts.writes += 1
            self._counts.written_bytes += len(data)
            old = os.pread(fd, len(data), offset)
            if old == data:  # keeps the file sparse when a guest zeroes it
                return
            os.pwrite(fd, data, offset)
            if self._volatile:
                self._undo.append((self._counts.writes, offset, old))
                self._undo_bytes += len(old)
                while self._undo_bytes > CACHE_BYTES:
                    self._commit_oldest()

    def _count_flush(self, forced: bool) -> int:
        """Returns the number of writes that the flush covers."""
        with self._lock:
            self._counts.forced_writes += forced
            self._counts.flushes += not forced
            return self._counts.writes

    def _commit(self, writes: int) -> None:
        with self._lock:
            self._flushed_writes = writes
            while self._undo and self._undo[0][0] <= writes:
                self._commit_oldest()

    def _commit_oldest(self) -> None:
        self._undo_bytes -= len(self._undo.popleft()[2])


def _negotiate(client: socket.socket, stream: BinaryIO, size_bytes: int) -> None:
    def reply(option: int, kind: int, data: bytes = b"") -> None:
        client.sendall(_OPTION_REPLY.pack(_OPTION_REPLY_MAGIC, option, kind, len(data)) + data)

    client.sendall(b"NBDMAGICIHAVEOPT" + struct.pack(">H", _FIXED_NEWSTYLE))
    _take(stream, 4)
    while True:
        _, option, length = _OPTION.unpack(_take(stream, _OPTION.size))
        _take(stream, length)
        if option == _GO:
            reply(option, _INFO, struct.pack(">HQH", 0, size_bytes, _FLUSH_AND_FUA))
            reply(option, _ACK)
            return
        reply(option, _UNSUPPORTED)


def _take(stream: BinaryIO, size: int) -> bytes:
    data = stream.read(size)
    if len(data) < size:
        raise EOFError
    return data

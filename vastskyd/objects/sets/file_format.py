"""Reads and writes data files. The functions here block.

A file has the data, then a little-endian CRC-32C of each block, then MAGIC. Each CRC starts from a
value derived from the file's name and the block's number, so misplaced data is detected too.
"""

import ctypes
import os
import re
import secrets
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from awscrt.checksums import crc32c

from vastskyd.directories import sync_directory
from vastskyd.objects.errors import CorruptError

BLOCK_BYTES: Final = 256 * 1024
MAGIC: Final = b"VSKYOBJ1"
NAME: Final = re.compile(r"[0-9a-f]{32}")
_CRC: Final = struct.Struct("<I")
_SYNC_FILE_RANGE_WRITE: Final = 2

_sync_file_range: Final = ctypes.CDLL(None).sync_file_range
_sync_file_range.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)
_syscall: Final = ctypes.CDLL(None).syscall
_syscall.argtypes = (ctypes.c_long, ctypes.c_long, ctypes.c_char_p, ctypes.c_char_p, ctypes.c_long)
_OPENAT2, _AT_FDCWD, _RESOLVE_CACHED = 437, -100, 0x20
_OPEN_CACHED: Final = struct.pack("3Q", os.O_CLOEXEC | os.O_NOATIME, 0, _RESOLVE_CACHED)


def new_name(time_ms: int) -> str:
    return f"{time_ms:012x}{secrets.token_hex(10)}"


def created_ms(name: str) -> int:
    return int(name[:12], 16)


def relative_path(name: str) -> str:
    return f"{name[-3]}/{name[-2:]}/{name}"


def _seed(name: str, block: int) -> int:
    return int(crc32c(f"{name}/{block}".encode()))


class FileWriter:
    """A new file. `discard` can be called while another thread is still writing."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._directory, _, self._name = path.rpartition("/")
        self._lock = threading.Lock()
        self._fd = -1
        self._created = self._discarded = False
        self._size = 0
        self._crcs: list[int] = []

    def create(self) -> None:
        with self._lock:
            if not self._discarded:
                self._fd = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
                self._created = True

    def append(self, data: bytes) -> None:
        with self._lock:
            start = self._size
            self._add_checksums(data)
            self._write(data)
            # Starts the writeback, so that the final fsync is short. It reports any error.
            _sync_file_range(self._fd, start, len(data), _SYNC_FILE_RANGE_WRITE)

    def finish(self, data: bytes) -> None:
        """Appends the last data, and makes the file and its directory entry durable."""
        with self._lock:
            self._add_checksums(data)
            self._write(b"".join([data, *map(_CRC.pack, self._crcs), MAGIC]))
            os.fsync(self._fd)
            self._close()
            sync_directory(self._directory)

    def cancel(self) -> bool:
        """Does not block. Returns True if that was possible without `discard`."""
        self._discarded = True
        return not self._lock.locked() and not self._created

    def discard(self) -> None:
        with self._lock:
            self._discarded = True
            self._close()
            if self._created:
                self._created = False
                os.unlink(self._path)

    def _close(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    def _write(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(self._fd, rest) :]

    def _add_checksums(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            block, filled = divmod(self._size, BLOCK_BYTES)
            if not filled:
                self._crcs.append(_seed(self._name, block))
            piece, rest = rest[: BLOCK_BYTES - filled], rest[BLOCK_BYTES - filled :]
            self._crcs[-1] = crc32c(piece, self._crcs[-1])
            self._size += len(piece)


class _FileReader:
    def __init__(self, fd: int, name: str, size: int, start: int, end: int) -> None:
        self.fd = fd
        self.name = name
        self.size = size
        self.blocks = range(start // BLOCK_BYTES, -(-end // BLOCK_BYTES))
        length = size + _CRC.size * -(-size // BLOCK_BYTES) + len(MAGIC)
        if os.fstat(fd).st_size != length:
            raise CorruptError(f"File {name} has the wrong length.")
        table_offset = size + _CRC.size * self.blocks.start
        self.table = os.pread(fd, _CRC.size * len(self.blocks), table_offset)

    def check(self, block: int, data: memoryview) -> None:
        offset = _CRC.size * (block - self.blocks.start)
        actual = _CRC.pack(crc32c(data, _seed(self.name, block)))
        if actual != self.table[offset : offset + _CRC.size]:
            raise CorruptError(f"Block {block} of file {self.name} fails its checksum.")


@contextmanager
def _open(path: str, size: int, start: int, end: int) -> Iterator[_FileReader]:
    fd = os.open(path, os.O_RDONLY)
    try:
        yield _FileReader(fd, path.rpartition("/")[2], size, start, end)
    finally:
        os.close(fd)


def read(path: str, size: int, start: int, end: int) -> bytes:
    """Returns the verified bytes [start, end) of a file with `size` bytes of data."""
    with _open(path, size, start, end) as file:
        first = file.blocks.start * BLOCK_BYTES
        data = os.pread(file.fd, min(file.blocks.stop * BLOCK_BYTES, size) - first, first)
        for block in file.blocks:
            offset = block * BLOCK_BYTES - first
            file.check(block, memoryview(data)[offset : offset + BLOCK_BYTES])
    return data[start - first : end - first]


def read_cached(path: str, size: int) -> memoryview | None:
    """Returns the verified data of a file of one block, if the kernel has all of it in memory.
    Otherwise `read` waits for the disk, or reports what is wrong."""
    if not hasattr(os, "RWF_NOWAIT"):  # conda's Python
        return None
    fd = _syscall(_OPENAT2, _AT_FDCWD, os.fsencode(path), _OPEN_CACHED, len(_OPEN_CACHED))
    if fd < 0:
        return None
    try:
        buffer = memoryview(bytearray(size + _CRC.size + len(MAGIC) + 1))
        length = os.preadv(fd, [buffer], 0, os.RWF_NOWAIT)
    except OSError:
        return None
    finally:
        os.close(fd)
    trailer = _CRC.pack(crc32c(buffer[:size], _seed(path.rpartition("/")[2], 0))) + MAGIC
    return buffer[:size] if buffer[size:length] == trailer else None


def verify(path: str, size: int, start: int, end: int) -> None:
    """Like `read`, but leaves the data in the page cache."""
    buffer = memoryview(bytearray(BLOCK_BYTES))
    with _open(path, size, start, end) as file:
        for block in file.blocks:
            offset = block * BLOCK_BYTES
            count = os.preadv(file.fd, [buffer[: size - offset]], offset)
            file.check(block, buffer[:count])

"""Serves a snapshot as a read-only FUSE file system of pieces. view.py runs this program.

It reads the manifest from standard input as one line, mounts, prints "ready", and exits when
standard input is closed. Errors go to standard output, one line each.
"""

import errno
import os
import stat
import sys
import threading
from collections.abc import Iterator
from typing import Any, Final

import pyfuse3
import trio

from vastskyd.backups.pieces import (
    MANIFEST_NAME,
    PIECES_MAX,
    PIECES_PER_GROUP,
    decode_manifest,
    group_name,
)
from vastskyd.model.units import KIB, MIB

# Inode numbers. They are the same in every backup, so that unchanged directories deduplicate.
_ROOT, _MANIFEST, _PIECES, _FIRST_GROUP = 1, 2, 3, 4
_FIRST_PIECE: Final = _FIRST_GROUP + PIECES_MAX // PIECES_PER_GROUP
_CACHE_S: Final = 86400
_PREFETCH_BYTES: Final = 4 * MIB
# The kernel truncates each POSIX_FADV_WILLNEED to the device's readahead size.
_PREFETCH_STEP_BYTES: Final = 128 * KIB


class PieceFileSystem(pyfuse3.Operations):  # type: ignore[misc]
    def __init__(self, fd: int, encoded: bytes) -> None:
        super().__init__()
        self._fd = fd
        self._encoded = encoded
        self._manifest = decode_manifest(encoded)
        self._versions = self._manifest.versions()
        self._groups = sorted({index // PIECES_PER_GROUP for index in self._manifest.indexes()})
        self._has_failed = False

    async def getattr(self, inode: int, ctx: object = None) -> Any:
        return self._attributes(inode)

    async def lookup(self, parent_inode: int, name: bytes, ctx: object = None) -> Any:
        for child_name, inode in self._children(parent_inode):
            if child_name.encode() == name:
                return self._attributes(inode)
        raise pyfuse3.FUSEError(errno.ENOENT)

    async def opendir(self, inode: int, ctx: object) -> int:
        return inode

    async def releasedir(self, fh: int) -> None:
        """Directories have no state."""

    async def readdir(self, fh: int, start_id: int, token: object) -> None:
        for name, inode in self._children(fh):
            if inode > start_id and not pyfuse3.readdir_reply(
                token, name.encode(), self._attributes(inode), inode
            ):
                return

    async def open(self, inode: int, flags: int, ctx: object) -> Any:
        if inode >= _FIRST_PIECE:
            begin, end = self._extent(inode)
            self._prefetch(begin, min(end, begin + _PREFETCH_BYTES))
        return pyfuse3.FileInfo(fh=inode, direct_io=True)

    async def read(self, fh: int, off: int, size: int) -> bytes:
        if fh == _MANIFEST:
            return self._encoded[off : off + size]
        begin, end = self._extent(fh)
        offset = begin + off
        length = min(size, end - offset)
        if length <= 0:
            return b""
        self._prefetch(offset + _PREFETCH_BYTES, min(end, offset + _PREFETCH_BYTES + length))
        try:
            content = os.pread(self._fd, length, offset)
            # A read is short if an error follows; restic's next one receives the error.
            if not content:
                raise OSError(errno.EIO, "unexpected end of the device")
        except OSError as error:
            if not self._has_failed:
                self._has_failed = True
                _report(f"at byte {offset}: {error.strerror}")
            raise pyfuse3.FUSEError(errno.EIO) from None
        return content

    async def release(self, fh: int) -> None:
        if fh >= _FIRST_PIECE:
            begin, end = self._extent(fh)
            os.posix_fadvise(self._fd, begin, end - begin, os.POSIX_FADV_DONTNEED)

    def _prefetch(self, begin: int, end: int) -> None:
        for offset in range(begin, end, _PREFETCH_STEP_BYTES):
            length = min(_PREFETCH_STEP_BYTES, end - offset)
            os.posix_fadvise(self._fd, offset, length, os.POSIX_FADV_WILLNEED)

    def _extent(self, inode: int) -> tuple[int, int]:
        index = inode - _FIRST_PIECE
        begin = index * self._manifest.piece_bytes
        return begin, begin + self._manifest.length_bytes(index)

    def _children(self, inode: int) -> Iterator[tuple[str, int]]:
        """Yields names and inode numbers, in ascending order of the latter."""
        if inode == _ROOT:
            yield from ((MANIFEST_NAME, _MANIFEST), ("pieces", _PIECES))
        elif inode == _PIECES:
            yield from ((group_name(group), _FIRST_GROUP + group) for group in self._groups)
        else:
            first = (inode - _FIRST_GROUP) * PIECES_PER_GROUP
            for index, version in enumerate(
                self._versions[first : first + PIECES_PER_GROUP], first
            ):
                if version:
                    yield self._manifest.piece_name(index), _FIRST_PIECE + index

    def _attributes(self, inode: int) -> Any:
        mode, size, version = stat.S_IFDIR | 0o700, 0, 0
        if inode == _MANIFEST:
            mode, size, version = stat.S_IFREG | 0o600, len(self._encoded), self._manifest.number
        elif (index := inode - _FIRST_PIECE) >= 0:
            mode, size = stat.S_IFREG | 0o600, self._manifest.length_bytes(index)
            version = self._versions[index]
        entry = pyfuse3.EntryAttributes()
        entry.st_ino, entry.st_mode, entry.st_size = inode, mode, size
        entry.st_atime_ns = entry.st_ctime_ns = entry.st_mtime_ns = version * 10**9
        entry.entry_timeout = entry.attr_timeout = _CACHE_S
        return entry


def _report(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def _exit_with_parent() -> None:
    """Exits when the parent closes standard input, which also removes the private mount."""
    sys.stdin.buffer.read()
    os._exit(0)


def main(fd: int, mount_point: str) -> None:
    encoded = sys.stdin.buffer.readline()
    if not encoded:
        return
    # The kernel's own readahead would continue into unchanged pieces.
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
    pyfuse3.init(PieceFileSystem(fd, encoded), mount_point, {"ro", "fsname=vastsky-backup"})
    # Not before the mount, which can fail: Python aborts if it exits while a thread reads stdin.
    threading.Thread(target=_exit_with_parent, daemon=True).start()
    _report("ready")
    trio.run(pyfuse3.main)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])

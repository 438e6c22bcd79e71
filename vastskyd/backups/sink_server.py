"""Serves a device as a write-only FUSE file system of pieces. restore.py runs this program.

It reads the backup from standard input as one line, mounts, and prints "ready". A second line makes
it complete the device. Then, or after an error, it prints the outcome as a JSON array and exits.

It speaks the protocol of fuse(4) itself. restic opens a file again for each blob, and pyfuse3's
event loop would take most of the time of these small requests.
"""

import ctypes
import errno
import os
import stat
import struct
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import IntEnum
from typing import Final, NoReturn

import msgspec

from vastskyd.backups.sink import Sink, is_directory
from vastskyd.backups.values import Backup
from vastskyd.model.errors import DamagedError
from vastskyd.model.units import KIB, MIB
from vastskyd.stream.device_writer import VolumeWriter

_CACHE_S: Final = 86400
_WRITE_MAX_BYTES: Final = MIB
# From include/uapi/linux/fuse.h. Later kernels keep the layouts of this version.
_VERSION: Final = (7, 31)
_BIG_WRITES, _MAX_PAGES, _DIRECT_IO = 1 << 5, 1 << 22, 1
_IN_HEADER: Final = struct.Struct("=4xIQQ16x")  # operation, request id, inode
_OUT_HEADER: Final = struct.Struct("=IiQ")  # length, error, request id
_INIT_OUT: Final = struct.Struct("=II4xI4xI4xH34x")  # version, flags, bytes and pages of a write
_ATTR: Final = struct.Struct("=Q52xII20x")  # inode, mode, links
_ATTR_OUT: Final = struct.Struct("=Q8x")  # validity
_ENTRY_OUT: Final = struct.Struct("=Q8xQQ8x")  # inode, validity of the name and the attributes
_OPEN_OUT: Final = struct.Struct("=8xI4x")  # flags
_WRITE_IN: Final = struct.Struct("=8xQ24x")  # offset
_WRITE_OUT: Final = struct.Struct("=I4x")  # length
_MKDIR_IN_BYTES, _CREATE_IN_BYTES = 8, 16


class _Op(IntEnum):
    LOOKUP = 1
    FORGET = 2
    GETATTR = 3
    SETATTR = 4
    SYMLINK = 6
    MKNOD = 8
    MKDIR = 9
    LINK = 13
    OPEN = 14
    WRITE = 16
    RELEASE = 18
    INIT = 26
    CREATE = 35
    INTERRUPT = 36
    BATCH_FORGET = 42


_WITHOUT_REPLY: Final = frozenset((_Op.FORGET, _Op.BATCH_FORGET, _Op.INTERRUPT))
_FIXED_REPLIES: Final[dict[int, bytes]] = {
    _Op.INIT: _INIT_OUT.pack(
        *_VERSION, _BIG_WRITES | _MAX_PAGES, _WRITE_MAX_BYTES, _WRITE_MAX_BYTES // (4 * KIB)
    ),
    _Op.OPEN: _OPEN_OUT.pack(_DIRECT_IO),
    _Op.RELEASE: b"",
}


def _mount(mount_point: str) -> int:
    fuse = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={fuse},rootmode={stat.S_IFDIR:o},user_id={os.getuid()},group_id={os.getgid()}"
    mount, flags = ctypes.CDLL(None, use_errno=True).mount, ctypes.c_ulong(0)
    if mount(b"vastsky-backup", mount_point.encode(), b"fuse", flags, options.encode()):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return fuse


def _serve(fuse: int, sink: Sink) -> NoReturn:
    buffer = memoryview(bytearray(_WRITE_MAX_BYTES + 4 * KIB))
    while True:
        length = os.readv(fuse, [buffer])
        operation, request, inode = _IN_HEADER.unpack_from(buffer)
        if operation not in _WITHOUT_REPLY:
            reply = _reply(sink, operation, inode, buffer[_IN_HEADER.size : length])
            error, body = (reply, b"") if isinstance(reply, int) else (0, reply)
            with suppress(FileNotFoundError):  # the request was aborted
                os.write(
                    fuse, _OUT_HEADER.pack(_OUT_HEADER.size + len(body), -error, request) + body
                )


def _reply(sink: Sink, operation: int, inode: int, body: memoryview) -> bytes | int:
    """Returns the reply, or an error number. Owners, modes and times are ignored."""
    match operation:
        case _Op.WRITE:
            sink.write(inode, _WRITE_IN.unpack_from(body)[0], content := body[_WRITE_IN.size :])
            return _WRITE_OUT.pack(len(content))
        case _Op.GETATTR | _Op.SETATTR:
            return _ATTR_OUT.pack(_CACHE_S) + _attributes(inode)
        case _Op.LOOKUP:
            found = sink.find(inode, _name(body))
            return errno.ENOENT if found is None else _entry(found)
        case _Op.MKDIR:
            return _entry(sink.create(inode, _name(body[_MKDIR_IN_BYTES:]), directory=True))
        case _Op.CREATE:
            created = sink.create(inode, _name(body[_CREATE_IN_BYTES:]), directory=False)
            return _entry(created) + _FIXED_REPLIES[_Op.OPEN]
        case _Op.SYMLINK | _Op.MKNOD | _Op.LINK:
            sink.refuse()
    return _FIXED_REPLIES.get(operation, errno.ENOSYS)


def _name(body: memoryview) -> str:
    return os.fsdecode(bytes(body).partition(b"\0")[0])


def _entry(inode: int) -> bytes:
    return _ENTRY_OUT.pack(inode, _CACHE_S, _CACHE_S) + _attributes(inode)


def _attributes(inode: int) -> bytes:
    mode = stat.S_IFDIR | 0o700 if is_directory(inode) else stat.S_IFREG | 0o600
    return _ATTR.pack(inode, mode, 1)


@contextmanager
def _reporting_errors() -> Iterator[None]:
    try:
        yield
    except DamagedError as error:
        _exit("damaged", error.message, error.hint)
    except OSError as error:
        _exit("failed", error.errno, error.strerror)


def _exit(*outcome: object) -> NoReturn:
    """Exiting also removes the private mount."""
    try:
        os.write(sys.stdout.fileno(), msgspec.json.encode(outcome) + b"\n")
    finally:
        os._exit(0)


def _follow_parent(sink: Sink) -> None:
    try:
        if sys.stdin.buffer.readline():
            with _reporting_errors():
                sink.finish()
            _exit("complete")
    finally:
        os._exit(1)


def main(fd: int, mount_point: str) -> None:
    backup = msgspec.json.decode(sys.stdin.buffer.readline(), type=Backup)
    sink = Sink(backup, VolumeWriter(fd, blank=True))
    fuse = _mount(mount_point)
    # Not before the mount, which can fail: Python aborts if it exits while a thread reads stdin.
    threading.Thread(target=_follow_parent, args=(sink,), daemon=True).start()
    os.write(sys.stdout.fileno(), b"ready\n")
    with _reporting_errors():
        _serve(fuse, sink)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])

"""Runs in a guest: asynchronous FUA writes mixed with flushes, and their verification.

    fua_writer.py write|verify PATH...

It uses Linux AIO, because the kernel follows a synchronous O_DSYNC write with a flush, which would
hide a server that ignores FUA.
"""

import ctypes
import hashlib
import mmap
import os
import platform
import random
import signal
import struct
import sys
from collections.abc import Sequence

DEPTH = 32
BLOCKS = 96
BLOCK_BYTES = 4096
# Each write allocates a block of a thin pool, and so needs a commit of its metadata.
STRIDE_BYTES = 128 << 10
HOLD_S = 1800

# io_setup, io_submit and io_getevents, and the structures of linux/aio_abi.h.
_SETUP, _SUBMIT, _GET_EVENTS = (206, 209, 208) if platform.machine() == "x86_64" else (0, 2, 4)
_IOCB, _EVENT = struct.Struct("<QIIHhIQQq16x"), struct.Struct("<QQqq")
_PWRITE, _FDSYNC = 1, 3
_LIBC = ctypes.CDLL(None, use_errno=True)


def content(block: int) -> bytes:
    return hashlib.shake_128(str(block).encode()).digest(BLOCK_BYTES)


def _call(*arguments: int) -> None:
    if _LIBC.syscall(*map(ctypes.c_long, arguments)) < 0:
        raise OSError(ctypes.get_errno(), f"system call {arguments[0]} failed")


class Queue:
    def __init__(self) -> None:
        self._context = ctypes.c_ulong()
        _call(_SETUP, DEPTH, ctypes.addressof(self._context))
        self._data = mmap.mmap(-1, BLOCKS * BLOCK_BYTES)
        self._data.write(b"".join(map(content, range(BLOCKS))))
        self._address = ctypes.addressof(ctypes.c_char.from_buffer(self._data))
        self._in_flight = 0

    def write(self, fd: int, block: int) -> None:
        where = self._address + block * BLOCK_BYTES, BLOCK_BYTES, block * STRIDE_BYTES
        self._submit(_IOCB.pack(BLOCK_BYTES, 0, os.RWF_DSYNC, _PWRITE, 0, fd, *where))

    def flush(self, fd: int) -> None:
        self._submit(_IOCB.pack(0, 0, 0, _FDSYNC, 0, fd, 0, 0, 0))

    def _submit(self, request: bytes) -> None:
        self.drain(DEPTH - 1)
        iocb = ctypes.create_string_buffer(request)
        pointer = ctypes.c_void_p(ctypes.addressof(iocb))
        _call(_SUBMIT, self._context.value, 1, ctypes.addressof(pointer))
        self._in_flight += 1

    def drain(self, in_flight: int = 0) -> None:
        event = ctypes.create_string_buffer(_EVENT.size)
        while self._in_flight > in_flight:
            _call(_GET_EVENTS, self._context.value, 1, 1, ctypes.addressof(event), 0)
            expected, _, result, _ = _EVENT.unpack(event.raw)
            if result != expected:
                sys.exit(f"a request returned {result}")
            self._in_flight -= 1


def write(paths: Sequence[str]) -> None:
    """Ends like a journal commit, with a flush and one more write. A child keeps the files open
    until it is killed, because closing them could flush."""
    fds = [os.open(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT) for path in paths]
    queue, choose = Queue(), random.Random(0)
    for fd in fds:
        for block in range(BLOCKS - 1):
            queue.write(fd, block)
            if choose.randrange(4) == 0:
                queue.flush(fd)
        queue.drain()
        os.fdatasync(fd)
    if os.fork() == 0:
        os.setsid()
        os.closerange(0, 3)
        signal.alarm(HOLD_S)
        signal.pause()
    for fd in fds:
        queue.write(fd, BLOCKS - 1)
    queue.drain()
    os._exit(0)


def verify(paths: Sequence[str]) -> None:
    buffer, lost = mmap.mmap(-1, BLOCK_BYTES), []
    for path in paths:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
        for block in range(BLOCKS):
            if buffer[: os.preadv(fd, [buffer], block * STRIDE_BYTES)] != content(block):
                lost.append(f"{path}: block {block} was lost")
    sys.exit("\n".join(lost) or None)


if __name__ == "__main__":
    {"write": write, "verify": verify}[sys.argv[1]](sys.argv[2:])

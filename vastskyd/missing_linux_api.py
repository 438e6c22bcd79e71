"""Adds the Linux interfaces that a Python lacks if it was built with old headers, as conda's is.

The numbers are those of x86-64, arm64 and most other architectures.
"""

import ctypes
import fcntl
import os
import socket
import time

_SYS_PIDFD_OPEN = 434
_MFD_CLOEXEC = 1
_libc = ctypes.CDLL(None, use_errno=True)


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result


def memfd_create(name: str, flags: int = _MFD_CLOEXEC) -> int:
    return _checked(_libc.memfd_create(os.fsencode(name), flags))


def pidfd_open(pid: int, flags: int = 0) -> int:
    return _checked(_libc.syscall(*map(ctypes.c_long, (_SYS_PIDFD_OPEN, pid, flags))))


SUBSTITUTES = (
    (fcntl, "F_OFD_SETLK", 37),
    (fcntl, "F_OFD_SETLKW", 38),
    (fcntl, "F_SETPIPE_SZ", 1031),
    (os, "O_PATH", 0o10000000),
    (os, "memfd_create", memfd_create),
    (os, "pidfd_open", pidfd_open),
    (socket, "TCP_USER_TIMEOUT", 18),
    (time, "CLOCK_BOOTTIME", 7),
)


def add() -> None:
    for module, name, substitute in SUBSTITUTES:
        vars(module).setdefault(name, substitute)

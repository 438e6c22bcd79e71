"""Confines restic and ssh, which talk to the target, more narrowly than the unit can: the job
itself has to mount the view and to open volumes."""

import ctypes
import os
import struct
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from typing import Final

# From landlock(7). The system calls have these numbers on all supported architectures.
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_GET_VERSION = _PATH_BENEATH = 1
_WRITE_FILE, _READ_FILE, _TRUNCATE = 1 << 1, 1 << 2, 1 << 14
_CREATE_AND_REMOVE: Final = 0x1FF0
_TRUNCATE_SINCE: Final = 3
_PR_SET_NO_NEW_PRIVS: Final = 38
_CAPABILITY_VERSION_3: Final = 0x20080522
_CAP_DAC_OVERRIDE: Final = 1 << 1
# Programs, certificates, and the configuration of users and name resolution.
_SYSTEM: Final = ("/usr", "/etc", "/proc", "/sys", "/run", "/dev/urandom")

_libc: Final = ctypes.CDLL(None, use_errno=True)


def landlock_version() -> int:
    """Returns 0 if the kernel does not provide Landlock."""
    with suppress(OSError):
        return _call("syscall", _CREATE_RULESET, 0, 0, _GET_VERSION)
    return 0


def prepare(
    stack: ExitStack, readable: Iterable[str], writable: Iterable[str | int]
) -> Callable[[], None]:
    """Returns the function that confines a child before it executes its program."""
    ruleset = _ruleset(stack, readable, writable) if landlock_version() else None

    def confine() -> None:
        # Without this, root would regain its capabilities in execve(2).
        _call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
        kept = 0 if os.geteuid() else _CAP_DAC_OVERRIDE
        header = struct.pack("Ii", _CAPABILITY_VERSION_3, 0)
        _call("capset", header, struct.pack("6I", kept, kept, 0, 0, 0, 0))
        if ruleset is not None:
            _call("syscall", _RESTRICT_SELF, ruleset, 0)

    return confine


def _ruleset(stack: ExitStack, readable: Iterable[str], writable: Iterable[str | int]) -> int:
    handled = _READ_FILE | _WRITE_FILE | _CREATE_AND_REMOVE
    handled |= _TRUNCATE if landlock_version() >= _TRUNCATE_SINCE else 0
    ruleset = _call("syscall", _CREATE_RULESET, struct.pack("Q", handled), 8, 0)
    stack.callback(os.close, ruleset)
    rules = [(each, handled) for each in writable]
    rules += [(each, _READ_FILE) for each in (*_SYSTEM, *readable)]
    for path, rights in (*rules, (os.devnull, _READ_FILE | _WRITE_FILE)):
        with suppress(FileNotFoundError):
            fd = os.dup(path) if isinstance(path, int) else os.open(path, os.O_PATH)
            stack.callback(os.close, fd)
            _call("syscall", _ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", rights, fd), 0)
    return ruleset


def _call(name: str, *arguments: int | bytes) -> int:
    words = (ctypes.c_long(each) if isinstance(each, int) else each for each in arguments)
    if (result := int(getattr(_libc, name)(*words))) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result

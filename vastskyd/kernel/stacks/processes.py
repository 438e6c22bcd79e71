"""Finds the processes that use a stack, and how they use it."""

import ctypes
import errno
import os
import platform
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.kernel.file_location import locate
from vastskyd.kernel.stacks import rings
from vastskyd.kernel.stacks.probes import probe, thread_status, threads, waits_for_io
from vastskyd.kernel.stacks.stack import INIT, PROC, Stack, process_ids, resolve

# The C library has no wrapper for kcmp(2).
_KCMP = {"x86_64": 312, "aarch64": 272, "riscv64": 272, "ppc64le": 354, "s390x": 343}
_KCMP_FILES = 2
_LIBC = ctypes.CDLL(None)

_PF_KTHREAD = 0x200000


@dataclass
class User:
    """A process that has one of the stack's devices or files open or mapped, or is in one of its
    directories."""

    pid: int
    name: str
    uses: bool = False
    writes: bool = False

    def __str__(self) -> str:
        return f"{self.name} (pid {self.pid})"

    @property
    def is_spared(self) -> bool:
        """Whether it is init or vastskyd, which is the parent of this worker process."""
        return self.pid in (INIT, os.getpid(), os.getppid())


def users(stack: Stack) -> list[User]:
    search = _Search(stack)
    examined = (search.examine(pid) for pid in process_ids() if not _is_kernel_thread(pid))
    found = [user for user in examined if user.uses]
    for user in found:
        user.name = sysfs.attribute(PROC / str(user.pid) / "comm") or "a program"
    return found


def _mappings(pid: int, thread: Path) -> str:
    """Returns nothing while a page fault waits for I/O with the address space locked."""
    read = partial(sysfs.attribute, path := thread / "maps")
    return (probe(str(path), read) if waits_for_io(pid) else read()) or ""


class _Search:
    def __init__(self, stack: Stack) -> None:
        self._stack = stack
        numbers = (map(int, each.split(":")) for each in stack.numbers)
        words = [" /dev/", *(f" {major:02x}:{minor:02x} " for major, minor in numbers)]
        self._is_of_interest = re.compile("|".join(words)).search

    def examine(self, pid: int) -> User:
        user = User(pid, "")
        for thread in _with_own_descriptors(pid):
            with suppress(OSError):  # the thread has ended, or does not show its files
                self._add_descriptors(user, thread)
            user.uses |= any(self._stack.has(locate(thread / link)) for link in ("cwd", "root"))
            if not user.writes:
                self._add_mappings(user, thread)
        return user

    def _add_descriptors(self, user: User, thread: Path) -> None:
        for name, target in _targets(thread):
            if target == rings.RING and self._has_registered(user.pid, thread, name):
                user.uses = user.writes = True
            # The target of a file is its path; that of a socket is "socket:[812]".
            elif target.startswith("/") and self._stack.has(locate(thread / "fd" / name)):
                user.uses = True
                user.writes |= _is_writable(thread, name)

    def _has_registered(self, pid: int, thread: Path, ring: str) -> bool:
        """Returns whether an io_uring has one of the stack's files, which needs no descriptor."""
        found = rings.read(pid, thread, ring) if self._stack.mount_ids else None
        paths = (
            os.path.dirname(name) if name.endswith(" (deleted)") else name
            for name in (found.files if found else ())
        )
        return any(self._stack.has(resolve(path, pid)) for path in paths)

    def _add_mappings(self, user: User, thread: Path) -> None:
        """A line of `maps` reads "7f..-7f.. rw-s 00000000 fd:04 12 /srv/data/file"."""
        for line in filter(self._is_of_interest, _mappings(user.pid, thread).split("\n")):
            fields = line.split(maxsplit=5)
            major, _, minor = fields[3].partition(":")
            # For a mapped device, the number is that of the file system that contains its name.
            is_in_dev = fields[5].startswith("/dev/")
            file = locate(Path(f"{thread}/root{fields[5]}")) if is_in_dev else None
            numbers = (f"{int(major, 16)}:{int(minor, 16)}", file.device if file else "")
            if not self._stack.numbers.isdisjoint(numbers):
                user.uses = True
                user.writes |= fields[1][1::2] == "ws"


def _is_kernel_thread(pid: int) -> bool:
    return any(int(flags) & _PF_KTHREAD for flags in thread_status(PROC / str(pid))[6:7])


def _targets(thread: Path) -> Iterator[tuple[str, str]]:
    """Raises OSError if the kernel refuses to show them."""
    for name in os.listdir(thread / "fd"):
        try:
            yield name, os.readlink(thread / "fd" / name)
        except FileNotFoundError:
            continue  # closed in the meantime
        except OSError as error:
            if error.errno != errno.ENAMETOOLONG:
                raise
            yield name, "/..."


def _is_writable(thread: Path, name: str) -> bool:
    flags = re.search(r"^flags:\s*(\d+)", sysfs.attribute(thread / "fdinfo" / name) or "", re.M)
    return flags is not None and int(flags[1], 8) & os.O_ACCMODE != os.O_RDONLY


def _with_own_descriptors(pid: int) -> list[Path]:
    """Returns one thread for each of the process's descriptor tables. The first thread has none
    once it has exited, and any thread can unshare its own."""
    found: list[Path] = []
    for thread in threads(pid):
        if not any(_shares_descriptors(thread, other) for other in found):
            found.append(thread)
    return found


def _shares_descriptors(thread: Path, earlier: Path) -> bool:
    order = _compare(int(thread.name), int(earlier.name))
    return order == 0 or (order < 0 and sysfs.names(earlier / "fd") == sysfs.names(thread / "fd"))


def _compare(thread: int, other: int) -> int:
    """Returns 0 if both threads share their descriptors, and -1 if the kernel cannot tell."""
    is_64_bit = ctypes.sizeof(ctypes.c_void_p) == 8
    if not is_64_bit or (number := _KCMP.get(platform.machine())) is None:
        return -1
    return int(_LIBC.syscall(number, *map(ctypes.c_long, (thread, other, _KCMP_FILES, 0, 0))))

"""Finds the processes that use a stack, and how they use it."""

import ctypes
import errno
import os
import platform
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path, PurePath
from typing import NamedTuple

from vastskyd.kernel import sysfs
from vastskyd.kernel.file_location import FileLocation, locate
from vastskyd.kernel.stacks import rings
from vastskyd.kernel.stacks.probes import probe, thread_status, threads, waits_for_io
from vastskyd.kernel.stacks.stack import INIT, PROC, Stack, process_ids, resolve

# The C library has no wrapper for kcmp(2).
_KCMP = {"x86_64": 312, "aarch64": 272, "riscv64": 272, "ppc64le": 354, "s390x": 343}
_KCMP_FILE, _KCMP_FILES = 0, 2
_LIBC = ctypes.CDLL(None)

# Empty slots, and the names of sockets, pipes and other files that are not stored anywhere.
_NOT_STORED = re.compile(r"<none>|(TCP|UDP|UNIX|NETLINK|PACKET|MPTCP)[-\w]*|\[.*\]|\w+:\[.*\]|")
_BDI = Path("/sys/class/bdi")
_SIGKILL_BIT, _PF_EXITING, _PF_KTHREAD = 1 << 8, 0x4, 0x200000
STALLED = "waits for I/O to a mapped file that cannot be identified"
LOCKED = "has an io_uring whose files cannot be listed"
# The process may only wait for another volume, and is then killed as a writer of that one.
UNANSWERED = (STALLED, LOCKED)


class Descriptor(NamedTuple):
    thread: int
    number: int


@dataclass
class User:
    """A process that has one of the stack's devices or files open or mapped, or is in one of its
    directories."""

    pid: int
    name: str
    uses: bool = False
    has_files: bool = False
    writes: bool = False
    devices: dict[str, list[Descriptor]] = field(default_factory=dict)
    """Its descriptors of each device, by number. There are none if the device is only mapped."""
    open_rings: set[int] = field(default_factory=set)
    mapped_rings: set[int] = field(default_factory=set)
    """The inode numbers of its io_urings. Only a descriptor shows the files of one."""
    doubt: str = ""
    """Why it may write to the stack through a file that cannot be traced."""

    def __str__(self) -> str:
        return f"{self.name} (pid {self.pid})"

    @property
    def is_spared(self) -> bool:
        """Whether it is init or vastskyd, which is the parent of this worker process."""
        return self.pid in (INIT, os.getpid(), os.getppid())


def users(stack: Stack) -> list[User]:
    """Returns the processes that use the stack, or have a `doubt`."""
    search = _Search(stack)
    found = [search.examine(pid) for pid in process_ids() if not _is_kernel_thread(pid)]
    # A child keeps the mappings of its parent's rings, even if it closes their descriptors.
    harmless = {ring for e in found if not (e.writes or e.doubt) for ring in e.open_rings}
    for user in found:
        if stack.file_systems and user.mapped_rings - user.open_rings - harmless:
            user.doubt = user.doubt or LOCKED
        if user.uses or user.doubt:
            user.name = sysfs.attribute(PROC / str(user.pid) / "comm") or "a program"
    return [user for user in found if user.uses or user.doubt]


def memory_attribute(pid: int, path: Path) -> str | None:
    """Reads a file such as `maps`, which needs the lock of the process's address space. Returns
    None if a page fault holds that lock while it waits for I/O."""

    def read() -> str:
        return sysfs.attribute(path) or ""

    return probe(str(path), read) if waits_for_io(pid) else read()


def is_stalled(pid: int) -> bool:
    """Returns whether the process's mappings cannot be read."""
    return memory_attribute(pid, PROC / str(pid) / "maps") is None


def is_dying(pid: int) -> bool:
    """Returns whether no thread of the process can return to user space."""
    # Fields 9 and 31 of proc_pid_stat(5) are the flags and the pending signals.
    statuses = filter(None, map(thread_status, threads(pid)))
    return all(int(each[6]) & _PF_EXITING or int(each[28]) & _SIGKILL_BIT for each in statuses)


def count_opens(found: list[User], number: str) -> int:
    """Returns how often the processes have opened a device. Inherited and duplicated descriptors
    count once, as they do for the kernel."""
    distinct: list[Descriptor] = []
    mapped = 0
    for descriptors in (user.devices[number] for user in found if number in user.devices):
        mapped += not descriptors
        for one in descriptors:
            if not any(_is_same_file(one, other) for other in distinct):
                distinct.append(one)
    return len(distinct) + mapped


class _Search:
    def __init__(self, stack: Stack) -> None:
        self._stack = stack
        self._mounts = {mount.id: mount for table in stack.tables.values() for mount in table}
        numbers = (map(int, each.split(":")) for each in (*stack.numbers, *stack.unresolved))
        words = [
            " /dev/",
            re.escape(rings.RING),
            *(f" {major:02x}:{minor:02x} " for major, minor in numbers),
        ]
        self._is_of_interest = re.compile("|".join(words)).search

    def examine(self, pid: int) -> User:
        user = User(pid, "")
        for thread in _with_own_descriptors(pid):
            try:
                self._add_descriptors(user, thread)
            except OSError as error:
                # A thread that has ended refuses too. The opens of devices are counted anyway.
                if thread_status(thread) and self._stack.file_systems:
                    user.doubt = f"does not show its files ({error.strerror})"
            user.uses |= any(self._stack.has(locate(thread / link)) for link in ("cwd", "root"))
            if not user.writes:
                self._add_mappings(user, thread)
        return user

    def _add_descriptors(self, user: User, thread: Path) -> None:
        targets = dict(_targets(thread))
        for name, target in targets.items():
            if target == rings.RING:
                with suppress(FileNotFoundError):  # closed in the meantime
                    user.open_rings.add((thread / "fd" / name).stat().st_ino)
                self._add_registered(user, thread, name, set(targets.values()))
            # The target of a file is its path; that of a socket is "socket:[812]".
            file = locate(thread / "fd" / name) if target.startswith("/") else None
            if file is None:
                continue
            if self._stack.has(file):
                user.uses = user.has_files = True
                user.writes |= _is_writable(thread, name)
                if file.device:
                    descriptor = Descriptor(int(thread.name), int(name))
                    user.devices.setdefault(file.device, []).append(descriptor)
            elif self._is_untraced(file) and _is_writable(thread, name):
                self._add_untraced(user, thread / "fd" / name, target)

    def _add_untraced(self, user: User, link: Path, path: str) -> None:
        if not user.doubt and self._stack.may_be_below(link):
            user.doubt = f"writes to {path}, whose storage is unknown"

    def _is_untraced(self, file: FileLocation) -> bool:
        """Returns whether a file is on an overlay or a Btrfs mount that cannot be traced."""
        if mount := self._mounts.get(file.mount_id):
            return mount.number in self._stack.unresolved
        # NFS and FUSE have an entry there. Their files are not stored on a local device.
        is_virtual = file.file_system.startswith("0:") and not (_BDI / file.file_system).exists()
        return is_virtual and not file.device

    def _add_registered(self, user: User, thread: Path, ring: str, targets: set[str]) -> None:
        """Examines the files that are open only in an io_uring."""
        if not self._stack.file_systems or user.doubt == LOCKED:
            return
        if (found := rings.read(user.pid, thread, ring)) is None:
            user.doubt = user.doubt or LOCKED
            return
        known = targets | {PurePath(target).name for target in targets}
        for name in found.files:
            if name in known or _NOT_STORED.fullmatch(name):
                continue
            is_deleted = name.endswith(" (deleted)")
            file = resolve(os.path.dirname(name) if is_deleted else name, user.pid)
            if self._stack.has(file):
                user.uses = user.writes = True
            elif file is None or not all(each.place for each in self._stack.file_systems):
                user.doubt = f"has registered the file {name} with io_uring"

    def _add_mappings(self, user: User, thread: Path) -> None:
        """A line of `maps` reads "7f..-7f.. rw-s 00000000 fd:04 12 /srv/data/file"."""
        if (text := memory_attribute(user.pid, thread / "maps")) is None:
            user.doubt = user.doubt or STALLED
            return
        for line in filter(self._is_of_interest, text.split("\n")):
            fields = line.split(maxsplit=5)
            if fields[5] == rings.RING:
                user.mapped_rings.add(int(fields[4]))
            major, _, minor = fields[3].partition(":")
            number, writes = f"{int(major, 16)}:{int(minor, 16)}", fields[1][1::2] == "ws"
            # For a mapped device, the number is that of the file system that contains its name.
            is_in_dev = fields[5].startswith("/dev/")
            file = locate(Path(f"{thread}/root{fields[5]}")) if is_in_dev else None
            if file and file.device in self._stack.numbers:
                user.devices.setdefault(file.device, [])
            elif number not in self._stack.numbers:
                if writes and number in self._stack.unresolved:
                    addresses = "-".join(each.lstrip("0") for each in fields[0].split("-"))
                    link = PROC / thread.name / "map_files" / addresses
                    self._add_untraced(user, link, fields[5])
                continue
            user.uses = True
            user.writes |= writes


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
    order = _compare(int(thread.name), int(earlier.name), _KCMP_FILES)
    return order == 0 or (order < 0 and sysfs.names(earlier / "fd") == sysfs.names(thread / "fd"))


def _is_same_file(one: Descriptor, other: Descriptor) -> bool:
    return _compare(one.thread, other.thread, _KCMP_FILE, one.number, other.number) == 0


def _compare(thread: int, other: int, kind: int, *indexes: int) -> int:
    """Returns 0 if both threads have the same resource, and -1 if the kernel cannot tell."""
    is_64_bit = ctypes.sizeof(ctypes.c_void_p) == 8
    if not is_64_bit or (number := _KCMP.get(platform.machine())) is None:
        return -1
    arguments = map(ctypes.c_long, (thread, other, kind, *(indexes or (0, 0))))
    return int(_LIBC.syscall(number, *arguments))

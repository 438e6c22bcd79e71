"""Kills the programs that write to a device, so that none of them sees the result of a write.

A process that is killed while it waits for I/O ends only when the I/O returns, but it never gets
the result. Open files are matched to the device by their mount (mnt_id in fdinfo), because a stat
on the file system itself might hang. Only a mount that the process no longer sees, as after a lazy
unmount, is identified by a statx that does not wait for a server.
"""

import os
import signal
from collections.abc import Iterator, Mapping
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.kernel.file_location import locate
from vastskyd.kernel.mounts import btrfs_number, read_mounts
from vastskyd.model.errors import DeviceError

_PROC = Path("/proc")
_ROUNDS_MAX = 20
_NAMED_MAX = 16


def end_writers(kernel_name: str) -> tuple[str, ...]:
    """Kills every process that has the device, a device above it or a file on either open or mapped
    for writing. Returns the names of the processes, as in "fio (pid 812)", at most _NAMED_MAX.

    Raises DeviceError if new processes keep appearing.
    """
    numbers = frozenset(_numbers(kernel_name))
    killed: set[int] = set()
    named: list[str] = []
    for _ in range(_ROUNDS_MAX):  # parents may start new processes
        mounts = Mounts(numbers)
        found = [
            pid for pid in other_processes() if pid not in killed and writes(pid, mounts, numbers)
        ]
        if not found:
            return tuple(named)
        for pid in found:
            comm = sysfs.attribute(_PROC / str(pid) / "comm") or "a program"
            if _kill(pid) and len(named) < _NAMED_MAX:
                named.append(f"{comm} (pid {pid})")
            killed.add(pid)
    raise DeviceError(f"new programs keep writing to {kernel_name}: {', '.join(named)}")


def _numbers(kernel_name: str) -> Iterator[str]:
    """Yields the "major:minor" of the device, and of all devices and Btrfs mounts above it."""
    number = sysfs.attribute(Path("/sys/class/block") / kernel_name / "dev")
    if number is not None:
        yield number
    if number := btrfs_number(kernel_name):
        yield number
    for holder in sysfs.names(Path("/sys/class/block") / kernel_name / "holders"):
        yield from _numbers(holder)


def other_processes() -> Iterator[int]:
    spared = (1, os.getpid(), os.getppid())  # the parent of this worker process is vastskyd
    for name in sysfs.names(_PROC):
        if name.isdigit() and int(name) not in spared:
            yield int(name)


def _kill(pid: int) -> bool:
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:
        return False
    return True


class Mounts:
    """Finds the mounts of some devices, as a process sees them. Processes in the same mount
    namespace share the result."""

    def __init__(self, numbers: frozenset[str]) -> None:
        self._numbers = numbers
        self._ids: dict[str, dict[int, bool]] = {}

    def ids(self, process: Path) -> Mapping[int, bool]:
        """Returns for each mount's id whether it is a mount of one of the devices."""
        try:
            namespace = os.readlink(process / "ns/mnt")
        except OSError:
            return {}  # the process has ended
        if namespace not in self._ids:
            mounts = read_mounts(sysfs.attribute(process / "mountinfo") or "")
            self._ids[namespace] = {mount.id: mount.number in self._numbers for mount in mounts}
        return self._ids[namespace]


def writes(pid: int, mounts: Mounts, numbers: frozenset[str]) -> bool:
    """Whether the process has one of the devices, or a file on one, open or mapped for writing.
    `numbers` are the devices' "major:minor"."""
    process = _PROC / str(pid)
    return _has_file(process, mounts.ids(process), numbers) or _has_mapping(process, numbers)


def _has_file(process: Path, mount_ids: Mapping[int, bool], numbers: frozenset[str]) -> bool:
    for name in sysfs.names(process / "fd"):
        try:
            target = os.readlink(process / "fd" / name)
        except OSError:
            continue  # closed in the meantime
        # The target of a file is its path; that of a socket is "socket:[812]".
        if target.startswith("/") and _is_writable(process, name, mount_ids, numbers):
            return True
    return False


def _is_writable(
    process: Path, name: str, mount_ids: Mapping[int, bool], numbers: frozenset[str]
) -> bool:
    fields = _fields(sysfs.attribute(process / "fdinfo" / name) or "")
    try:
        if int(fields["flags"], 8) & os.O_ACCMODE == os.O_RDONLY:
            return False
        is_on_device = mount_ids.get(int(fields["mnt_id"]))
    except (KeyError, ValueError):
        return False  # closed in the meantime
    if is_on_device or (is_on_device is None and _file_system(process / "fd" / name) in numbers):
        return True
    return _is_device(process / "fd" / name, numbers)


def _file_system(path: Path) -> str:
    """Returns the "major:minor" of a file's file system; empty if the file is gone."""
    return found.file_system if (found := locate(path)) else ""


def _fields(text: str) -> dict[str, str]:
    """
    >>> _fields("pos:\\t0\\nflags:\\t0100002\\nmnt_id:\\t29")["flags"]
    '0100002'
    """
    pairs = (line.partition(":") for line in text.splitlines())
    return {key: value.strip() for key, _, value in pairs}


def _is_device(path: Path, numbers: frozenset[str]) -> bool:
    """Whether the path, or the target of a link in /proc, is one of the devices."""
    try:
        name = os.readlink(path) if path.is_relative_to(_PROC) else str(path)
        if not name.startswith("/dev/"):
            return False  # stat would hang for a file on an unreachable network mount
        status = os.stat(path)
    except OSError:
        return False
    return f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}" in numbers


def _has_mapping(directory: Path, numbers: frozenset[str]) -> bool:
    """Whether the process shares a writable mapping of a device, or of a file on a device."""
    text = sysfs.attribute(directory / "maps") or ""
    if "w-s " not in text and "wxs " not in text:
        return False
    for line in text.splitlines():  # "7f..-7f.. rw-s 00000000 fd:04 12 /srv/data/file"
        fields = line.split(maxsplit=5)
        if len(fields) < 5 or fields[1][1] != "w" or fields[1][3] != "s":
            continue
        major, _, minor = fields[3].partition(":")
        if f"{int(major, 16)}:{int(minor, 16)}" in numbers:
            return True
        # For a mapped device, the number is that of the file system that contains its name.
        if len(fields) > 5 and _is_device(Path(fields[5]), numbers):
            return True
    return False

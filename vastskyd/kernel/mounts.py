"""Parses /proc/PID/mountinfo, which proc(5) describes, and finds mounts in any namespace."""

import errno
import fcntl
import os
import re
import uuid
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import msgspec

from vastskyd.kernel import sysfs

_BTRFS = Path("/sys/fs/btrfs")
# BTRFS_IOC_FS_INFO in include/uapi/linux/btrfs.h
_FS_INFO, _FS_INFO_BYTES, _FSID = 0x8400941F, 1024, slice(16, 32)
_ESCAPE = re.compile(r"\\([01][0-7]{2})")


class Mount(msgspec.Struct, frozen=True):
    """A mounted file system. `number` is the "major:minor" of its device."""

    id: int
    number: str
    point: str
    root: str
    kind: str
    readonly: bool
    parent_id: int = 0
    written_directory: str = ""
    """The directory to which an overlay or eCryptfs writes, as it was given to mount(2)."""


def read_mounts(mountinfo: str) -> list[Mount]:
    """
    >>> (mount,) = read_mounts("36 35 98:0 /mnt1 /mnt\\\\0402 rw master:1 - ext3 /dev/root rw")
    >>> msgspec.structs.astuple(mount)
    (36, '98:0', '/mnt 2', '/mnt1', 'ext3', False, 35, '')
    """
    mounts = []
    for line in mountinfo.split("\n"):  # the kernel does not escape other kinds of white space
        fields = line.split(" ")
        if len(fields) > 5 and fields[0].isdigit():
            point, root = unescape(fields[4]), unescape(fields[3])
            kind, readonly = line.partition(" - ")[2].partition(" ")[0], fields[5].startswith("ro")
            own_id, parent_id = int(fields[0]), int(fields[1])
            written = _written_directory(kind, source=fields[-2], options=fields[-1])
            mounts.append(Mount(own_id, fields[2], point, root, kind, readonly, parent_id, written))
    return mounts


def _written_directory(kind: str, *, source: str, options: str) -> str:
    """
    >>> _written_directory("overlay", source="none", options=r"rw,upperdir=/a\\054b,workdir=/w")
    '/a,b'
    """
    if kind == "ecryptfs":
        return unescape(source)
    upper = re.search(r"(?:^|,)upperdir=([^,]*)", options) if kind == "overlay" else None
    return unescape(upper[1]) if upper else ""


def mount_points(mountinfo: str, number: str) -> tuple[str, ...]:
    """Returns the directories where the device "major:minor" is mounted."""
    points = (mount.point for mount in read_mounts(mountinfo) if mount.number == number)
    return tuple(dict.fromkeys(points))


def unescape(path: str) -> str:
    return _ESCAPE.sub(lambda code: chr(int(code[1], 8)), path)


class Place(msgspec.Struct, frozen=True):
    """A mount, as the process `pid` sees it."""

    pid: int
    mount: Mount

    @property
    def path(self) -> str:
        return f"/proc/{self.pid}/root{self.mount.point}"


def find(device: str) -> Place | None:
    """Returns a mounted directory that no other mount covers, preferably one of the host."""
    if place := _find_btrfs(sysfs.kernel_name(device)):
        return place
    number = sysfs.device_number(device)
    return _search((1,), number) or (_search(_processes(), number) if is_claimed(device) else None)


def btrfs_number(kernel_name: str) -> str:
    """Returns the "major:minor" that the mounts of a Btrfs on this device have, if there is one."""
    return place.mount.number if (place := _find_btrfs(kernel_name)) else ""


def _find_btrfs(kernel_name: str) -> Place | None:
    # Btrfs has no device's number in mountinfo, and only one device's name, which may be outdated.
    member = next(_BTRFS.glob(f"*/devices/{kernel_name}"), None)
    return _search(_processes(), fsid=member.parents[1].name) if member else None


def _search(pids: Iterable[int], number: str = "", fsid: str = "") -> Place | None:
    for pid in pids:
        for mount in _mounts_of(pid):
            is_candidate = mount.kind == "btrfs" if fsid else mount.number == number
            if is_candidate and leads_to(place := Place(pid, mount), fsid):
                return place
    return None


def _processes() -> Iterator[int]:
    """Yields one process for each view of the mounts, which depends on its root directory too."""
    seen = set()
    for pid in sorted(int(name) for name in os.listdir("/proc") if name.isdigit()):
        try:
            view = os.readlink(f"/proc/{pid}/ns/mnt"), os.readlink(f"/proc/{pid}/root")
        except OSError:
            continue  # it has ended
        if view not in seen:
            seen.add(view)
            yield pid


def is_claimed(device: str) -> bool:
    """Returns whether the device is held exclusively, as by any file system."""
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return True
    return False


def _mounts_of(pid: int) -> list[Mount]:
    with suppress(OSError):
        return read_mounts(os.fsdecode(Path(f"/proc/{pid}/mountinfo").read_bytes()))
    return []


def leads_to(place: Place, fsid: str = "") -> bool:
    """Returns whether the path reaches its mount, and with `fsid`, whether that is this Btrfs."""
    with suppress(OSError), ExitStack() as opened:
        # O_PATH sends no request to a network file system that covers the mount.
        opened.callback(os.close, path := os.open(place.path, os.O_PATH | os.O_DIRECTORY))
        if f"mnt_id:\t{place.mount.id}\n" not in Path(f"/proc/self/fdinfo/{path}").read_text():
            return False
        if not fsid:
            return True
        opened.callback(os.close, directory := os.open(".", os.O_RDONLY, dir_fd=path))
        found = fcntl.ioctl(directory, _FS_INFO, bytes(_FS_INFO_BYTES))[_FSID]
        return str(uuid.UUID(bytes=found)) == fsid
    return False

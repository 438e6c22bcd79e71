"""Finds a directory of a device's file system, in any mount namespace."""

import errno
import fcntl
import os
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import msgspec

from vastskyd.kernel import sysfs
from vastskyd.kernel.mounts import Mount, read_mounts

_BTRFS = Path("/sys/fs/btrfs")
# BTRFS_IOC_FS_INFO in include/uapi/linux/btrfs.h
_FS_INFO, _FS_INFO_BYTES, _FSID = 0x8400941F, 1024, slice(16, 32)


class Place(msgspec.Struct, frozen=True):
    """A mount, as the process `pid` sees it."""

    pid: int
    mount: Mount

    @property
    def path(self) -> str:
        return f"/proc/{self.pid}/root{self.mount.point}"


def find(device: str) -> Place | None:
    """Returns a mounted directory that no other mount covers, preferably one of the host."""
    number = sysfs.device_number(device)
    # Btrfs has no device's number in mountinfo, and only one device's name, which may be outdated.
    members = _BTRFS.glob(f"*/devices/{sysfs.kernel_name(device)}")
    fsid = next((each.parents[1].name for each in members), "")
    for pid in _processes(device):
        for mount in _mounts_of(pid):
            is_candidate = mount.kind == "btrfs" if fsid else mount.number == number
            if is_candidate and _leads_to(place := Place(pid, mount), fsid):
                return place
    return None


def _processes(device: str) -> Iterator[int]:
    """Yields one process for each view of the mounts, which depends on its root directory too."""
    yield 1
    if not _is_claimed(device):
        return
    seen = set()
    for pid in sorted(int(name) for name in os.listdir("/proc") if name.isdigit()):
        try:
            view = os.readlink(f"/proc/{pid}/ns/mnt"), os.readlink(f"/proc/{pid}/root")
        except OSError:
            continue  # it has ended
        if view not in seen:
            seen.add(view)
            yield pid


def _is_claimed(device: str) -> bool:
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


def _leads_to(place: Place, fsid: str) -> bool:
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

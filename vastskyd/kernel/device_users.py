"""Finds what uses a block device: mounts, other devices, swap and processes."""

import os
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.kernel.mounts import btrfs_number, mount_points
from vastskyd.model.device_names import UUID_PREFIX
from vastskyd.model.errors import DeviceError, NotFoundError

_PROC = Path("/proc")
_BY_NUMBER = Path("/sys/dev/block")

# A busy host has hundreds of thousands of open files, so the search for processes is limited.
SCAN_TIMEOUT_S = 2.0
OPENERS_MAX = 8

# udev briefly opens a device after each writer closes it.
_UDEV = ("opened by (udev-worker)", "opened by systemd-udevd")


def of_device(kernel_name: str) -> tuple[str, ...]:
    """Returns the device's users, as in "mounted on /srv" or "opened by fio (pid 812)". The search
    for processes ends after SCAN_TIMEOUT_S."""
    return (*of_itself(kernel_name), *_openers(kernel_name))


def without_udev(found: Iterable[str]) -> tuple[str, ...]:
    return tuple(user for user in found if not user.startswith(_UDEV))


def of_itself(kernel_name: str) -> tuple[str, ...]:
    """Like `of_device`, but without processes."""
    return (*_mounts(kernel_name), *_holders(kernel_name), *_swaps(kernel_name))


def of_whole(kernel_name: str) -> tuple[str, ...]:
    """Returns the users of a disk and of its partitions, without processes."""
    found: list[str] = []
    for name in (kernel_name, *partitions(kernel_name)):
        found += of_itself(name)
    return tuple(dict.fromkeys(found))


def partitions(kernel_name: str) -> tuple[str, ...]:
    """Returns the kernel names of a disk's partitions."""
    directory = sysfs.BLOCK / kernel_name
    return tuple(
        name
        for name in sysfs.names(directory)
        if name.startswith(kernel_name) and (directory / name / "partition").exists()
    )


def mounted_at(kernel_name: str) -> tuple[str, ...]:
    """Returns the directories where the device's file system is mounted."""
    number = sysfs.attribute(Path("/sys/class/block") / kernel_name / "dev") or ""
    number = btrfs_number(kernel_name) or number
    # As process 1 sees them: vastskyd's own sandbox hides some mounts.
    return mount_points(sysfs.attribute(_PROC / "1" / "mountinfo") or "", number)


def _mounts(kernel_name: str) -> Iterator[str]:
    for point in mounted_at(kernel_name):
        yield f"mounted on {point}"


def _holders(kernel_name: str) -> Iterator[str]:
    for holder in sysfs.names(Path("/sys/class/block") / kernel_name / "holders"):
        name = sysfs.attribute(sysfs.BLOCK / holder / "dm" / "name")
        yield f"held by {holder}" + (f" ({name})" if name else "")


def below_swap() -> frozenset[str]:
    """Returns the UUIDs of vastskyd's devices below swap areas, and "" if one cannot be traced."""
    found: set[str] = set()
    for path in swap_paths():
        try:
            status = os.stat(f"{_PROC}/1/root{path}")
            number = status.st_rdev or status.st_dev
            found.update(_own_uuids(_BY_NUMBER / f"{os.major(number)}:{os.minor(number)}"))
        except OSError:
            found.add("")
    return frozenset(found)


def _own_uuids(device: Path) -> Iterator[str]:
    disk = sysfs.whole(device)
    if not disk.exists() or (disk / "loop").exists():
        yield ""
    elif (uuid := sysfs.attribute(disk / "dm" / "uuid") or "").startswith(UUID_PREFIX):
        yield uuid
    for below in disk.glob("slaves/*"):
        yield from _own_uuids(below)


def swap_paths() -> list[str]:
    return [line.split()[0] for line in (sysfs.attribute(_PROC / "swaps") or "").splitlines()[1:]]


def _swaps(kernel_name: str) -> Iterator[str]:
    for device in swap_paths():
        try:
            if sysfs.kernel_name(device) == kernel_name:
                yield "used as swap"
        except (NotFoundError, DeviceError):
            continue  # a swap file whose path this process cannot see


def _openers(kernel_name: str) -> Iterator[str]:
    deadline_s = time.monotonic() + SCAN_TIMEOUT_S
    number = sysfs.attribute(Path("/sys/class/block") / kernel_name / "dev")
    if number is None:
        return
    found = 0
    for pid in filter(str.isdigit, sysfs.names(_PROC)):
        if found == OPENERS_MAX or time.monotonic() > deadline_s:
            return
        if int(pid) != os.getpid() and _has_open(_PROC / pid / "fd", number):
            found += 1
            yield f"opened by {sysfs.attribute(_PROC / pid / 'comm') or 'a program'} (pid {pid})"


def _has_open(descriptors: Path, number: str) -> bool:
    for name in sysfs.names(descriptors):
        try:
            if not os.readlink(descriptors / name).startswith("/dev/"):
                continue  # stat would hang for a file on an unreachable network mount
            status = os.stat(descriptors / name)
        except OSError:
            continue  # closed in the meantime
        if f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}" == number:
            return True
    return False

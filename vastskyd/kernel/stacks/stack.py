"""Finds the devices and file systems that are stacked on some block devices.

Fencing and shutdown both use this search. It reads no file on the stack, whose I/O may be queued.
The paths that it resolves are held by the kernel, and are therefore cached.
"""

import os
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path, PurePath
from typing import NamedTuple

from vastskyd.kernel import device_users, sysfs
from vastskyd.kernel.file_location import FileLocation, capacity, locate
from vastskyd.kernel.ioctl import ioctl
from vastskyd.kernel.mounts import Mount, Place, btrfs_number, leads_to, read_mounts

PROC = Path("/proc")
BLOCK = Path("/sys/class/block")
INIT = 1

_FILE_SYSTEMS = Path("/sys/fs")
# These list their devices in sysfs, even if no process sees a mount.
_REGISTRATIONS = ("ext4/{}", "xfs/{}", "f2fs/{}", "btrfs/*/devices/{}")
# LOOP_GET_STATUS64, with lo_device and lo_rdevice of struct loop_info64 (uapi/linux/loop.h).
_LOOP_STATUS, _LOOP_INFO = 0x4C05, struct.Struct("=Q8xQ208x")


class FileSystem(NamedTuple):
    """A file system on a device of the stack. It has no `place` if all its mounts are covered, or
    were unmounted lazily."""

    device: str
    kind: str
    place: Place | None


class Stack:
    """`devices` are kernel names, each after the one that it was found on. `numbers` are the
    "major:minor" of these and of their file systems. `mounts` has a table for each mount namespace,
    by one of its processes.

    With `nested`, it also includes other file systems that are mounted on the stack's directories.
    They do not write to it, but they prevent its unmount.
    """

    def __init__(
        self, names: Iterable[str], *, nested: bool = False, known: Iterable[str] = ()
    ) -> None:
        self.devices: list[str] = []
        self.numbers = set(known)
        self.mounts: dict[int, list[Mount]] = {}
        self.mount_ids: set[int] = set()
        self.file_systems: list[FileSystem] = []
        self.backed_loops: dict[str, FileLocation] = {}
        self.tables = _mount_tables()
        self._nested = nested
        self._layers = _layered_mounts(self.tables)
        self._add(list(names))
        while self._extend():
            pass
        self.unresolved = [
            places[0]
            for number, places in self._layers.items()
            if number not in self.numbers and _upper_directory(places) is None
        ]
        """The overlays whose upper directories cannot be found."""

    def refreshed(self) -> "Stack":
        """Returns the stack with its current mounts. It keeps all overlays, and all loop devices
        that are still attached, because a file system that is shut down can hide them."""
        loops = (name for name in self.backed_loops if (BLOCK / name / "loop").exists())
        overlays = self.numbers & self._layers.keys()
        return Stack((self.devices[0], *loops), nested=self._nested, known=overlays)

    def _extend(self) -> bool:
        """Adds the next layer. Returns whether there was one."""
        overlays = {
            number
            for number, places in self._layers.items()
            if number not in self.numbers and self.has(_upper_directory(places))
        }
        self.numbers |= overlays
        above = (*(name for each in self.devices for name in devices_above(each)), *self._loops())
        names = [name for name in dict.fromkeys(above) if name not in self.devices]
        self._add(names)
        return bool(overlays or names)

    def _add(self, names: list[str]) -> None:
        self.devices += names
        for name in names:
            numbers = {number_of(name), btrfs_number(name)} - {""}
            self.numbers |= numbers
            if found := self._file_system(name, numbers):
                self.file_systems.append(found)
        select = on_or_below if self._nested else _of_file_systems
        self.mounts = {pid: select(table, self.numbers) for pid, table in self.tables.items()}
        self.mount_ids = {mount.id for mounts in self.mounts.values() for mount in mounts}

    def _file_system(self, name: str, numbers: set[str]) -> FileSystem | None:
        places = [
            Place(pid, mount)
            for pid, table in self.tables.items()
            for mount in _of_file_systems(table, numbers)
        ]
        if places:
            return FileSystem(name, places[0].mount.kind, next(filter(leads_to, places), None))
        for pattern in _REGISTRATIONS:
            if any(_FILE_SYSTEMS.glob(pattern.format(name))):
                return FileSystem(name, pattern.partition("/")[0], None)
        return None

    def _loops(self) -> Iterator[str]:
        for attribute in BLOCK.glob("loop*/loop/backing_file"):
            name = attribute.parent.parent.name
            backing = None if name in self.devices else _backing_file(name)
            # A file on a Btrfs or an overlay can have a number that no mount table shows.
            if backing and (self.has(backing) or self._has_by_path(attribute, backing)):
                self.backed_loops[name] = backing
                yield name

    def _has_by_path(self, attribute: Path, backing: FileLocation) -> bool:
        if not backing.file_system.startswith("0:"):
            return False
        path = sysfs.attribute(attribute) or ""
        pids = [pid for pid, mounts in self.mounts.items() if mounts]
        if path.endswith(" (deleted)"):
            return any(self.has(resolve(os.path.dirname(path), pid)) for pid in pids)
        files = filter(None, (resolve(path, pid) for pid in pids))
        return any(each.file_system == backing.file_system and self.has(each) for each in files)

    def has(self, file: FileLocation | None) -> bool:
        """Returns whether a file is one of the devices, or is stored on one."""
        if file is None:
            return False
        if file.device:
            return file.device in self.numbers
        return file.mount_id in self.mount_ids or file.file_system in self.numbers

    def may_have(self, path: str, pid: int = INIT) -> bool:
        """Like `has`, for a file that the kernel has opened by this path. A path that no longer
        exists may have led to any file system."""
        found = resolve(path, pid)
        return self.has(found) if found else bool(self.file_systems)

    def may_be_below(self, path: Path | str) -> bool:
        """Returns whether the stack may store the overlay that contains this file. An overlay
        reports the capacity of its upper directory (ovl_statfs in fs/overlayfs/super.c)."""
        size = capacity(path)
        places = (each.place for each in self.file_systems)
        return size is not None and any(not at or capacity(at.path) == size for at in places)

    def has_root(self) -> bool:
        """Returns whether the host itself runs from the stack, which then cannot be dismantled."""
        return any(mount.point == "/" for mount in self.mounts.get(INIT, ()))


def process_ids() -> list[int]:
    return sorted(int(name) for name in sysfs.names(PROC) if name.isdigit())


def number_of(name: str) -> str:
    return sysfs.attribute(BLOCK / name / "dev") or ""


def holders(name: str) -> tuple[str, ...]:
    return tuple(sysfs.names(BLOCK / name / "holders"))


def devices_above(name: str) -> tuple[str, ...]:
    return (*holders(name), *device_users.partitions(name))


def resolve(path: str, pid: int = INIT) -> FileLocation | None:
    """Locates an absolute path as this process sees it."""
    return locate(Path(f"{PROC}/{pid}/root{path}")) if path.startswith("/") else None


def on_or_below(table: list[Mount], numbers: set[str]) -> list[Mount]:
    """Returns the mounts of these file systems, and the mounts on their directories."""
    found = {mount.id: mount for mount in _of_file_systems(table, numbers)}
    while more := {m.id: m for m in table if m.parent_id in found and m.id not in found}:
        found |= more
    return list(found.values())


def _of_file_systems(table: list[Mount], numbers: set[str]) -> list[Mount]:
    return [mount for mount in table if mount.number in numbers]


def _mount_tables() -> dict[int, list[Mount]]:
    """Returns the mounts of each namespace, by one of its processes."""
    first: dict[str, int] = {}
    for pid in process_ids():
        with suppress(OSError):  # the process has ended
            first.setdefault(os.readlink(PROC / str(pid) / "ns/mnt"), pid)
    texts = {pid: sysfs.attribute(PROC / str(pid) / "mountinfo") for pid in first.values()}
    return {pid: read_mounts(text or "") for pid, text in texts.items()}


def _layered_mounts(tables: dict[int, list[Mount]]) -> dict[str, list[Place]]:
    """Returns the mounts of file systems that write to another one's directory, by number. The
    host's root is older than any volume's attachment."""
    roots = {mount.number for mount in tables.get(INIT, ()) if mount.point == "/"}
    found: dict[str, list[Place]] = {}
    for pid, table in tables.items():
        for mount in table:
            if mount.written_directory and mount.number not in roots:
                found.setdefault(mount.number, []).append(Place(pid, mount))
    return found


def _upper_directory(places: list[Place]) -> FileLocation | None:
    """Locates the directory to which an overlay writes. The kernel shows only the path that was
    given to mount(2). Docker makes a long one relative to an ancestor of the mount point."""
    directory = places[0].mount.written_directory
    for place in (*places, Place(INIT, places[0].mount)):
        bases = PurePath(place.mount.point).parents[:2] or [PurePath("/")]
        for path in dict.fromkeys(str(base / directory) for base in bases):
            found = resolve(path, place.pid)
            if found and found.file_system != place.mount.number:
                return found
    return None


def _backing_file(loop: str) -> FileLocation | None:
    """Asks the device, because the path in sysfs may be that of another namespace."""
    status = bytearray(_LOOP_INFO.size)
    try:
        descriptor = os.open(f"/dev/{loop}", os.O_RDONLY | os.O_CLOEXEC)
        try:
            ioctl(descriptor, _LOOP_STATUS, status)
        finally:
            os.close(descriptor)
    except OSError:
        path = sysfs.attribute(BLOCK / loop / "loop" / "backing_file")
        return resolve(path) if path else None
    file_system, device = (f"{os.major(n)}:{os.minor(n)}" for n in _LOOP_INFO.unpack(status))
    return FileLocation(file_system, "" if device == "0:0" else device, mount_id=-1)

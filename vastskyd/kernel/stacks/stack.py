"""Finds the devices and file systems that are stacked on some block devices.

Fencing and shutdown both use this search. It must not wait for the stack's I/O, which may be
queued. A path that the kernel holds is cached, so a lookup that waits has found nothing.
"""

import os
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path, PurePath

from vastskyd.kernel import device_users, sysfs
from vastskyd.kernel.devicemapper import loops
from vastskyd.kernel.file_location import FileLocation, locate
from vastskyd.kernel.ioctl import ioctl
from vastskyd.kernel.mounts import Mount, Place, btrfs_number, leads_to, read_mounts
from vastskyd.kernel.stacks.probes import probe

PROC = Path("/proc")
BLOCK = Path("/sys/class/block")
INIT = 1

# LOOP_GET_STATUS64, with lo_device and lo_rdevice of struct loop_info64 (uapi/linux/loop.h).
_LOOP_STATUS, _LOOP_INFO = 0x4C05, struct.Struct("=Q8xQ208x")


class Stack:
    """`devices` are kernel names, each after the one that it was found on. `numbers` are the
    "major:minor" of these and of their file systems. `mounts` has a table for each mount namespace,
    by one of its processes.

    With `nested`, it also includes other file systems that are mounted on the stack's directories.
    They do not write to it, but they prevent its unmount.
    """

    def __init__(self, names: Iterable[str], *, nested: bool = False) -> None:
        self.devices: list[str] = []
        self.mounts: dict[int, list[Mount]] = {}
        self.mount_ids: set[int] = set()
        self.tables = _mount_tables()
        self.numbers: set[str] = set()
        self._nested = nested
        layers = _layered_mounts(self.tables)
        self._layers = {number: _upper_directory(places) for number, places in layers.items()}
        self._backing_files = dict(_backing_files())
        self._add(list(names))
        while self._extend():
            pass

    def _extend(self) -> bool:
        """Adds the next layer. Returns whether there was one."""
        overlays = {n for n, upper in self._layers.items() if self.has(upper)} - self.numbers
        self.numbers |= overlays
        above = (*(name for each in self.devices for name in devices_above(each)), *self._loops())
        names = [name for name in dict.fromkeys(above) if name not in self.devices]
        self._add(names)
        return bool(overlays or names)

    def _add(self, names: list[str]) -> None:
        self.devices += names
        for name in names:
            self.numbers |= {number_of(name), btrfs_number(name)} - {""}
        select = on_or_below if self._nested else _of_file_systems
        self.mounts = {pid: select(table, self.numbers) for pid, table in self.tables.items()}
        self.mount_ids = {mount.id for mounts in self.mounts.values() for mount in mounts}

    def _loops(self) -> Iterator[str]:
        for name, backing in self._backing_files.items():
            # A file on a Btrfs or an overlay can have a number that no mount table shows.
            if name not in self.devices and (self.has(backing) or self._has_path(name, backing)):
                yield name

    def _has_path(self, loop: str, backing: FileLocation) -> bool:
        path = _backing_path(loop)
        # A file in memory looks like a deleted one in the root.
        if not backing.file_system.startswith("0:") or path.startswith("/memfd:"):
            return False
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
    seen = f"{PROC}/{pid}/root{path}"
    return probe(seen, partial(locate, Path(seen))) if path.startswith("/") else None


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
    first: dict[str, tuple[int, list[Mount]]] = {}
    for pid in process_ids():
        with suppress(OSError):  # the process has ended
            namespace = os.readlink(PROC / str(pid) / "ns/mnt")
            if namespace not in first and (text := sysfs.attribute(PROC / str(pid) / "mountinfo")):
                first[namespace] = pid, read_mounts(text)
    return dict(first.values())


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
    """Locates the directory to which an overlay writes.

    The kernel shows only the path that was given to mount(2), which may lead elsewhere by now. So
    the directory must have the change time of the overlay's root, which shows its attributes.
    """
    roots = (each for each in places if each.mount.root == "/" and leads_to(each))
    changed_ns = _changed_ns(root.path) if (root := next(roots, None)) else None
    for path, pid in _upper_paths(places) if changed_ns else ():
        found = resolve(path, pid)
        is_below = found is not None and found.file_system != places[0].mount.number
        if is_below and _changed_ns(f"{PROC}/{pid}/root{path}") == changed_ns:
            return found
    return None


def _upper_paths(places: list[Place]) -> list[tuple[str, int]]:
    """Returns the possible paths, each with a process. Docker makes a long one relative to an
    ancestor of the mount point."""
    directory = places[0].mount.written_directory
    paths = [
        (str(base / directory), place.pid)
        for place in (Place(INIT, places[0].mount), *places)
        for base in reversed(PurePath(place.mount.point).parents[:2] or [PurePath("/")])
    ]
    return list(dict.fromkeys(paths))


def _changed_ns(path: str) -> int | None:
    return probe(f"stat {path}", lambda: os.stat(path).st_ctime_ns)


def _attached_loops() -> list[str]:
    """Omits vastskyd's own, of which each array has one."""
    names = (each.parent.parent.name for each in BLOCK.glob("loop*/loop/backing_file"))
    return sorted(name for name in names if not loops.is_internal(name))


def _backing_files() -> Iterator[tuple[str, FileLocation]]:
    """Asks each loop device, because the path in sysfs may be that of another namespace. The answer
    waits for the server of a file on NFS or FUSE (loop_get_status in drivers/block/loop.c)."""
    for name in _attached_loops():
        if found := probe(name, partial(_ask_loop, name)) or resolve(_backing_path(name)):
            yield name, found


def _backing_path(loop: str) -> str:
    return sysfs.attribute(BLOCK / loop / "loop" / "backing_file") or ""


def _ask_loop(loop: str) -> FileLocation:
    status, descriptor = bytearray(_LOOP_INFO.size), os.open(f"/dev/{loop}", os.O_RDONLY)
    try:
        ioctl(descriptor, _LOOP_STATUS, status)
    finally:
        os.close(descriptor)
    file_system, device = (f"{os.major(n)}:{os.minor(n)}" for n in _LOOP_INFO.unpack(status))
    return FileLocation(file_system, "" if device == "0:0" else device, mount_id=-1)

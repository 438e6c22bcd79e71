"""Finds the devices, mounts, swap areas and processes that are stacked on some block devices.

Nothing here reads from a file system, whose I/O may be queued.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path, PurePath

from vastskyd.kernel import device_users, sysfs
from vastskyd.kernel.file_location import locate
from vastskyd.kernel.kill_writers import other_processes
from vastskyd.kernel.mounts import Mount, btrfs_number, read_mounts, unescape

Command = tuple[str, ...]

_PROC = Path("/proc")
_BLOCK = Path("/sys/class/block")
_INIT = 1


def programs(devices: tuple[str, ...]) -> dict[int, str]:
    """Returns the names of the processes that use the stack, by process ID."""
    stack = _Stack(devices)
    found = filter(stack.is_used_by, () if stack.has_root() else other_processes())
    names = {pid: sysfs.attribute(_PROC / str(pid) / "comm") or "a program" for pid in found}
    return {pid: name for pid, name in names.items() if name != "(udev-worker)"}


def release_commands(devices: tuple[str, ...]) -> list[Command]:
    """Returns the commands that dismantle the stack. Some succeed only after later ones have."""
    stack = _Stack(devices)
    if stack.has_root():
        return []
    swaps = filter(stack.contains, map(unescape, device_users.swap_paths()))
    removals = filter(None, map(_removal, reversed(stack.devices[len(devices) :])))
    return [*(("swapoff", "--", path) for path in swaps), *stack.unmounts(), *removals]


class _Stack:
    """`devices` are kernel names, each after the one that it was found on."""

    def __init__(self, paths: Iterable[str]) -> None:
        self.devices: list[str] = []
        self._tables = _mount_tables()
        self._numbers: set[str] = set()
        self._mounts: dict[int, list[Mount]] = {}
        self._mount_ids: set[int] = set()
        layer = [PurePath(path).name for path in paths]
        while layer:
            self._add(layer)
            above = (*(name for each in layer for name in _above(each)), *self._loops())
            layer = [name for name in dict.fromkeys(above) if name not in self.devices]

    def _add(self, names: list[str]) -> None:
        self.devices += names
        self._numbers |= {sysfs.attribute(_BLOCK / name / "dev") or name for name in names}
        self._numbers |= set(filter(None, map(btrfs_number, names)))
        self._mounts = {pid: on_or_below(each, self._numbers) for pid, each in self._tables.items()}
        self._mount_ids = {mount.id for mounts in self._mounts.values() for mount in mounts}

    def _loops(self) -> Iterator[str]:
        for attribute in _BLOCK.glob("loop*/loop/backing_file"):
            if self.contains(sysfs.attribute(attribute) or ""):
                yield attribute.parent.parent.name

    def has_root(self) -> bool:
        """Returns whether the host itself runs from the stack, which then cannot be dismantled."""
        return any(mount.point == "/" for mount in self._mounts.get(_INIT, ()))

    def contains(self, path: str) -> bool:
        """Returns whether the host's path names one of the devices, or a file on one."""
        if path.startswith("/dev/"):
            return PurePath(os.path.realpath(path)).name in self.devices
        return any(PurePath(path).is_relative_to(m.point) for m in self._mounts.get(_INIT, ()))

    def is_used_by(self, pid: int) -> bool:
        process = _PROC / str(pid)
        links = ["cwd", "root", *(f"fd/{name}" for name in sysfs.names(process / "fd"))]
        for file in filter(None, (locate(process / link) for link in links)):
            if file.mount_id in self._mount_ids or {file.file_system, file.device} & self._numbers:
                return True
        return not self._numbers.isdisjoint(_mapped(sysfs.attribute(process / "maps") or ""))

    def unmounts(self) -> Iterator[Command]:
        """Omits other namespaces while the host has the file system mounted, because its unmount
        usually propagates to them."""
        on_host = {mount.number for mount in self._mounts.get(_INIT, ())}
        for pid, mounts in self._mounts.items():
            where = () if pid == _INIT else (f"--namespace={pid}",)
            points = (each.point for each in mounts if pid == _INIT or each.number not in on_host)
            for point in sorted(points, reverse=True):
                yield ("umount", "--no-canonicalize", *where, "--", point)


def on_or_below(table: list[Mount], numbers: set[str]) -> list[Mount]:
    """Returns the mounts of these file systems, and the mounts on their directories."""
    found = {mount.id: mount for mount in table if mount.number in numbers}
    while more := {m.id: m for m in table if m.parent_id in found and m.id not in found}:
        found |= more
    return list(found.values())


def _mount_tables() -> dict[int, list[Mount]]:
    """Returns the mounts of each namespace, by one of its processes."""
    first: dict[str, int] = {}
    for pid in (_INIT, *other_processes(), os.getpid()):
        with suppress(OSError):  # the process has ended
            first.setdefault(os.readlink(_PROC / str(pid) / "ns/mnt"), pid)
    texts = {pid: sysfs.attribute(_PROC / str(pid) / "mountinfo") for pid in first.values()}
    return {pid: read_mounts(text or "") for pid, text in texts.items()}


def _above(name: str) -> tuple[str, ...]:
    return (*sysfs.names(_BLOCK / name / "holders"), *device_users.partitions(name))


def _mapped(maps: str) -> set[str]:
    """
    >>> _mapped("7f10-7f20 r-xp 00000000 fd:0a 12 /srv/program")
    {'253:10'}
    """
    numbers = {line.split()[3].partition(":") for line in maps.split("\n") if line}
    return {f"{int(major, 16)}:{int(minor, 16)}" for major, _, minor in numbers}


def _removal(name: str) -> Command | None:
    """Returns None for a partition, and for other kinds of device."""
    if dm_name := sysfs.attribute(_BLOCK / name / "dm" / "name"):
        return ("dmsetup", "remove", "--", dm_name)
    if (_BLOCK / name / "md").exists():
        return ("mdadm", "--stop", f"/dev/{name}")
    return ("losetup", "--detach", f"/dev/{name}") if (_BLOCK / name / "loop").exists() else None

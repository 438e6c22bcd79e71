"""Lists what must be stopped, unmounted and removed before some block devices are closed."""

from collections.abc import Iterator
from pathlib import PurePath

from vastskyd.kernel import device_users, sysfs
from vastskyd.kernel.mounts import unescape
from vastskyd.kernel.stacks import processes
from vastskyd.kernel.stacks.stack import BLOCK, INIT, Stack, resolve

Command = tuple[str, ...]


def programs(devices: tuple[str, ...]) -> dict[int, str]:
    """Returns the names of the processes that use the stack, by process ID."""
    stack = _stack(devices)
    found = () if stack.has_root() else processes.users(stack)
    stoppable = (each for each in found if each.uses and not each.is_spared)
    return {each.pid: each.name for each in stoppable if each.name != "(udev-worker)"}


def release_commands(devices: tuple[str, ...]) -> list[Command]:
    """Returns the commands that dismantle the stack. Some succeed only after later ones have."""
    stack = _stack(devices)
    if stack.has_root():
        return []
    swaps = (path for path in map(unescape, device_users.swap_paths()) if stack.has(resolve(path)))
    removals = filter(None, map(_removal, reversed(stack.devices[len(devices) :])))
    return [*(("swapoff", "--", path) for path in swaps), *_unmounts(stack), *removals]


def _stack(devices: tuple[str, ...]) -> Stack:
    return Stack((PurePath(path).name for path in devices), nested=True)


def _unmounts(stack: Stack) -> Iterator[Command]:
    """Omits other namespaces while the host has the file system mounted, because its unmount
    usually propagates to them."""
    on_host = {mount.number for mount in stack.mounts.get(INIT, ())}
    for pid, mounts in stack.mounts.items():
        where = () if pid == INIT else (f"--namespace={pid}",)
        points = (each.point for each in mounts if pid == INIT or each.number not in on_host)
        for point in sorted(points, reverse=True):
            yield ("umount", "--no-canonicalize", *where, "--", point)


def _removal(name: str) -> Command | None:
    """Returns None for a partition, and for other kinds of device."""
    if dm_name := sysfs.attribute(BLOCK / name / "dm" / "name"):
        return ("dmsetup", "remove", "--", dm_name)
    if (BLOCK / name / "md").exists():
        return ("mdadm", "--stop", f"/dev/{name}")
    return ("losetup", "--detach", f"/dev/{name}") if (BLOCK / name / "loop").exists() else None

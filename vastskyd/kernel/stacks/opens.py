"""Compares the opens of a stack's devices with the users that the search has found.

This is the safeguard for the kinds of user that the search does not know.
"""

import errno
from collections import Counter
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from vastskyd.kernel import device_users, sysfs
from vastskyd.kernel.devicemapper import ioctl
from vastskyd.kernel.mounts import btrfs_number, is_claimed, unescape
from vastskyd.kernel.stacks.probes import state_of, threads
from vastskyd.kernel.stacks.processes import User, count_opens
from vastskyd.kernel.stacks.servers import Server
from vastskyd.kernel.stacks.stack import (
    BLOCK,
    Stack,
    devices_above,
    holders,
    number_of,
    process_ids,
    registered_kind,
    resolve,
)

# These pass results only upwards. Others, such as DRBD, may also send them to a peer.
_LOCAL_HOLDERS = ("dm-", "md", "bcache")


class Transient(Enum):
    """Work that has opens which no table lists, and that promises nothing about any write. The
    values are the kernel functions in which its thread waits."""

    LAST_CLOSE = ("bdev_release", "blkdev_put")
    RING_EXIT = ("io_ring_exit_work",)
    """The io_uring of a process that has exited still has requests."""
    UNMOUNT = ("kill_block_super", "btrfs_kill_super")


class Unexplained(NamedTuple):
    """`causes` are the kinds of transient work that could hold these opens."""

    description: str
    causes: frozenset[Transient]


def open_count(name: str) -> int | None:
    """Returns None unless it is a device-mapper device. Only these show their count."""
    dm_name = sysfs.attribute(BLOCK / name / "dm" / "name")
    return ioctl.call(ioctl.Command.DEV_STATUS, dm_name).open_count if dm_name else None


def opens_of(stack: Stack) -> dict[str, int]:
    """Returns the opens of each device. Where there is no count, only an exclusive one is seen."""
    return {name: _opens(name) for name in stack.devices}


def _opens(name: str) -> int:
    try:
        count = open_count(name)
    except OSError:
        if (BLOCK / name).exists():
            raise
        return 0
    return _is_claimed(name) if count is None else count


def unexplained(
    stack: Stack, opens: dict[str, int], users: list[User], servers: list[Server]
) -> Iterator[Unexplained]:
    """Yields the devices that have more `opens` than users."""
    swaps = filter(None, (resolve(unescape(path)) for path in device_users.swap_paths()))
    by_number = Counter(each.device for each in (*swaps, *stack.backed_loops.values()))
    by_number.update(each.device for each in servers)
    # Nothing connects the files of a Btrfs to its devices if no mount can be reached.
    hidden = {each.device for each in stack.file_systems if each.kind == "btrfs" and not each.place}
    mounted = {each.device for each in stack.file_systems} - hidden
    for name, count in opens.items():
        number = number_of(name)
        in_kernel = len(devices_above(name)) + (name in mounted) + by_number[number]
        if (surplus := count - in_kernel - count_opens(users, number)) > 0:
            user = "a Btrfs whose mounts are hidden, on" if name in hidden else "an unknown user of"
            is_exclusive = not in_kernel and bool(_is_claimed(name))
            causes = _causes(count, surplus, is_exclusive=is_exclusive)
            yield Unexplained(f"{user} /dev/{name}", causes)


def _causes(count: int, surplus: int, *, is_exclusive: bool) -> frozenset[Transient]:
    """The kernel's own users, such as ZFS, claim a device exclusively, as a file system does."""
    if is_exclusive:
        return frozenset({Transient.UNMOUNT} if surplus == 1 else ())
    return frozenset({Transient.RING_EXIT, *([Transient.LAST_CLOSE] if count == 1 else [])})


def foreign_holders(stack: Stack) -> list[str]:
    above = (holder for name in stack.devices for holder in holders(name))
    return [f"the device /dev/{each}" for each in above if not each.startswith(_LOCAL_HOLDERS)]


def transient_threads() -> set[tuple[str, Transient]]:
    """Returns the ids of the threads that do transient work for any device."""
    found = set()
    for thread in (each for pid in process_ids() for each in threads(pid)):
        is_worker = (sysfs.attribute(thread / "comm") or "").startswith("kworker/")
        if is_worker or state_of(thread) == "D":
            trace = sysfs.attribute(thread / "stack") or ""
            kinds = (k for k in Transient if any(f" {name}+" in trace for name in k.value))
            found |= {(thread.name, kind) for kind in kinds}
    return found


def own_work(stack: Stack, lasting: set[tuple[str, Transient]]) -> set[Transient]:
    """Returns the kinds of work that may be for this stack. A thread does not show its device, but
    each other file system that has lost its mounts accounts for one unmount."""
    counts = Counter(kind for _, kind in lasting)
    if counts[Transient.UNMOUNT]:
        mounted = {mount.number for table in stack.tables.values() for mount in table}
        others = (name for name in sysfs.names(BLOCK) if name not in stack.devices)
        counts[Transient.UNMOUNT] -= sum(
            mounted.isdisjoint((number_of(name), btrfs_number(name)))
            for name in others
            if registered_kind(name)
        )
    return set(+counts)


def _is_claimed(name: str) -> int:
    """A loop device that is being detached refuses opens with ENXIO (lo_open in loop.c)."""
    try:
        return is_claimed(f"/dev/{name}")
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENXIO):
            raise
        return 0

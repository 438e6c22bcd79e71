"""Compares the opens of a stack's devices with the users that the search has found.

This is the safeguard for the kinds of user that the search does not know.
"""

import math
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from vastskyd.kernel import device_users, sysfs
from vastskyd.kernel.devicemapper import ioctl
from vastskyd.kernel.mounts import is_claimed, unescape
from vastskyd.kernel.stacks.processes import User, count_opens, state_of, threads
from vastskyd.kernel.stacks.servers import Server
from vastskyd.kernel.stacks.stack import (
    BLOCK,
    Stack,
    devices_above,
    holders,
    number_of,
    process_ids,
    resolve,
)

# These pass results only upwards. Others, such as DRBD, may also send them to a peer.
_LOCAL_HOLDERS = ("dm-", "md", "bcache")
# A thread in one of these kernel functions has opens that no table lists, and promises nothing
# about any write. The last close of a device, a mount and an unmount have one. The io_uring of a
# process that has exited has any number.
_TRANSIENT_OPENS = {
    "bdev_release": 1,
    "blkdev_put": 1,  # before Linux 6.9
    "vfs_get_tree": 1,
    "deactivate_locked_super": 1,
    "io_ring_exit_work": math.inf,
}


class Unexplained(NamedTuple):
    opens: int
    description: str


def open_count(name: str) -> int | None:
    """Returns None unless it is a device-mapper device. Only these show their count."""
    dm_name = sysfs.attribute(BLOCK / name / "dm" / "name")
    return ioctl.call(ioctl.Command.DEV_STATUS, dm_name).open_count if dm_name else None


def opens_of(stack: Stack) -> dict[str, int]:
    """Returns the opens of each device. Where there is no count, only an exclusive one is seen."""
    counts = {name: open_count(name) for name in stack.devices}
    return {name: _is_claimed(name) if n is None else n for name, n in counts.items()}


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
            yield Unexplained(surplus, f"{user} /dev/{name}")


def foreign_holders(stack: Stack) -> list[str]:
    above = (holder for name in stack.devices for holder in holders(name))
    return [f"the device /dev/{each}" for each in above if not each.startswith(_LOCAL_HOLDERS)]


def transient_opens() -> dict[str, float]:
    """Returns the threads that are opening or closing any device, with the most opens of each."""
    found: dict[str, float] = {}
    for thread in (each for pid in process_ids() for each in threads(pid)):
        is_worker = (sysfs.attribute(thread / "comm") or "").startswith("kworker/")
        if is_worker or state_of(thread) == "D":
            trace = sysfs.attribute(thread / "stack") or ""
            if opens := [n for name, n in _TRANSIENT_OPENS.items() if f" {name}+" in trace]:
                found[thread.name] = max(opens)
    return found


def _is_claimed(name: str) -> int:
    try:
        return is_claimed(f"/dev/{name}")
    except FileNotFoundError:
        return 0

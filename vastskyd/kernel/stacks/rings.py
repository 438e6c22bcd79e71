"""Reads what the kernel shows of an io_uring (io_uring/fdinfo.c)."""

import os
import re
import time
from pathlib import Path
from typing import NamedTuple

from vastskyd.kernel import modules, sysfs
from vastskyd.kernel.mounts import unescape
from vastskyd.kernel.stacks.probes import waits_for_io

RING = "anon_inode:[io_uring]"

_REGISTERED = re.compile(r"^UserFiles:\s*(\d+)\n((?: *\d+: .*\n)*)", re.MULTILINE)
# Before this version, a locked ring shows the number of its slots, but not their files. Later ones
# show nothing of a locked ring, and omit empty slots.
_SILENT_WHEN_LOCKED = (6, 16)
_POLL_S, _POLLS_MAX, _UNINTERRUPTIBLE_POLLS = 0.005, 400, 20


class Ring(NamedTuple):
    """Linux 6.12 shows the names of the registered `files` without a directory."""

    files: tuple[str, ...] = ()


def read(pid: int, thread: Path, descriptor: str) -> Ring | None:
    """Returns None if the ring stays locked. Each submission locks it, and can wait for I/O."""
    waits = 0
    for _ in range(_POLLS_MAX):
        if (ring := parse(sysfs.attribute(thread / "fdinfo" / descriptor) or "")) is not None:
            return ring
        if _is_closed(thread / "fd" / descriptor):
            return Ring()
        waits = waits + 1 if waits_for_io(pid) else 0
        if waits == _UNINTERRUPTIBLE_POLLS:
            break
        time.sleep(_POLL_S)
    return None


def parse(text: str) -> Ring | None:
    """Returns None for a locked ring."""
    if (listed := _REGISTERED.search(f"{text}\n")) is None:
        return None
    if listed[1] != "0" and not listed[2] and modules.kernel_version() < _SILENT_WHEN_LOCKED:
        return None
    return Ring(tuple(unescape(line.partition(": ")[2]) for line in listed[2].splitlines()))


def _is_closed(link: Path) -> bool:
    try:
        return os.readlink(link) != RING
    except OSError as error:
        return isinstance(error, FileNotFoundError)

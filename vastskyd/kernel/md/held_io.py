"""Keeps raid1 from treating the held I/O of a released leg as bad sectors.

md repeats each failed write by sectors and logs it, unless the leg is faulty already
(drivers/md/raid1.c, raid1_end_write_request). Linux 6.12 then writes all superblocks for each one,
until the log is full. md also repairs each failed read by pages, unless the leg has the flag
failfast (handle_read_error).

Each write here waits for md's lock, possibly until after the release. It goes to a file that was
opened at the start, and so cannot reach a leg that has been added again.
"""

import os
import select
import time
from contextlib import suppress

from vastskyd.kernel import sysfs
from vastskyd.kernel.md import attributes
from vastskyd.ports.md import FEW_WRITES

FAULTY_TIMEOUT_S = 5.0
# Later kernels log nothing for a faulty leg (drivers/md/md.c, rdev_set_badblocks).
LOGS_FOR_FAULTY = os.uname().release.startswith(("5.", "6."))
# A log has 512 entries of up to 512 sectors. These are beyond the end of any leg.
_FULL_LOG = f"{1 << 48} {512 * 512}".encode()
_STATE_MAX_BYTES = 256


def holds_little(array: str) -> bool:
    """Returns whether at most a few writes are in flight, and nothing else. It never waits."""
    names = ("queue/iostats", "md/sync_action", "inflight")
    texts = (sysfs.attribute(sysfs.BLOCK / array / name) or "" for name in names)
    match " ".join(texts).split():
        case ["1", "idle", "0", writes]:
            return int(writes) <= FEW_WRITES
    return False


def fail_early(array: str, member: str) -> None:
    """Fails the member if another one is in sync.

    Unlike the request of fail_leg.py, this one may take effect late. The superblock write that has
    delayed it then fails on the released leg, with the same effect.
    """
    with open(attributes.member_directory(array, member) / "state", "r+b", buffering=0) as state:
        if set(attributes.in_sync(array)) - {member}:
            state.write(b"faulty")


def skip_repairs(array: str, member: str) -> None:
    """Waits until the member is faulty, then fills its log and sets failfast. md stores neither,
    because it no longer writes to that leg."""
    directory = attributes.member_directory(array, member)
    with (
        open(directory / "state", "r+b", buffering=0) as state,
        open(directory / "bad_blocks", "r+b", buffering=0) as log,
    ):
        flags = _await_faulty(state.fileno())
        if LOGS_FOR_FAULTY and "want_replacement" in flags:  # a write has failed
            with suppress(OSError):  # the log is full already, or disabled
                log.write(_FULL_LOG)
        if flags:
            state.write(b"failfast")


def _await_faulty(state: int) -> list[str]:
    """Returns the flags of the faulty member, or none after the timeout."""
    changes = select.poll()
    changes.register(state, select.POLLPRI)
    deadline_s = time.monotonic() + FAULTY_TIMEOUT_S
    while not attributes.is_faulty(text := os.pread(state, _STATE_MAX_BYTES, 0).decode().strip()):
        if (left_s := deadline_s - time.monotonic()) <= 0:
            return []
        changes.poll(left_s * 1000)
    return text.split(",")

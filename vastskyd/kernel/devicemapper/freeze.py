"""Writes back a volume's cached data before a snapshot, without the device's suspend lock.

A suspend can do that too, but holds the lock meanwhile (lock_fs in drivers/md/dm.c). If the pool
fills, the suspend waits for an extension, which needs the same lock (pool_presuspend in
drivers/md/dm-thin.c).
"""

import asyncio
import contextlib
import ctypes
import fcntl
import logging
import os
import time
from asyncio.subprocess import PIPE, STDOUT, Process
from typing import NamedTuple

from vastskyd.kernel import subprocesses
from vastskyd.kernel.mounts import Place, is_claimed

log = logging.getLogger(__name__)

HOLD_MAX_S = 15
_HOLD_MARGIN_S = 2  # the owner's timer starts before vastskyd learns of the freeze
_THAW_TIMEOUT_S = 5.0
_SYNC_TIMEOUT_S = 600.0

# The path may lead elsewhere by now, and IDs of mounts are reused. Nothing from a container is
# executed: only the directory is entered.
_CHECK = """grep -qx 'mnt_id:.{place.mount.id}' /proc/self/fdinfo/3 3<. &&
grep -q '^{place.mount.id} [0-9]* {place.mount.number} ' /proc/{place.pid}/mountinfo || exit
"""
# A process outside vastskyd's unit owns the freeze, so that the file system is thawed even if
# vastskyd is killed. Rust's timeout(1) sends SIGKILL only with --foreground.
_FREEZE = """trap '' PIPE TERM
fsfreeze --freeze . || exit
echo frozen; timeout --foreground --signal=KILL {hold_s} cat; exec fsfreeze --unfreeze ."""

_WRITE_AND_WAIT = 7  # SYNC_FILE_RANGE_WRITE_AND_WAIT in include/uapi/linux/fs.h
_BLKFLSBUF = 0x1261


class Frozen(NamedTuple):
    """A freeze, which lasts until `thaw`, or at least until the monotonic time `until_s`."""

    owner: Process
    until_s: float


def _command(place: Place, script: str) -> tuple[str, ...]:
    checked = _CHECK.format(place=place) + script
    return subprocesses.piped("env", f"--chdir={place.path}", "sh", "-c", checked)


async def sync(place: Place) -> None:
    await subprocesses.run(_command(place, "exec sync --file-system ."), _SYNC_TIMEOUT_S)


async def freeze(place: Place) -> Frozen | None:
    """Freezes a file system, however long that takes. Returns None if it is frozen already, does
    not support that, or is no longer mounted there."""
    owner = await asyncio.create_subprocess_exec(
        *_command(place, _FREEZE.format(hold_s=HOLD_MAX_S)),
        stdin=PIPE, stdout=PIPE, stderr=STDOUT, env=subprocesses.ENVIRONMENT, cwd="/",
    )  # fmt: skip
    assert owner.stdout is not None  # noqa: S101  # it is a pipe
    line = b"it is no longer mounted there"
    try:
        async for line in owner.stdout:
            if line == b"frozen\n":
                return Frozen(owner, time.monotonic() + HOLD_MAX_S - _HOLD_MARGIN_S)
    except BaseException:
        await thaw(owner)
        raise
    await thaw(owner)
    reason = line.decode(errors="replace").strip()
    if owner.returncode == subprocesses.NOT_CONNECTED_STATUS:
        reason = subprocesses.NOT_CONNECTED
    log.warning("cannot freeze %r for a snapshot: %s", place.mount.point, reason)
    return None


async def thaw(owner: Process) -> None:
    assert owner.stdin is not None  # noqa: S101  # it is a pipe
    owner.stdin.close()
    with contextlib.suppress(TimeoutError):  # it thaws as soon as it can
        async with asyncio.timeout(_THAW_TIMEOUT_S):
            await owner.communicate()


def write_back(device: str) -> None:
    """Writes the device's page cache, and syncs its file system without needing a mount point.
    Only that sync sends a flush, which can wait for a leg."""
    descriptor = os.open(device, os.O_RDONLY)
    try:
        if is_claimed(device):  # it also drops the device's cache, which other users want to keep
            fcntl.ioctl(descriptor, _BLKFLSBUF)
        libc, whole = ctypes.CDLL(None, use_errno=True), ctypes.c_int64(0)
        if libc.sync_file_range(descriptor, whole, whole, _WRITE_AND_WAIT):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    finally:
        os.close(descriptor)

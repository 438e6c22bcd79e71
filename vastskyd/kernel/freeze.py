"""Writes back a volume's cached data before a snapshot, without the device's suspend lock.

A suspend does that too, but holds the lock meanwhile (lock_fs in drivers/md/dm.c). If the pool
fills, the suspend waits for an extension, which needs the same lock (pool_presuspend in
drivers/md/dm-thin.c).
"""

import asyncio
import contextlib
import ctypes
import errno
import os
from asyncio.subprocess import DEVNULL, PIPE, Process

from vastskyd.kernel import modules, subprocesses

HOLD_MAX_S = 15
_THAW_TIMEOUT_S = 5.0

# A process outside vastskyd's unit owns the freeze, so that the file system is thawed even if
# vastskyd is killed. The script avoids "$", which systemd would expand.
_SCRIPT = """trap '' PIPE TERM
mountpoint --fs-devno . | grep -qx {number} && fsfreeze --freeze . || exit
echo; timeout --signal=KILL {hold_s} cat; exec fsfreeze --unfreeze ."""
_BY_SYSTEMD = (*subprocesses.BY_SYSTEMD, "--pipe", "--")

# From this version on, a suspend accepts a frozen file system (FREEZE_MAY_NEST in fs/super.c).
_NESTS_FROM = (6, 8)
_WRITE_AND_WAIT = 7  # SYNC_FILE_RANGE_WRITE_AND_WAIT in include/uapi/linux/fs.h


async def freeze(place: str, number: str, *, nested: bool = True) -> Process | None:
    """Freezes the file system of the device "major:minor" that is mounted at `place`, however long
    that takes. It stays frozen until `thaw`, but at most for HOLD_MAX_S.

    Returns the process that owns the freeze, or None if it is left to the suspend. `nested`: the
    device that will be suspended is the mounted one, so the suspend freezes it too.
    """
    if nested and modules.kernel_version() < _NESTS_FROM:
        return None
    script = _SCRIPT.format(number=number, hold_s=HOLD_MAX_S)
    owner = await asyncio.create_subprocess_exec(
        *_BY_SYSTEMD, "env", f"--chdir={place}", "sh", "-c", script,
        stdin=PIPE, stdout=PIPE, stderr=DEVNULL, env=subprocesses.ENVIRONMENT, cwd="/",
    )  # fmt: skip
    assert owner.stdout is not None  # noqa: S101  # it is a pipe
    is_frozen = False
    try:
        is_frozen = bool(await owner.stdout.readline())
    finally:
        if not is_frozen:
            await thaw(owner)
    return owner if is_frozen else None


async def thaw(owner: Process) -> None:
    assert owner.stdin is not None  # noqa: S101  # it is a pipe
    owner.stdin.close()
    with contextlib.suppress(TimeoutError):  # it thaws as soon as it can
        async with asyncio.timeout(_THAW_TIMEOUT_S):
            await owner.communicate()


def write_back(device: str) -> None:
    """Writes the device's page cache. It sends no flush, which could wait for a leg."""
    descriptor = os.open(device, os.O_RDONLY)
    try:
        libc, whole = ctypes.CDLL(None, use_errno=True), ctypes.c_int64(0)
        if libc.sync_file_range(descriptor, whole, whole, _WRITE_AND_WAIT):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    finally:
        os.close(descriptor)


def may_be_mounted(device: str) -> bool:
    """Returns whether the device is held exclusively, as a file system in any namespace would."""
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return True
    return False

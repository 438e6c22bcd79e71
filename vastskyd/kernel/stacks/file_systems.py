"""Shuts down the file systems of a stack, so that every later write and sync on them fails."""

import os
import sys
import threading
from contextlib import suppress

from vastskyd.kernel.ioctl import ioctl
from vastskyd.kernel.stacks.processes import state_of
from vastskyd.kernel.stacks.stack import PROC, FileSystem

# EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN, and their flag that omits the flush of the journal.
_SHUTDOWN, _NO_LOG_FLUSH = 0x8004587D, 2
_SUPPORTED = ("ext2", "ext3", "ext4", "xfs")
_POLL_S = 0.01
_POLLS_MAX = 500


def shut_down(file_system: FileSystem) -> bool:
    """Returns whether the file system is shut down.

    Both drivers first set their flag. ext4 then writes its journal's superblock, which waits for
    the device (ext4_force_shutdown in fs/ext4/ioctl.c), so the call gets a thread of its own.
    """
    if file_system.kind not in _SUPPORTED or file_system.place is None:
        return False
    directory = _open_directory(file_system)
    if directory is None:
        return False
    done = threading.Event()
    thread = threading.Thread(target=_shut_down, args=(directory, done), daemon=True)
    thread.start()
    waits = 0
    for _ in range(_POLLS_MAX):
        thread.join(_POLL_S)
        if not thread.is_alive():
            break
        waits = waits + 1 if state_of(PROC / f"self/task/{thread.native_id}") == "D" else 0
        if waits > 2:
            return True
    return done.is_set()


def _open_directory(file_system: FileSystem) -> int | None:
    """Returns None if the path has come to lead elsewhere, as after an unmount."""
    place = file_system.place
    with suppress(OSError):
        directory = os.open(place.path if place else "", os.O_RDONLY | os.O_DIRECTORY)
        number = os.fstat(directory).st_dev
        if place and f"{os.major(number)}:{os.minor(number)}" == place.mount.number:
            return directory
        os.close(directory)
    return None


def _shut_down(directory: int, done: threading.Event) -> None:
    try:
        with suppress(OSError):
            ioctl(directory, _SHUTDOWN, bytearray(_NO_LOG_FLUSH.to_bytes(4, sys.byteorder)))
            done.set()
    finally:
        os.close(directory)

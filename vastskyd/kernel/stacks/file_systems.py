"""Shuts down the file systems of a stack, so that later writes and calls of fsync(2) fail."""

import os
import sys
from functools import partial

from vastskyd.kernel.ioctl import ioctl
from vastskyd.kernel.mounts import Place
from vastskyd.kernel.stacks.probes import probe
from vastskyd.kernel.stacks.stack import Stack

# EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN, and their flag that omits the flush of the journal.
_SHUTDOWN, _NO_LOG_FLUSH = 0x8004587D, 2
_SUPPORTED = ("ext2", "ext3", "ext4", "xfs")


def shut_down(stack: Stack) -> None:
    """Skips the file systems that do not support it, or cannot be reached.

    Both drivers first set their flag. ext4 then writes its journal's superblock, which waits for
    the device (ext4_force_shutdown in fs/ext4/ioctl.c).
    """
    for each in stack.file_systems:
        if each.kind in _SUPPORTED and each.place is not None:
            probe(f"shut down {each.device}", partial(_shut_down, each.place))


def _shut_down(place: Place) -> None:
    directory = os.open(place.path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        # After an unmount, the path leads to another file system.
        number = os.fstat(directory).st_dev
        if f"{os.major(number)}:{os.minor(number)}" == place.mount.number:
            ioctl(directory, _SHUTDOWN, bytearray(_NO_LOG_FLUSH.to_bytes(4, sys.byteorder)))
    finally:
        os.close(directory)

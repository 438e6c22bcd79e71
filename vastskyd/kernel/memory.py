"""Keeps vastskyd's memory from waiting for a volume's I/O, with mlockall(2) and prctl(2).

A volume's I/O may be queued until vastskyd acts. If vastskyd then needed a page from swap on that
volume, or memory that is free only after the volume's dirty pages are written, both would wait
forever.
"""

import ctypes
import os
from contextlib import suppress

from vastskyd.kernel.prctl import PR_SET_IO_FLUSHER, PR_SET_THP_DISABLE, prctl

# include/uapi/asm-generic/mman.h
_MCL_CURRENT = 1
_MCL_FUTURE = 2
_MCL_ONFAULT = 4
_M_MMAP_THRESHOLD = -3  # malloc.h
_LARGE_BYTES = 512 * 1024


def hold_memory() -> tuple[str, ...]:
    """Locks the memory of this process, and returns a message for each step that was refused.

    Child programs inherit the prctl settings, but not the lock.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    refused = []
    # Huge pages would lock unused memory, and khugepaged copies pages that the worker shares.
    with suppress(OSError):
        prctl(PR_SET_THP_DISABLE, 1)
    # MCL_ONFAULT locks pages at their first use. Without it, each thread's stack would take 8 MiB.
    if libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT) != 0:
        reason = os.strerror(ctypes.get_errno())
        refused.append(f"its memory cannot be locked ({reason}), and may be swapped out")
    try:
        prctl(PR_SET_IO_FLUSHER, 1)
    except OSError as error:
        refused.append(f"its memory may wait for I/O (PR_SET_IO_FLUSHER: {error.strerror})")
    return tuple(refused)


def return_large_buffers() -> None:
    """Makes free(3) unmap large buffers. glibc would otherwise raise its threshold after the first
    one, and keep the later ones in each thread's arena (mallopt(3))."""
    ctypes.CDLL(None).mallopt(_M_MMAP_THRESHOLD, _LARGE_BYTES)

"""Sets a thread's I/O priority; see ioprio_set(2)."""

import contextlib
import ctypes
import platform
from collections.abc import Iterator
from typing import Final

# include/uapi/linux/ioprio.h. IOPRIO_WHO_PROCESS with the id 0 means the calling thread.
IDLE: Final = 3 << 13
LOWEST_BEST_EFFORT: Final = 2 << 13 | 7
_THREAD = (1, 0)
# The C library has no wrapper for ioprio_set(2). The next number is that of ioprio_get(2).
_IOPRIO_SET = {"x86_64": 251, "aarch64": 30, "riscv64": 30, "ppc64le": 273, "s390x": 282}
_LIBC = ctypes.CDLL(None)


@contextlib.contextmanager
def io_priority(priority: int) -> Iterator[None]:
    """Gives this thread the priority if possible. Its requests inherit that (bio_set_ioprio in the
    block layer), but only the schedulers bfq and mq-deadline consider it."""
    is_64_bit = ctypes.sizeof(ctypes.c_void_p) == 8
    number = _IOPRIO_SET.get(platform.machine()) if is_64_bit else None
    if number is None or (before := _LIBC.syscall(number + 1, *_THREAD)) < 0:
        yield
        return
    _LIBC.syscall(number, *_THREAD, priority)
    try:
        yield
    finally:
        _LIBC.syscall(number, *_THREAD, before)  # the thread is reused for other calls

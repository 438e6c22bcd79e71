"""Limits an NBD device's requests in flight, so that one leg cannot monopolize its disk."""

import contextlib
from collections.abc import Iterator
from itertools import count, islice

from vastskyd.kernel import queue_settings, sysfs

# QEMU processes 16 requests per connection at a time (MAX_NBD_REQUESTS, nbd/server.c); another 16
# are in transit. The driver's own limits are 128 requests of 1.25 MiB.
REQUESTS = 32
REQUEST_KIB = 512
# For a server that may hold its requests. Writes in transit would close its receive window, and
# TCP_USER_TIMEOUT would then end the connection after a minute (tcp(7)).
HELD_REQUESTS_MAX = 16

# The server flags that the driver may use (NBD_FLAG_..., include/uapi/linux/nbd.h). vastskyd's
# servers ignore TRIM. WRITE_ZEROES is omitted: from 6.12 on, the driver requests up to 4 GiB at
# once, which a disk may have to write out. Without it, the kernel writes the zeros.
USABLE_FLAGS = (
    1 << 0  # HAS_FLAGS
    | 1 << 1  # READ_ONLY
    | 1 << 2  # SEND_FLUSH
    | 1 << 3  # SEND_FUA
    | 1 << 4  # ROTATIONAL
    | 1 << 5  # SEND_TRIM
    | 1 << 8  # CAN_MULTI_CONN
)

_NEW_MAX = 64


def bound(index: int, timeout_s: int) -> None:
    """Sets the limits of a newly connected device with this request timeout, or 0 for none."""
    requests = REQUESTS if timeout_s else HELD_REQUESTS_MAX
    queue = sysfs.BLOCK / f"nbd{index}" / "queue"
    if timeout_s:
        queue_settings.record(f"nbd{index}", "io_timeout", timeout_s * 1000)
    # The device may already be gone. Without the limits it still works if its disk is fast enough.
    with contextlib.suppress(OSError):
        sysfs.write_attribute(queue / "nr_requests", str(requests))
        sysfs.write_attribute(queue / "max_sectors_kb", str(REQUEST_KIB))


def new_indexes() -> Iterator[int]:
    """Returns some indexes at which the driver has no device yet.

    A device keeps its queue settings after a connection, including WRITE_ZEROES (nbd_set_size in
    drivers/block/nbd.c) and omitted flushes. So each connection gets a device of its own.
    """
    taken = set(sysfs.names(sysfs.BLOCK))
    return islice((index for index in count() if f"nbd{index}" not in taken), _NEW_MAX)

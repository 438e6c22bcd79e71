"""Limits an NBD device's requests in flight, so that a healthy disk completes them in time.

A connection counts as dead when a request times out. The timeout starts when the driver begins to
send the request, so it includes the time for earlier requests that wait for the disk.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.ports.transport import REQUEST_TIMEOUT_S

# QEMU processes 16 requests per connection at a time (MAX_NBD_REQUESTS, nbd/server.c); another 16
# are in transit. The driver's own limits are 128 requests of 1.25 MiB.
REQUESTS = 32
REQUEST_KIB = 512
# For a server that may hold its requests. Writes in transit would close its receive window, and
# TCP_USER_TIMEOUT would then end the connection long before the request timeout (tcp(7)).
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
    requests = REQUESTS if 0 < timeout_s <= REQUEST_TIMEOUT_S else HELD_REQUESTS_MAX
    queue = sysfs.BLOCK / f"nbd{index}" / "queue"
    # The device may already be gone. Without the limits it still works if its disk is fast enough.
    with contextlib.suppress(OSError):
        sysfs.write_attribute(queue / "nr_requests", str(requests))
        sysfs.write_attribute(queue / "max_sectors_kb", str(REQUEST_KIB))


def choices() -> tuple[int | None, ...]:
    """Returns the indexes of devices to try, in order. None leaves the choice to the driver, which
    takes the first unused device.

    Unused devices that may send WRITE_ZEROES are skipped. Another program's connection has allowed
    it, and the driver never takes that back (drivers/block/nbd.c, nbd_set_size, 6.12).
    """
    devices = dict(_devices())
    unused = [index for index, device in devices.items() if not (device / "pid").exists()]
    clean = sorted(index for index in unused if not _zeroes(devices[index]))
    if len(clean) == len(unused):
        return (None,)
    new = max(devices) + 1
    return (*clean, *range(new, new + _NEW_MAX))


def _devices() -> Iterator[tuple[int, Path]]:
    for name in sysfs.names(sysfs.BLOCK):
        if name.startswith("nbd") and name[3:].isdigit():
            yield int(name[3:]), sysfs.BLOCK / name


def _zeroes(device: Path) -> bool:
    return sysfs.attribute(device / "queue" / "write_zeroes_max_bytes") not in (None, "0")

"""Gives the devices that programs still use a table that fails all I/O, including flushes.

A device with an error table has no write cache, so the block layer completes its flushes
(submit_bio_noacct in block/blk-core.c). dm-flakey inherits the cache of a loop device, and never
sends a request to it. The ports do not show that loop device.

These functions run in the threads of the call worker.
"""

import logging

from vastskyd.kernel.devicemapper import active_table, ioctl, loops, tables
from vastskyd.kernel.devicemapper.ioctl import Target
from vastskyd.model.device_names import WRECK_FILE
from vastskyd.model.errors import VastskyError

log = logging.getLogger(__name__)


def fail(name: str) -> None:
    """Uses an error table if the kernel lacks a module, because the devices below must be freed."""
    size_bytes = tables.size_bytes(active_table.read(name))
    try:
        with loops.zeros(WRECK_FILE, size_bytes) as loop:
            always_down = Target(0, tables.sectors(size_bytes), "flakey", f"{loop} 0 0 1")
            active_table.swap(name, (always_down,), ioctl.INTERNAL)
    except (OSError, VastskyError) as error:
        active_table.swap(name, tables.error(size_bytes), ioctl.INTERNAL)
        log.warning(
            "flushes of %s succeed although its writes fail (%s); install the kernel modules"
            " dm-flakey and loop",
            name,
            error,
        )


def without_loops(slaves: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(name for name in slaves if not loops.has_file(name, WRECK_FILE))

"""Gives each disk its own threads in an export server, for its requests and their encryption.

A thread's id names its disk, so vastskyd stores nothing. Threads are created when they are first
needed, also in a server that an older release started, and last as long as the server.
"""

import os
import re
import zlib
from collections.abc import Sequence
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.model.ids import ExtentId
from vastskyd.transports.nbd.qmp_commands import Command, major_version

# Further disks share these threads.
SERVER_MAX = 16
HOST_MAX = 128
# One thread saturates a rotating disk, but only a fraction of an SSD.
THREADS_PER_SSD = 4
# A thread reserves these at its first request (MAX_EVENTS in block/linux-aio.c).
# vastsky-export@.service raises fs.aio-max-nr to leave enough for all threads.
_THREAD_REQUESTS = 1024
_AIO_COUNTERS = Path("/proc/sys/fs")

# QEMU 7.2 closes a connection in the export's thread, and then aborts (nbd/server.c, nbd_trip;
# blockdev-nbd.c, nbd_blockdev_client_closed). 10.0 moves to the main thread first, but starts
# coroutines for the closed socket until that has run. It aborts if the main thread stays blocked.
_FIRST_SAFE_MAJOR = 10


def are_safe(version: object) -> bool:
    """Decodes query-version, and returns whether this QEMU can run NBD exports in threads."""
    return major_version(version) >= _FIRST_SAFE_MAJOR


def has_aio_requests(host_max: int, servers: int) -> bool:
    """Returns whether all threads of this host could still set up Linux AIO. Beyond `host_max`,
    each server can have its main thread and its first I/O thread."""
    most, used = (sysfs.attribute(_AIO_COUNTERS / name) for name in ("aio-max-nr", "aio-nr"))
    return int(most or 0) - int(used or 0) >= (host_max + 2 * servers) * _THREAD_REQUESTS


def thread_id(device: str, extent: ExtentId) -> str:
    """Returns the id of the extent's thread: "io-DISK", or on an SSD also "io1-DISK" and so on."""
    disk = sysfs.BLOCK / Path(os.path.realpath(device)).name
    if below := sysfs.names(disk / "slaves"):
        disk = sysfs.whole(disk / "slaves" / below[0])
    number = 0 if sysfs.is_rotational(disk) else zlib.crc32(extent.encode()) % THREADS_PER_SSD
    return f"io{number or ''}-" + re.sub(r"[^A-Za-z0-9._-]", "_", disk.name)


def _disk_of(thread: str) -> str:
    return thread.partition("-")[2]


def is_complete(version: object, wanted: str, existing: Sequence[str]) -> bool:
    """Returns whether a server has the wanted thread, or can never get it."""
    return not are_safe(version) or wanted in existing or len(existing) >= SERVER_MAX


def may_create(wanted: str, existing: Sequence[str], on_host: int, host_max: int) -> bool:
    """Returns whether a server with the `existing` threads gets the wanted one.

    A stalled disk blocks the disks that share its thread. Half of each limit is therefore reserved
    for the first thread of a disk. A `host_max` of 0 disables threads.
    """
    if not existing:
        return host_max > 0
    if len(existing) >= SERVER_MAX or on_host >= host_max:
        return False
    disks = set(map(_disk_of, existing))
    if _disk_of(wanted) not in disks:
        return True
    return len(existing) - len(disks) < SERVER_MAX // 2 and on_host < host_max // 2


def read_threads(objects: object) -> list[str]:
    """Decodes qom-list of /objects."""
    items = objects if isinstance(objects, list) else []
    return sorted(
        str(item.get("name"))
        for item in items
        if isinstance(item, dict) and item.get("type") == "child<iothread>"
    )


def add_thread(thread: str) -> Command:
    # By default a thread busy-waits for up to 32 µs before it sleeps.
    return "object-add", {"qom-type": "iothread", "id": thread, "poll-max-ns": 0}


def in_thread(add_export: Command, wanted: str, existing: Sequence[str]) -> Command:
    """Returns the command for the wanted thread, or else for another of that disk, or else for one
    that all its exports share. Without any, the export stays in the main thread."""
    if not existing:
        return add_export
    if wanted not in existing:
        disk = _disk_of(wanted)
        choices = [thread for thread in existing if _disk_of(thread) == disk] or existing
        wanted = choices[zlib.crc32(disk.encode()) % len(choices)]
    name, arguments = add_export
    return name, arguments | {"iothread": wanted}

"""Gives each disk its own thread in an export server, for its requests and their encryption.

A thread's id names its disk, so vastskyd stores nothing. Threads are created when they are first
needed, also in a server that an older release started, and last as long as the server.
"""

import os
import re
import zlib
from collections.abc import Sequence
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.transports.nbd.qmp_commands import Command, major_version

# Further disks share these threads.
SERVER_MAX = 8
HOST_MAX = 32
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


def has_aio_requests() -> bool:
    """Returns whether all threads of this host could still set up Linux AIO."""
    most, used = (sysfs.attribute(_AIO_COUNTERS / name) for name in ("aio-max-nr", "aio-nr"))
    return int(most or 0) - int(used or 0) >= HOST_MAX * _THREAD_REQUESTS


def thread_id(device: str) -> str:
    """Returns the id of the thread for the disk that stores the extent."""
    name = Path(os.path.realpath(device)).name
    slaves = sysfs.BLOCK / name / "slaves"
    if below := sysfs.names(slaves):
        name = sysfs.whole(slaves / below[0]).name
    return "io-" + re.sub(r"[^A-Za-z0-9._-]", "_", name)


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
    """Returns the command for the wanted thread, or else for one that all exports of that disk
    share. Without any, the export stays in the main thread."""
    if not existing:
        return add_export
    if wanted not in existing:
        wanted = existing[zlib.crc32(wanted.encode()) % len(existing)]
    name, arguments = add_export
    return name, arguments | {"iothread": wanted}

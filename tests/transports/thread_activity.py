"""Finds the thread of an export server that serves an export."""

import contextlib
from collections import Counter
from pathlib import Path

from tests.transports.nbd_client import NbdClient

_READS = 50


def serving_thread(pid: int, port: int, export: str) -> int:
    """Returns the id of the thread that reads most from the disk while a client reads."""
    with contextlib.closing(NbdClient(port, export)) as client:
        before = _read_bytes(pid)
        for _ in range(_READS):
            client.read(0, 4096)
        ((thread, _),) = (_read_bytes(pid) - before).most_common(1)
    return thread


def _read_bytes(pid: int) -> Counter[int]:
    found: Counter[int] = Counter()
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):  # it has exited
            counters = (thread / "io").read_text()
            found[int(thread.name)] = int(counters.partition("read_bytes:")[2].split()[0])
    return found

"""Finds the thread of an export server that serves an export."""

import contextlib
import re
from collections import Counter
from pathlib import Path

from tests.transports.nbd_client import NbdClient

_READS = 200


def serving_thread(pid: int, port: int, export: str) -> int:
    """Returns the id of the thread that runs most often while a client reads."""
    with contextlib.closing(NbdClient(port, export)) as client:
        before = _context_switches(pid)
        for _ in range(_READS):
            client.read(0, 4096)
        ((thread, _),) = (_context_switches(pid) - before).most_common(1)
    return thread


def largest_epoll_set(pid: int) -> int:
    """Returns the most file descriptors that one epoll instance of the process watches."""
    return max(file.read_text().count("tfd:") for file in Path(f"/proc/{pid}/fdinfo").iterdir())


def _context_switches(pid: int) -> Counter[int]:
    found: Counter[int] = Counter()
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):  # it has exited
            counts = re.findall(r"ctxt_switches:\s+(\d+)", (thread / "status").read_text())
            found[int(thread.name)] = sum(map(int, counts))
    return found

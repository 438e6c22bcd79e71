"""Fills volumes with numbered blocks, and finds the unreadable ones."""

from tools.cluster.cluster import Cluster
from tools.cluster.hosts import MANAGER
from vastskyd.model.api.views import EventList

# Fills blocks with their volume's name and their numbers, or prints those that cannot be read.
BLOCKS = """\
import mmap, os, sys
name = sys.argv[1]
fd = os.open(f"/dev/vastsky/{name}", os.O_RDWR | os.O_DIRECT | os.O_DSYNC)
def visit(first, count):
    data = b"".join(f"<{name} {first + n}>".encode().ljust(4096) for n in range(count))
    buffer = mmap.mmap(-1, len(data))
    if sys.argv[2] == "write":
        buffer[:] = data
        return os.pwrite(fd, buffer, first * 4096)
    try:
        os.preadv(fd, [buffer], first * 4096)
    except OSError:
        return print(first) if count == 1 else [visit(first + n, 1) for n in range(count)]
    assert buffer[:] == data, f"wrong data from block {first}"
for first in range(int(sys.argv[3]) * 256 - 16, -1, -16):
    visit(first, 16)
"""


def blocks(cluster: Cluster, volume: str, verb: str = "read", mib: int = 2) -> list[int]:
    said = cluster[MANAGER].run(["python3", "-c", BLOCKS, volume, verb, str(mib)], 40 + mib).stdout
    return [int(word) for word in said.split()]


def lost(cluster: Cluster, volume: str) -> list[str]:
    return [str(each) for each in cluster.volume(volume).lost_ranges]


def event_kinds(cluster: Cluster, volume: str) -> set[str]:
    events, subject = cluster.hosts.look(EventList, "ListEvents").events, cluster.volume(volume).id
    return {event.kind for event in events if event.subject == subject}

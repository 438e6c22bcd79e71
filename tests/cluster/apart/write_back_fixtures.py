"""Writes and verifies flushed data on a write-back volume in guests."""

from concurrent.futures import Future

from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Result

HEAD, STORES = "head2", ("store1", "store2")
DEVICE = "/dev/vastsky/cached"
FLUSHED_BLOCKS = 16
# Writes numbered blocks, and flushes only the first ones, and at the end. All are in one region of
# md's bitmap, and md sees no pause, so it has no reason to flush either.
WRITER = f"""
import mmap, os, time
fd, block, number = os.open("{DEVICE}", os.O_WRONLY | os.O_DIRECT), mmap.mmap(-1, 4096), 0
while number < 512 and not os.path.exists("/run/stop"):
    block[:] = b"%8d" % number * 512
    os.pwrite(fd, block, number * 4096)
    number += 1
    if number == {FLUSHED_BLOCKS}:
        os.fsync(fd)
    with open("/run/written", "a") as written:
        written.write(".")
    time.sleep(0.2)
os.fsync(fd)
print(number)
"""
READER = f"""
import mmap, os, sys
fd, block = os.open("{DEVICE}", os.O_RDONLY | os.O_DIRECT), mmap.mmap(-1, 4096)
for number in range(int(sys.argv[1])):
    os.preadv(fd, [block], number * 4096)
    assert block[:] == b"%8d" % number * 512, f"block {{number}} is lost"
"""


def start_writer(cluster: Cluster, options: str = "", fast: str = "") -> Future[Result]:
    """Runs WRITER on a new volume, until the disks hold unflushed writes. The host `fast` has a
    disk with fast flushes."""
    cluster.ctl(f"volume create cached 64M --cache write-back {options}", 90)
    cluster.ctl(f"volume attach cached {HEAD}", 90)
    until_write_back(cluster, fast)
    cluster[HEAD].run("rm -f /run/stop; : > /run/written")
    cluster[HEAD].put("/run/writer.py", WRITER.encode())
    running = cluster[HEAD].begin("exec python3 /run/writer.py", timeout_s=1800)
    until_written(cluster, FLUSHED_BLOCKS + 10)
    return running


def until_write_back(cluster: Cluster, fast: str = "") -> None:
    def is_reached() -> bool:
        legs = cluster.volume("cached").segments[0].legs
        return all(leg.write_back is (leg.node != fast) for leg in legs)

    eventually("the legs on slow disks are write-back", is_reached, 90)


def until_written(cluster: Cluster, more: int) -> None:
    def written() -> int:
        return len(cluster[HEAD].get("/run/written"))

    wanted = written() + more
    eventually(f"{more} more blocks are written", lambda: written() >= wanted, 120)


def stop(cluster: Cluster, writer: Future[Result]) -> int:
    """Returns how many blocks the writer has flushed."""
    cluster[HEAD].run("touch /run/stop")
    return int(writer.result(180).stdout)


def verify(cluster: Cluster, blocks: int, head: str = HEAD) -> None:
    cluster.healthy("cached", limit_s=180)
    cluster[head].run(["python3", "-c", READER, str(blocks)])
    assert "no difference" in cluster.ctl("volume scrub cached", 180).stdout

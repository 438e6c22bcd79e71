"""Write-back volumes on disks that really lose unflushed writes at a power cut."""

from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, eventually, make_cluster
from tools.cluster.hosts import DISKS
from tools.lab.guest import Result
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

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


@pytest.fixture(scope="module")
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        yield make_cluster(lab, debs, stores=STORES, rebuild_delay_s=1800, volatile=True)


@pytest.fixture
def writer(cluster: Cluster) -> Iterator[Future[Result]]:
    yield start_writer(cluster)
    cluster.mend()


def start_writer(cluster: Cluster) -> Future[Result]:
    """Runs WRITER on a new volume, until the disks hold unflushed writes."""
    cluster.ctl("volume create cached 64M --cache write-back", 90)
    cluster.ctl(f"volume attach cached {HEAD}", 90)
    until_write_back(cluster)
    cluster[HEAD].run("rm -f /run/stop; : > /run/written")
    cluster[HEAD].put("/run/writer.py", WRITER.encode())
    running = cluster[HEAD].begin("exec python3 /run/writer.py", timeout_s=1800)
    until_written(cluster, FLUSHED_BLOCKS + 10)
    return running


def until_write_back(cluster: Cluster) -> None:
    def is_reached() -> bool:
        return all(leg.write_back for leg in cluster.volume("cached").segments[0].legs)

    eventually("all legs are write-back", is_reached, 90)


def until_written(cluster: Cluster, more: int) -> None:
    def written() -> int:
        return len(cluster[HEAD].get("/run/written"))

    wanted = written() + more
    eventually(f"{more} more blocks are written", lambda: written() >= wanted, 120)


def cut_power(cluster: Cluster, *stores: str) -> None:
    def dropped_bytes() -> int:
        caches = (cluster[store].disk_cache(disk) for store in stores for disk in DISKS)
        return sum(cache.counts().dropped_bytes for cache in caches)

    before = dropped_bytes()
    for store in stores:
        cluster[store].kill()
    assert dropped_bytes() > before, "no write was lost, so nothing is tested"


def stop(cluster: Cluster, writer: Future[Result]) -> int:
    """Returns how many blocks the writer has flushed."""
    cluster[HEAD].run("touch /run/stop")
    return int(writer.result(180).stdout)


def verify(cluster: Cluster, blocks: int, head: str = HEAD) -> None:
    cluster.healthy("cached", limit_s=180)
    cluster[head].run(["python3", "-c", READER, str(blocks)])
    assert "no difference" in cluster.ctl("volume scrub cached", 180).stdout


def test_disks_flush_only_when_asked(cluster: Cluster, writer: Future[Result]) -> None:
    def flushes_for_50_writes() -> int:
        store, disk = cluster.leg_disks("cached")[0]
        before = cluster[store].disk_cache(disk).counts().flushes
        until_written(cluster, 50)
        return cluster[store].disk_cache(disk).counts().flushes - before

    assert flushes_for_50_writes() < 10
    cluster.ctl("volume set cached --cache write-through")
    eventually("no leg is write-back", lambda: not cluster.volume("cached").cache_note, 60)
    assert flushes_for_50_writes() >= 40
    verify(cluster, stop(cluster, writer))


@pytest.mark.parametrize("has_daemon", [True, False])
def test_leg_that_lost_its_cache_is_resynced(
    cluster: Cluster, writer: Future[Result], has_daemon: bool
) -> None:
    """Without its vastskyd, the head cannot drop the leg before it is back."""
    if not has_daemon:
        cluster[HEAD].run("systemctl stop vastskyd", 120)
    cut_power(cluster, STORES[0])
    cluster.power_on(STORES[0])
    cluster[HEAD].run("systemctl start vastskyd", 120)
    until_written(cluster, 2)
    blocks = stop(cluster, writer)
    until_write_back(cluster)
    verify(cluster, blocks)


def test_killed_export_servers_lose_nothing(cluster: Cluster, writer: Future[Result]) -> None:
    for store in STORES:
        cluster[store].run(f"systemctl kill -s KILL vastsky-export@{HEAD}")
    until_written(cluster, 5)
    verify(cluster, stop(cluster, writer))


def test_legs_are_equal_after_the_head_and_a_leg_lost_power(
    cluster: Cluster, writer: Future[Result]
) -> None:
    cut_power(cluster, STORES[0])
    cluster[HEAD].kill()
    for name in (STORES[0], HEAD):
        cluster.power_on(name)
    cluster.attached("cached", 180)
    verify(cluster, FLUSHED_BLOCKS)


def test_writer_is_killed_if_all_legs_lost_their_caches(
    cluster: Cluster, writer: Future[Result]
) -> None:
    cluster[HEAD].run("systemctl stop vastskyd", 120)  # or it could flush the second leg in time
    cut_power(cluster, *STORES)
    cluster[HEAD].run("touch /run/stop")
    for store in STORES:
        cluster.power_on(store)
    cluster[HEAD].run("systemctl start vastskyd", 120)
    eventually("the writer ends", writer.done, 180)
    assert writer.exception() is not None, "its fsync has succeeded"
    cluster.attached("cached", 180)
    assert "unflushed writes" in cluster.ctl("events").stdout
    verify(cluster, FLUSHED_BLOCKS)

"""Write-back volumes on disks that really lose unflushed writes at a power cut."""

from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path

import pytest

from tests.cluster.apart.write_back_fixtures import (
    FLUSHED_BLOCKS,
    HEAD,
    STORES,
    start_writer,
    stop,
    until_write_back,
    until_written,
    verify,
)
from tools.cluster.cluster import Cluster, eventually, make_cluster
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import DISKS, MANAGER
from tools.lab.guest import Result
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

DEVIATIONS = Deviations(one_manager="the manager must survive the loss of all other hosts")


@pytest.fixture(scope="module")
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        yield make_cluster(
            lab,
            debs,
            stores=STORES,
            rebuild_delay_s=1800,
            flush_ms=20,
            volatile=True,
            deviations=DEVIATIONS,
        )


@pytest.fixture
def writer(cluster: Cluster) -> Iterator[Future[Result]]:
    yield start_writer(cluster)
    cluster.mend()


def cut_power(cluster: Cluster, *stores: str) -> None:
    def dropped_bytes() -> int:
        caches = (cluster[store].disk_cache(disk) for store in stores for disk in DISKS)
        return sum(cache.counts().dropped_bytes for cache in caches)

    before = dropped_bytes()
    for store in stores:
        cluster[store].kill()
    assert dropped_bytes() > before, "no write was lost, so nothing is tested"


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


def test_second_user_of_a_shared_volume_ends_write_back(cluster: Cluster) -> None:
    """The writer survives the loss of all caches, so its unflushed blocks must survive too."""
    writer = start_writer(cluster, "--shared")
    cluster.ctl(f"volume attach cached {MANAGER} --also", 90)
    until_written(cluster, 5)
    for store in STORES:
        cluster[store].kill()
    for store in STORES:
        cluster.power_on(store)
    until_written(cluster, 2)
    blocks = stop(cluster, writer)
    cluster.healthy("cached", limit_s=180)
    cluster.ctl(f"volume detach cached --from {HEAD}", 90)
    until_write_back(cluster)
    verify(cluster, blocks, MANAGER)
    cluster.mend()

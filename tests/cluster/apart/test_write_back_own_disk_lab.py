"""A write-back volume on two hosts with all roles, so that one leg is on the head's own disk."""

from pathlib import Path

import pytest

from tests.cluster.apart.write_back_fixtures import (
    DEVICE,
    HEAD,
    start_writer,
    stop,
    until_write_back,
    until_written,
    verify,
)
from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

DISK = "nvme0"


def test_own_disk_caches_writes_and_may_lose_them(
    lab_template: None, debs: tuple[Path, ...]
) -> None:
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=(HEAD,))
        plan = {name: [Disk(DISK, 256 * MIB, volatile=True)] for name in (MANAGER, HEAD)}
        lab.up(plan, debs=debs, prepare=hosts.prepare)
        unite(hosts, DISK)
        cluster, head = Cluster(lab, hosts), lab[HEAD]
        cluster.cache_on_fast_disks()
        writer = start_writer(cluster)

        cache = head.disk_cache(DISK)
        before = cache.counts()
        until_written(cluster, 50)
        after = cache.counts()
        assert after.flushes + after.forced_writes < before.flushes + before.forced_writes + 10

        head.unplug_disk(DISK)
        assert cache.counts().dropped_bytes, "no write was lost"
        head.plug_disk(DISK)
        until_written(cluster, 5)
        blocks = stop(cluster, writer)
        until_write_back(cluster)
        verify(cluster, blocks)

        cluster.ctl("volume set cached --cache write-through")
        eventually("one connection is left", lambda: connections(cluster) == 1, 90)
        verify(cluster, blocks)
        head.run(f"dd if=/dev/zero of={DEVICE} bs=4k count=1 oflag=direct conv=fsync status=none")


def connections(cluster: Cluster) -> int:
    return len(cluster[HEAD].run("cat /sys/block/nbd*/pid", check=False).stdout.split())

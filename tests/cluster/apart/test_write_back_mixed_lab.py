"""A write-back volume with one slow and one fast disk, which both lose unflushed writes at a power
cut. Only the slow one may hold any."""

import pytest

from tests.cluster.apart.write_back_fixtures import (
    FLUSHED_BLOCKS,
    HEAD,
    start_writer,
    stop,
    until_write_back,
    until_written,
    verify,
)
from tools.cluster.cluster import Cluster, unite
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

DEVIATIONS = Deviations(one_manager="the manager must survive the loss of all other hosts")
DISK, SLOW, FAST = "nvme0", "store1", "store2"


def start(lab, debs, slow, fast):
    """The manager has no disk, so that it survives each cut."""
    others = tuple(dict.fromkeys((HEAD, slow, fast)))
    hosts = Hosts(lab, heads=(MANAGER,), stores=others)
    plan = {name: [] for name in (MANAGER, *others)}
    plan[slow] = [Disk(DISK, 128 * MIB, flush_ms=20, volatile=True)]
    plan[fast] = [Disk(DISK, 128 * MIB, volatile=True)]
    lab.up(plan, debs, hosts.prepare)
    unite(hosts, DISK, DEVIATIONS)
    assert [disk.node for disk in hosts.disks() if disk.slow_flush] == [slow]
    return Cluster(lab, hosts)


def cut_power(cluster, slow, *others):
    cache = cluster[slow].disk_cache(DISK)
    before = cache.counts().dropped_bytes
    for name in (slow, *others):
        cluster[name].kill()
    assert cache.counts().dropped_bytes > before, "no write was lost, so nothing is tested"
    for name in (slow, *others):
        cluster.power_on(name)


def test_fast_leg_has_all_writes_after_both_storage_hosts_lost_power(lab_template, debs):
    with Lab() as lab:
        cluster = start(lab, debs, SLOW, FAST)
        writer = start_writer(cluster, fast=FAST)
        lab[HEAD].run("systemctl stop vastskyd", 120)  # or it could flush a leg in time
        cut_power(cluster, SLOW, FAST)
        lab[HEAD].run("systemctl start vastskyd", 120)
        until_written(cluster, 5)
        blocks = stop(cluster, writer)
        until_write_back(cluster, FAST)
        verify(cluster, blocks)


@pytest.mark.parametrize(("slow", "fast"), [(HEAD, FAST), (SLOW, HEAD)], ids=["slow", "fast"])
def test_legs_are_equal_after_the_head_lost_power_with_its_disk(lab_template, debs, slow, fast):
    with Lab() as lab:
        cluster = start(lab, debs, slow, fast)
        start_writer(cluster, fast=fast)
        cut_power(cluster, slow, fast)
        cluster.attached("cached", 180)
        verify(cluster, FLUSHED_BLOCKS)

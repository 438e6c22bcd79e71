"""Compares the transports, with 16 remote legs on one disk and the default timeouts.

The figures are added to build/matrix.jsonl before they are checked. iSCSI's are compared with
NBD's if that case has run. VASTSKY_RELEASE selects an earlier release instead of this tree.
"""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cluster.matrix import record
from tools.cluster import load
from tools.cluster.cluster import Cluster, Writer, unite
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from tools.releases.history import packages

pytestmark = pytest.mark.lab

DISK, STORE, DEVICE = "nvme0", "store1", "/dev/vastsky/v"
RELEASE = os.environ.get("VASTSKY_RELEASE", "")
DEVIATIONS = Deviations(no_tls="TLS would slow down only NBD")
# The limits for iSCSI, relative to NBD.
RATIOS = {"attach_s": 2.0, "hung_disk_s": 1.3, "power_cut_s": 1.3}
SATURATED_S, FAULTY_S = 15, 12


class Site:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.transport = cluster, ""
        self.head, self.store = cluster[MANAGER], cluster[STORE]
        self.figures: dict[tuple[str, str], float] = {}

    def note(self, name: str, value: float) -> None:
        self.figures[self.transport, name] = value
        record(f"transport-{self.transport}", {name: round(value, 1)})

    def compare(self, name: str) -> None:
        if self.transport == "iscsi" and ("nbd", name) in self.figures:
            assert self.figures["iscsi", name] <= RATIOS[name] * self.figures["nbd", name]

    @contextmanager
    def keeping_legs(self, name: str) -> Iterator[None]:
        before = len(load.dropped_legs(self.cluster))
        yield
        self.note(f"{name}_dropped", dropped := len(load.dropped_legs(self.cluster)) - before)
        assert not dropped

    @contextmanager
    def pausing(self, name: str) -> Iterator[None]:
        writing = load.begin_writing_segments(self.head, DEVICE, FAULTY_S)
        yield
        assert not writing.done()
        self.note(name, load.writes_of(writing.result()).longest_s)


@pytest.fixture(scope="module")
def created(lab_template, request) -> Iterator[Site]:
    debs = packages(RELEASE) if RELEASE else request.getfixturevalue("debs")
    with Lab(memory_mib=768) as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=(STORE,))
        disks = {name: [Disk(DISK, 512 * MIB)] for name in (MANAGER, STORE)}
        lab.up(disks, debs, hosts.prepare_with_defaults)
        unite(hosts, DISK, DEVIATIONS)
        load.create_segmented(lab[MANAGER], "v")
        cluster = Cluster(lab, hosts)
        cluster.ctl(f"volume attach v {MANAGER}", 600)  # only the first attach creates arrays
        yield Site(cluster)


@pytest.fixture(scope="module", params=["nbd", "iscsi", "nvme"])
def attached(created: Site, request) -> Site:
    created.transport, cluster = request.param, created.cluster
    cluster.ctl("volume detach v", 300)
    cluster.ctl(f"volume set v --transport {request.param}")
    with created.keeping_legs("attach"):
        began_s = time.monotonic()
        cluster.ctl(f"volume attach v {MANAGER}", 600)
        created.note("attach_s", time.monotonic() - began_s)
    return created


@pytest.fixture
def site(attached: Site) -> Iterator[Site]:
    """Adds a writer that flushes. Afterwards, repairs the storage host and verifies the data."""
    head, store = attached.head, attached.store
    since = head.run("echo $EPOCHSECONDS").stdout.strip()
    writer = Writer(head, DEVICE, "v", slots=load.WRITERS).begin()
    writer.goes_on(1)
    yield attached
    print(head.run(f"journalctl -q -u vastskyd -o short-precise -S @{since}", 60).stdout)
    if not store.is_running:
        attached.cluster.power_on(STORE)
    store.restore("A")
    store.slow_disk(DISK, 0)
    attached.cluster.healthy("v", limit_s=240)
    writer.end()
    writer.verify()


def test_attach(attached: Site) -> None:
    attached.compare("attach_s")


def test_saturated_disk(site: Site) -> None:
    before = load.connections(site.head)
    assert len(before) >= load.WRITERS
    with site.keeping_legs("saturated"):
        load.make_hard_disk(site.store, DISK)
        reader = load.begin_reading(site.store, DISK, 2 * SATURATED_S)
        for kib in (4, 128):
            writes = load.saturate(site.head, DEVICE, SATURATED_S, kib)
            site.note(f"saturated_{kib}k_s", writes.longest_s)
        reader.result()
    assert before <= load.connections(site.head)


def test_network_cut(site: Site) -> None:
    with site.keeping_legs("network_cut"), site.pausing("network_cut_s"):
        site.store.cut_silently("A")


def test_power_cut(site: Site) -> None:
    with site.pausing("power_cut_s"):
        site.store.kill()
    site.compare("power_cut_s")


def test_hung_disk(site: Site) -> None:
    with site.pausing("hung_disk_s"):
        site.store.slow_disk(DISK, 1)
    site.compare("hung_disk_s")

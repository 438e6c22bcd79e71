"""Compares the transports, with 16 remote legs on one disk and the default timeouts.

The figures are added to build/matrix.jsonl before they are checked. VASTSKY_COMPARED lists the
transports, and VASTSKY_RELEASE selects an earlier release instead of this tree.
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
TRANSPORTS = os.environ.get("VASTSKY_COMPARED", "nbd iscsi nvme").split()
RELEASE = os.environ.get("VASTSKY_RELEASE", "")
DEVIATIONS = Deviations(no_tls="TLS would slow down only NBD")
# The limits for iSCSI, relative to NBD.
RATIOS = {"attach_s": 2.0, "hung_disk_s": 1.3, "power_cut_s": 1.3}
SATURATED_S, FAULTY_S = 15, 12


class Run:
    """Measures one transport."""

    def __init__(self, cluster: Cluster, transport: str) -> None:
        self.cluster, self.transport = cluster, transport
        self.head, self.store = cluster[MANAGER], cluster[STORE]
        self.figures: dict[str, float] = {}

    def note(self, name: str, value: float) -> None:
        self.figures[name] = round(value, 1)
        record(f"transport-{self.transport}", {name: self.figures[name]})

    @contextmanager
    def keeping_legs(self, name: str) -> Iterator[None]:
        before = len(load.dropped_legs(self.cluster))
        yield
        self.note(f"{name}_dropped", len(load.dropped_legs(self.cluster)) - before)
        self.cluster.healthy("v", limit_s=240)

    @contextmanager
    def pausing(self, name: str) -> Iterator[None]:
        writing = load.begin_writing_segments(self.head, DEVICE, FAULTY_S)
        yield
        assert not writing.done()
        self.note(f"{name}_s", load.writes_of(writing.result()).longest_s)

    def attach(self) -> None:
        self.cluster.ctl(f"volume set v --transport {self.transport}")
        with self.keeping_legs("attach"):
            began_s = time.monotonic()
            self.cluster.ctl(f"volume attach v {MANAGER}", 600)
            self.note("attach_s", time.monotonic() - began_s)

    def saturate(self) -> None:
        with self.keeping_legs("saturated"):
            before = load.connections(self.head)
            assert len(before) >= load.WRITERS
            load.make_hard_disk(self.store, DISK)
            reader = load.begin_reading(self.store, DISK, 2 * SATURATED_S)
            for kib in (4, 128):
                writes = load.saturate(self.head, DEVICE, SATURATED_S, kib)
                self.note(f"saturated_{kib}k_s", writes.longest_s)
            self.store.slow_disk(DISK, 0)
            reader.result()
            self.note("connections_dropped", len(before - load.connections(self.head)))

    def measure(self) -> dict[str, float]:
        self.attach()
        writer = Writer(self.head, DEVICE, "v", slots=load.WRITERS).begin()
        self.saturate()
        with self.keeping_legs("network_cut"), self.pausing("network_cut"):
            self.store.cut_silently("A")
        self.store.restore("A")
        with self.pausing("power_cut"):
            self.store.kill()
        self.cluster.power_on(STORE)
        self.cluster.healthy("v", limit_s=240)
        with self.pausing("hung_disk"):
            self.store.slow_disk(DISK, 1)
        self.store.slow_disk(DISK, 0)
        self.cluster.healthy("v", limit_s=240)
        writer.end()
        writer.verify()
        self.cluster.ctl("volume detach v", 300)
        return self.figures


def test_transports_keep_legs_and_pause_alike(lab_template, request):
    debs = packages(RELEASE) if RELEASE else request.getfixturevalue("debs")
    with Lab(memory_mib=768) as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=(STORE,))
        disks = {name: [Disk(DISK, 512 * MIB)] for name in (MANAGER, STORE)}
        lab.up(disks, debs, hosts.prepare_with_defaults)
        unite(hosts, DISK, DEVIATIONS)
        load.create_segmented(lab[MANAGER], "v")
        cluster = Cluster(lab, hosts)
        cluster.ctl(f"volume attach v {MANAGER}", 600)  # only the first attach creates arrays
        cluster.ctl("volume detach v", 300)
        found = {each: Run(cluster, each).measure() for each in TRANSPORTS}
        for figures in found.values():
            assert not any(figures[name] for name in figures if name.endswith("dropped")), found
        if found.keys() >= {"nbd", "iscsi"}:
            for name, ratio in RATIOS.items():
                assert found["iscsi"][name] <= ratio * found["nbd"][name], found

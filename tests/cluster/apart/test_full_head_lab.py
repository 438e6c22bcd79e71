"""One head with 100 volumes of all kinds, under writers, with the defaults: TLS, three managers
and the timeouts.

The tests build on each other. Each prints its longest write for each kind of volume.
"""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from tools.cluster import writer
from tools.cluster.cluster import NOTES, WRITER_LIMIT_S, Cluster, eventually, make_cluster
from tools.cluster.hosts import MANAGER, PROGRAMS, STORES
from tools.cluster.leaders import make_leader
from tools.lab.lab import Lab
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

HEAD = MANAGER
JOB_S = 900
KINDS = {
    "two": (50, ""),
    "three": (20, "--copies 3"),
    "thin": (6, "--thin"),
    "snapshotted": (4, ""),
    "parity": (4, "--layout raid5 --legs 3"),
    "encrypted": (4, "--encrypt"),
    "writeback": (4, "--cache write-back"),
    "shared": (4, "--shared"),
    "mirror": (4, "--layout mirror"),
}
VOLUMES = {f"{kind}-{n}": kind for kind, (count, _) in KINDS.items() for n in range(count)}
GUEST_TIMEOUT_S = 30
"""After this time, the guests of a hypervisor give up on a disk."""


class FullHead(Cluster):
    def create_volumes(self):
        def create(name):
            self.ctl(f"volume create {name} 16M {KINDS[VOLUMES[name]][1]} --attach {HEAD}", JOB_S)
            if VOLUMES[name] == "snapshotted":
                self.ctl(f"snapshot create {name}@first", JOB_S)

        self.ctl("cluster key create | vastskyctl cluster key load")
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(create, VOLUMES))

    def writers(self, command):
        return f"python3 {PROGRAMS}/many_writers.py {command} {NOTES} {' '.join(VOLUMES)}"

    def put_writers(self):
        self.hosts.put_programs(self[HEAD])
        program = Path(writer.__file__).with_name("many_writers.py")
        self[HEAD].put(f"{PROGRAMS}/{program.name}", program.read_bytes())

    def start_writers(self):
        self[HEAD].run(f"mkdir -p {NOTES} && cd {NOTES} && touch {' '.join(VOLUMES)}")
        self.running = self[HEAD].begin(f"exec {self.writers('write')}", WRITER_LIMIT_S)
        self.keep_writing()

    def latencies(self):
        assert not self.running.done(), self.running.result()
        return json.loads(self[HEAD].run(self.writers("show"), 120).stdout)

    def keep_writing(self):
        before = self.latencies()

        def all_have_written():
            return all(len(now) > len(before[name]) for name, now in self.latencies().items())

        eventually("each volume has acknowledged a write", all_have_written, 120)

    def wait_until_recovered(self):
        def is_recovered():
            volumes = self.hosts.look(views.VolumeList, "ListVolumes").volumes
            return all((v.health, v.attachment) == ("redundant", "attached") for v in volumes)

        self.online(180)
        eventually("all volumes are attached and redundant", is_recovered, 600)

    def connections(self):
        """Returns the head's NBD connections. A new connection has another local port."""
        sockets = self[HEAD].run("ss -Htn state established").stdout
        return set(re.findall(r"\S+ +\S+:108\d\d\b", sockets))

    @contextmanager
    def pauses_below(self, limit_s, event):
        """The head leads at first, so that it also does the manager's work."""
        make_leader(self, HEAD)
        before, began_s = self.latencies(), time.monotonic()
        yield
        self.keep_writing()
        longest = dict.fromkeys(KINDS, 0.0)
        for name, latencies in self.latencies().items():
            longest[VOLUMES[name]] = max(longest[VOLUMES[name]], *latencies[len(before[name]) :])
        print(f"{event} ({time.monotonic() - began_s:.0f} s), longest write: {longest}")
        assert max(longest.values()) < limit_s


@pytest.fixture(scope="module")
def lab():
    """A fixture of its own, so that the journals can be collected if the set-up fails."""
    with Lab(memory_mib=1536) as made:
        yield made


@pytest.fixture(scope="module")
def full(lab, debs):
    made = make_cluster(lab, debs, heads=(HEAD,), disk_mib=2048, rebuild_delay_s=3600)
    cluster = FullHead(lab, made.hosts)
    cluster.cache_on_fast_disks()
    cluster.create_volumes()
    cluster.wait_until_recovered()
    cluster.put_writers()
    cluster.start_writers()
    return cluster


def test_restarts_and_upgrades_cut_no_connection(full, debs):
    before = full.connections()
    assert len(before) > 2 * len(VOLUMES)
    with full.pauses_below(GUEST_TIMEOUT_S, "restarts and upgrades"):
        for name in full.all:
            full[name].run("systemctl restart vastskyd", 180)
            full.wait_until_recovered()
            full.lab.install(debs, [name])
            full.wait_until_recovered()
    assert full.connections() == before


def test_rolling_reboot(full):
    with full.pauses_below(GUEST_TIMEOUT_S, "rolling reboot"):
        for name in STORES:
            full.ctl(f"node maintain {name} --until-online", JOB_S)
            full.reboot(name)
        full.wait_until_recovered()


def test_storage_host_loses_power(full):
    with full.pauses_below(GUEST_TIMEOUT_S, "power cut"):
        full[STORES[0]].kill()
    with full.pauses_below(GUEST_TIMEOUT_S, "return after the power cut"):
        full.power_on(STORES[0])
        full.wait_until_recovered()


def test_head_reboots(full):
    began_s = time.monotonic()
    full[HEAD].reboot(JOB_S)
    full[HEAD].wait_paths([f"/dev/vastsky/{name}" for name in VOLUMES], JOB_S)
    print(f"all volumes were back {time.monotonic() - began_s:.0f} s after the reboot began")
    full.put_writers()
    full[HEAD].run(full.writers("verify"), JOB_S)
    full.start_writers()
    full.wait_until_recovered()

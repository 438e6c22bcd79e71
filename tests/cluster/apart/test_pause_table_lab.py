"""The longest write after each common event, with six volumes and the default timeouts.

The head has no disk. The leader is also one of three storage hosts. Each test adds its
figures to build/matrix.jsonl before it checks them, and the data is verified after the last one.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cluster.matrix import HEAD, REBOOT_S, RESTART_S, record
from tools.cluster.cluster import Cluster, Writer, enrol, eventually, is_settled
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.cluster.leaders import make_etcd_leader, make_leader
from tools.cluster.pauses import LIMIT_S
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

STORES = ("store1", "store2")
DISK = "nvme0"
VOLUMES = {
    "raid5": "16M --layout raid5 --legs 3",
    "three": "16M --copies 3",
    "thin": "32M --thin",
    "two": "16M --copies 2",
    "other": "16M --copies 2",
    "cached": "16M --cache write-back",
}
# Enough writes to need every leg of the parity volume.
WRITES = 8
RECOVERY_LIMIT_S = 240
# An emulated head with six volumes is CPU-bound, and misses the fault matrix's limits for these.
CRASH_S, WRITE_BACK_REBOOT_S = 15.0, 8.0


class Site:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        for name, options in VOLUMES.items():
            cluster.ctl(f"volume create {name} {options}", 240)
            cluster.ctl(f"volume attach {name} {HEAD}", 240)
        self.writers = {
            name: Writer(cluster[HEAD], f"/dev/vastsky/{name}", name, pause_s=0.5).begin()
            for name in VOLUMES
        }
        eventually("all writers have started", lambda: all(self._counts().values()), 90)

    def _counts(self) -> dict[str, int]:
        for writer in self.writers.values():
            writer.check()
        return {name: len(writer.writes()) for name, writer in self.writers.items()}

    def await_writes(self) -> None:
        before = self._counts()
        eventually(
            f"each volume has completed {WRITES} more writes",
            lambda: all(count >= before[name] + WRITES for name, count in self._counts().items()),
            120,
        )

    def await_redundancy(self) -> None:
        def is_redundant() -> bool:
            volumes = self.cluster.hosts.look(views.VolumeList, "ListVolumes").volumes
            return all(volume.health == "redundant" for volume in volumes)

        self.cluster.online(RECOVERY_LIMIT_S)
        eventually("all volumes are redundant", is_redundant, RECOVERY_LIMIT_S)

    def connections(self) -> set[str]:
        """Returns the head's NBD connections. A new connection of a leg has another name."""
        return set(self.cluster[HEAD].run("grep . /sys/block/nbd*/backend").stdout.split())

    @contextmanager
    def measuring(self, row: str, limit_s: float, cached_limit_s: float = 0) -> Iterator[None]:
        """Records and limits the longest write of each volume during the block and just after."""
        head, first = self.cluster[HEAD], self._counts()
        since = head.run("echo $EPOCHSECONDS").stdout.strip()
        yield
        self.await_writes()
        longest_s = {
            name: round(max(ended - began for began, ended in writer.writes()[first[name] :]), 1)
            for name, writer in self.writers.items()
        }
        record(row, {f"longest_stall_s_{name}": seconds for name, seconds in longest_s.items()})
        print(head.run(f"journalctl -q -u vastskyd -S @{since} | grep paused", check=False).stdout)
        limits_s = dict.fromkeys(VOLUMES, limit_s) | {"cached": cached_limit_s or limit_s}
        assert {name: each for name, each in longest_s.items() if each > limits_s[name]} == {}


def _make_cluster(lab: Lab, debs: tuple[Path, ...]) -> Cluster:
    hosts = Hosts(lab, heads=(MANAGER, HEAD), stores=STORES)
    plan = {name: [] if name == HEAD else [Disk(DISK, 384 * MIB)] for name in hosts.heads + STORES}
    lab.up(plan, debs, hosts.prepare_with_defaults)
    cluster = Cluster(lab, hosts)
    hosts.init()
    hosts.join_all()
    cluster.await_managers()
    cluster.cache_on_fast_disks()
    hosts.each(lambda guest: enrol(guest, DISK), (MANAGER, *STORES))
    eventually("all disks are zeroed", lambda: sum(map(is_settled, hosts.disks())) == 3, 120)
    return cluster


@pytest.fixture(scope="module")
def running(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Site]:
    with Lab() as lab:
        site = Site(_make_cluster(lab, debs))
        yield site
        for writer in site.writers.values():
            writer.end()
            writer.verify()


@pytest.fixture
def site(running: Site) -> Site:
    """Repairs what the previous test has left, so the last one does not wait for that."""
    for name in running.cluster.all:
        if not running.cluster[name].is_running:
            running.cluster.power_on(name)
    make_leader(running.cluster, MANAGER)
    make_etcd_leader(running.cluster, MANAGER)
    running.await_redundancy()
    return running


def test_restart_of_each_daemon(site: Site) -> None:
    before = site.connections()
    with site.measuring("table-restart", RESTART_S):
        for name in site.cluster.all:
            site.cluster[name].run("systemctl restart vastskyd", 120)
            site.await_redundancy()
    assert before - site.connections() == set()


@pytest.mark.parametrize("host", [STORES[0], MANAGER], ids=["storage", "leader"])
def test_planned_reboot(site: Site, host: str) -> None:
    with site.measuring(f"table-reboot-{host}", REBOOT_S, WRITE_BACK_REBOOT_S):
        site.cluster.reboot(host)
        site.await_redundancy()


def test_power_cut_of_a_storage_host(site: Site) -> None:
    with site.measuring("table-power-cut", CRASH_S):
        site.cluster[_host_of_two_copies(site)].kill()


def test_power_cut_of_the_leader(site: Site) -> None:
    """The worst case: it also leads etcd, and has one of a volume's two copies."""
    assert any(MANAGER in site.cluster.stores_of(name) for name in ("two", "other", "thin"))
    with site.measuring("table-leader-power-cut", LIMIT_S):
        site.cluster[MANAGER].kill()


def test_hung_disk(site: Site) -> None:
    guest = site.cluster[_host_of_two_copies(site)]
    try:
        with site.measuring("table-hung-disk", LIMIT_S):
            guest.slow_disk(DISK, 1)
    finally:
        guest.slow_disk(DISK, 0)


def _host_of_two_copies(site: Site) -> str:
    return next(
        leg.node for leg in site.cluster.volume("two").segments[0].legs if leg.node in STORES
    )

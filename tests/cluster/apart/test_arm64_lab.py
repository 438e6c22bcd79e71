"""A host with arm64 and 16 KiB pages, beside two with amd64. The tests run in order."""

import pytest

from tests.cluster.apart.platform_fixtures import (
    DISK,
    LEADER,
    LIMIT_S,
    PEER,
    assert_no_crash,
    journals_on_failure,
    start_cluster,
)
from tools.cluster.cluster import Writer, enrol
from tools.cluster.copies import compare_copies
from tools.lab.disks import MIB, Disk
from tools.lab.kernels import ARM64
from tools.lab.lab import Lab
from vastskyd.model.api import views

__all__ = ["journals_on_failure"]
pytestmark = pytest.mark.lab

ARM, SPARE = "arm", "d2"
VOLUME_MIB = 16
SETTINGS = "[timeouts]\ndead_after_s = 90\nleg_timeout_s = 90\n"


class Volume:
    """A volume whose whole content is verified, because a wrong page size damages neighbours."""

    def __init__(self, site, name, head):
        self.site, self.name = site, name
        site.ctl(f"volume create {name} {VOLUME_MIB}M --copies 2 --attach {head}", LIMIT_S)
        device, size = f"/dev/vastsky/{name}", VOLUME_MIB * MIB
        self.writer = Writer(site[head], device, name, slots=1024, pause_s=2, filled_bytes=size)
        self.writer.fill()

    def write_during(self, command=None):
        self.writer.begin()
        try:
            self.writer.goes_on(3, LIMIT_S)
            if command:
                self.site.ctl(command, LIMIT_S)
        finally:
            self.writer.end()
        self.writer.verify()
        self.site.healthy(self.name, limit_s=LIMIT_S)

    def move(self, head):
        self.site.ctl(f"volume move {self.name} {head}", LIMIT_S)
        self.writer = self.writer.moved_to(self.site[head])
        self.write_during()


@pytest.fixture(scope="module")
def lab():
    with Lab(kernels={ARM: ARM64}) as made:
        yield made


@pytest.fixture(scope="module")
def site(lab, debs):
    first, spare = Disk(DISK, 96 * MIB), Disk(SPARE, 96 * MIB)
    return start_cluster(lab, {LEADER: [first], PEER: [first, spare], ARM: [spare]}, debs, SETTINGS)


@pytest.fixture(scope="module")
def volume(site):
    return Volume(site, "data", ARM)


def assert_uses_tls(site, head, connections):
    counters = site[head].get("/proc/net/tls_stat").decode().splitlines()
    assert int(dict(map(str.split, counters))["TlsCurrTxSw"]) >= connections


def test_node_show_names_what_the_head_lacks(site):
    machine = site[ARM].run("uname -m; getconf PAGESIZE", LIMIT_S).stdout
    assert machine.split() == ["aarch64", "16384"]
    assert "no parity and no bad block log" in site.ctl(f"node show {ARM}", LIMIT_S).stdout
    assert "Page size" not in site.ctl(f"node show {PEER}", LIMIT_S).stdout


def test_new_volume_over_nbd_with_tls(site, volume):
    volume.write_during()
    assert site.stores_of("data") == [LEADER, PEER]
    assert_uses_tls(site, ARM, connections=2)


@pytest.mark.parametrize(("old", "new"), [(PEER, PEER), (LEADER, ARM)], ids=["remote", "local"])
def test_rebuild(site, volume, old, new):
    enrol(site[new], SPARE)
    volume.write_during(f"disk retire {site.disk_of(old, DISK).id}")
    assert (new, SPARE) in site.leg_disks("data")
    compare_copies(site.hosts, ARM, site.stores_of("data"), copies=2)


def test_move_to_amd64(site, volume):
    """The arm64 host now exports one of the legs."""
    volume.move(LEADER)
    assert_uses_tls(site, LEADER, connections=2)


def test_move_back(volume):
    volume.move(ARM)


def test_volume_from_amd64_moves_to_arm64_and_back(site):
    """Its legs have bad block logs from the start."""
    other = Volume(site, "other", LEADER)
    other.move(ARM)
    other.move(LEADER)


def test_no_leg_was_lost(site):
    events = site.hosts.look(views.EventList, "ListEvents", severity="warning").events
    assert not [event.message for event in events if event.kind == "leg-lost"]
    site.await_no_problems(60)
    assert_no_crash(site[ARM])

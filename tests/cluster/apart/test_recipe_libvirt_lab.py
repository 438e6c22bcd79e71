"""The guide's automatic restart, with a guest that verifies the first of its two disks. All tests
need the first."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.block_writer_fixtures import boot_sector
from tests.cluster.apart.libvirt_fixtures import (
    CONFIGURE,
    DOMAIN,
    LOG,
    acknowledged,
    keeps_writing,
    settles_on,
    virsh,
    with_hook,
)
from tests.cluster.apart.recipe_fixtures import (
    BOTH,
    FIRST,
    LIMIT_S,
    SECOND,
    Recipe,
    hosts_for,
    journals,
)
from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Guest

pytestmark = pytest.mark.lab

RECIPE = Recipe("virtual-machines.md", "Automatic restart", {"vm1": "vm", "+ssh": "+tcp"})
DISKS = ("vm", "vm-data")
SECOND_DISK = """\
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source dev='/dev/vastsky/vm-data'/>
      <target dev='vdb' bus='virtio'/>
    </disk>
"""


@pytest.fixture(scope="module")
def cluster(debs: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with hosts_for("libvirt", with_hook(debs), generous=True) as made:
        for disk in DISKS:
            made.ctl(f"volume create {disk} 32M --for-guest --shared --attach {FIRST}", LIMIT_S)
        made[FIRST].put("/root/image", boot_sector(tmp_path_factory.mktemp("writer")))
        made[FIRST].run("dd if=/root/image of=/dev/vastsky/vm conv=fsync,nocreat", LIMIT_S)
        domain = DOMAIN.replace("</disk>\n", f"</disk>\n{SECOND_DISK}")
        for name in BOTH:
            made[name].put("/root/vm.xml", domain.encode())
        made.lab.each(lambda guest: guest.run(CONFIGURE, LIMIT_S), BOTH)
        virsh(made[SECOND], "undefine vm")
        virsh(made[FIRST], "start vm")
        yield made


@pytest.fixture(autouse=True)
def logs(cluster: Cluster) -> Iterator[None]:
    with journals(cluster, "guest@vm", "libvirtd"):
        yield


def is_off(host: Guest) -> bool:
    return virsh(host, "domstate vm").stdout.strip() == "shut off"


def disks_settle_on(cluster: Cluster, host: str) -> None:
    for disk in DISKS:
        settles_on(cluster, host, disk)


def head_and_standby(cluster: Cluster) -> tuple[Guest, Guest]:
    cluster.await_managers()
    for disk in DISKS:
        cluster.healthy(disk)
    head = cluster.volume("vm").head
    (standby,) = set(BOTH) - {head}
    cluster[standby].run(f"rm -f {LOG}")
    return cluster[head], cluster[standby]


def first_write(host: Guest) -> int:
    """A restarted guest continues at the first sector that it finds unwritten."""
    eventually(f"the guest starts on {host.name}", lambda: acknowledged(host), 90)
    return keeps_writing(host)[0]


def test_the_recipe_does_not_disturb_the_guest(cluster: Cluster) -> None:
    RECIPE.follow(cluster, 1, 2)
    cluster.lab.run("sync", LIMIT_S)
    assert cluster.volume("vm").followers == ("vm-data",)
    assert first_write(cluster[FIRST]) == 1
    assert is_off(cluster[SECOND])


def test_the_guest_still_migrates(cluster: Cluster) -> None:
    RECIPE.follow(cluster, 3)
    disks_settle_on(cluster, SECOND)
    assert first_write(cluster[SECOND]) - acknowledged(cluster[FIRST])[-1] in (1, 2)
    assert "migrated" in virsh(cluster[SECOND], "domstate vm --reason").stdout
    assert is_off(cluster[FIRST])
    cluster[SECOND].run("systemctl is-active guest@vm")


def test_an_isolated_guest_does_not_write_beside_its_successor(cluster: Cluster) -> None:
    head, standby = head_and_standby(cluster)
    try:
        for network in "AB":
            head.cut_silently(network)
        first = first_write(standby)
    finally:
        for network in "AB":
            head.restore(network)
    eventually("the isolated guest is killed", lambda: is_off(head), 90)
    assert acknowledged(head)[-1] < first
    disks_settle_on(cluster, standby.name)
    keeps_writing(standby)


def test_the_guest_returns_after_a_power_cut(cluster: Cluster) -> None:
    head, standby = head_and_standby(cluster)
    last = keeps_writing(head)[-1]
    head.kill()
    try:
        assert first_write(standby) > last, "an acknowledged sector is missing"
    finally:
        cluster.power_on(head.name)
    cluster.online()
    disks_settle_on(cluster, standby.name)
    cluster.healthy("vm")
    assert is_off(head)
    keeps_writing(standby)


def test_a_stopped_guest_stays_off_until_it_is_started(cluster: Cluster) -> None:
    head, standby = head_and_standby(cluster)
    virsh(head, "destroy vm")
    for disk in DISKS:
        cluster.detached(disk)
    virsh(standby, "start vm")
    assert first_write(standby) > acknowledged(head)[-1]
    assert is_off(head)
    standby.run("systemctl is-active guest@vm")


def test_saved_memory_is_not_restored_automatically(cluster: Cluster) -> None:
    head, _ = head_and_standby(cluster)
    virsh(head, "managedsave vm")
    for disk in DISKS:
        cluster.detached(disk)
    head.run("vastskyctl volume attach vm", LIMIT_S)
    eventually("the guest runs", lambda: "running" in virsh(head, "domstate vm").stdout, 90)
    assert "booted" in virsh(head, "domstate vm --reason").stdout

"""Debian's libvirt and QEMU on two of three hosts, with a nested guest that verifies its disk.

The tests build on each other.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.block_writer_fixtures import boot_sector
from tests.cluster.apart.libvirt_fixtures import (
    CONFIGURE,
    COUNT,
    DOMAIN,
    VIRSH_S,
    acknowledged,
    keeps_writing,
    settles_on,
    virsh,
    with_hook,
)
from tools.cluster.cluster import Cluster, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.guest import Disk
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

FIRST, SECOND = "head2", "head3"
DISK = "nvme0"
MEMORY_MIB = 768
PACKAGES = ("libvirt-daemon", "libvirt-daemon-driver-qemu", "libvirt-clients", "qemu-system-x86")


@pytest.fixture(scope="module")
def cluster(debs: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    names = (MANAGER, FIRST, SECOND)
    with Lab(memory_mib=MEMORY_MIB, packages=PACKAGES) as lab:
        hosts = Hosts(lab, heads=names, stores=())
        lab.up({name: [Disk(DISK, 320 * MIB)] for name in names}, with_hook(debs), hosts.prepare)
        unite(hosts, DISK)
        made = Cluster(lab, hosts)
        made.ctl("volume create golden 1M --copies 3 --thin --for-guest --shared --attach", 180)
        lab[MANAGER].put("/root/image", boot_sector(tmp_path_factory.mktemp("writer")))
        convert = "qemu-img convert -n --target-is-zero -t none -f raw -O raw /root/image"
        lab[MANAGER].run(f"{convert} /dev/vastsky/golden", 120)
        made.ctl("volume detach golden", 120)
        made.ctl("volume clone golden vm --size 32M --wait", 600)
        for name in (FIRST, SECOND):
            lab[name].put("/root/vm.xml", DOMAIN.encode())
            lab[name].run(CONFIGURE, VIRSH_S)
        yield made


def test_guest_starts_only_once(cluster: Cluster) -> None:
    virsh(cluster[FIRST], "start vm")
    assert keeps_writing(cluster[FIRST])[0] == 1
    target = f"qemu+tcp://{cluster[SECOND].address()}/system"
    virsh(cluster[FIRST], f"migrate --offline --persistent vm {target}")
    refused = virsh(cluster[SECOND], "start vm", check=False)
    assert refused.exit != 0
    assert f"is in use on {FIRST}" in refused.stderr
    settles_on(cluster, FIRST)
    keeps_writing(cluster[FIRST])


def test_guest_migrates_back_and_forth(cluster: Cluster) -> None:
    for source, target in ((FIRST, SECOND), (SECOND, FIRST)):
        address = cluster[target].address()
        virsh(cluster[source], f"migrate --live vm qemu+tcp://{address}/system tcp://{address}")
        settles_on(cluster, target)
        gap = keeps_writing(cluster[target])[0] - acknowledged(cluster[source])[-1]
        assert gap in (1, 2)  # the guest may have moved while it printed a number


def test_guest_restarts_elsewhere_after_a_power_cut(cluster: Cluster) -> None:
    last = keeps_writing(cluster[FIRST])[-1]
    cluster[FIRST].kill()
    virsh(cluster[SECOND], "start vm")
    written = keeps_writing(cluster[SECOND])
    assert written[0] > last, "the guest has found an acknowledged sector missing"
    virsh(cluster[SECOND], "destroy vm")
    cluster.detached("vm")
    cluster.ctl(f"volume attach vm {MANAGER}", 180)
    assert int(cluster[MANAGER].run(["python3", "-c", COUNT], 180).stdout) >= written[-1]

"""Debian's libvirt and QEMU on two of three hosts, with a nested guest that verifies its disk.

The tests build on each other.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.block_writer_fixtures import boot_sector, written_sectors
from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.guest import Disk, Guest, Result
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

FIRST, SECOND = "head2", "head3"
DISK = "nvme0"
MEMORY_MIB = 768
PACKAGES = ("libvirt-daemon", "libvirt-daemon-driver-qemu", "libvirt-clients", "qemu-system-x86")
VIRSH_S = 600
LOG = "/var/log/libvirt/qemu/vm-serial.log"
DOMAIN = f"""\
<domain type='qemu'>
  <name>vm</name>
  <uuid>6d1c4f0e-7a52-4c0b-9a53-0b6f2f0c1a17</uuid>
  <memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <features><tcg><tb-cache unit='MiB'>16</tb-cache></tcg></features>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source dev='/dev/vastsky/vm'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <serial type='file'><source path='{LOG}'/></serial>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
</domain>
"""
# The hosts come from one template, so libvirt must identify them by their machine IDs. It listens
# without authentication, on the lab's own networks.
CONFIGURE = """\
set -e
systemctl stop libvirtd.service 'libvirtd*.socket'
printf '%s\\n' 'auth_tcp = "none"' 'host_uuid_source = "machine-id"' >>/etc/libvirt/libvirtd.conf
echo 'LIBVIRTD_ARGS=""' >/etc/default/libvirtd
systemctl enable --now libvirtd-tcp.socket
systemctl start libvirtd.service
virsh --connect qemu:///system define /root/vm.xml
sync
"""
# Prints the number of sectors that hold their number, and fails if any data follows them.
COUNT = """\
import sys
data, n = open("/dev/vastsky/vm", "rb").read(), 1
while data[n * 512 : n * 512 + 512] == n.to_bytes(2, "little") * 256:
    n += 1
print(n - 1)
sys.exit(any(data[n * 512 :]))
"""


@pytest.fixture(scope="module")
def cluster(debs: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    names = (MANAGER, FIRST, SECOND)
    client_deb = next(deb for deb in debs if deb.name.startswith("vastsky-client_"))
    hook_deb = client_deb.with_name(client_deb.name.replace("client", "libvirt"))
    with Lab(memory_mib=MEMORY_MIB, packages=PACKAGES) as lab:
        hosts = Hosts(lab, heads=names, stores=())
        lab.up({name: [Disk(DISK, 320 * MIB)] for name in names}, (*debs, hook_deb), hosts.prepare)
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


def virsh(host: Guest, words: str, *, check: bool = True) -> Result:
    return host.run(f"virsh --connect qemu:///system {words}", VIRSH_S, check=check)


def acknowledged(host: Guest) -> list[int]:
    """Returns the sectors that the guest has written since it came to this host."""
    return written_sectors(host.run(f"cat {LOG}").stdout)


def keeps_writing(host: Guest) -> list[int]:
    before = len(acknowledged(host))
    eventually("the guest writes", lambda: len(acknowledged(host)) > before + 20, 300)
    return acknowledged(host)


def settles_on(cluster: Cluster, host: str) -> None:
    def is_settled() -> bool:
        view = cluster.volume("vm")
        users = [(user.node, user.state) for user in view.users]
        return (view.head, users) == (host, [(host, "attached")])

    eventually(f"only {host} has the volume", is_settled, 300)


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

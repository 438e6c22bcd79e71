"""A nested guest, vm, that verifies its disk."""

from pathlib import Path

from tests.cluster.apart.block_writer_fixtures import written_sectors
from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Guest, Result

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


def with_hook(debs: tuple[Path, ...]) -> tuple[Path, ...]:
    client_deb = next(deb for deb in debs if deb.name.startswith("vastsky-client_"))
    hook_deb = client_deb.with_name(client_deb.name.replace("client", "libvirt"))
    return (*debs, hook_deb)


def virsh(host: Guest, words: str, *, check: bool = True) -> Result:
    return host.run(f"virsh --connect qemu:///system {words}", VIRSH_S, check=check)


def acknowledged(host: Guest) -> list[int]:
    """Returns the sectors that the guest has written since it came to this host."""
    return written_sectors(host.run(f"cat {LOG}").stdout)


def keeps_writing(host: Guest) -> list[int]:
    before = len(acknowledged(host))
    eventually("the guest writes", lambda: len(acknowledged(host)) > before + 20, 300)
    return acknowledged(host)


def settles_on(cluster: Cluster, host: str, volume: str = "vm") -> None:
    def is_settled() -> bool:
        view = cluster.volume(volume)
        users = [(user.node, user.state) for user in view.users]
        return (view.head, users) == (host, [(host, "attached")])

    eventually(f"only {host} has {volume}", is_settled, 300)

"""A stock host: it always boots, and systemd-networkd configures its network."""

from __future__ import annotations

import time
from dataclasses import replace

from tools.lab.guest import BOOT_LIMIT_S, Guest
from tools.lab.host import BUILD_LIMIT_S, run_host
from tools.lab.network import OWN, SUBNETS

from .hardware import ARRAY_MEMBERS

HOST_ARRAY = "/dev/md0"

_BOND = "[NetDev]\nName=bond0\nKind=bond\n[Bond]\nMode=active-backup\nMIIMonitorSec=100ms\n"
_CREATE_ARRAY = f"""
set -e
members="{" ".join(f"/dev/disk/by-id/virtio-{name}" for name in ARRAY_MEMBERS)}"
udevadm wait $members
mdadm --create {HOST_ARRAY} --run --assume-clean --level 1 --raid-devices 2 --size 16M $members
mdadm --detail --scan >>/etc/mdadm/mdadm.conf
"""
_AWAIT_SERVICES = """
while systemctl list-jobs network.target vastskyd.service | grep -q start; do sleep 2; done
"""


class StockGuest(Guest):
    """Its first and third network cards form a bond on network A."""

    def personalise(self, hosts: str) -> None:
        self.set_clock(time.time())
        self.put("/etc/hostname", f"{self.name}\n".encode())
        self.put("/etc/hosts", hosts.encode())
        for name, text in self._network_files().items():
            self.put(f"/etc/systemd/network/{name}", text.encode())
        self.run(f"hostname {self.name} && systemctl restart systemd-networkd", BOOT_LIMIT_S)
        self.run(_CREATE_ARRAY, BOOT_LIMIT_S)

    def _network_files(self) -> dict[str, str]:
        def network(match: str, *settings: str) -> str:
            link = f"[Link]\nMTUBytes={self.segments.mtu}"
            return "\n".join(["[Match]", match, link, "[Network]", *settings, ""])

        first, second, third = (f"PermanentMACAddress={nic.mac}" for nic in self.machine.nics)
        gateway = f"Gateway={SUBNETS['A']}.{OWN}"  # the lab's namespace leads nowhere
        return {
            "10-bond.netdev": _BOND,
            "10-members.network": network(f"{first}\n{third}", "Bond=bond0"),
            "10-a.network": network("Name=bond0", f"Address={self.address('A')}/24", gateway),
            "10-b.network": network(second, f"Address={self.address('B')}/24"),
        }

    def _set_link(self, network: str, up: bool) -> None:
        super()._set_link(network, up)
        if network == "A":
            self.monitor.execute("set_link", name="net2", up=up)

    def _reconnect(self, timeout_s: float) -> None:
        """The bond gets its carrier, and hence its address, only after vastskyd has started."""
        self._set_link("A", up=False)
        super()._reconnect(timeout_s)
        self.run(_AWAIT_SERVICES, timeout_s)
        self._set_link("A", up="A" not in self._cut)

    def shutdown(self, timeout_s: float = BOOT_LIMIT_S) -> None:
        """Also reads the guest's initramfs for the next boot, in place of a boot loader."""
        super().shutdown(timeout_s)
        image, raw, initrd = self.machine.image, self.folder / "root.raw", self.folder / "initrd"
        convert = [*self._emulator.image_tool, "convert", self.machine.root_disk, raw]
        run_host(convert, BUILD_LIMIT_S, env=self._emulator.environment)
        initrd.write_bytes(
            run_host(["debugfs", "-R", f"cat /boot/initrd.img-{image.release}", raw])
        )
        raw.unlink()
        self.machine = replace(self.machine, image=replace(image, initrd=initrd))

    def reboot(self, timeout_s: float = BOOT_LIMIT_S) -> None:
        self.shutdown(timeout_s)
        self.power_on(timeout_s)

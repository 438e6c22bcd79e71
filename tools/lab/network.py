"""The two networks of a lab: a network namespace with two bridges and two taps a guest."""

from __future__ import annotations

import ctypes
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from .emulator import Nic
from .host import LabError, run_host

NETWORKS = ("A", "B")
SUBNETS = {"A": "10.77.0", "B": "10.78.0"}
STANDARD_MTU, JUMBO_MTU = 1500, 9000
OWN = 1
"""The last number of this machine's own address, where it has one."""


def network_index(network: str) -> int:
    """The number of a network and of the guest's interface on it."""
    if network not in NETWORKS:
        raise LabError(f"unknown network {network}; use {' or '.join(NETWORKS)}")
    return NETWORKS.index(network)


def address(network: str, number: int) -> str:
    """The address of the guest with this number."""
    return f"{SUBNETS[network]}.{10 + number}"


def mac(network: str, number: int) -> str:
    """The hardware address of the guest with this number."""
    return f"52:54:00:{77 + network_index(network):02x}:00:{10 + number:02x}"


class AgentLink(NamedTuple):
    """The link from this machine to the agent of a guest that has no virtio-serial port."""

    nic: Nic
    own: str
    guest: str


def agent_link(number: int) -> AgentLink:
    nic = Nic(f"agent{number}", f"52:54:00:4f:00:{number:02x}")
    return AgentLink(nic, f"10.79.{number}.1", f"10.79.{number}.2")


class Segments:
    """The namespace, its bridges and taps."""

    def __init__(self, name: str, mtu: int = STANDARD_MTU) -> None:
        self.name = name
        self.mtu = mtu
        self._taps: dict[tuple[str, int], list[str]] = {}

    @property
    def prefix(self) -> list[str]:
        """Put before a command that is to run in the namespace."""
        return ["ip", "netns", "exec", self.name]

    def reach(self, network: str) -> list[str]:
        """Put before a command that is to reach the guests' addresses on this network."""
        own = f"{SUBNETS[network]}.{OWN}/24"
        # With a router's ARP lifetime, a client follows only a floating address that is announced.
        lifetime = f"ntable change name arp_cache dev br{network} base_reachable 1200000"
        self._batch([f"address replace {own} dev br{network}", lifetime])
        return self.prefix

    def _batch(self, lines: list[str]) -> None:
        text = "".join(f"{line}\n" for line in lines)
        run_host(["ip", "-n", self.name, "-batch", "-"], stdin=text.encode())

    def up(self, guests: int) -> None:
        """Make the namespace with taps for so many guests."""
        run_host(["ip", "netns", "add", self.name])
        lines = ["link set lo up"]
        for network in NETWORKS:
            bridge = f"br{network}"
            lines.append(f"link add {bridge} type bridge forward_delay 0 mcast_snooping 0")
            lines.append(f"link set {bridge} up")
            for number in range(guests):
                lines += self._new_tap(f"{network}{number}", network, number)
        for link in map(agent_link, range(guests)):
            lines.append(f"tuntap add dev {link.nic.tap} mode tap")
            lines.append(f"address add {link.own}/30 dev {link.nic.tap}")
            lines.append(f"link set {link.nic.tap} up")
        self._batch(lines)

    def _new_tap(self, tap: str, network: str, number: int) -> list[str]:
        self._taps.setdefault((network, number), []).append(tap)
        settings = f"mtu {self.mtu} master br{network} up"
        return [f"tuntap add dev {tap} mode tap", f"link set {tap} {settings}"]

    def add_second_nic(self, network: str, number: int) -> Nic:
        """Gives a guest another port on this network, for a bond."""
        nic = Nic(f"{network}{number}b", mac(network, number).replace("52:54:00", "52:54:01"))
        self._batch(self._new_tap(nic.tap, network, number))
        return nic

    def set_bridge_mtu(self, mtu: int) -> None:
        """Makes all ports drop larger frames, like a switch. The guests are not notified."""
        self._batch([f"link set {tap} mtu {mtu}" for taps in self._taps.values() for tap in taps])

    def new_socket(
        self,
        kind: socket.SocketKind = socket.SOCK_STREAM,
        family: socket.AddressFamily = socket.AF_INET,
    ) -> socket.socket:
        """Returns a new socket in the namespace, which a temporary thread enters for that."""

        def create() -> socket.socket:
            with Path("/run/netns", self.name).open() as namespace:
                if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0) != 0:
                    raise OSError(ctypes.get_errno(), f"cannot enter {self.name}")
            return socket.socket(family, kind)

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(create).result()

    def nics(self, number: int) -> tuple[Nic, ...]:
        """The network cards of the guest with this number."""
        return tuple(Nic(f"{network}{number}", mac(network, number)) for network in NETWORKS)

    def detach(self, network: str, number: int) -> None:
        """Take a guest's tap off its bridge: packets vanish, the carrier stays."""
        self._batch([f"link set {tap} nomaster" for tap in self._taps[network, number]])

    def attach(self, network: str, number: int) -> None:
        """Put a guest's tap on its bridge again."""
        self._batch([f"link set {tap} master br{network}" for tap in self._taps[network, number]])

    def down(self) -> None:
        """Remove the namespace; its bridges and taps go with it."""
        path = Path("/run/netns", self.name)
        if not path.exists():
            return
        try:
            run_host(["ip", "netns", "del", self.name])
        except LabError:
            if path.exists():  # else another test process has just removed what a killed lab left
                raise


def namespace_name(lab: str) -> str:
    """The namespace of a lab."""
    return f"vastsky-lab-{lab}"

"""Asks a lab's network continuously which hosts answer for floating addresses."""

import select
import socket
import struct
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

from tools.lab.lab import Lab
from tools.lab.network import OWN, SUBNETS, mac

_ETH_P_ARP = 0x0806
_ARP = struct.Struct("!6sH6s4s6s4s")  # link and protocol, operation, sender, target
_ETHERNET_IPV4 = bytes.fromhex("000108000604")
_REQUEST, _REPLY = 1, 2
_BROADCAST = b"\xff" * 6
_INTERVAL_S = 0.2


class AddressWatch:
    """`holders` has the successive hosts that have answered for each address. Two hosts that answer
    at the same time alternate there, because each request is a broadcast."""

    def __init__(
        self, link: socket.socket, own: str, addresses: Sequence[str], hosts: Mapping[str, str]
    ) -> None:
        self.holders: dict[str, list[str]] = {each: [] for each in addresses}
        self._link, self._own, self._hosts = link, socket.inet_aton(own), hosts

    def run(self, stop: threading.Event) -> None:
        while not stop.is_set():
            for address in self.holders:
                self._ask(address)
            end_s = time.monotonic() + _INTERVAL_S
            while select.select([self._link], [], [], max(0, end_s - time.monotonic()))[0]:
                self._note(self._link.recv(_ARP.size))

    def _ask(self, address: str) -> None:
        bridge, _, _, _, hardware = self._link.getsockname()
        target = socket.inet_aton(address)
        request = _ARP.pack(_ETHERNET_IPV4, _REQUEST, hardware, self._own, bytes(6), target)
        self._link.sendto(request, (bridge, _ETH_P_ARP, 0, 0, _BROADCAST))

    def _note(self, packet: bytes) -> None:
        _, operation, hardware, sender, _, _ = _ARP.unpack(packet)
        holders = self.holders.get(socket.inet_ntoa(sender))
        host = self._hosts.get(hardware.hex(":"), hardware.hex(":"))
        if operation == _REPLY and holders is not None and holders[-1:] != [host]:
            holders.append(host)


@contextmanager
def watching(lab: Lab, addresses: Sequence[str], network: str = "A") -> Iterator[AddressWatch]:
    hosts = {mac(network, guest.number): name for name, guest in lab.guests.items()}
    stop = threading.Event()
    with lab.segments.new_socket(socket.SOCK_DGRAM, socket.AF_PACKET) as link:
        link.bind((f"br{network}", _ETH_P_ARP))
        watch = AddressWatch(link, f"{SUBNETS[network]}.{OWN}", addresses, hosts)
        thread = threading.Thread(target=watch.run, args=(stop,), daemon=True)
        thread.start()
        try:
            yield watch
        finally:
            stop.set()
            thread.join()

"""Tells the neighbours on a link that a floating address has moved to this host.

Otherwise they send to the former head until their entries expire, which takes hours on routers.
tickle.py calls this in a volume's network namespace, and announcer.py in the host's.
"""

import atexit
import fcntl
import os
import socket
import struct
from functools import cache
from typing import Final, NamedTuple

from vastskyd.services.tcp_table import address_text, family

# Packets can be lost. The same rounds carry tickles, of which Linux answers at most one in 0.5 s.
ROUNDS_S: Final = (0.0, 0.6, 1.2, 2.0, 3.0, 5.0, 8.0)

_SIOCGIFFLAGS: Final = 0x8913
_SIOCGIFHWADDR: Final = 0x8927
_IFF_UP_AND_RUNNING: Final = 0x41
_ARPHRD_ETHER: Final = 1
_ARPHRD_INFINIBAND: Final = 32
_LINKS: Final = "/sys/class/net"
_SLL_ADDR_BYTES: Final = 8
_ETH_P_IP: Final = 0x0800
ETH_P_ARP: Final = 0x0806


def query_link(link: str, request: int) -> bytes:
    """Returns the result in `struct ifreq`; see netdevice(7)."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        return fcntl.ioctl(any_socket, request, link.encode().ljust(40, b"\0"))[16:]


def is_up(flags: int) -> bool:
    return flags & _IFF_UP_AND_RUNNING == _IFF_UP_AND_RUNNING


def has_carrier(link: str) -> bool:
    return is_up(struct.unpack_from("H", query_link(link, _SIOCGIFFLAGS))[0])


@cache
def _packet_socket() -> socket.socket:
    """It receives nothing. It stays open because packet_release blocks for an RCU grace period."""
    sender = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
    atexit.register(sender.close)
    return sender


def _send_arp(link: str, packet: bytes, to: bytes) -> None:
    if len(to) <= _SLL_ADDR_BYTES:
        _packet_socket().sendto(packet, socket.MSG_DONTWAIT, (link, ETH_P_ARP, 0, 0, to))
        return
    # Python refuses an address that extends beyond `struct sockaddr_ll`; packet_snd accepts it.
    import ctypes  # noqa: PLC0415 - slow to load, and only for this

    protocol, index = socket.htons(ETH_P_ARP), socket.if_nametoindex(link)
    name = struct.pack("HHi3xB", socket.AF_PACKET, protocol, index, len(to)) + to
    send, size = ctypes.CDLL(None, use_errno=True).sendto, ctypes.c_size_t(len(packet))
    if send(_packet_socket().fileno(), packet, size, socket.MSG_DONTWAIT, name, len(name)) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _long_address(link: str, name: str) -> bytes:
    """Reads what does not fit into `struct ifreq`. sysfs has the host's links, which suffices
    because the link in a volume's namespace is always Ethernet."""
    with open(f"{_LINKS}/{link}/{name}", encoding="ascii") as file:
        return bytes.fromhex(file.read().replace(":", ""))


class LinkLayer(NamedTuple):
    """The addressing of an Ethernet or InfiniBand link."""

    link: str
    kind: int
    hardware: bytes
    broadcast: bytes

    def request(self, sender: bytes, target: bytes) -> None:
        """Broadcasts an ARP request."""
        size = len(self.hardware)
        header = struct.pack("!HHBBH", self.kind, _ETH_P_IP, size, 4, 1)
        _send_arp(self.link, header + self.hardware + sender + bytes(size) + target, self.broadcast)

    def option(self, number: int) -> bytes:
        """Returns an option of neighbour discovery with the link's address."""
        padding = bytes(2 if self.kind == _ARPHRD_INFINIBAND else 0)  # ndisc_addr_option_pad
        value = padding + self.hardware
        return bytes((number, (2 + len(value)) // 8)) + value


def link_layer(link: str) -> LinkLayer | None:
    kind, hardware = struct.unpack_from("H6s", query_link(link, _SIOCGIFHWADDR))
    if kind == _ARPHRD_INFINIBAND:
        own, broadcast = _long_address(link, "address"), _long_address(link, "broadcast")
        return LinkLayer(link, kind, own, broadcast)
    return LinkLayer(link, kind, hardware, b"\xff" * 6) if kind == _ARPHRD_ETHER else None


def discovery_socket() -> socket.socket:
    """Returns a socket for IPv6 neighbour discovery (RFC 4861)."""
    made = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
    made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
    # The kernel would log its own copy as another host's claim to the address.
    made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
    return made


def announce(link: str, address: bytes, *, is_local: bool = True) -> None:
    """Sends an ARP announcement (RFC 5227) or an unsolicited neighbour advertisement (RFC 4861).
    Does nothing unless the link is Ethernet or InfiniBand. An address that is not local is on an
    ipvlan link of `link`, which has the same hardware address."""
    if (layer := link_layer(link)) is None:
        return
    if family(address) == socket.AF_INET:
        layer.request(address, address)
        return
    # Type 136 with the override flag, and the option "target link-layer address".
    advertisement = struct.pack("!BxxxBxxx16s", 136, 0x20, address) + layer.option(2)
    all_nodes = ("ff02::1", 0, 0, socket.if_nametoindex(link))
    with discovery_socket() as sender:
        if is_local:
            sender.bind((address_text(address), 0))
        sender.sendto(advertisement, socket.MSG_DONTWAIT, all_nodes)

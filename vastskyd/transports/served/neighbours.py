"""Tells the neighbours on a link that a floating address has moved to this host.

Otherwise they send to the former head until their entries expire, which takes hours on routers.
tickle.py calls this in a volume's network namespace, and announcer.py in the host's.
"""

import fcntl
import socket
import struct
from functools import cache
from typing import Final

from vastskyd.transports.served.tcp_table import address_text, family

# Packets can be lost. The same rounds carry tickles, of which Linux answers at most one in 0.5 s.
ROUNDS_S: Final = (0.0, 0.6, 1.2, 2.0, 3.0, 5.0, 8.0)

_SIOCGIFFLAGS: Final = 0x8913
_SIOCGIFHWADDR: Final = 0x8927
_IFF_UP_AND_RUNNING: Final = 0x41
_ARPHRD_ETHER: Final = 1
_ETH_P_IP: Final = 0x0800
_ETH_P_ARP: Final = 0x0806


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
    return socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)


def announce(link: str, address: bytes) -> None:
    """Sends an ARP announcement (RFC 5227) or an unsolicited neighbour advertisement (RFC 4861).
    Does nothing unless the link is Ethernet."""
    kind, hardware = struct.unpack_from("H6s", query_link(link, _SIOCGIFHWADDR))
    if kind != _ARPHRD_ETHER:
        return
    if family(address) == socket.AF_INET:
        request = struct.pack("!HHBBH", kind, _ETH_P_IP, 6, 4, 1) + hardware + address
        broadcast = (link, _ETH_P_ARP, 0, 0, b"\xff" * 6)
        _packet_socket().sendto(request + bytes(6) + address, socket.MSG_DONTWAIT, broadcast)
        return
    # Type 136 with the override flag, and the option "target link-layer address".
    advertisement = struct.pack("!BxxxBxxx16sBB6s", 136, 0x20, address, 2, 1, hardware)
    all_nodes = ("ff02::1", 0, 0, socket.if_nametoindex(link))
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as sender:
        sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        # The kernel would log its own copy as another host's claim to the address.
        sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        sender.bind((address_text(address), 0))
        sender.sendto(advertisement, socket.MSG_DONTWAIT, all_nodes)

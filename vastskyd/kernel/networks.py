"""Lists the networks of this host's interfaces (rtnetlink(7)). Every head does so every few
seconds, so this neither starts a process nor imports pyroute2."""

import fcntl
import ipaddress
import socket
import struct
from collections.abc import Iterator
from functools import lru_cache

_HEADER = struct.Struct("=IHHII")  # nlmsghdr
_ADDRESS = struct.Struct("=BBBBI")  # ifaddrmsg
_ATTRIBUTE = struct.Struct("=HH")  # rtattr
_RTM_NEWADDR, _RTM_GETADDR = 20, 22
_REQUEST_DUMP = 0x301
_IFA_ADDRESS, _IFA_LOCAL, _IFA_RT_PRIORITY = 1, 2, 9
_FLOATING_METRIC = struct.pack("=I", 1987275641)  # see services/steps/network.bash
_NLMSG_DONE = 3
# See netdevice(7).
_SIOCGIFNAME, _SIOCGIFFLAGS = 0x8910, 0x8913
_IFF_RUNNING = 0x40
_NETWORKS_MAX = 256

Interface = ipaddress.IPv4Interface | ipaddress.IPv6Interface


def interfaces() -> list[Interface]:
    """Returns this host's addresses, or raises OSError."""
    return [each for each in map(_interface, _dump()) if each is not None]


def floating_addresses() -> set[str]:
    """Returns the addresses that a served volume has marked as its own, or raises OSError."""
    marked = (
        _interface(body)
        for body in _dump()
        if (_IFA_RT_PRIORITY, _FLOATING_METRIC) in _items(body[_ADDRESS.size :], _ATTRIBUTE)
    )
    return {str(each.ip) for each in marked if each is not None}


def networks() -> tuple[str, ...]:
    """Returns the networks that can contain a floating address; none if they are not known."""
    try:
        return tuple(sorted(_links()))
    except OSError:
        return ()


def linked_networks() -> tuple[str, ...] | None:
    """Returns those of `networks` whose interface has a carrier; None if they are not known."""
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
            links = _links()
            return tuple(sorted(n for n, at in links.items() if _has_carrier(any_socket, at)))
    except OSError:
        return None


def link_in(network: str) -> str:
    """Returns the interface that gets the network's floating addresses, or "". Raises OSError."""
    index = _links().get(network)
    return "" if index is None else socket.if_indextoname(index)


def _links() -> dict[str, int]:
    """Maps each network to the index of its first interface, which gets the floating addresses."""
    found: dict[str, int] = {}
    for body in _dump():
        each, index = _interface(body), _ADDRESS.unpack_from(body)[-1]
        if each is None or each.is_loopback or (each.version == 6 and each.is_link_local):
            continue
        if each.network.num_addresses > 1:
            network = str(each.network)
            found[network] = min(index, found.get(network, index))
    if len(found) > _NETWORKS_MAX:
        raise OSError("too many networks to report")
    return found


def _has_carrier(any_socket: socket.socket, index: int) -> bool:
    named = fcntl.ioctl(any_socket, _SIOCGIFNAME, struct.pack("16xi20x", index))
    (flags,) = struct.unpack_from("16xH", fcntl.ioctl(any_socket, _SIOCGIFFLAGS, named))
    return bool(flags & _IFF_RUNNING)


def _dump() -> Iterator[bytes]:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as link:
        link.settimeout(1.0)
        length = _HEADER.size + _ADDRESS.size
        link.send(_HEADER.pack(length, _RTM_GETADDR, _REQUEST_DUMP, 1, 0).ljust(length, b"\0"))
        while True:
            for kind, body in _items(link.recv(65536), _HEADER):
                if kind == _NLMSG_DONE:
                    return
                if kind != _RTM_NEWADDR:
                    raise OSError("the kernel did not list its addresses")
                yield body


def _items(data: bytes, header: struct.Struct) -> Iterator[tuple[int, bytes]]:
    """Yields the type and body of messages or attributes, which are padded to four bytes."""
    at = 0
    while at + header.size <= len(data):
        length, kind, *_ = header.unpack_from(data, at)
        yield kind, data[at + header.size : at + length]
        at += (max(length, header.size) + 3) & ~3


@lru_cache(1024)  # each served volume polls the addresses of all
def _interface(body: bytes) -> Interface | None:
    family, prefix_length, *_ = _ADDRESS.unpack_from(body)
    attributes = dict(_items(body[_ADDRESS.size :], _ATTRIBUTE))
    packed = attributes.get(_IFA_LOCAL) or attributes.get(_IFA_ADDRESS)
    if packed is None or family not in (socket.AF_INET, socket.AF_INET6):
        return None
    return ipaddress.ip_interface(f"{ipaddress.ip_address(packed)}/{prefix_length}")

"""Reads the IP addresses of this host from the kernel. Implements ports.host.Addresses."""

import errno
import ipaddress
import socket
from collections.abc import Iterator
from typing import Any

from vastskyd.kernel.networks import floating_addresses
from vastskyd.model.cluster.network import Address
from vastskyd.model.errors import DeviceError

# Documentation addresses (RFC 5737, RFC 3849): no host has them, so the default route applies.
_REMOTE = ((socket.AF_INET, "192.0.2.1"), (socket.AF_INET6, "2001:db8::1"))
_DISCARD_PORT = 9
_IPV6_ADDR_PREFERENCES = 72
_PREFER_PUBLIC = 0x0002  # a temporary address changes every day

# linux/if_addr.h. For IPv4, the same bit marks a secondary address, which is usable.
_TEMPORARY = 0x01
_UNUSABLE = 0x08 | 0x20 | 0x40  # duplicate, deprecated, tentative
_TO_THIS_HOST = 2  # linux/rtnetlink.h, RTN_LOCAL
_NO_ROUTE = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EACCES, errno.EINVAL, errno.ENODEV)


class HostAddresses:
    def all(self) -> tuple[str, ...]:
        pyroute2 = _pyroute2()
        try:
            with pyroute2.IPRoute() as rtnetlink:
                found, floating = _usable(rtnetlink.get_addr()), floating_addresses()
                return tuple(each for each in found if each not in floating)
        except (pyroute2.NetlinkError, OSError) as error:
            raise DeviceError(f"the kernel did not return its addresses: {error}") from error

    def has(self, address: str) -> bool:
        # bind() cannot answer this: it also succeeds for broadcast and, with some settings, for
        # foreign addresses.
        pyroute2 = _pyroute2()
        try:
            with pyroute2.IPRoute() as rtnetlink:
                (route, *_) = rtnetlink.route("get", **_route_query(ipaddress.ip_address(address)))
        except pyroute2.NetlinkError as error:
            if error.code in _NO_ROUTE:
                return False
            raise DeviceError(f"the kernel did not return a route to {address}: {error}") from error
        except OSError:  # no such interface
            return False
        return bool(route["type"] == _TO_THIS_HOST)

    def of_default_route(self) -> tuple[str, ...]:
        for family, remote in _REMOTE:
            try:
                with socket.socket(family, socket.SOCK_DGRAM) as probe:
                    if family == socket.AF_INET6:
                        probe.setsockopt(
                            socket.IPPROTO_IPV6, _IPV6_ADDR_PREFERENCES, _PREFER_PUBLIC
                        )
                    probe.connect((remote, _DISCARD_PORT))  # sends nothing
                    address = str(probe.getsockname()[0])
            except OSError:
                continue
            return (address,)
        return ()


def _pyroute2() -> Any:
    import pyroute2  # noqa: PLC0415  # slow to import, and rarely needed

    return pyroute2


def _usable(messages: Any) -> Iterator[str]:
    for each in messages:
        # On a point-to-point link, IFA_ADDRESS is the address of the other end.
        address = each.get_attr("IFA_LOCAL") or each.get_attr("IFA_ADDRESS")
        flags = each.get_attr("IFA_FLAGS") or each["flags"]
        temporary = each["family"] == socket.AF_INET6 and flags & _TEMPORARY
        if address and not temporary and not flags & _UNUSABLE:
            yield str(address)


def _route_query(address: Address) -> dict[str, str | int]:
    plain = getattr(address, "ipv4_mapped", None) or address
    if interface := getattr(plain, "scope_id", None):
        return {"dst": str(plain).partition("%")[0], "oif": socket.if_nametoindex(interface)}
    return {"dst": str(plain)}

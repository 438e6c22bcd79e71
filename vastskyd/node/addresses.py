"""Chooses and checks the addresses by which a host is known in its cluster."""

import ipaddress
import socket

from vastskyd.model.cluster.network import is_loopback, own_address
from vastskyd.model.errors import InvalidError, NotFoundError
from vastskyd.ports.host import Addresses

_GIVE = (
    "give --address once per data network, in the same order on every host, or set"
    " addresses = [...] in /etc/vastsky/vastskyd.toml"
)
_ALONE = "127.0.0.1 is enough for a host that will always be alone"


def default_addresses(here: Addresses) -> tuple[str, ...]:
    """Returns the address on the default route or, without such a route, the host's only
    address."""
    routed = here.of_default_route()
    if routed:
        return routed
    found = _on_networks(here)
    return found if len(found) == 1 else ()


def checked(addresses: tuple[str, ...], here: Addresses, *, alone: bool = True) -> tuple[str, ...]:
    """Returns the addresses if the host has all of them. Raises NotFoundError if one is missing or
    not up yet. `alone` means that other hosts may never need to reach this one."""
    if not addresses:
        raise InvalidError(
            "no data address is known for this host",
            hint=f"{_own_addresses(here)}; {_GIVE}{f'; {_ALONE}' if alone else ''}",
        )
    if len({own_address(address) for address in addresses}) < len(addresses):
        raise InvalidError(
            f"an address is given twice: {', '.join(addresses)}",
            hint="give one for each data network",
        )
    absent = [address for address in addresses if not here.has(address)]
    if absent:
        looped = all(map(is_loopback, absent))
        raise NotFoundError(
            f"this host has no address {' and no '.join(absent)}",
            hint=f"{_own_addresses(here, loopback=looped)}; {_GIVE}",
        )
    return addresses


def reachable(addresses: tuple[str, ...], here: Addresses) -> tuple[str, ...]:
    """Like `checked`, for a host that others must reach: also rejects loopback addresses."""
    looped = [address for address in addresses if is_loopback(address)]
    if looped:
        raise InvalidError(
            f"other hosts cannot reach this host at {' and '.join(looped)}",
            hint=f"{_own_addresses(here)}; {_GIVE}",
        )
    return checked(addresses, here, alone=False)


def require_networks(addresses: tuple[str, ...], manager: tuple[str, ...], here: Addresses) -> None:
    """Raises InvalidError if the host has addresses in fewer data networks than the manager: it
    would have fewer redundant paths."""
    if len(addresses) >= len(manager):
        return
    raise InvalidError(
        f"the cluster has {len(manager)} data networks (the manager's addresses there are"
        f" {', '.join(manager)}), but this host has addresses in only {len(addresses)}:"
        f" {', '.join(addresses)}",
        hint=f"{_own_addresses(here)}; {_GIVE}; or, if it is not connected to all of them, add"
        " `--fewer-networks`: data then reaches it by fewer paths",
    )


def can_bind(address: str) -> bool:
    """Returns whether the address seems to be this host's. `Addresses.has` is exact."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((address, 0))
    except OSError:
        return False
    return True


def _own_addresses(here: Addresses, *, loopback: bool = False) -> str:
    found = here.all() if loopback else _on_networks(here)
    if not found:
        return "it has no address: set up its network first"
    return f"it has {', '.join(found)}"


def _on_networks(here: Addresses) -> tuple[str, ...]:
    return tuple(
        address
        for address in here.all()
        if not is_loopback(address) and not ipaddress.ip_address(address).is_link_local
    )

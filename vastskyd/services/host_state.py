"""Finds the kernel state of a served volume that another program has changed."""

import socket
import sys
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import IPv4Address, ip_interface
from itertools import islice
from pathlib import Path

from vastskyd.kernel.networks import Interface
from vastskyd.model.errors import DeviceError
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.services import plan

_LEASES = "sys/fs/leases-enable"
_ROUTES_MAX = 256
_DISCARD_PORT = 9


def address_problem(volume: ServedVolume, own: Sequence[Interface], proc: Path) -> str:
    """Describes what is wrong with an announced address. `own` are the host's addresses, in the
    kernel's order."""
    address = ip_interface(volume.serving.address)
    if not plan.has_namespace(volume):
        return _local_address_problem(address, own, proc)
    # Without an address of the host, the route cannot be restored, and other clients need none.
    if all(each.network != address.network for each in own):
        return ""
    link, is_ipv4 = f"vsky{volume.volume[-11:]}".encode(), address.version == 4
    start = link if is_ipv4 else address.packed.hex().encode()
    with (proc / "net" / ("route" if is_ipv4 else "ipv6_route")).open("rb") as routes:
        if any(line.startswith(start) and link in line for line in routes):
            return ""
    return f"another program has removed the head's route to {address.ip}"


def _local_address_problem(address: Interface, own: Sequence[Interface], proc: Path) -> str:
    if all(each.ip != address.ip for each in own):
        return f"another program has removed the address {address}"
    return _source_problem(address, own, proc)


def route_problem(volume: ServedVolume, own: Sequence[Interface], source: str) -> str:
    """Describes a local route whose `source` the host has replaced with another address. The
    host's own clients cannot connect through it."""
    address = ip_interface(volume.serving.address)
    present = {str(e.ip) for e in own if e.network == address.network and e.ip != address.ip}
    if source and present and source not in present:
        return f"the head's route to {address.ip} names its former address {source}"
    return ""


def address_warning(volume: ServedVolume, own: Sequence[Interface]) -> str:
    """Describes a fault of an announced address that a restart would not repair."""
    address = ip_interface(volume.serving.address)
    if all(each.network != address.network or each.ip == address.ip for each in own):
        return f"the head has lost its own address in {address.network}"
    return ""


def _source_problem(address: Interface, own: Sequence[Interface], proc: Path) -> str:
    """An IPv4 address comes first once the host's own has been removed and added again. Linux then
    chooses it for routes that name no source and no gateway in the host's network
    (inet_select_addr). A restart of the address puts it last again."""
    rivals = [each.ip for each in own if each.ip == address.ip or each.network == address.network]
    is_first = address.version == 4 and rivals[0] == address.ip != rivals[-1]
    if is_first and _is_source(str(address.ip), proc):
        return f"the head's own connections originate from {address.ip}"
    return ""


def _is_source(ip: str, proc: Path) -> bool:
    """Asks the kernel for the source address of each IPv4 route. This sends no packet."""
    with (proc / "net/route").open("rb") as routes:
        rows = [line.split() for line in islice(routes, 1, _ROUTES_MAX)]
    for row in rows:
        first, mask = (int.from_bytes(int(row[at], 16).to_bytes(4, sys.byteorder)) for at in (1, 7))
        # The last two addresses before the broadcast address: one of them may be `ip` itself.
        last = first | ~mask & 0xFFFFFFFF
        destinations = {str(IPv4Address(max(first, last - each))) for each in (1, 2)} - {ip}
        if ip in map(_source_for, destinations):
            return True
    return False


def _source_for(destination: str) -> str:
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((destination, _DISCARD_PORT))
        return str(probe.getsockname()[0])
    return ""


def namespace_problem(volume: ServedVolume, own: Sequence[Interface], process: Path) -> str:
    """Describes a missing route in the namespace of `process`, a directory in /proc. The route to
    the network also disappears with the address, and while the link is set down."""
    network = ip_interface(volume.serving.address).network
    if all(each.network != network for each in own):
        return ""
    if network.version == 4:
        rows = map(bytes.split, (process / "net/route").read_bytes().splitlines()[1:])
        found = {(row[0], int(row[7], 16).bit_count()) for row in rows}
    else:
        rows = map(bytes.split, (process / "net/ipv6_route").read_bytes().splitlines())
        found = {(row[-1], int(row[1], 16)) for row in rows if not row[0].startswith(b"fe80")}
    wanted = {(b"service", network.prefixlen), (b"host", network.max_prefixlen)}
    if volume.serving.gateway:
        wanted.add((b"service", 0))
    return "" if wanted <= found else "its network namespace has lost an address or a route"


def leases_problem(volume: ServedVolume, proc: Path) -> str:
    """See disable_leases in steps/nfs.bash."""
    with suppress(FileNotFoundError):
        if plan.unit("nfs", volume.volume) in plan.file_servers(volume) and int(
            (proc / _LEASES).read_bytes()
        ):
            return "another program has set fs.leases-enable, which makes NFS locks unsafe"
    return ""


def disable_leases(proc: Path) -> None:
    try:
        (proc / _LEASES).write_bytes(b"0")
    except OSError as error:
        raise DeviceError(
            f"cannot disable file leases: {error.strerror}; run `sysctl fs.leases-enable=0`"
        ) from error

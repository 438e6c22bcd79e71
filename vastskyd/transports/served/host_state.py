"""Finds the kernel state of a served volume that another program has changed."""

from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_interface
from pathlib import Path

from vastskyd.kernel.networks import Interface
from vastskyd.model.errors import DeviceError
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.transports.served import plan

_LEASES = "sys/fs/leases-enable"


def address_problem(volume: ServedVolume, own: Sequence[Interface], proc: Path) -> str:
    """Describes what an announced address lacks. `own` are the host's addresses."""
    address = ip_interface(volume.serving.address)
    if not plan.has_namespace(volume):
        return "" if address in own else f"another program has removed the address {address}"
    # Without an address of the host, the route cannot be restored, and other clients need none.
    if all(each.network != address.network for each in own):
        return ""
    link, is_ipv4 = f"vsky{volume.volume[-11:]}".encode(), address.version == 4
    start = link if is_ipv4 else address.packed.hex().encode()
    with (proc / "net" / ("route" if is_ipv4 else "ipv6_route")).open("rb") as routes:
        if any(line.startswith(start) and link in line for line in routes):
            return ""
    return f"another program has removed the head's route to {address.ip}"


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

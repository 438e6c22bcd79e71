"""XML-RPC methods through which monitoring tools and VastSky's agents report failures.

False reports are harmless: a healthy host is not failed, and a disk stays in use until its data has
been moved.
"""

import errno
import logging
from collections.abc import Iterable
from typing import NoReturn

from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.units import GIB
from vastskyd.xmlrpc.arguments import Arguments
from vastskyd.xmlrpc.cluster import Cluster
from vastskyd.xmlrpc.faults import FaultError
from vastskyd.xmlrpc.volumes import extent_number

log = logging.getLogger(__name__)

_HEAD, _STORE, _DISK, _EXTENT = 1, 2, 3, 4


async def notify_failure(cluster: Cluster, arguments: Arguments) -> int:
    """Marks a host as lost or a disk as failing, or scrubs the volume that owns an extent."""
    target, number = arguments.number("target"), arguments.identifier("targetid")
    if target in (_HEAD, _STORE):
        nodes = await cluster.nodes(Role.HEAD if target == _HEAD else Role.STORAGE)
        node = nodes.get(number)
        if node is not None:
            await _report(cluster, requests.FailNode(node=node.id))
            return 0
    elif target == _DISK:
        disk = (await cluster.disks()).get(number)
        if disk is not None:
            await _report(cluster, requests.FailDisk(disk=disk.id, reason=f"by {cluster.caller}"))
            return 0
    elif target == _EXTENT:
        for volume in (await cluster.volumes()).values():
            if any(
                extent_number(volume, segment, leg) == number
                for segment in volume.segments
                for leg in segment.legs
            ):
                await _scrub(cluster, [volume])
                return 0
    raise FaultError(errno.EINVAL, f"there is no target {number:08x} of kind {target}")


async def notify_bad_blocks(cluster: Cluster, arguments: Arguments) -> int:
    """Scrubs the volumes that have data in these blocks; md rewrites unreadable data from another
    copy."""
    disk = (await cluster.disks()).get(arguments.identifier("pdskid"))
    blocks = set(arguments.numbers("blocks"))
    if disk is None:
        raise FaultError(errno.EINVAL, "there is no such disk")
    if any(not 0 <= block * GIB < disk.size_bytes for block in blocks):
        raise FaultError(errno.EINVAL, "a block is beyond the end of the disk")
    volumes = (await cluster.volumes()).values()
    await _scrub(cluster, [each for each in volumes if _has_data_in(each, disk, blocks)])
    return 0


def _has_data_in(volume: views.VolumeView, disk: views.DiskView, blocks: set[int]) -> bool:
    for segment in volume.segments:
        for leg in segment.legs:
            if (leg.node, leg.disk_path) == (disk.node, disk.path):
                end_bytes = leg.offset_bytes + segment.length_bytes // (segment.data_legs or 1)
                covered = range(leg.offset_bytes // GIB, -(-end_bytes // GIB))
                if any(block in covered for block in blocks):
                    return True
    return False


async def _scrub(cluster: Cluster, volumes: Iterable[views.VolumeView]) -> None:
    for volume in volumes:
        try:
            await cluster.ask(requests.ScrubVolume(volume=volume.id), requests.JobStarted)
        except (BusyError, ConflictError) as error:
            log.warning("cannot scrub volume %s for bad blocks: %s", volume.name, error.message)


async def _report(cluster: Cluster, request: requests.FailNode | requests.FailDisk) -> None:
    try:
        await cluster.ask(request, requests.Done)
    except ConflictError as error:
        log.warning("ignoring a failure reported by %s: %s", cluster.caller, error.message)


# --- registration by VastSky's agents ---------------------------------------------------------
#
# The agents are obsolete, but may still be installed on a host. On EEXIST the storage agent shuts
# its host down and the head agent retries in a tight loop. On EHOSTDOWN both wait a minute.


async def register_head(cluster: Cluster, arguments: Arguments) -> int:
    return _register(await cluster.nodes(Role.HEAD), arguments)


async def register_store(cluster: Cluster, arguments: Arguments) -> int:
    return _register(await cluster.nodes(Role.STORAGE), arguments)


def _register(nodes: dict[int, views.NodeView], arguments: Arguments) -> int:
    """Returns the id of the host that has one of the addresses."""
    addresses = arguments.texts("ip_data")
    if not addresses:
        raise FaultError(errno.EINVAL, "at least one address is required")
    for number, node in nodes.items():
        if set(addresses) & set(node.addresses):
            return number
    raise FaultError(
        errno.EHOSTDOWN,
        f"no cluster host with this role has the address {' or '.join(addresses)}"
        " (get a token with `vastskyctl cluster token`, then run `vastskyctl join TOKEN` on it)",
    )


async def register_disk(cluster: Cluster, arguments: Arguments) -> NoReturn:
    """Always fails: given an id, the agent would export the disk over iSCSI."""
    node = (await cluster.nodes(Role.STORAGE)).get(arguments.identifier("ssvrid"))
    path, sectors = arguments.text("local_path"), arguments.text("capacity")
    if node is None or not (sectors.isascii() and sectors.isdigit()):
        raise FaultError(errno.EINVAL, "unknown storage server or invalid capacity")
    for disk in (await cluster.disks()).values():
        if disk.node == node.id and path in (disk.path, disk.device):
            raise FaultError(errno.EBUSY, f"vastskyd already manages disk {disk.node}:{disk.path}")
    raise FaultError(
        errno.EINVAL,
        f"{node.id} has no enrolled disk {path} (`vastskyctl disk enrol {node.id}:{path}` adds it)",
    )


async def shut_down(cluster: Cluster, _: Arguments) -> int:
    """Always fails: unauthenticated clients must not power off hosts."""
    if any(volume.attachment is not None for volume in (await cluster.volumes()).values()):
        raise FaultError(errno.EBUSY, "a volume is attached")
    raise FaultError(errno.EOPNOTSUPP, "not supported; run `systemctl poweroff` on each host")

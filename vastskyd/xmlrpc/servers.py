"""XML-RPC methods that list and remove hosts and disks."""

import errno
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.ondisk.disk_metadata import AREA_START_BYTES
from vastskyd.model.state.reported_state import LegCondition
from vastskyd.model.units import GIB
from vastskyd.xmlrpc.arguments import Arguments
from vastskyd.xmlrpc.cluster import Cluster
from vastskyd.xmlrpc.faults import FaultError

# VastSky's priorities for hosts and disks, healthiest first.
_HIGH, _LOW, _EVACUATE, _OFFLINE, _FAULTY = 1, 2, 3, 4, 5
_REMOVABLE = (_OFFLINE, _FAULTY)
_TAKES_VOLUMES = (_HIGH, _LOW)
_DISK_PRIORITY: Final[Mapping[str, int]] = {
    "online": _HIGH,
    "enrolling": _HIGH,
    "failing": _EVACUATE,
    "draining": _EVACUATE,
    "failed": _FAULTY,
}


def disk_priority(disk: views.DiskView) -> int:
    """Returns the disk's priority. A failing disk counts as faulty once it is empty, so that it can
    be deleted."""
    if disk.state == "online" and disk.smart is not None and disk.smart.pending:
        return _LOW
    if disk.state == "failing" and not disk.volumes:
        return _FAULTY
    return _DISK_PRIORITY.get(disk.state, _OFFLINE)


def node_is_online(node: views.NodeView) -> bool:
    return node.state == "online"


def node_priority(node: views.NodeView) -> int:
    return _HIGH if node_is_online(node) else _OFFLINE


async def list_heads(cluster: Cluster, arguments: Arguments) -> list[dict[str, Any]]:
    found = _selected(await cluster.nodes(Role.HEAD), arguments, "hsvrid", "head server")
    volumes = (await cluster.volumes()).values()
    rebuilds = Counter(volume.head for volume in volumes for _ in _rebuilds(volume))
    return [{"hsvrid": number} | _host(node, rebuilds[node.id]) for number, node in found.items()]


async def list_stores(cluster: Cluster, arguments: Arguments) -> list[dict[str, Any]]:
    found = _selected(await cluster.nodes(Role.STORAGE), arguments, "ssvrid", "storage server")
    disks = (await cluster.disks()).values()
    volumes = (await cluster.volumes()).values()
    rebuilds = Counter(leg.node for volume in volumes for leg in _rebuilds(volume))
    return [
        {"ssvrid": number}
        | _host(node, rebuilds[node.id])
        | _space([disk for disk in disks if disk.node == node.id])
        for number, node in found.items()
    ]


async def list_disks(cluster: Cluster, arguments: Arguments) -> list[dict[str, Any]]:
    stores = await cluster.nodes(Role.STORAGE)
    wanted = _selected(stores, arguments, "ssvrid", "storage server")
    numbers = {node.id: number for number, node in wanted.items()}
    volumes = (await cluster.volumes()).values()
    rebuilds = Counter((leg.node, leg.disk_path) for volume in volumes for leg in _rebuilds(volume))
    return [
        {
            "ssvrid": numbers[disk.node],
            "pdskid": number,
            "priority": disk_priority(disk),
            "iscsi_path": ["", ""],
            "srp_name": "",
            "local_path": disk.path,
            "resync": rebuilds[disk.node, disk.path],
        }
        | _space([disk])
        for number, disk in (await cluster.disks()).items()
        if disk.node in numbers
    ]


async def list_events(_: Cluster, __: Arguments) -> list[dict[str, Any]]:
    """Returns an empty list, as VastSky's own manager always did."""
    return []


def _selected(
    nodes: dict[int, views.NodeView], arguments: Arguments, name: str, what: str
) -> dict[int, views.NodeView]:
    """Returns the node that the call specifies, or all nodes."""
    if not arguments.given(name):
        return nodes
    number = arguments.identifier(name)
    if number not in nodes:
        raise NotFoundError(f"there is no {what} with the id {number:08x}")
    return {number: nodes[number]}


def _host(node: views.NodeView, rebuilds: int) -> dict[str, Any]:
    return {"priority": node_priority(node), "ip_data": list(node.addresses), "resync": rebuilds}


def _space(disks: list[views.DiskView]) -> dict[str, int]:
    """Returns the disks' space in GiB. Each disk is rounded separately, so that a host's total
    equals the sum of its listed disks."""
    usable = [disk for disk in disks if disk_priority(disk) in _TAKES_VOLUMES]
    return {
        "available": sum(disk.free_bytes // GIB for disk in usable),
        "capacity": sum(max(0, disk.size_bytes - AREA_START_BYTES) // GIB for disk in disks),
    }


def _rebuilds(volume: views.VolumeView) -> list[views.LegView]:
    legs = (leg for segment in volume.segments for leg in segment.legs)
    return [leg for leg in legs if leg.condition == LegCondition.RECOVERING]


# --- removing ------------------------------------------------------------------------------


async def delete_disk(cluster: Cluster, arguments: Arguments) -> int:
    number = arguments.identifier("pdskid")
    disk = (await cluster.disks()).get(number)
    if disk is None:
        raise NotFoundError(f"there is no disk pdsk-{number:08x}")
    if disk_priority(disk) not in _REMOVABLE:
        raise FaultError(errno.EBUSY, f"disk {disk.node}:{disk.path} is {disk.state}")
    await cluster.do(requests.RetireDisk(disk=disk.id))
    return 0


async def delete_head(cluster: Cluster, arguments: Arguments) -> int:
    """Removes a host without disks. A host with disks must be removed as a storage server."""
    number, heads = arguments.identifier("hsvrid"), await cluster.nodes(Role.HEAD)
    disks = (await cluster.disks()).values()
    if number in heads and any(disk.node == heads[number].id for disk in disks):
        raise FaultError(errno.EBUSY, f"node {heads[number].id} is a storage server with disks")
    return await _delete_node(cluster, heads, number)


async def delete_store(cluster: Cluster, arguments: Arguments) -> int:
    stores = await cluster.nodes(Role.STORAGE)
    return await _delete_node(cluster, stores, arguments.identifier("ssvrid"))


async def _delete_node(cluster: Cluster, nodes: dict[int, views.NodeView], number: int) -> int:
    node = nodes.get(number)
    if node is None:
        raise NotFoundError(f"there is no server with the id {number:08x}")
    if node_priority(node) not in _REMOVABLE:
        raise FaultError(errno.EBUSY, f"node {node.id} is {node.state}")
    await cluster.ask(requests.RemoveNode(node=NodeId(node.id)), requests.Done)
    return 0

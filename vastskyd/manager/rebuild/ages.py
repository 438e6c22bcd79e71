"""Carries what is known about the ages of disks through a rebuild (docs/internals/safety.md)."""

from collections.abc import Mapping
from itertools import chain

from msgspec.structs import replace

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.protocol.host_inventory import InventoriedHost


def known_generations(
    before: ClusterState, hosts: Mapping[NodeId, InventoriedHost]
) -> dict[DiskId, int]:
    """Returns the highest generation of each disk that the old records or any host has seen."""
    known = {disk.id: disk.generation for disk in before.disks.values()}
    for host in hosts.values():
        stored = (each.witnessed for each in host.descriptions.values())
        for disk, generation in chain(host.inventory.witnessed, *stored):
            known[disk] = max(known.get(disk, 0), generation)
    return known


def is_copy_on(records: ClusterState, node: NodeId, disk: DiskId, generation: int) -> bool:
    known = records.disks.get(disk)
    return known is not None and known.node != node and 0 < generation < known.generation


def without_copies(records: ClusterState, host: InventoriedHost) -> InventoriedHost:
    """Omits older copies of other hosts' disks, whose originals may only be offline."""
    node, disks = host.inventory.node, host.inventory.disks
    own = tuple(each for each in disks if not is_copy_on(records, node, each.id, each.generation))
    described = {d.id: host.descriptions[d.id] for d in own if d.id in host.descriptions}
    return replace(host, inventory=replace(host.inventory, disks=own), descriptions=described)

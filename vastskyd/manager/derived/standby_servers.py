"""Chooses the export servers that run without exports, so that the clients of a moving volume wait
neither for a server's start nor for its stop."""

from collections.abc import Iterable
from typing import Final

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import ANY_HEAD, DiskId, NodeId

# Each server takes 12 MiB, and a query in every pass of its host.
ANY_HEADS_MAX: Final = 8


def standby_heads(records: ClusterState, disks: Iterable[DiskId]) -> set[NodeId]:
    """Returns the standby heads of the served volumes on the disks, even unreachable ones."""
    legs, on_disk = records.indexes.standby_legs, records.indexes.on_disk
    if not legs:
        return set()
    extents = (extent for disk in disks for extent in legs.keys() & on_disk.get(disk, ()))
    volumes = {volume for extent in extents for volume in legs[extent]}
    named = {head for volume in volumes for head in records.volumes[volume].standby}
    heads = {n.id for n in records.nodes.values() if Role.HEAD in n.roles and not n.unseen}
    takes_any = ANY_HEAD in named and ANY_HEAD not in records.nodes
    return heads if takes_any and len(heads) <= ANY_HEADS_MAX else heads & named

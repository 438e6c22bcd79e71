"""Chooses the hosts that the manager asks whether a node is alive."""

from collections.abc import Collection
from itertools import islice

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.space.racks import spread
from vastskyd.model.ids import NodeId

WITNESSES_MAX = 8
_EXAMINED_LEGS_MAX = 1000


def witnesses(
    records: ClusterState, node: NodeId, connected: Collection[NodeId], last: NodeId | None
) -> list[NodeId]:
    """Returns the host that reached the node `last`, one of the node's rack, and others from as
    many racks as possible. Hosts with legs of its volumes come first: its I/O needs only those."""
    volumes = map(records.volumes.__getitem__, sorted(records.indexes.attached_on.get(node, ())))
    legs = (leg for volume in volumes for segment in volume.segments for leg in segment.legs)
    disks = (records.disk_of(leg.extent) for leg in islice(legs, _EXAMINED_LEGS_MAX))
    stores, nodes = {disk.node for disk in disks if disk}, records.nodes
    ranked = sorted(nodes.keys() & connected, key=lambda each: (each not in stores, each))
    neighbours = (each for each in ranked if nodes[each].rack == nodes[node].rack)
    first = [each for each in (last, next(neighbours, None)) if each and each in ranked]
    return [*dict.fromkeys(first), *spread(nodes, ranked, first)][:WITNESSES_MAX]

"""Finds the volumes whose legs could be in more racks, and spreads hosts over racks."""

from collections import Counter
from collections.abc import Iterable, Mapping

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.records import Node, Volume
from vastskyd.model.ids import NodeId, VolumeId


def _rack_of(node: Node) -> str | tuple[NodeId]:
    """A host without a rack counts as a rack of its own."""
    return node.rack or (node.id,)


def count_racks(nodes: Iterable[Node]) -> int:
    return len({_rack_of(node) for node in nodes})


def spread(
    nodes: Mapping[NodeId, Node], ranked: Iterable[NodeId], chosen: Iterable[NodeId] = ()
) -> list[NodeId]:
    """Returns the ranked hosts that are not chosen yet, ordered so that each comes from a rack with
    the fewest hosts so far. Without racks, the order stays."""
    taken = nodes.keys() & chosen
    used, turns = Counter(_rack_of(nodes[node]) for node in taken), dict[NodeId, int]()
    for node in ranked:
        if node not in taken and node not in turns:
            turns[node] = used[rack := _rack_of(nodes[node])]
            used[rack] += 1
    return sorted(turns, key=turns.__getitem__)


def has_racks(context: PlanningContext) -> bool:
    return any(node.rack for node in context.records.nodes.values())


def crowded_racks(context: PlanningContext, volume: Volume) -> int:
    """Returns the value of `Volume.crowded_racks`."""
    nodes, found = context.records.nodes, []
    for segment in volume.active_segments():
        hosts = {context.node_of(leg.extent) for leg in segment.legs}
        known = [nodes[host] for host in hosts if host in nodes]
        if (racks := count_racks(known)) < min(len(known), volume.copies_of(segment)):
            found.append(racks)
    return min(found, default=0)


def in_too_few_racks(context: PlanningContext) -> set[VolumeId]:
    """Returns the volumes with legs in one rack although another has suitable disks."""
    records, found = context.records, set[VolumeId]()
    for (racks, disk_class, sector_bytes), volumes in records.indexes.crowded.items():
        hosts = [
            records.nodes[disk.node]
            for disk in map(records.disks.__getitem__, records.indexes.online)
            if disk_class in ("", disk.disk_class) and sector_bytes in (0, disk.sector_bytes)
            if not (context.is_evacuating(disk) or records.nodes[disk.node].lost)
        ]
        if racks < count_racks(hosts):
            found |= volumes
    return found

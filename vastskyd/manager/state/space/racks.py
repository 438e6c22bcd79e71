"""Finds the volumes whose legs could be in more racks."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.records import Node, Volume
from vastskyd.model.ids import VolumeId


def _count_racks(nodes: list[Node]) -> int:
    """A host without a rack counts as a rack of its own."""
    return len({node.rack or (node.id,) for node in nodes})


def has_racks(context: PlanningContext) -> bool:
    return any(node.rack for node in context.records.nodes.values())


def crowded_racks(context: PlanningContext, volume: Volume) -> int:
    """Returns the value of `Volume.crowded_racks`."""
    nodes, found = context.records.nodes, []
    for segment in volume.active_segments():
        hosts = {context.node_of(leg.extent) for leg in segment.legs}
        known = [nodes[host] for host in hosts if host in nodes]
        if (racks := _count_racks(known)) < min(len(known), volume.copies_of(segment)):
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
        if racks < _count_racks(hosts):
            found |= volumes
    return found

"""Adds up the raw capacity of disks, split by whether new extents can be allocated from it."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.disks import SERVING
from vastskyd.model.ids import NodeId
from vastskyd.model.units import format_size

_NEARLY_FULL = 0.95


@dataclass
class Space:
    """A capacity and its four disjoint parts. ClusterStatus describes them."""

    capacity_bytes: int = 0
    free_bytes: int = 0
    free_unreachable_bytes: int = 0
    free_unschedulable_bytes: int = 0

    @property
    def used_bytes(self) -> int:
        unusable_bytes = self.free_unreachable_bytes + self.free_unschedulable_bytes
        return self.capacity_bytes - self.free_bytes - unusable_bytes

    def add(self, context: PlanningContext, node: NodeId) -> None:
        """Adds the node's disks, except those that are lost or still being enrolled."""
        indexes, disks = context.records.indexes, context.records.disks
        used, online = indexes.used_bytes, indexes.online
        capacity_bytes = free_bytes = leaving_bytes = 0
        for disk_id in indexes.disks_of.get(node, ()):
            disk = disks[disk_id]
            area_bytes = disk.area_end_bytes - disk.area_start_bytes
            if disk_id in online:
                free_bytes += area_bytes - used.get(disk_id, 0)
            elif disk.state in SERVING:
                leaving_bytes += area_bytes - used.get(disk_id, 0)
            else:
                continue
            capacity_bytes += area_bytes
        self.capacity_bytes += capacity_bytes
        if not context.node_status[node].online:
            self.free_unreachable_bytes += free_bytes + leaving_bytes
        elif context.takes_extents(node):
            self.free_bytes += free_bytes
            self.free_unschedulable_bytes += leaving_bytes
        else:
            self.free_unschedulable_bytes += free_bytes + leaving_bytes


def space_of(context: PlanningContext, nodes: Iterable[NodeId]) -> Space:
    space = Space()
    for node in nodes:
        space.add(context, node)
    return space


def space_notes(space: Space) -> Iterator[str]:
    if space.used_bytes > _NEARLY_FULL * space.capacity_bytes:
        yield (
            f"the disks are nearly full ({format_size(space.free_bytes)} free): snapshots, backups"
            " and rebuilds need free space; enrol disks or delete volumes"
        )

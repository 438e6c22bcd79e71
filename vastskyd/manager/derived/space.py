"""Adds up the raw capacity of disks, and checks whether enough of it is free."""

from collections.abc import Iterable
from dataclasses import dataclass

from vastskyd.manager.rules.hosts.switch_off import legs_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.reserve import unplaced_bytes
from vastskyd.model.cluster.disks import SERVING
from vastskyd.model.cluster.records import FailureDomain
from vastskyd.model.ids import NodeId
from vastskyd.model.units import format_size

_FREE_MIN = 0.1
# `status` blocks the manager, so it examines no further host after this many legs and disks.
_EXAMINED_MAX = 2000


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


def lack_of_space(context: PlanningContext) -> str:
    """Describes a nearly full cluster. Free space on too few hosts is of no use for more copies."""
    hosts = [space_of(context, [node]) for node in context.records.nodes]
    sizes = [each.capacity_bytes for each in hosts if each.capacity_bytes]
    free = [each.capacity_bytes - each.used_bytes for each in hosts]
    if sum(free) < _FREE_MIN * sum(sizes):
        return f"the disks are nearly full ({format_size(sum(free))} free)"
    copies = min(context.records.the_cluster().copies, len(sizes))
    is_apart = copies and context.failure_domain is FailureDomain.HOST
    if is_apart and (fits := _usable(free, copies)) < _FREE_MIN * _usable(sizes, copies):
        return f"some hosts are nearly full: only {format_size(fits)} more fit with {copies} copies"
    return ""


def _usable(sizes: list[int], copies: int) -> int:
    """Returns how much data fits on hosts with this much space.

    >>> _usable([4, 4, 4], 2), _usable([9, 1, 1], 2)
    (6, 2)
    """
    sizes = sorted(sizes, reverse=True)
    return min(sum(sizes[large:]) // (copies - large) for large in range(copies))


def lack_of_reserve(context: PlanningContext) -> str:
    """Describes the fullest host whose legs could not all be rebuilt on the others. Hosts that are
    expected back count, so that the answer does not change with each reboot."""
    records, examined = context.records, 0
    hosts = {key: space_of(context, [key]) for key, node in records.nodes.items() if not node.lost}
    free = sorted(each.capacity_bytes - each.used_bytes for each in hosts.values())
    # The emptiest hosts may be the lost one and those with the segments' other legs.
    ample_bytes = sum(free[: -max((legs for _, legs in records.indexes.shapes), default=1)]) // 2
    for node in sorted(hosts, key=lambda node: -hosts[node].used_bytes):
        if hosts[node].used_bytes <= ample_bytes or examined >= _EXAMINED_MAX:
            break
        legs = [each for each in legs_of(context, records.nodes[node]) if each[0].copies > 1]
        others = (records.disks[disk] for disk in sorted(records.indexes.online))
        spaces = [
            context.space_on(disk)
            for disk in others
            if disk.node != node and disk.node in hosts and not context.is_evacuating(disk)
        ]
        examined += len(legs) + len(spaces)
        if size_bytes := unplaced_bytes(context, legs, spaces):
            return f"if {node} fails, no space is left to rebuild {format_size(size_bytes)} of legs"
    return ""

"""Adds up the raw capacity of disks, and checks whether enough of it is free."""

from collections.abc import Collection, Mapping
from operator import sub
from typing import NamedTuple

from vastskyd.manager.rules.hosts.switch_off import legs_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.geometry import default_copies
from vastskyd.manager.state.space.reserve import unplaced_bytes
from vastskyd.model.cluster.disks import SERVING
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.units import format_size

_FREE_MIN = 0.1
# `status` blocks the manager, so it examines no further host after this many legs and disks.
_EXAMINED_MAX = 2000


class Space(NamedTuple):
    """A capacity and its four disjoint parts. ClusterStatus describes them."""

    capacity_bytes: int = 0
    used_bytes: int = 0
    free_bytes: int = 0
    free_unreachable_bytes: int = 0
    free_unschedulable_bytes: int = 0


Spaces = Mapping[NodeId, Space]


def space_of(context: PlanningContext, node: NodeId) -> Space:
    """Adds up the node's disks, except those that are lost or still being enrolled."""
    records = context.records
    own, online = records.indexes.disks_of.get(node, frozenset()), records.indexes.online
    leaving = [disk for disk in own - online if records.disks[disk].state in SERVING]
    online_bytes, free_bytes = _size_and_free(context, own & online)
    other_bytes, leaving_bytes = _size_and_free(context, leaving) if leaving else (0, 0)
    capacity_bytes = online_bytes + other_bytes
    used_bytes = capacity_bytes - free_bytes - leaving_bytes
    if not context.node_status[node].online:
        return Space(capacity_bytes, used_bytes, 0, free_bytes + leaving_bytes, 0)
    if context.takes_extents(node):
        return Space(capacity_bytes, used_bytes, free_bytes, 0, leaving_bytes)
    return Space(capacity_bytes, used_bytes, 0, 0, free_bytes + leaving_bytes)


def _size_and_free(context: PlanningContext, ids: Collection[DiskId]) -> tuple[int, int]:
    disks, used = context.records.disks, context.records.indexes.used_bytes
    size_bytes = sum([(disk := disks[each]).area_end_bytes - disk.area_start_bytes for each in ids])
    return size_bytes, size_bytes - sum(filter(None, map(used.get, ids)))


def total(spaces: Spaces) -> Space:
    return Space(*map(sum, zip(*spaces.values(), strict=True)))


def lack_of_space(context: PlanningContext, spaces: Spaces) -> str:
    """Describes a nearly full cluster. Free space on too few hosts is of no use for more copies."""
    sizes = [each.capacity_bytes for each in spaces.values() if each.capacity_bytes]
    free = [each.capacity_bytes - each.used_bytes for each in spaces.values()]
    if sum(free) < _FREE_MIN * sum(sizes):
        return f"the disks are nearly full ({format_size(sum(free))} free)"
    copies = min(default_copies(context), len(sizes))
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


def lack_of_reserve(context: PlanningContext, spaces: Spaces) -> str:
    """Describes the fullest host whose legs could not all be rebuilt on the others. Hosts that are
    expected back count, so that the answer does not change with each reboot."""
    records, nodes, examined = context.records, context.records.nodes, 0
    sizes, used, _, unreachable, _ = zip(*spaces.values(), strict=True)
    # The emptiest hosts may be the failed one and those with the segments' other legs.
    most_legs = max((legs for _, legs in records.indexes.shapes), default=1)
    ample_bytes = (sum(sorted(map(sub, sizes, used))[:-most_legs]) - sum(unreachable)) // 2
    for used_bytes, node in sorted(zip(used, spaces, strict=True), reverse=True):
        if used_bytes <= ample_bytes or examined >= _EXAMINED_MAX:
            break
        if node not in nodes or nodes[node].lost:
            continue
        legs = [each for each in legs_of(context, nodes[node]) if each[0].copies > 1]
        others = (records.disks[disk] for disk in sorted(records.indexes.online))
        left = [
            context.space_on(disk)
            for disk in others
            if disk.node != node and not (nodes[disk.node].lost or context.is_evacuating(disk))
        ]
        examined += len(legs) + len(left)
        if size_bytes := unplaced_bytes(context, legs, left):
            return f"if {node} fails, no space is left to rebuild {format_size(size_bytes)} of legs"
    return ""

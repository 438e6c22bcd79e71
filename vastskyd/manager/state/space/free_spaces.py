"""Looks up the free space of disks, and caches it until a disk or its extents change."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import overload

import msgspec

from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.manager.state.space.placement import FreeSpace, Location, PlacementPolicy
from vastskyd.model.cluster.disks import Disk
from vastskyd.model.cluster.records import Node
from vastskyd.model.ids import DiskId, ExtentId, NodeId
from vastskyd.model.ondisk.disk_metadata import EXTENTS_MAX
from vastskyd.model.ranges import free_ranges
from vastskyd.model.units import SECTOR_BYTES

# How many of the emptiest nodes in each rack are candidates for a new volume.
_NODES_OF_RACK = 2


class _Known(msgspec.Struct, frozen=True):
    """A disk's free space, and the inputs that it was computed from."""

    disk: Disk
    node: Node
    extents: tuple[ExtentId, ...]
    space: FreeSpace


class FreeSpaces:
    def __init__(self) -> None:
        self._known: dict[DiskId, _Known] = {}

    def _forget_removed(self, disks: Mapping[DiskId, Disk]) -> None:
        """Runs before a disk is added, so that there are never more entries than disks."""
        if len(self._known) >= len(disks):
            self._known = {disk: known for disk, known in self._known.items() if disk in disks}

    def on(self, records: ClusterState, disk: Disk, zeroed_end_bytes: int) -> FreeSpace:
        """Returns the disk's free space. The result is shared, and callers must not modify it."""
        node, extents = records.nodes[disk.node], records.indexes.on_disk.get(disk.id, ())
        if (known := self._known.get(disk.id)) is None:
            self._forget_removed(records.disks)
        if (
            known is None
            or known.disk is not disk
            or known.node is not node
            or known.extents is not extents
            or known.space.zeroed_end_bytes != zeroed_end_bytes
        ):
            space = _free_space(records, disk, node, extents, zeroed_end_bytes)
            known = self._known[disk.id] = _Known(disk, node, extents, space)
        return known.space


class UsableSpaces(Sequence[FreeSpace]):
    """The free space of the disks that may take extents, computed lazily: a large cluster has
    thousands.
    """

    def __init__(
        self, space_on: Callable[[Disk], FreeSpace], records: ClusterState, disks: list[DiskId]
    ) -> None:
        self._space_on = space_on
        self._records = records
        self._disks = disks

    @overload
    def __getitem__(self, index: int) -> FreeSpace: ...
    @overload
    def __getitem__(self, index: slice) -> list[FreeSpace]: ...
    def __getitem__(self, index: int | slice) -> FreeSpace | list[FreeSpace]:
        if isinstance(index, slice):
            return [self._on(disk) for disk in self._disks[index]]
        return self._on(self._disks[index])

    def __len__(self) -> int:
        return len(self._disks)

    def __iter__(self) -> Iterator[FreeSpace]:
        return map(self._on, self._disks)

    def _on(self, disk: DiskId) -> FreeSpace:
        return self._space_on(self._records.disks[disk])


class SpaceContext(msgspec.Struct, frozen=True):
    """The part of PlanningContext that finds free space. Its last three fields are caches."""

    records: Transaction
    node_status: NodeStatuses
    spaces: FreeSpaces = msgspec.field(default_factory=FreeSpaces)
    usable_disks: dict[frozenset[DiskId], list[DiskId]] = {}
    most_free: dict[tuple[frozenset[DiskId], int], int] = {}

    def free_spaces(self) -> Sequence[FreeSpace]:
        """Returns the free space of each disk that may take extents now.

        Callers must not modify it.
        """
        online = self._working_disks()
        if online not in self.usable_disks:
            self.usable_disks[online] = [
                disk.id
                for disk in self.records.disks.values()
                if disk.id in online and self.takes_extents(disk.node)
            ]
        return UsableSpaces(self.space_on, self.records, self.usable_disks[online])

    def _working_disks(self) -> frozenset[DiskId]:
        indexes = self.records.indexes
        return indexes.online - indexes.hung if indexes.hung else indexes.online

    def space_on(self, disk: Disk) -> FreeSpace:
        """Returns the disk's free space. Callers must not modify it."""
        status = self.node_status[disk.node].disks.get(disk.id)
        return self.spaces.on(self.records, disk, 0 if status is None else status.zeroed_end_bytes)

    def takes_extents(self, node: NodeId) -> bool:
        """Returns whether the node can take new extents: it is online and not in maintenance."""
        return self.node_status[node].online and self.records.nodes[node].maintenance is None

    def free_bytes_most(self) -> int:
        """Returns the free space of the emptiest disk, cached until extents are deleted."""
        indexes = self.records.indexes
        key = indexes.online, indexes.deletions
        if key not in self.most_free:
            disks = [self.records.disks[disk] for disk in indexes.online]
            self.most_free[key] = max([self.free_bytes(disk) for disk in disks], default=0)
        return self.most_free[key]

    def free_bytes(self, disk: Disk) -> int:
        area_bytes = disk.area_end_bytes - disk.area_start_bytes
        return max(0, area_bytes - self.records.indexes.used_bytes.get(disk.id, 0))

    def emptiest_spaces(self, policy: PlacementPolicy, nodes_min: int) -> list[FreeSpace]:
        """Returns the free space that the policy allows on the emptiest nodes: at least `nodes_min`
        nodes, including some from each rack. Examining all disks of a large cluster is too slow.
        """
        near, disks = policy.near, list(self.records.disks.values())
        if policy.disk_class:
            disks = [disk for disk in disks if disk.disk_class == policy.disk_class]
        working = self._working_disks()
        by_size: dict[int, dict[NodeId, int]] = {}
        for disk in disks:
            if disk.id in working and not disk.slow:
                by_node = by_size.setdefault(disk.sector_bytes, {})
                by_node[disk.node] = by_node.get(disk.node, 0) + self.free_bytes(disk)
        chosen = {near} if near and self.takes_extents(near) else set()
        for by_node in by_size.values():
            taken: Counter[str] = Counter()
            for node in sorted(by_node, key=by_node.__getitem__, reverse=True):
                rack = self.records.nodes[node].rack
                enough = taken.total() >= nodes_min and taken[rack] >= _NODES_OF_RACK
                if not enough and self.takes_extents(node):
                    chosen.add(node)
                    taken[rack] += 1
        return policy.in_class(
            self.space_on(disk)
            for node in sorted(chosen)
            for disk in self.records.disks_of(node)
            if disk.id in working
        )

    def location(self, disk: Disk) -> Location:
        return location(disk, self.records.nodes[disk.node])

    def locations(self, extents: Iterable[ExtentId]) -> list[Location]:
        disks = [self.records.disk_of(extent) for extent in extents]
        return [self.location(disk) for disk in disks if disk is not None]


def _free_space(
    records: ClusterState,
    disk: Disk,
    node: Node,
    extents: tuple[ExtentId, ...],
    zeroed_end_bytes: int,
) -> FreeSpace:
    used = (records.extents[extent] for extent in extents)
    ranges = ((each.offset_bytes, each.offset_bytes + each.length_bytes) for each in used)
    return FreeSpace(
        location(disk, node),
        free_ranges((disk.area_start_bytes, disk.area_end_bytes), ranges),
        disk.clean,
        EXTENTS_MAX - len(extents),
        disk.slow,
        is_ssd=disk.smart is not None and disk.smart.last.wear_percent is not None,
        zeroed_end_bytes=zeroed_end_bytes,
    )


def location(disk: Disk, node: Node) -> Location:
    return Location(
        disk.id,
        disk.node,
        node.rack,
        disk.drive,
        is_file=bool(disk.file),
        sector_bytes=disk.sector_bytes or SECTOR_BYTES,
        disk_class=disk.disk_class,
    )

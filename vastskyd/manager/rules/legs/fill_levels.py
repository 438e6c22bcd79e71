"""Projects how full the disks will be once the marked and the planned moves are complete."""

import heapq
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Iterator
from functools import cached_property

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.marks import Targets, moving_segments, new_legs, targets_of
from vastskyd.manager.state.space.placement import FreeSpace, Location
from vastskyd.model.cluster.disks import Disk, DiskState, ExtentState
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Leg, Segment, Volume
from vastskyd.model.ids import DiskId, ExtentId, NodeId
from vastskyd.model.units import SECTOR_BYTES

_Racks = dict[str, list[tuple[float, DiskId]]]
"""The disks of one class and sector size in each rack, emptiest first, with their levels."""


class FillLevels:
    """A disk's level is the used share of its space. `wiping` holds the disks with released
    extents, which count as free but cannot be allocated yet."""

    def __init__(self, context: PlanningContext) -> None:
        self.wiping: set[DiskId] = set()
        self._context = context
        self._records = records = context.records
        self._added_bytes: Counter[DiskId] = Counter()
        self._targets: dict[ExtentId, DiskId] = {}
        self._spaces: dict[DiskId, FreeSpace] = {}
        self._sorted: dict[tuple[str, int], _Racks] | None = None
        for extent in map(records.extents.__getitem__, records.indexes.in_work):
            if extent.state is ExtentState.RELEASED:
                self.wiping.add(extent.disk)
                self._added_bytes[extent.disk] -= extent.length_bytes
        for volume, segment in moving_segments(context.volumes_to_show()):
            self._add_marks(volume, segment)

    def _add_marks(self, volume: Volume, segment: Segment) -> None:
        new, change = new_legs(self._context, segment), segment.change
        temporary = new if change is None else change.legs
        if change is not None and change.parity is not None:
            temporary += volume.segment(change.parity.journal).legs
        for leg in temporary:
            if (extent := self._records.extents.get(leg.extent)) is not None:
                self._added_bytes[extent.disk] -= extent.length_bytes
        for leaving, disk in targets_of(segment).items():
            if leaving in self._records.extents and disk in self._records.disks:
                self.move(leaving, disk, is_allocated=bool(new))

    def of(self, disk: Disk, more_bytes: int = 0) -> float:
        used_bytes = self._records.indexes.used_bytes.get(disk.id, 0)
        used_bytes += self._added_bytes.get(disk.id, 0) + more_bytes
        return used_bytes / max(1, disk.area_end_bytes - disk.area_start_bytes)

    def is_leaving(self, extent: ExtentId) -> bool:
        return extent in self._targets

    def disk_of(self, leg: Leg, targets: Targets | None = None) -> Disk | None:
        """Returns the disk on which the leg will be, if `targets` are applied too."""
        target = (targets or {}).get(leg.extent) or self._targets.get(leg.extent)
        return self._records.disks[target] if target else self._records.disk_of(leg.extent)

    def space_on(self, disk: Disk) -> FreeSpace:
        """Returns the disk's free space, without what moves will free. It must not be modified."""
        return self._spaces.get(disk.id) or self._context.space_on(disk)

    def move(self, leaving: ExtentId, to: DiskId, *, is_allocated: bool = False) -> None:
        extent, target = self._records.extents[leaving], self._records.disks[to]
        self._targets[leaving] = to
        self._add(extent.disk, -extent.length_bytes)
        self._add(to, extent.length_bytes)
        if not is_allocated and self.space_on(target).largest_bytes >= extent.length_bytes:
            self._spaces[to] = self.space_on(target).copy()
            self._spaces[to].take(extent.length_bytes)

    def _add(self, disk_id: DiskId, length_bytes: int) -> None:
        disk = self._records.disks.get(disk_id)
        if self._sorted is not None and disk is not None and self._is_usable(disk):
            rack = self._like(disk, disk.disk_class)[self._racks[disk.node]]
            del rack[bisect_left(rack, (self.of(disk), disk_id))]
            insort(rack, (self.of(disk, length_bytes), disk_id))
        self._added_bytes[disk_id] += length_bytes

    # --- finding disks --------------------------------------------------------------------

    def on_host(self, node: NodeId) -> list[Disk]:
        """Returns the host's usable disks, emptiest first."""
        return sorted(filter(self._is_usable, self._records.disks_of(node)), key=self.of)

    def emptiest_like(self, disk: Disk, disk_class: str, others: list[Location]) -> Iterator[Disk]:
        """Yields the disks of this class with the sector size of `disk`, emptiest first. It skips
        the racks and hosts to which a leg on `disk` cannot move because of its `others`."""
        taken = {each.rack for each in others} - {""}
        if self._records.nodes[disk.node].rack in taken:
            taken.clear()
        by_host = self._context.failure_domain is FailureDomain.HOST
        hosts = {each.node for each in others if by_host}
        racks = (some for rack, some in self._like(disk, disk_class).items() if rack not in taken)
        found = (self._records.disks[each] for _, each in heapq.merge(*racks))
        return (each for each in found if each.node not in hosts)

    def in_other_racks(self, disk: Disk, disk_class: str, used: list[Location]) -> Iterator[Disk]:
        """Yields the disks with the sector size of `disk` in racks that are not `used`: those of
        the class first, and of each class the emptiest first."""
        taken = {each.rack for each in used} - {""}
        for each in dict.fromkeys((disk_class, *(name for name, _ in self._kinds()))):
            racks = (some for rack, some in self._like(disk, each).items() if rack not in taken)
            yield from (self._records.disks[found] for _, found in heapq.merge(*racks))

    def lowest_like(self, disk: Disk) -> float:
        """Returns the lowest level of the disks with the same class and sector size."""
        return min(rack[0][0] for rack in self._like(disk, disk.disk_class).values())

    def above_emptiest(self, gap: float) -> Iterator[tuple[float, DiskId]]:
        """Yields the disks that are fuller than the emptiest of their kind by more than `gap`."""
        for racks in self._kinds().values():
            limit = min(rack[0][0] for rack in racks.values()) + gap
            for rack in racks.values():
                yield from (each for each in rack[bisect_left(rack, (limit,)) :] if each[0] > limit)

    def _like(self, disk: Disk, disk_class: str) -> _Racks:
        return self._kinds().get((disk_class, disk.sector_bytes or SECTOR_BYTES), {})

    def _kinds(self) -> dict[tuple[str, int], _Racks]:
        """Sorts the disks on first use: local copies need only those of one host."""
        if self._sorted is None:
            self._sorted = {}
            for disk in filter(self._is_usable, self._records.disks.values()):
                kind = disk.disk_class, disk.sector_bytes or SECTOR_BYTES
                rack = self._sorted.setdefault(kind, {}).setdefault(self._racks[disk.node], [])
                rack.append((self.of(disk), disk.id))
            for racks in self._sorted.values():
                for rack in racks.values():
                    rack.sort()
        return self._sorted

    def _is_usable(self, disk: Disk) -> bool:
        return disk.state is DiskState.ONLINE and disk.node in self._racks

    @cached_property
    def _racks(self) -> dict[NodeId, str]:
        """The rack of each host that takes extents."""
        nodes = self._records.nodes.values()
        return {node.id: node.rack for node in nodes if self._context.takes_extents(node.id)}

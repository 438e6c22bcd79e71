"""Caches the free space of each disk until its record, its extents or its zeroed space change."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import overload

import msgspec

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.space.placement import FreeSpace, Location
from vastskyd.model.cluster.disks import Disk
from vastskyd.model.cluster.records import Node
from vastskyd.model.ids import DiskId, ExtentId
from vastskyd.model.ondisk.disk_metadata import EXTENTS_MAX
from vastskyd.model.ranges import free_ranges
from vastskyd.model.units import SECTOR_BYTES


class _Known(msgspec.Struct, frozen=True):
    """A disk's free space, and the inputs that it was computed from."""

    disk: Disk
    node: Node
    extents: tuple[ExtentId, ...]
    space: FreeSpace


class FreeSpaces:
    def __init__(self) -> None:
        self._known: dict[DiskId, _Known] = {}

    def forget_others(self, disks: Mapping[DiskId, Disk]) -> None:
        if len(self._known) > len(disks):
            self._known = {disk: known for disk, known in self._known.items() if disk in disks}

    def on(self, records: ClusterState, disk: Disk, zeroed_end_bytes: int) -> FreeSpace:
        """Returns the disk's free space. The result is shared, and callers must not modify it."""
        node, extents = records.nodes[disk.node], records.indexes.on_disk.get(disk.id, ())
        known = self._known.get(disk.id)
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

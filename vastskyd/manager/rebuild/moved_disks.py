"""Finds the disks that a rebuild cannot tell from copies (docs/internals/safety.md)."""

from collections.abc import Mapping

from vastskyd.manager.rebuild.inventory_index import InventoryIndex, LocatedDisk
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.ids import DiskId, NodeId


def possible_copies(found: InventoryIndex) -> dict[DiskId, NodeId]:
    """Returns the former host of each disk that is in another host than its metadata names.

    It omits a disk that has moved together with all other legs of its segments, as when a cluster
    is reinstalled with new host names.
    """
    named = _named_hosts(found)
    moved = {disk: node for disk, node in named.items() if node != found.disks[disk].node}
    have_all_moved = len(moved) == len(named)
    return {
        disk: node
        for disk, node in moved.items()
        if not _has_moved_with_its_segments(found.disks[disk], moved, alone=have_all_moved)
    }


def _named_hosts(found: InventoryIndex) -> dict[DiskId, NodeId]:
    """Prefers a disk's own metadata, which omits the names only if it is full."""
    own: dict[DiskId, NodeId] = {}
    others: dict[DiskId, NodeId] = {}
    for extent in found.extents.values():
        for leg in extent.record.legs:
            if leg.node and leg.disk in found.disks:
                (own if leg.disk == extent.disk else others)[leg.disk] = leg.node
    return others | own


def _has_moved_with_its_segments(
    disk: LocatedDisk, moved: Mapping[DiskId, NodeId], *, alone: bool
) -> bool:
    """`alone` is the answer for a segment that has no other leg."""
    for extent in disk.description.extents:
        real = (leg.disk for leg in extent.legs if leg.disk and not source_volume(leg.disk))
        others = set(real) - {disk.inventory.id}
        if not (others <= moved.keys() if others else alone):
            return False
    return True

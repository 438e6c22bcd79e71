"""Determines the legs of a segment that is in use on a head while the records are rebuilt."""

import msgspec

from vastskyd.manager.rebuild.inventory_index import InventoryIndex, LocatedExtent
from vastskyd.manager.rebuild.parity import leg_count
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord, ExtentRecordState
from vastskyd.model.protocol.host_inventory import SegmentInventory, StackInventory
from vastskyd.model.state.desired_state import LegLocation
from vastskyd.model.state.quorum import recovery_quorum

CURRENT = (LegState.IN_SYNC, LegState.JOINING)


class AttachedLegs(msgspec.Struct, frozen=True):
    """The legs of an attached segment.

    `unexplained` legs are in use, but no disk records their location.
    """

    locations: tuple[LegLocation, ...]
    unexplained: tuple[ExtentId, ...]


def attached_legs(
    inventories: InventoryIndex,
    locations: tuple[LegLocation, ...],
    found: tuple[LocatedExtent, ...],
    reported: SegmentInventory,
    config: ExtentRecord,
) -> AttachedLegs:
    """Returns the segment's legs as its head reports them.

    The legs in the head's array hold all acknowledged writes; all other legs have left the in-sync
    set. An array member that the disks do not yet record as joining becomes joining, unless the set
    would otherwise not hold the data.
    """
    by_extent = {location.extent: location for location in locations}
    for each in found:
        if each.record.id in reported.in_sync:
            by_extent.setdefault(each.record.id, location_of(each))
    unexplained = [
        extent
        for extent in reported.in_sync
        if extent not in by_extent or _is_lost(inventories, by_extent[extent])
    ]
    current = [h for h in locations if h.state in CURRENT and h.extent in reported.in_sync]
    members = [h.extent for h in _committed(inventories, current, config)]
    needed = 1 if config.parity is None else config.parity.data_legs
    used: list[LegLocation] = []
    others: list[LegLocation] = []
    for location in by_extent.values():
        if location.extent in reported.in_sync:
            committed = len(members) < needed or location.extent in members
            state = LegState.IN_SYNC if committed else LegState.JOINING
            used.append(msgspec.structs.replace(location, state=state))
        else:
            others.append(
                msgspec.structs.replace(location, state=_state_out(inventories, location))
            )
    others.sort(key=lambda location: location.state is not LegState.BEHIND)
    return AttachedLegs(
        (*used, *others[: max(0, leg_count(config) - len(used))]), tuple(unexplained)
    )


def _committed(
    inventories: InventoryIndex, current: list[LegLocation], config: ExtentRecord
) -> list[LegLocation]:
    """Joining legs count, because they may have entered the set. But they must not hide that the
    missing legs were enough for a failover (`has_unseen_quorum`)."""

    def is_quorum(legs: list[LegLocation]) -> bool:
        unseen = sum(each.disk not in inventories.disks for each in legs)
        return unseen >= recovery_quorum(len(legs))

    certain = [each for each in current if each.state is LegState.IN_SYNC]
    is_hidden = config.parity is None and is_quorum(certain) and not is_quorum(current)
    return certain if certain and is_hidden else current


def newest_record(found: tuple[LocatedExtent, ...]) -> ExtentRecord:
    """Returns the latest description of a segment among those of its extents."""
    return max(found, key=lambda f: (f.record.set_revision, bool(f.record.legs))).record


def _state_out(inventories: InventoryIndex, location: LegLocation) -> LegState:
    if _is_lost(inventories, location):
        return LegState.FAILED
    return LegState.BEHIND if location.state in CURRENT else location.state


def _is_lost(inventories: InventoryIndex, location: LegLocation) -> bool:
    """Returns whether the leg's disk was found without the leg's extent."""
    there = inventories.extents.get(location.extent)
    if there is None:
        return location.disk in inventories.disks
    return is_wiping(there)


def location_of(found: LocatedExtent) -> LegLocation:
    """Returns the location of an extent whose segment no disk describes."""
    return LegLocation(
        extent=found.record.id,
        disk=found.disk,
        node=found.node,
        offset_bytes=found.record.offset_bytes,
        state=found.record.leg_state or LegState.IN_SYNC,
    )


def is_wiping(found: LocatedExtent) -> bool:
    return found.record.state is ExtentRecordState.WIPING


def reported_segment(
    stack: StackInventory, index: int, locations: tuple[LegLocation, ...]
) -> SegmentInventory:
    """Returns the head's report of the segment.

    During a layout change the head has two sets of legs; the set that the disks record is used.
    """
    found = next(
        (s for s in stack.segments if s.index == index), SegmentInventory(index=index, in_sync=())
    )
    if any(location.extent in found.others for location in locations):
        return msgspec.structs.replace(found, in_sync=found.others, others=())
    return found

"""Keeps the last free space from snapshots if other thin volumes need it.

A pool never shrinks, so deleting its snapshots later would not help the others. Sizes in this
module include all legs.
"""

from collections import Counter
from collections.abc import Iterable

from vastskyd.manager.state.absences import absent_spaces
from vastskyd.manager.state.context import PlanningContext, ThinClaim
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.pools import (
    DATA_MIN_BYTES,
    STEP_MIN_BYTES,
    allocated,
    is_thin,
    metadata_for,
    pool_report,
)
from vastskyd.manager.state.space.new_segments import Placed
from vastskyd.manager.state.space.placement import FreeSpace
from vastskyd.manager.state.space.sector_sizes import sector_bytes
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import DiskId

# Thin volumes may be overcommitted, so that their whole size cannot be kept.
_CAPACITY_SHARE = 10
# A pool grows in steps, whose extents have headers.
_OVERHEAD_SHARE = 16


def deprived_volumes(context: PlanningContext, volume: Volume, placed: Placed) -> list[str]:
    """Returns the names of the thin volumes whose reserve this extension would take.

    A pool gives way only to those whose snapshots hold less, so one of them can always use the
    reserve. It never has to leave more than its snapshots would hold with the extension.
    """
    held_bytes = max(_snapshot_bytes(context, volume), _unmeasured_bytes(context, volume))
    if not held_bytes:
        return []
    taken = Counter[DiskId]()
    for extent in (extent for segment in placed for extent in segment.all_extents()):
        taken[extent.disk] += extent.length_bytes
    sectors = sector_bytes(context, volume)
    spaces = [*context.free_spaces(), *absent_spaces(context)]
    spaces = [each for each in spaces if each.location.sector_bytes == sectors]
    disks = (context.records.disks[each.disk] for each in spaces)
    capacity_bytes = sum(disk.area_end_bytes - disk.area_start_bytes for disk in disks)
    most_bytes = min(capacity_bytes // _CAPACITY_SHARE, held_bytes + taken.total())
    before, after = free_by_domain(context, spaces), free_by_domain(context, spaces, taken)
    usable = {legs: usable_bytes(before, legs) for _, legs in context.records.indexes.shapes}
    can_grow = {legs for legs in usable if usable[legs] > legs * DATA_MIN_BYTES}
    for legs in sorted(can_grow):
        left_bytes = usable_bytes(after, legs)
        if left_bytes >= min(most_bytes, usable[legs]):
            continue
        others = [
            each
            for each in _claims(context, sectors)
            if each.legs >= legs
            and each.snapshot_bytes < held_bytes
            and each.name != volume.name
            and each.legs in can_grow
        ]
        if left_bytes < sum(each.needed_bytes for each in others):
            return sorted(each.name for each in others)
    return []


def free_by_domain(
    context: PlanningContext, spaces: Iterable[FreeSpace], taken: Counter[DiskId] | None = None
) -> list[int]:
    """Returns the free space of each failure domain, without what is `taken`."""
    free, by_host = Counter[str](), context.failure_domain is FailureDomain.HOST
    for space in spaces:
        taken_bytes = taken[space.disk] if taken else 0
        free[space.node if by_host else space.disk] += space.free_bytes - taken_bytes
    return list(free.values())


def usable_bytes(free: list[int], legs: int) -> int:
    """Returns how much of the domains' free space volumes with this many legs can use.

    >>> [usable_bytes([10, 100, 20], legs) for legs in (1, 2, 3, 4)]
    [130, 60, 30, 0]
    """
    ordered = sorted(free, reverse=True)
    return min(legs * sum(ordered[count:]) // (legs - count) for count in range(legs))


def with_all_legs(volume: Volume, data_bytes: int) -> int:
    parity_legs = LAYOUTS[volume.layout].parity_legs
    return data_bytes * volume.copies // (volume.copies - parity_legs if parity_legs else 1)


def _has_snapshots(volume: Volume) -> bool:
    pool = volume.pool
    return pool is not None and bool(pool.snapshots or pool.backups or pool.clones)


def _snapshot_bytes(context: PlanningContext, volume: Volume) -> int:
    """Returns the space that the pool has only for snapshots. Without a head's measurement, that is
    what exceeds the volume's size."""
    if not _has_snapshots(volume):
        return 0
    report = pool_report(context, volume)
    excess_bytes = allocated(volume.segments).data_bytes - volume.size_bytes
    return with_all_legs(volume, max(excess_bytes, report.snapshot_bytes if report else 0))


def _unmeasured_bytes(context: PlanningContext, volume: Volume) -> int:
    """Returns what the snapshots may hold while a thin volume has no device, without which its head
    cannot measure them. Nobody writes meanwhile, so an overestimate blocks nothing."""
    status = volume_status(context, volume) if is_thin(volume) and _has_snapshots(volume) else None
    if status is None or status.pool is None or status.size_bytes:
        return 0
    return with_all_legs(volume, status.pool.used_bytes)


def _needed_bytes(volume: Volume) -> int:
    """Returns what a thin volume lacks to be written once, and once more after a snapshot."""
    if volume.pool is None or volume.deleting or not is_thin(volume):
        return 0
    wanted_bytes = volume.size_bytes * (1 + _has_snapshots(volume))
    data_bytes = wanted_bytes - allocated((*volume.segments, *volume.growing)).data_bytes
    if data_bytes <= 0:
        return 0
    data_bytes += STEP_MIN_BYTES + data_bytes // _OVERHEAD_SHARE
    return with_all_legs(volume, data_bytes + metadata_for(data_bytes, volume.pool.block_bytes))


def _claims(context: PlanningContext, sectors: int) -> list[ThinClaim]:
    if sectors not in context.thin_claims:
        context.thin_claims[sectors] = [
            ThinClaim(volume.name, volume.copies, needed_bytes, _snapshot_bytes(context, volume))
            for volume in context.records.volumes.values()
            if (needed_bytes := _needed_bytes(volume)) and sector_bytes(context, volume) == sectors
        ]
    return context.thin_claims[sectors]

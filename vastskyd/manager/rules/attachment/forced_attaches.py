"""Remembers the disks on which a former head may have continued after a forced attach.

A head drops legs without a manager while it has a write quorum. If a forced attach omits that many,
their extents are left out of the desired states until md's superblocks have shown whether it did
(rebuild/unfenced_legs.py). Their hosts then neither export, update nor wipe them.
"""

from collections.abc import Collection, Iterator

from msgspec.structs import replace

from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.histories import ForcedAttach
from vastskyd.model.cluster.records import Layout, LegState, Segment, Volume
from vastskyd.model.ids import DiskId, ExtentId, VolumeId
from vastskyd.model.state.quorum import recovery_set, write_quorum
from vastskyd.model.state.reported_state import DiskCondition

# The sum of the disks of all entries. It keeps the cluster's record below etcd's limit.
DISKS_MAX = 8192


def forced_attaches(records: ClusterState) -> tuple[ForcedAttach, ...]:
    return next((each.forced_attaches for each in records.cluster.values()), ())


def _has_quorum(volume: Volume, segment: Segment, omitted: Collection[ExtentId]) -> bool:
    legs = recovery_set(segment)
    is_md = volume.layout_of(segment) is Layout.RAID1
    return is_md and sum(leg in omitted for leg in legs) >= write_quorum(len(legs))


def tainted_legs(volume: Volume, segment: Segment, omitted: Collection[ExtentId]) -> list[ExtentId]:
    """Returns the legs that may have writes which the fenced legs' bitmap does not cover.

    The former head also writes to a leg that it is resyncing. md would take that leg back without a
    full resync, even with a higher event count (drivers/md/md.c, super_1_validate).
    """
    if not _has_quorum(volume, segment, omitted):
        return list(omitted)
    others = segment.in_state(LegState.BEHIND, LegState.REBUILDING, LegState.JOINING)
    return [*omitted, *(leg for leg in others if leg not in recovery_set(segment))]


def note_unfenced(
    records: Transaction, volume: Volume, omitted: Collection[ExtentId], *, went_back: bool = False
) -> None:
    """Notes the disks of the omitted legs, if those of any segment are a write quorum, or if the
    volume `went_back` to older legs."""

    def disks_of(legs: Collection[ExtentId]) -> set[DiskId]:
        return {records.extents[leg].disk for leg in legs if leg in records.extents}

    used = [leg for each in volume.segments for leg in recovery_set(each) if leg not in omitted]
    own = (e for e in forced_attaches(records) if (e.volume, e.epoch) == (volume.id, volume.epoch))
    noted = {disk for each in own for disk in each.disks}
    disks = sorted(records.disks.keys() & disks_of(omitted) - disks_of(used) - noted)
    may_differ = went_back or any(_has_quorum(volume, each, omitted) for each in volume.segments)
    if not (disks and may_differ):
        return
    cluster = records.the_cluster()
    unseen = (each for each in map(records.disks.__getitem__, disks) if _is_unseen(each))
    earlier = {each.history for each in unseen} - {cluster.history.number}
    new = ForcedAttach(
        volume=volume.id,
        repository=volume.repository,
        epoch=volume.epoch,
        history=max(earlier, default=volume.epoch),
        disks=tuple(disks),
        went_back=went_back,
    )
    entries = [*cluster.forced_attaches, new]
    while sum(len(each.disks) for each in entries) > DISKS_MAX:
        del entries[0]
    records.update(cluster, forced_attaches=tuple(entries))


def _is_unseen(disk: Disk) -> bool:
    return disk.state is DiskState.UNSEEN


def note_examined(records: Transaction, disks: Collection[DiskId]) -> None:
    entries = (
        replace(each, disks=tuple(disk for disk in each.disks if disk not in disks))
        for each in forced_attaches(records)
    )
    records.update(records.the_cluster(), forced_attaches=tuple(e for e in entries if e.disks))


def withheld_volumes(records: ClusterState, disk: DiskId) -> set[VolumeId]:
    """Returns the volumes whose extents on the disk must not change before it is examined."""
    entries = (each for each in forced_attaches(records) if disk in each.disks)
    return {volume for each in entries for volume in (each.volume, each.second_volume)}


def unexamined_disks(records: ClusterState) -> Iterator[Disk]:
    """Omits unseen and retired disks, which a readmission or a rebuild examines."""
    noted = {disk for each in forced_attaches(records) for disk in each.disks}
    disks = (records.disks[each] for each in sorted(noted) if each in records.disks)
    return (each for each in disks if not _is_unseen(each))


def can_be_examined(context: PlanningContext, disk: Disk) -> bool:
    """Returns whether the disk is back, and its host has removed the former head's exports."""
    host = context.node_status[disk.node]
    status = host.disks.get(disk.id) if host.online and host.fresh else None
    return status is not None and status.condition is DiskCondition.PRESENT

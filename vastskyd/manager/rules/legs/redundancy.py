"""Updates each segment's in-sync set from the head's reports, and replaces legs that are lost."""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Sequence

import msgspec

from vastskyd.manager.rules.legs.bad_sectors import mirror_obstacle
from vastskyd.manager.rules.legs.copy_budget import CopyBudget, disks_of
from vastskyd.manager.rules.legs.hung_disks import GIVE_UP_S, blocking_legs, hung_s
from vastskyd.manager.state.clones import is_on_source
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext, disk_name, segment_name
from vastskyd.manager.state.first_reports import absence_limit_s
from vastskyd.manager.state.kept_legs import release_leg, release_oldest
from vastskyd.manager.state.leg_status import (
    active_legs,
    extent_status,
    head_drops_legs,
    is_readable,
    leg_statuses,
    needs_migration,
)
from vastskyd.manager.state.lost_legs import is_unseen, may_be_fenced
from vastskyd.manager.state.managers.pair import awaits_readmission
from vastskyd.manager.state.older_legs import is_last_resort
from vastskyd.manager.state.space.leg_placement import place_replacement
from vastskyd.manager.state.space.placement import FreeSpace, PlacedExtent
from vastskyd.manager.state.work_history import DROPOUTS_MAX
from vastskyd.model.cluster.disks import DiskState, ExtentState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.maintenance import joint_stage
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import Leg, LegState, Segment, Volume
from vastskyd.model.cluster.transitions import HEAD_HAS_VOLUME
from vastskyd.model.errors import ConflictError, DeviceError
from vastskyd.model.ids import DiskId, ExtentId, NodeId
from vastskyd.model.segment_layout import leg_data_length
from vastskyd.model.state.quorum import (
    can_recover_without,
    legs_entering,
    legs_leaving,
    recovery_set,
    spare_legs,
    unfillable_legs,
)
from vastskyd.model.state.reported_state import (
    ExtentCondition,
    LegCondition,
    SegmentStatus,
    VolumeStatus,
)
from vastskyd.model.units import format_size

# Module constants for speed: these are compared for each leg of a large cluster.
_LOST = frozenset({DiskState.MISSING, DiskState.FAILED})
_LOST_EXTENT = ExtentCondition.FAILED
_STALE = (LegState.BEHIND, LegState.REBUILDING)

_FAILED_LEGS_MAX, _UNSTABLE_PAUSE_S = 3, 60.0

# --- following the head's reports ---------------------------------------------------------


def follow_head(context: PlanningContext) -> None:
    """Updates each segment's in-sync set as far as its head's report allows."""
    for volume in context.volumes():
        attachment = volume.attachment
        if attachment is None or attachment.state not in HEAD_HAS_VOLUME:
            continue
        node_status = context.node_status[attachment.head]
        status = node_status.volumes.get(volume.id)
        if not node_status.online or not node_status.fresh or status is None:
            continue
        if status.epoch != attachment.epoch:
            continue
        if may_be_fenced(context, volume):
            _drop_found_legs(context, volume, status)
        else:
            _follow_volume(context, volume, status, current=node_status.current)


def _drop_found_legs(context: PlanningContext, volume: Volume, status: VolumeStatus) -> None:
    """Lets writes continue on unseen legs whose hosts still serve them. Every write quorum of the
    remaining set has a leg that a failover would have fenced."""
    by_index = {segment.index: segment for segment in status.segments}
    for segment in volume.active_segments():
        if (reported := by_index.get(segment.index)) is None:
            continue
        drops_legs = head_drops_legs(context, volume, segment)
        changes = legs_leaving(segment, reported, drops_legs=drops_legs)
        if not changes or any(is_unseen(context.records, each) for each in changes):
            continue
        if can_recover_without(segment, changes, answering_legs(context, reported, changes)):
            volume = context.put_segment(volume, context.with_leg_states(segment, changes))
            _report_changes(context, volume, segment, changes, reported, surplus=False)


def _follow_volume(
    context: PlanningContext, volume: Volume, status: VolumeStatus, *, current: bool
) -> None:
    by_index = {segment.index: segment for segment in status.segments}
    first = volume.segments[0]
    for segment in volume.active_segments():
        reported = by_index.get(segment.index)
        if reported is None or not segment.legs:  # a database rebuild has not seen its disks
            continue
        changes = legs_leaving(
            segment, reported, drops_legs=head_drops_legs(context, volume, segment)
        )
        # With parity, no other head can have continued without the remaining legs.
        leaving = () if segment.parity else changes
        answering = answering_legs(context, reported, leaving) if changes else ()
        if not can_recover_without(segment, changes, answering):
            if segment.parity is None:
                continue
            changes = {}  # writes may be waiting for a rebuilt leg to enter the set
        if not changes and current:  # an outdated report can only remove legs
            changes = _allowed_by_disks(context, segment, legs_entering(segment, reported))
            changes |= _legs_to_fail(context, segment, reported)
        active = active_legs(reported.legs)
        after = context.with_leg_states(segment, changes)
        is_new = reported.created and not segment.initialised and active.issuperset(after.in_sync())
        if is_new and _is_counted(context, first, segment):
            after = msgspec.structs.replace(after, initialised=True)
        if reported.created and segment.in_doubt and active.issuperset(recovery_set(after)):
            after = msgspec.structs.replace(after, in_doubt=False)
        if after != segment:
            surplus = len(segment.in_sync()) > volume.copies_of(segment)
            volume = context.put_segment(volume, after)
            _report_changes(context, volume, segment, changes, reported, surplus=surplus)
            for leg in segment.legs:
                if leg.is_new and changes.get(leg.extent) is LegState.IN_SYNC:
                    release_oldest(context, volume, segment)
        _track_rebuilds(context, volume, after, reported)
        _mark_partial_legs(context, after, reported)


def answering_legs(
    context: PlanningContext, reported: SegmentStatus, leaving: Collection[ExtentId] = ()
) -> set[ExtentId]:
    """Returns the active legs whose hosts are certainly alive: the host has just answered, or only
    its vastskyd is down while the head still has a connection."""
    found = set()
    for leg in reported.legs:
        node = context.node_of(leg.extent)
        if leg.condition is not LegCondition.ACTIVE or leg.away or node is None:
            continue
        if awaits_readmission(context, leg.extent, leaving):
            continue
        if context.has_answered(node) or context.ping_timed_out(node):
            found.add(leg.extent)
    return found


def _legs_to_fail(
    context: PlanningContext, segment: Segment, reported: SegmentStatus
) -> dict[ExtentId, LegState]:
    """Returns the legs that cannot be resynced, except those whose disk may return."""
    return {
        extent: state
        for extent, state in unfillable_legs(segment, reported).items()
        if not is_condemned(context.records, extent)
    }


def _allowed_by_disks(
    context: PlanningContext, segment: Segment, changes: dict[ExtentId, LegState]
) -> dict[ExtentId, LegState]:
    """Returns the changes without legs that may not enter the in-sync set yet. A leg enters only
    after a disk of the set has recorded it as joining. So after a loss of the database the disks
    always name every leg that may be in the set."""
    known = _is_recorded(context, segment)
    return {e: s for e, s in changes.items() if known or s is not LegState.IN_SYNC}


def _is_counted(context: PlanningContext, first: Segment, segment: Segment) -> bool:
    """Returns whether a disk of the `first` segment has recorded that the volume has this one. It
    is not written before, so that a database rebuild can omit the segments that none counts."""
    if not segment.index or is_journal(segment.index) or _is_recorded(context, first):
        return True
    # Until a clone is copied, only its future legs have disks, and the copy waits for this segment.
    is_uncopied = any(is_on_source(context, leg) for leg in first.legs)
    future = first.change.legs if first.change and is_uncopied else ()
    statuses = filter(None, (extent_status(context, leg.extent) for leg in future))
    return any(status.set_revision >= first.revision for status in statuses)


def _is_recorded(context: PlanningContext, segment: Segment) -> bool:
    statuses = filter(None, (extent_status(context, extent) for extent in segment.in_sync()))
    return max((status.set_revision for status in statuses), default=0) >= segment.revision


def _report_changes(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    changes: dict[ExtentId, LegState],
    reported: SegmentStatus,
    *,
    surplus: bool,
) -> None:
    """Emits events for the changed legs and ends their rebuild jobs.

    `surplus`: the segment had an extra leg, so dropping one is no loss.
    """
    written = {leg.extent: leg.written_bytes for leg in reported.legs}
    for extent, state in changes.items():
        what = _leg_name(context, volume, segment, extent)
        if state in (LegState.BEHIND, LegState.FAILED):
            note_dropout(context, volume, segment, extent)
        if state is LegState.IN_SYNC:
            context.event(Severity.INFO, "leg-in-sync", volume.id, f"{what} is in sync")
            for job in _rebuild_jobs(context, volume, extent):
                context.end_job(job, f"redundancy restored{_written_note(written.get(extent, 0))}")
        elif state is LegState.JOINING:
            # A short resync may end before it is first reported; it still gets a job.
            if not _rebuild_jobs(context, volume, extent):
                _start_rebuild(context, volume, segment, extent)
        elif state is LegState.FAILED or not surplus:
            why = "failed" if state is LegState.FAILED else "fell behind"
            context.event(Severity.WARNING, "leg-lost", volume.id, f"{what} {why}")


def note_dropout(
    context: PlanningContext, volume: Volume, segment: Segment, extent: ExtentId
) -> None:
    """Remembers that the leg has dropped out, unless its host is in maintenance."""
    disk = context.records.disk_of(extent)
    if disk is not None and context.records.nodes[disk.node].maintenance is None:
        times = context.history.dropouts.setdefault((volume.id, segment.index, disk.id), {})
        times[extent, segment.revision] = context.monotonic_s
        if len(times) > DROPOUTS_MAX:
            del times[next(iter(times))]


def _track_rebuilds(
    context: PlanningContext, volume: Volume, segment: Segment, reported: SegmentStatus
) -> None:
    """Starts a job for each resyncing leg that has none, such as a leg that has returned."""
    behind = () if segment.unreadable else segment.in_state(LegState.BEHIND, LegState.REBUILDING)
    for status in reported.legs:
        recovering = status.condition is LegCondition.RECOVERING
        if (
            recovering
            and status.extent in behind
            and not _rebuild_jobs(context, volume, status.extent)
        ):
            _start_rebuild(context, volume, segment, status.extent)


def _mark_partial_legs(context: PlanningContext, segment: Segment, reported: SegmentStatus) -> None:
    """Records that a resync mixes new blocks with a stale leg's old ones. If this report is lost,
    the leg's own metadata still shows it (storage/partial_legs.py)."""
    for status in reported.legs:
        if status.condition is LegCondition.RECOVERING:
            extent = context.records.extents.get(status.extent)
            if extent and extent.id in segment.in_state(LegState.BEHIND):
                context.records.update(extent, partial=True)


def _start_rebuild(
    context: PlanningContext, volume: Volume, segment: Segment, extent: ExtentId
) -> None:
    context.start_job(
        JobKind.REBUILD,
        volume.id,
        volume.name,
        total_bytes=rebuild_bytes(segment),
        segment=segment.index,
        extent=extent,
    )


def rebuild_bytes(segment: Segment) -> int:
    return leg_data_length(segment.length_bytes, segment.parity.data_legs if segment.parity else 1)


def _written_note(written_bytes: int) -> str:
    return f"; {format_size(written_bytes)} were written to it" if written_bytes else ""


def _rebuild_jobs(context: PlanningContext, volume: Volume, extent: ExtentId) -> list[Job]:
    return [
        job
        for job in context.running_jobs(JobKind.REBUILD, subject=volume.id)
        if job.extent == extent
    ]


def end_rebuilds(context: PlanningContext, volume: Volume, extents: Iterable[ExtentId]) -> None:
    """Fails the rebuild jobs of legs that are no longer needed."""
    for extent in extents:
        for job in _rebuild_jobs(context, volume, extent):
            context.fail_job(job, ConflictError("the leg is no longer needed"))


# --- adding and removing legs -------------------------------------------------------------


def add_leg(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    placed: PlacedExtent,
    *,
    event: str,
    text: str,
    replaces: ExtentId | None = None,
) -> Volume:
    """Adds a leg to the segment, emits an event of this kind and text, and returns the volume.

    The leg that it `replaces` leaves the segment at once.
    """
    extent = context.new_extent(volume, segment.index, placed)
    state = LegState.REBUILDING if segment.initialised else LegState.IN_SYNC
    new = Leg(extent=extent.id, state=state, since_s=context.wall_s, transport=volume.transport)
    legs = (*segment.legs, new)
    if replaces is not None:
        legs = tuple(new if leg.extent == replaces else leg for leg in segment.legs)
        release_leg(context, volume, segment, replaces)
    volume = context.put_segment(volume, msgspec.structs.replace(segment, legs=legs))
    if segment.initialised and volume.attachment is not None:
        _start_rebuild(context, volume, segment, extent.id)
    message = f"volume {volume.name}, {segment_name(volume, segment)}: {text}"
    context.event(Severity.INFO, event, volume.id, message)
    return volume


def remove_leg(context: PlanningContext, volume: Volume, index: int, extent: ExtentId) -> None:
    """Removes a leg that is out of sync and has been replaced."""
    volume = context.records.volumes[volume.id]
    segment = volume.segment(index)
    report_removal(context, volume, segment, extent)
    release_leg(context, volume, segment, extent)
    rest = tuple(leg for leg in segment.legs if leg.extent != extent)
    context.put_segment(volume, msgspec.structs.replace(segment, legs=rest))
    end_rebuilds(context, volume, [extent])


def report_removal(
    context: PlanningContext, volume: Volume, segment: Segment, extent: ExtentId
) -> None:
    message = f"{_leg_name(context, volume, segment, extent)} is no longer used"
    context.event(Severity.INFO, "leg-moved", volume.id, message)


def _leg_name(context: PlanningContext, volume: Volume, segment: Segment, extent: ExtentId) -> str:
    disk = context.records.disk_of(extent)
    where = extent if disk is None else disk_name(disk)
    return f"volume {volume.name}, {segment_name(volume, segment)}: the leg on {where}"


# --- replacing lost legs ------------------------------------------------------------------


def is_condemned(
    state: ClusterState, extent: ExtentId, condition: ExtentCondition | None = None
) -> bool:
    """Returns whether the leg's disk, or its extent there, is lost."""
    disk = state.disk_of(extent)
    return disk is None or disk.state in _LOST or condition is _LOST_EXTENT


def replace_lost_legs(context: PlanningContext) -> None:
    """Replaces lost legs by new extents, first in segments with the fewest legs in sync."""
    lost = [
        (_urgency(segment), volume.id, segment.index, leg.extent)
        for volume, segment, leg in context.legs()
        if is_lost(context, volume, segment, leg)
    ]
    rebuilds = rebuilds_by_disk(context) if lost else Counter()
    for _, volume_id, index, extent in sorted(lost):
        if context.has_started_enough(volume_id):
            continue
        volume = context.records.volumes[volume_id]
        replace_leg(context, volume, volume.segment(index), extent, rebuilds, context.free_spaces())


def _urgency(segment: Segment) -> tuple[int, bool]:
    """Sorts segments with less redundancy first, and among them journals, which are small."""
    return spare_legs(segment, len(segment.in_sync())), not is_journal(segment.index)


def rebuilds_by_disk(context: PlanningContext) -> Counter[DiskId]:
    """Returns how many legs wait to be read from or written to each disk. A lost leg counts at the
    disks that it will be copied from."""
    rebuilds: Counter[DiskId] = Counter()
    volumes = context.volumes()
    volumes += filter(None, map(context.records.volumes.get, context.pending.skipped()))
    for volume in volumes:
        for segment in volume.active_segments():
            for leg in segment.legs:
                if leg.state not in (LegState.IN_SYNC, LegState.JOINING):
                    rebuilds.update(disks_of(context, {leg.extent, *segment.in_sync()}))
    return rebuilds


def is_lost(context: PlanningContext, volume: Volume, segment: Segment, leg: Leg) -> bool:
    """Returns whether the leg must be replaced.

    If this is still true after a pass, no disk has space for a replacement.
    """
    if segment.in_doubt:  # no leg is replaced before the head has assembled the array
        return False
    if may_be_needed(context, volume, segment, leg):
        return False
    if leg.state is LegState.FAILED:
        return True
    # A leg must first leave the in-sync set through the head's report, since the head may still
    # count it when it acknowledges writes. Only a segment that was never written to needs no such
    # report.
    if leg.state in (LegState.IN_SYNC, LegState.JOINING) and (
        segment.initialised or volume.attachment is not None
    ):
        return False
    if not LAYOUTS[volume.layout_of(segment)].redundant and segment.initialised:
        return False
    if leg.extent in blocking_legs(context, volume):  # md could not remove it
        return False
    moves_without_copy = not segment.initialised and needs_migration(context, leg.extent)
    return moves_without_copy or is_gone(context, leg.extent)


def may_be_needed(context: PlanningContext, volume: Volume, segment: Segment, leg: Leg) -> bool:
    """Returns whether a leg may hold data that the in-sync legs cannot restore. With parity, it may
    have been rebuilt completely just before another one was lost."""
    if leg.state is LegState.IN_SYNC or not segment.initialised:
        return False
    if segment.parity is None:
        extent = context.records.extents.get(leg.extent)
        return extent is not None and is_last_resort(context, volume, extent)
    status = leg_statuses(context, volume).get(leg.extent)
    is_member = status is not None and status.condition in (LegCondition.ACTIVE, LegCondition.HELD)
    return is_member or not is_readable(context, segment)


def is_gone(context: PlanningContext, extent: ExtentId) -> bool:
    """Returns whether the leg's disk or host is not expected to return."""
    node = context.node_of(extent)
    status = None if node is None else context.node_status.extent(node, extent)
    if is_condemned(context.records, extent, None if status is None else status.condition):
        return True
    if node is None or _disk_has_vanished(context, extent):
        return True
    disk = context.records.disk_of(extent)
    if disk is not None and disk.state is DiskState.DRAINING and context.is_dead(node):
        return True  # the disk is being retired
    if disk is not None and (stalled_s := hung_s(context, disk)) >= GIVE_UP_S:
        return context.is_evacuating(disk) or stalled_s >= rebuild_delay_s(context, node)
    away_s = context.node_status[node].unreachable_s(context.monotonic_s)
    return away_s > 0 and away_s >= rebuild_delay_s(context, node)


def rebuild_delay_s(context: PlanningContext, node: NodeId) -> float:
    """Returns how long the node may be unreachable before its copies are rebuilt elsewhere."""
    known = context.records.nodes.get(node)
    if known is not None and known.lost and not known.powered_off:
        return 0.0
    if known is not None and known.maintenance is not None:
        return math.inf
    return absence_limit_s(context, node, context.policy.rebuild_delay_s)


def _disk_has_vanished(context: PlanningContext, extent: ExtentId) -> bool:
    """Returns whether the disk was missing from its host when the records were rebuilt."""
    disk = context.records.disk_of(extent)
    unseen = disk is not None and disk.state is DiskState.UNSEEN
    return unseen and disk is not None and not context.records.nodes[disk.node].unseen


def replace_leg(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    lost: ExtentId,
    rebuilds: Counter[DiskId],
    spaces: Sequence[FreeSpace],
) -> None:
    if len(segment.legs) > volume.copies_of(segment):
        remove_leg(context, volume, segment.index, lost)
        return
    placed, old = None, context.records.disk_of(lost)
    if unstable := unstable_disks(context, volume, segment):
        spaces = [space for space in spaces if space.disk not in unstable]
    if old is not None and old.slow:  # QEMU adds no export while another one waits for its disk
        elsewhere = [space for space in spaces if space.node != old.node]
        placed = place_replacement(context, volume, segment, lost, elsewhere, rebuilds)
    placed = placed or place_replacement(context, volume, segment, lost, spaces, rebuilds)
    if placed is None:
        return
    context.started.add(lost)
    rebuilds[placed.disk] += 1
    for job in _rebuild_jobs(context, volume, lost):
        context.fail_job(job, DeviceError("the leg was lost and is rebuilt elsewhere"))
    text = f"a lost leg is rebuilt on {disk_name(context.records.disks[placed.disk])}"
    add_leg(context, volume, segment, placed, event="leg-replaced", text=text, replaces=lost)


def unstable_disks(context: PlanningContext, volume: Volume, segment: Segment) -> set[DiskId]:
    """Returns the disks on which the segment's legs keep failing, such as a full thinly provisioned
    one. It would get a new leg several times a second, even beside a healthy disk."""
    dropouts = context.history.dropouts
    return {
        disk
        for disk in context.records.disks
        if (times := dropouts.get((volume.id, segment.index, disk)))
        and len({extent for extent, _ in times}) >= _FAILED_LEGS_MAX
        and context.monotonic_s < max(times.values()) + _UNSTABLE_PAUSE_S
    }


# --- limiting rebuilds per disk -----------------------------------------------------------


def admitted_rebuilds(context: PlanningContext) -> dict[ExtentId, set[DiskId]]:
    """Returns the legs that the copy budget allows to be rebuilt now, each with the disks involved.

    Running rebuilds continue. Next come the segments with the fewest legs in sync, and among them
    those whose disks have the longest backlog.
    """
    waiting = {
        leg.extent: (volume, segment, leg, disks_of(context, {leg.extent, *segment.in_sync()}))
        for volume, segment, leg in context.legs()
        if leg.state in _STALE
        and _can_be_rebuilt(context, leg)
        and _has_copying_head(context, volume, segment)
        and not segment.unreadable
        and not mirror_obstacle(context, volume, segment)
    }
    if not waiting:
        return {}
    left_to_do = Counter(disk for _, _, _, disks in waiting.values() for disk in disks)

    def order(extent: ExtentId) -> tuple[bool, tuple[int, bool], list[int], ExtentId]:
        volume, segment, leg, disks = waiting[extent]
        is_new = not _recovering(context, volume, segment, leg)
        return is_new, _urgency(segment), sorted(-left_to_do[disk] for disk in disks), extent

    budget = CopyBudget(context)
    queue = ((extent, waiting[extent][-1]) for extent in sorted(waiting, key=order))
    return {extent: disks for extent, disks in queue if budget.take(disks)}


def _has_copying_head(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    """Without one, the leg would only take the copy budget from other volumes. A head that stops
    with all other hosts cannot rebuild parity."""
    on = volume.attachment
    if on is None or on.state not in HEAD_HAS_VOLUME or context.is_gone(on.head):
        return False
    node = context.records.nodes.get(on.head)
    return not (segment.parity and node and joint_stage(node.maintenance).keeps_hosts)


def _can_be_rebuilt(context: PlanningContext, leg: Leg) -> bool:
    """Returns whether the host of a stale leg is ready to take its data."""
    extent = context.records.extents.get(leg.extent)
    node = context.node_of(leg.extent)
    return (
        extent is not None
        and extent.state is ExtentState.READY
        and not is_condemned(context.records, leg.extent)
        and node is not None
        and context.node_status[node].online
        and extent.disk not in context.records.indexes.hung
    )


def _recovering(context: PlanningContext, volume: Volume, segment: Segment, leg: Leg) -> bool:
    if volume.attachment is None:
        return False
    status = context.node_status[volume.attachment.head].volumes.get(volume.id)
    for reported in () if status is None else status.segments:
        if reported.index == segment.index:
            return any(
                filled.extent == leg.extent and filled.condition is LegCondition.RECOVERING
                for filled in reported.legs
            )
    return False

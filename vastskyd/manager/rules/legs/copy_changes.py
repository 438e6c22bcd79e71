"""Changes the number of copies of volumes.

A missing leg is added and rebuilt like the replacement of a lost leg. With md and three or more
legs, the head drops a surplus leg by the quorum rule, as at the end of a migration. In all other
cases every write is on all legs, and the manager removes the surplus ones.
"""

import msgspec

from vastskyd.manager.rules.legs.layout_changes import lacks_space_for_change
from vastskyd.manager.rules.legs.migration import worst_leg
from vastskyd.manager.rules.legs.redundancy import (
    add_leg,
    answering_legs,
    remove_leg,
    report_removal,
)
from vastskyd.manager.state.absences import absent_nodes, describe_absences, wiping_note
from vastskyd.manager.state.alignment import copy_obstacle
from vastskyd.manager.state.context import PlanningContext, disk_name, placement_policy
from vastskyd.manager.state.leg_status import (
    active_legs,
    head_drops_legs,
    is_ready,
    leg_statuses,
    recorded_legs,
    volume_status,
)
from vastskyd.manager.state.space.fewer_copies import fewest_copies
from vastskyd.manager.state.space.geometry import with_own_layout
from vastskyd.manager.state.space.leg_placement import (
    class_choices,
    host_shortage,
    place_matching_leg,
)
from vastskyd.manager.state.space.placement import PlacedExtent, describe_legs
from vastskyd.manager.state.space.sector_sizes import sector_size_note
from vastskyd.manager.state.space.shortage import class_note
from vastskyd.model.cluster.disks import ExtentState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS, leg_length
from vastskyd.model.cluster.records import (
    AttachmentState,
    Layout,
    LayoutChange,
    Leg,
    LegState,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.quorum import write_quorum
from vastskyd.model.state.reported_state import LegCondition
from vastskyd.model.units import format_size


def change_copies(context: PlanningContext) -> None:
    """Adds and removes legs, and ends the jobs of changes that are complete."""
    for volume in context.volumes():
        for segment in volume.active_segments() if volume.state is VolumeState.AVAILABLE else ():
            traits = LAYOUTS[volume.layout_of(segment)]
            # A layout change creates the right number of legs anyway, unless the segment has its
            # own number: then it may be waiting for more hosts.
            has_number = segment.layout is None or segment.copies or segment.parity
            if traits.redundant and has_number and len(segment.legs) < volume.copies_of(segment):
                add_missing_legs(context, volume.id, segment.index)
            if traits.mirrored and segment.layout is None:
                _remove_legs(context, volume.id, segment.index)
    # Here, because a later rule may add another leg, which these jobs would then wait for.
    context.follow_jobs(_end_if_changed, JobKind.CHANGE, JobKind.CLONE)


def _end_if_changed(context: PlanningContext, job: Job) -> None:
    volume = context.job_volume(job)
    if job.kind is not JobKind.CLONE:
        if is_changed(context, volume):
            context.end_job(job, _outcome(context, volume))
    elif is_changed(context, volume) or _has_fewest_copies(volume):
        copied = f"volume {volume.name} is fully copied and no longer depends on its source"
        context.end_job(job, copied + missing_copies_note(volume))


def _has_fewest_copies(volume: Volume) -> bool:
    """Returns whether a clone lacks only legs that its job does not wait for."""
    fewest = fewest_copies(volume)
    return fewest < volume.copies and all(
        not (each.layout or each.change) and len(each.in_sync()) >= fewest
        for each in volume.segments
    )


def missing_copies_note(volume: Volume) -> str:
    """Returns the end of a job's message if the volume was provisioned with fewer copies."""
    copies = min(len(segment.legs) for segment in volume.segments)
    if not fewest_copies(volume) <= copies < volume.copies:
        return ""
    return f"; it has only {copies} of {volume.copies} copies until a host can take another"


def with_geometry(volume: Volume, copies: int, layout: Layout, *, auto_legs: bool) -> Volume:
    """Returns the volume with this layout. Its segments keep their current layouts for now.

    With fewer copies they get a new revision, which tests the disks (leg_status.recorded_legs).
    """
    after = msgspec.structs.replace(volume, copies=copies, layout=layout, auto_legs=auto_legs)

    def changed(segment: Segment) -> Segment:
        legs = volume.copies_of(segment)
        kept = with_own_layout(after, segment, volume.layout_of(segment), legs)
        return msgspec.structs.replace(kept, revision=segment.revision + (copies < legs))

    segments, growing = tuple(map(changed, volume.segments)), tuple(map(changed, volume.growing))
    return msgspec.structs.replace(after, segments=segments, growing=growing)


def start_change(context: PlanningContext, before: Volume, after: Volume, why: str = "") -> Job:
    """Starts the job of a change that has been stored."""
    message = f"volume {after.name} is being changed from {described(before)} to {described(after)}"
    context.event(Severity.INFO, "copies-set", after.id, message + why)
    total_bytes = missing_bytes(context, after)
    return context.start_job(JobKind.CHANGE, after.id, after.name, total_bytes=total_bytes)


def is_changed(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether all segments have the volume's geometry, and all legs are in sync."""
    extents = context.records.extents
    return not any(each.layout or each.change for each in volume.all_segments()) and all(
        len(segment.legs) == volume.copies_of(segment)
        and all(
            leg.state is LegState.IN_SYNC
            and (extent := extents.get(leg.extent)) is not None
            and extent.state is ExtentState.READY
            for leg in segment.legs
        )
        for segment in volume.active_segments()
    )


def change_note(context: PlanningContext, volume: Volume) -> str:
    if is_changed(context, volume):
        return ""
    jobs = context.running_jobs(JobKind.CHANGE, subject=volume.id)
    if not jobs:
        return ""
    note = f"it is being changed to {described(volume)} by job {jobs[0].id}"
    wait = wait_for_space(context, volume)
    return f"{note}, which {wait}" if wait else note


def wait_for_space(context: PlanningContext, volume: Volume) -> str:
    """Describes the space or head that the volume's change waits for, or returns an empty string.

    There was enough space when the change began.
    """
    for segment in volume.segments:
        if segment.layout and not segment.change and (why := copy_obstacle(context, volume)):
            return f"waits because {why}"
        if lacks_space_for_change(context, volume, segment):
            missing = volume.copies
        elif segment.layout is None and _lacks_leg(context, volume, segment):
            missing = volume.copies - len(segment.legs)
        else:
            continue
        kept = segment.legs if missing < volume.copies else ()
        absent = absent_nodes(context)
        cause = f", while {describe_absences(context, absent)}" if absent else ""
        if shortage := host_shortage(context, volume, missing, kept):
            return f"waits because {shortage}{cause}"
        policy = placement_policy(context, volume.copies, volume.layout)
        need = format_size(policy.leg_bytes(segment.length_bytes))
        apart = "host" if context.failure_domain is FailureDomain.HOST else "drive"
        where = f"another {apart}" if missing == 1 else f"each of {missing} {apart}s"
        wait = f"waits for {need} of contiguous free space on {where}"
        if policy.parity_legs:
            journal = format_size(policy.journal_bytes(segment.length_bytes))
            wait += f", and for {journal} more on {policy.journal_copies} {apart}s for a journal"
        wait += sector_size_note(context, volume) + class_note(volume.disk_class)
        return wait + wiping_note(context) + (cause or "; delete volumes or enrol disks")
    return ""


def _outcome(context: PlanningContext, volume: Volume) -> str:
    has = f"volume {volume.name} has {described(volume)}"
    wiped = any(
        extent.volume == volume.id and extent.state is ExtentState.RELEASED and not extent.kept_at
        for extent in context.records.extents.values()
    )
    return (
        (f"{has}; the space of the removed legs is being wiped and will then be free")
        if wiped
        else has
    )


def described(volume: Volume) -> str:
    """Describes the volume's legs, as in "2 copies of layout raid1"."""
    legs = describe_legs(volume.copies, LAYOUTS[volume.layout].parity_legs)
    return f"{legs} of layout {volume.layout}"


def missing_bytes(context: PlanningContext, volume: Volume) -> int:
    """Returns the bytes left to copy until all legs are in sync.

    A segment that still has another layout counts in full. A leg with parity receives its share of
    the bytes.
    """
    statuses = leg_statuses(context, volume)
    left_bytes = 0
    for segment in volume.segments:
        length_bytes = guarded_length(segment.length_bytes)
        legs = segment.legs
        if segment.layout is not None:
            legs = () if segment.change is None else segment.change.legs
            left_bytes += max(0, volume.copies - len(legs)) * length_bytes
        for leg in legs:
            status = statuses.get(leg.extent)
            if leg.state in (LegState.IN_SYNC, LegState.JOINING):
                continue
            if status is None or status.condition is not LegCondition.ACTIVE:
                done_bytes = 0 if status is None else status.done_bytes
                left_bytes += max(0, length_bytes - done_bytes)
    return left_bytes // LAYOUTS[volume.layout].data_legs(volume.copies)


# --- adding copies ------------------------------------------------------------------------


def _place_leg(
    context: PlanningContext, volume: Volume, segment: Segment, *, strict: bool = False
) -> PlacedExtent | None:
    """Returns space for one more leg of the segment; if `strict`, only in the volume's class."""
    others = context.locations(leg.extent for leg in segment.legs)
    length_bytes = leg_length(volume, segment)
    spaces, domain = context.free_spaces(), context.failure_domain
    found = (
        place_matching_leg(context, each, length_bytes, spaces, others, domain)
        for each in ((volume,) if strict else class_choices(volume))
    )
    return next(filter(None, found), None)


def _lacks_leg(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    """Returns whether the segment has too few legs, and no disk has space for another."""
    too_few = len(segment.legs) < volume.copies
    return too_few and _place_leg(context, volume, segment) is None


def add_missing_legs(
    context: PlanningContext, volume_id: VolumeId, index: int, *, strict: bool = False
) -> bool:
    """Places the legs that the segment lacks. Returns False if no disk has space for one."""
    volume = context.records.volumes[volume_id]
    segment = volume.segment(index)
    if segment.in_doubt or (not segment.initialised and volume.attachment is not None):
        return True  # its head may be creating the array from the existing legs
    while len(segment.legs) < volume.copies_of(segment):
        placed = _place_leg(context, volume, segment, strict=strict)
        if placed is None:
            return False
        text = f"a leg is added on {disk_name(context.records.disks[placed.disk])}"
        volume = add_leg(context, volume, segment, placed, event="leg-added", text=text)
        segment = volume.segment(index)
    return True


# --- removing copies ----------------------------------------------------------------------


def _remove_legs(context: PlanningContext, volume_id: VolumeId, index: int) -> None:
    volume = context.records.volumes[volume_id]
    segment = volume.segments[index]
    if segment.in_doubt or len(segment.legs) <= volume.copies:
        return
    if not segment.initialised:
        if volume.attachment is None:
            usable, answering = _usable_legs(context, volume, segment)
            unwritten = _first_to_remove(context, list(segment.legs), usable).extent
            if answering >= usable - {unwritten}:
                remove_leg(context, volume, index, unwritten)
        return
    staying = [leg for leg in segment.legs if leg.state is LegState.IN_SYNC]
    leaving: list[ExtentId] = []
    has_spare = write_quorum(len(staying)) < len(staying)
    head_drops = has_spare and head_drops_legs(context, volume, segment)
    if len(staying) <= volume.copies or head_drops or segment.in_state(LegState.JOINING):
        return
    if segment.change is not None:  # other legs are still being removed
        return
    # Every write is on all of these legs, so each of them has all data.
    usable, answering = _usable_legs(context, volume, segment)
    while len(staying) > volume.copies:
        leg = _first_to_remove(context, staying, usable)
        staying.remove(leg)
        leaving.append(leg.extent)
    proven = answering & recorded_legs(context, segment)
    if proven.issuperset(leg.extent for leg in staying):
        _remove_from_set(context, volume, segment, leaving)


def _remove_from_set(
    context: PlanningContext, volume: Volume, segment: Segment, leaving: list[ExtentId]
) -> None:
    """Removes the legs from the in-sync set. layout_changes.py releases them once the remaining
    legs' disks have recorded that; otherwise a rebuild of the records would wait for wiped legs.
    """
    former = tuple(
        msgspec.structs.replace(leg, state=LegState.BEHIND, since_s=context.wall_s)
        for leg in segment.legs
        if leg.extent in leaving
    )
    rest = tuple(leg for leg in segment.legs if leg.extent not in leaving)
    change = LayoutChange(layout=volume.layout_of(segment), legs=former)
    context.put_segment(volume, msgspec.structs.replace(segment, legs=rest, change=change))
    for extent in leaving:
        report_removal(context, volume, segment, extent)


def _first_to_remove(context: PlanningContext, legs: list[Leg], usable: set[ExtentId]) -> Leg:
    """Returns the leg to remove first: an unusable one, otherwise the least valuable."""
    unusable = [leg for leg in legs if leg.extent not in usable]
    return unusable[0] if usable and unusable else worst_leg(context, legs)


def _usable_legs(
    context: PlanningContext, volume: Volume, segment: Segment
) -> tuple[set[ExtentId], set[ExtentId]]:
    """Returns the in-sync legs that can be used, and those whose hosts have just answered."""
    if volume.attachment is None:
        ready = {extent for extent in segment.in_sync() if is_ready(context, extent)}
        nodes = {extent: context.node_of(extent) for extent in ready}
        return ready, {e for e, node in nodes.items() if node and context.has_answered(node)}
    status = volume_status(context, volume)
    head = context.node_status[volume.attachment.head]
    if volume.attachment.state is not AttachmentState.ATTACHED or not head.current or not status:
        return set(), set()
    reported = next((each for each in status.segments if each.index == segment.index), None)
    if reported is None or not reported.created:
        return set(), set()
    return active_legs(reported.legs), answering_legs(context, reported)

"""Scrubs volumes: compares their copies segment by segment.

The manager requests the next segment with a sequence number. The volume's head compares it and
reports the result under that number.
"""

from collections.abc import Collection, Iterable
from datetime import UTC, datetime

import msgspec

from vastskyd.manager.rules.legs.copy_budget import CopyBudget, disks_of
from vastskyd.manager.rules.legs.redundancy import admitted_rebuilds
from vastskyd.manager.state.context import PlanningContext, disk_name, find_disk
from vastskyd.manager.state.leg_status import active_legs, is_attached
from vastskyd.manager.state.node_status import host_error
from vastskyd.manager.state.waits import Obstacle
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Role,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.cluster.scrubs import Scrub, ScrubResult
from vastskyd.model.errors import (
    CancelledError,
    ConflictError,
    UnreachableError,
    VastskyError,
    from_code,
)
from vastskyd.model.ids import DiskId, ExtentId, VolumeId
from vastskyd.model.state.reported_state import ScrubState, ScrubStatus, SegmentStatus
from vastskyd.model.times import has_passed
from vastskyd.model.units import format_size

# A segment that cannot be scrubbed for this long is skipped.
WAIT_MAX_S = 3600.0
# The wait of a queued scrub begins again this often, so that only obstacles reach WAIT_MAX_S.
_REQUEUE_S = 600.0
_OVERDUE_SCAN_S = 600.0
TRIES_MAX = 3
# The scrub itself makes a leg fall behind if its disk retries a bad sector for too long. Most such
# sectors are then repaired, but a lost block is not.
INTERRUPTIONS_MAX = 6
# The shortest time between a scrub that failed or skipped a segment, and the next.
AGAIN_S = 86_400.0

_DISKS_BUSY = "its disks are busy with rebuilds or other scrubs"
_ADVICE = (
    "verify the data there with a file system check or application checksums, rewrite what is "
    "wrong, and scrub again; if one copy is known to be right, add `--keep NODE`"
)


# --- starting scrubs ---------------------------------------------------------------------


def begin_scrub(
    context: PlanningContext,
    volume: Volume,
    attachment: Attachment,
    *,
    rewrite_parity: bool = False,
    keep: str = "",
) -> Job:
    """Starts a scrub. Only a user may ask for `rewrite_parity`: it makes wrong data look right."""
    kept = _kept_legs(context, volume, keep) if keep else ()
    total_bytes = sum(segment.length_bytes for segment in volume.segments)
    job = context.start_job(JobKind.SCRUB, volume.id, volume.name, total_bytes)
    scrub = Scrub(
        job=job.id, epoch=attachment.epoch, rewrite_parity=rewrite_parity, keep=kept, keep_name=keep
    )
    _order_scrub(context, volume, scrub)
    return job


def _kept_legs(context: PlanningContext, volume: Volume, name: str) -> tuple[ExtentId, ...]:
    """Returns the in-sync legs on the node or disk, at most one of each segment."""
    records, show = context.records, f"`vastskyctl volume show {volume.name}` lists its legs"
    if any(segment.parity for segment in volume.segments):
        raise ConflictError(f"volume {volume.name} has parity, not copies", hint="omit --keep")
    is_disk = ":" in name or name in records.disks
    disks = [find_disk(context, name)] if is_disk else records.disks_of(records.node(name).id)
    there = {extent.id for disk in disks for extent in records.extents_on(disk.id)}
    found = [there.intersection(segment.in_sync()) for segment in volume.segments]
    if not any(found):
        raise ConflictError(f"volume {volume.name} has no in-sync copy on {name}", hint=show)
    if any(len(legs) > 1 for legs in found):
        raise ConflictError(
            f"volume {volume.name} has several copies on {name}",
            hint=f"name a disk with --keep {name}:PATH; {show}",
        )
    return tuple(extent for legs in found for extent in legs)


def _order_scrub(context: PlanningContext, volume: Volume, scrub: Scrub) -> None:
    """Requests a scrub of the next segment, with a new sequence number."""
    order = volume.scrub_order + 1
    context.records.update(volume, scrub=scrub, scrub_order=order)


def start_due_scrubs(context: PlanningContext) -> None:
    """Scrubs attached volumes whose last scrub is too old and whose legs are all in sync."""
    due = [each for each in context.volumes() if is_attached(each) and is_scrub_due(context, each)]
    if due and context.policy.scrub_start_hours:  # a queue would run long after these hours
        scrubs = (_disks(context, each) for each in _ready_scrubs(context))
        budget = CopyBudget(context, [*admitted_rebuilds(context).values(), *scrubs])
        due.sort(key=lambda each: (_last_scrub_s(each), each.id))
        due = [each for each in due if budget.take(_disks(context, each))]
    for volume in due:
        if volume.attachment is not None:
            begin_scrub(context, volume, volume.attachment)


def is_scrub_due(context: PlanningContext, volume: Volume) -> bool:
    return (
        volume.scrub is None
        and LAYOUTS[volume.layout].comparable
        and _is_due(context, volume)
        and _is_start_hour(context)
        and all(_is_whole(segment) for segment in volume.segments)
        and (volume.user_attachment() is not None or _may_scrub_detached(context, volume))
    )


def _may_scrub_detached(context: PlanningContext, volume: Volume) -> bool:
    """While the heads have a scrub each, further volumes stay at rest instead of queueing."""
    if volume.state is not VolumeState.AVAILABLE or volume.restoring:
        return False
    heads = sum(Role.HEAD in node.roles for node in context.records.nodes.values())
    running = len(context.all_running_jobs(JobKind.SCRUB))
    has_turn = volume.attachment is not None or running < heads
    return has_turn and all(segment.initialised for segment in volume.segments)


def _is_due(context: PlanningContext, volume: Volume) -> bool:
    interval_s = context.policy.scrub_interval_s
    if not interval_s:
        return False
    last = volume.scrubbed
    if last is not None and last.skipped:
        interval_s = min(interval_s, AGAIN_S)
    may_retry = has_passed(min(interval_s, AGAIN_S), volume.scrub_failed_s, context.wall_s)
    return may_retry and has_passed(interval_s, _last_scrub_s(volume), context.wall_s)


def _last_scrub_s(volume: Volume) -> float:
    return volume.created_s if volume.scrubbed is None else volume.scrubbed.ended_s


def _covered_s(volume: Volume) -> float:
    """Returns the time since which every segment has been compared."""
    return volume.scrub_covered_s or _last_scrub_s(volume)


def _overdue_after_s(context: PlanningContext) -> float:
    interval_s = context.policy.scrub_interval_s
    return interval_s + max(interval_s, AGAIN_S)


def overdue_scrubs(context: PlanningContext, volumes: Iterable[Volume]) -> list[Volume]:
    """Returns those of the volumes that have missed two scheduled scrubs."""
    if not context.policy.scrub_interval_s:
        return []
    oldest_s = context.wall_s - _overdue_after_s(context)
    return [
        volume
        for volume in volumes
        if _covered_s(volume) < oldest_s
        and volume.copies > 1
        and LAYOUTS[volume.layout].comparable
        and volume.state is VolumeState.AVAILABLE
        and not volume.restoring
        and all(segment.initialised for segment in volume.segments)
    ]


def find_overdue_scrubs(context: PlanningContext) -> None:
    """Scans all volumes occasionally, because `status` does not examine those at rest.

    A volume that was already too old in the previous scan, but exempt, gets a day for its scrub: it
    has just got a second copy or its first attachment, or the interval has changed.
    """
    history = context.history
    if context.monotonic_s >= history.next_scrub_scan_s:
        history.next_scrub_scan_s = context.monotonic_s + _OVERDUE_SCAN_S
        known, history.unscrubbed = history.unscrubbed, {}
        oldest_s = history.scrub_scan_wall_s - _overdue_after_s(context)
        for volume in overdue_scrubs(context, context.records.volumes.values()):
            wait_s = AGAIN_S if _covered_s(volume) < oldest_s else _OVERDUE_SCAN_S
            history.unscrubbed[volume.id] = known.get(volume.id, context.monotonic_s + wait_s)
        history.scrub_scan_wall_s = context.wall_s


def _is_start_hour(context: PlanningContext) -> bool:
    hours = context.policy.scrub_start_hours
    return not hours or datetime.fromtimestamp(context.wall_s, UTC).astimezone().hour in hours


def _is_whole(segment: Segment) -> bool:
    return len(segment.legs) > 1 and len(segment.in_sync()) == len(segment.legs)


# --- admitting scrubs --------------------------------------------------------------------


def scrub_wait_left_s(context: PlanningContext, scrub: Scrub | None) -> float:
    """Returns how long the scrub still waits for its segment; infinity if it does not wait."""
    if scrub is None or not scrub.waits_since_s:
        return float("inf")
    return scrub.waits_since_s + WAIT_MAX_S - context.wall_s


def admitted_scrubs(
    context: PlanningContext, rebuilds: dict[ExtentId, set[DiskId]]
) -> frozenset[VolumeId]:
    """Returns the volumes whose next segment may be scrubbed now. A scrub counts as a rebuild of
    its disks, and rebuilds have priority. Running scrubs continue as long as no rebuild needs their
    disks. Next come those that a user has started, and then the oldest."""

    def order(volume: Volume) -> tuple[bool, bool, float, VolumeId]:
        job = None if volume.scrub is None else context.records.jobs.get(volume.scrub.job)
        user, started_s = ("", 0.0) if job is None else (job.started_by, job.started_s)
        # A late report of a withdrawn scrub must not displace its successor, which would do the
        # same in turn.
        is_queued = bool(volume.scrub and volume.scrub.waits_since_s)
        return is_queued or _scrub_status(context, volume) is None, not user, started_s, volume.id

    budget = CopyBudget(context, rebuilds.values())
    queue = sorted(_ready_scrubs(context), key=order)
    return frozenset(volume.id for volume in queue if budget.take(_disks(context, volume)))


def _ready_scrubs(context: PlanningContext) -> list[Volume]:
    return [v for v in context.volumes() if v.scrub and not _obstacle(context, v, v.scrub)]


def _disks(context: PlanningContext, volume: Volume) -> set[DiskId]:
    segment = volume.segments[0 if volume.scrub is None else volume.scrub.segment]
    return disks_of(context, (leg.extent for leg in segment.legs))


def _obstacle(context: PlanningContext, volume: Volume, scrub: Scrub) -> str:
    """Returns why the next segment cannot be scrubbed now; empty if it can."""
    return _other_obstacle(context, volume, scrub) or _lacks_leg(context, volume, scrub)


def _other_obstacle(context: PlanningContext, volume: Volume, scrub: Scrub) -> str:
    attachment = volume.attachment
    if attachment is None or attachment.state is not AttachmentState.ATTACHED:
        return "the volume is not attached"
    if not context.node_status[attachment.head].online:
        return f"its head {attachment.head} is unreachable"
    segment = volume.segments[scrub.segment]
    if len(segment.legs) > volume.copies_of(segment):
        return f"a leg of segment {segment.index} is being moved"
    if segment.change is not None:
        return f"the layout of segment {segment.index} is being changed"
    return ""


def _lacks_leg(context: PlanningContext, volume: Volume, scrub: Scrub) -> str:
    segment, reported = volume.segments[scrub.segment], _segment_status(context, volume, scrub)
    good = set(segment.in_sync())
    if reported is not None:  # without a report yet, a running scrub continues
        good &= active_legs(reported.legs)
    if len(good) == len(segment.legs):
        return ""
    of = f"{len(good)} of {len(segment.legs)}"
    return f"segment {segment.index} has {of} legs in sync and active"


def _segment_status(context: PlanningContext, volume: Volume, scrub: Scrub) -> SegmentStatus | None:
    if volume.attachment is None:
        return None
    status = context.node_status[volume.attachment.head].volumes.get(volume.id)
    if status is None or status.epoch != scrub.epoch:
        return None
    return next((reported for reported in status.segments if reported.index == scrub.segment), None)


def _scrub_status(context: PlanningContext, volume: Volume) -> ScrubStatus | None:
    reported = None if volume.scrub is None else _segment_status(context, volume, volume.scrub)
    status = None if reported is None else reported.scrub
    return status if status is not None and status.order == volume.scrub_order else None


# --- following scrubs --------------------------------------------------------------------


def follow_scrubs(context: PlanningContext) -> None:
    under_way = [volume for volume in context.volumes() if volume.scrub is not None]
    if not under_way:
        return
    admitted = admitted_scrubs(context, admitted_rebuilds(context))
    for volume in under_way:
        if volume.scrub is not None:
            _follow(context, volume, volume.scrub, admitted)


def _follow(
    context: PlanningContext, volume: Volume, scrub: Scrub, admitted: Collection[VolumeId]
) -> None:
    attachment = volume.attachment
    if attachment is None or attachment.epoch != scrub.epoch:
        how = "detached" if attachment is None else f"moved to {attachment.head}"
        why = f"volume {volume.name} was {how} meanwhile"
        _abort(context, volume, scrub, ConflictError(why))
        return
    if volume.copies < 2 or not LAYOUTS[volume.layout].comparable:
        why = f"the copies of volume {volume.name} cannot be compared any more"
        _abort(context, volume, scrub, ConflictError(why))
        return
    status = _scrub_status(context, volume)
    if status is not None and (status.repaired_bytes or status.undecided_bytes):
        for extension in context.extensions:
            extension.on_corruption(context, volume)
        volume = context.put_with_changed_data(context.records.volumes[volume.id])
    if status is not None and status.state is ScrubState.DONE:
        _record(context, volume, scrub, status)
    elif status is not None and status.state is ScrubState.FAILED:
        _try_again(context, volume, scrub, host_error(attachment.head, status, status.message))
    elif status is not None and _is_interrupted(context, volume, scrub):
        _interrupt(context, volume, scrub)
    else:
        _wait(context, volume, scrub, waits=volume.id not in admitted)


def _record(context: PlanningContext, volume: Volume, scrub: Scrub, status: ScrubStatus) -> None:
    segment = volume.segments[scrub.segment]
    report = _report_copies if segment.parity is None else _report_parity
    report(context, volume, segment, status)
    known = msgspec.structs.replace(segment, undecided_bytes=status.undecided_bytes)
    volume = context.put_segment(volume, known)
    found = msgspec.structs.replace(
        scrub,
        checked_bytes=scrub.checked_bytes + segment.length_bytes,
        repaired_bytes=scrub.repaired_bytes + status.repaired_bytes,
        undecided_bytes=scrub.undecided_bytes + status.undecided_bytes,
    )
    _next_segment(context, volume, msgspec.structs.replace(found, waits_since_s=0.0))


def _report_parity(
    context: PlanningContext, volume: Volume, segment: Segment, status: ScrubStatus
) -> None:
    """Records events for parity mismatches. md counts them, but cannot name the wrong leg."""
    where = f"volume {volume.name}, segment {segment.index}"
    if status.repaired_bytes:
        message = f"{where}: {_rewritten(status.repaired_bytes)}"
        context.event(Severity.WARNING, "scrub-repaired", volume.id, message)
    if status.undecided_bytes:
        message = f"{where}: {_mismatched(volume, status.undecided_bytes)}"
        context.event(Severity.ERROR, "scrub-undecided", volume.id, message)


def _report_copies(
    context: PlanningContext, volume: Volume, segment: Segment, status: ScrubStatus
) -> None:
    where = f"volume {volume.name}, segment {segment.index}"
    if status.repaired_bytes:
        disks = [context.records.disk_of(extent) for extent in status.wrong]
        on = ", ".join(disk_name(disk) for disk in disks if disk is not None)
        repaired = _repaired(volume, status.repaired_bytes)
        message = f"{where}: {repaired}; the wrong data was on {on}"
        context.event(Severity.WARNING, "scrub-repaired", volume.id, message)
    if status.undecided_bytes:
        before = sum(s.length_bytes for s in volume.segments if s.index < segment.index)
        message = (
            f"{where}: {_undecided(status.undecided_bytes)}, the first at byte"
            f" {before + status.first_undecided_bytes} of the volume: {_ADVICE}"
        )
        context.event(Severity.ERROR, "scrub-undecided", volume.id, message)


def _try_again(context: PlanningContext, volume: Volume, scrub: Scrub, error: VastskyError) -> None:
    if scrub.tries + 1 >= TRIES_MAX:
        _skip(context, volume, scrub, error)
        return
    again = msgspec.structs.replace(scrub, tries=scrub.tries + 1)
    _order_scrub(context, volume, again)


def _is_interrupted(context: PlanningContext, volume: Volume, scrub: Scrub) -> bool:
    """A leg that is added for a move is not in sync either, but is another obstacle."""
    if scrub.waits_since_s or _other_obstacle(context, volume, scrub):
        return False
    return bool(_lacks_leg(context, volume, scrub))


def _interrupt(context: PlanningContext, volume: Volume, scrub: Scrub) -> None:
    if (count := scrub.interruptions + 1) >= INTERRUPTIONS_MAX:
        hint = "`vastskyctl events` names the legs that fell behind; check their disks and hosts"
        _skip(context, volume, scrub, ConflictError("its legs kept falling behind", hint=hint))
        return
    waiting = msgspec.structs.replace(scrub, interruptions=count, waits_since_s=context.wall_s)
    context.records.update(volume, scrub=waiting)


def _wait(context: PlanningContext, volume: Volume, scrub: Scrub, *, waits: bool) -> None:
    why = _obstacle(context, volume, scrub) if waits else ""
    is_requeued = waits and not why and has_passed(_REQUEUE_S, scrub.waits_since_s, context.wall_s)
    if is_requeued or waits != bool(scrub.waits_since_s):
        since_s = context.wall_s if waits else 0.0
        changed = msgspec.structs.replace(scrub, waits_since_s=since_s)
        context.records.update(volume, scrub=changed)
    elif why and has_passed(WAIT_MAX_S, scrub.waits_since_s, context.wall_s):
        if volume.attachment is None or context.node_status[volume.attachment.head].online:
            _skip(context, volume, scrub, ConflictError(why))
        else:
            why = f"its head {volume.attachment.head} is unreachable"
            _abort(context, volume, scrub, UnreachableError(why))


def _skip(context: PlanningContext, volume: Volume, scrub: Scrub, error: VastskyError) -> None:
    """Skips the segment. `waits_since_s` is kept, so that the same obstacle does not delay each
    further segment for the full time."""
    without = msgspec.structs.replace(
        scrub,
        skipped=(*scrub.skipped, scrub.segment),
        skipped_why=error.message,
        skipped_code=error.code,
        skipped_hint=error.hint,
    )
    _next_segment(context, volume, without)


def _next_segment(context: PlanningContext, volume: Volume, scrub: Scrub) -> None:
    if scrub.segment + 1 >= len(volume.segments):
        _finish(context, volume, scrub)
        return
    following = msgspec.structs.replace(scrub, segment=scrub.segment + 1, tries=0, interruptions=0)
    _order_scrub(context, volume, following)


def _finish(context: PlanningContext, volume: Volume, scrub: Scrub) -> None:
    text = _conclusion(volume, scrub)
    if scrub.repaired_bytes and volume.backups:
        check = f"vastskyctl backup verify {volume.name} --compare"
        text += f"; existing backups may have the wrong data: run `{check}`"
    result = ScrubResult(
        ended_s=context.wall_s,
        checked_bytes=scrub.checked_bytes,
        repaired_bytes=scrub.repaired_bytes,
        undecided_bytes=scrub.undecided_bytes,
        skipped=scrub.skipped,
        message=text,
    )
    if scrub.checked_bytes:
        is_repeated = volume.scrubbed and {*volume.scrubbed.skipped} & {*scrub.skipped}
        before_s = _covered_s(volume) if is_repeated else _last_scrub_s(volume)
        covered_s = before_s if scrub.skipped else 0.0
        context.records.update(volume, scrub=None, scrubbed=result, scrub_covered_s=covered_s)
        for job in context.running_jobs(JobKind.SCRUB, subject=volume.id):
            context.end_job(job, text)
        message = f"volume {volume.name} is scrubbed: {text}"
        context.event(Severity.INFO, "volume-scrubbed", volume.id, message)
    else:
        error = from_code(scrub.skipped_code, text, scrub.skipped_hint)
        _abort(context, volume, scrub, error)


def cancel_scrub(context: PlanningContext, volume: Volume, scrub: Scrub, why: str) -> None:
    """Cancels the scrub. The head stops when the request disappears from its desired state."""
    _abort(context, volume, scrub, CancelledError(why))


def _abort(context: PlanningContext, volume: Volume, scrub: Scrub, error: VastskyError) -> None:
    volume = context.put_with_changed_data(volume)  # its last repairs may not have been reported
    context.records.update(volume, scrub=None, scrub_failed_s=context.wall_s)
    done = f"; {format_size(scrub.checked_bytes)} were compared" if scrub.checked_bytes else ""
    for job in context.running_jobs(JobKind.SCRUB, subject=volume.id):
        context.fail_job(job, from_code(error.code, f"{error.message}{done}", error.hint))


# --- messages ----------------------------------------------------------------------------


def _conclusion(volume: Volume, scrub: Scrub) -> str:
    has_parity = any(segment.parity for segment in volume.segments)
    parts = []
    if size_bytes := scrub.repaired_bytes:
        parts.append(_rewritten(size_bytes) if has_parity else _repaired(volume, size_bytes))
    if scrub.undecided_bytes and has_parity:
        parts.append(_mismatched(volume, scrub.undecided_bytes))
    elif scrub.undecided_bytes:
        parts.append(f"{_undecided(scrub.undecided_bytes)}: {_ADVICE}")
    if not parts and scrub.checked_bytes:
        parts.append(f"no difference in {format_size(scrub.checked_bytes)}")
    if scrub.skipped:
        which = ", ".join(map(str, scrub.skipped))
        parts.append(f"skipped segments: {which}, the last because {scrub.skipped_why}")
    return "; ".join(parts)


def _repaired(volume: Volume, size_bytes: int) -> str:
    source = "the majority"
    if volume.scrub is not None and volume.scrub.keep:
        votes = volume.copies > 2 and len(volume.scrub.keep) < len(volume.segments)
        source = f"{source} or " * votes + f"the copy on {volume.scrub.keep_name}"
    return f"{format_size(size_bytes)} differed and were repaired from {source}"


def _undecided(size_bytes: int) -> str:
    return f"{format_size(size_bytes)} differ with no majority to repair from"


def _rewritten(size_bytes: int) -> str:
    return f"the parity of {format_size(size_bytes)} did not match and was recomputed from the data"


def _mismatched(volume: Volume, size_bytes: int) -> str:
    return (
        f"the parity of {format_size(size_bytes)} does not match the data: verify the data with a"
        " file system check or application checksums, restore what is wrong, and then run"
        f" `vastskyctl volume scrub {volume.name} --rewrite-parity`"
    )


def undecided(volume: Volume) -> str:
    """Describes differences that scrubs found and could not repair; empty if there are none."""
    size_bytes = sum(segment.undecided_bytes for segment in volume.segments)
    if any(segment.parity and segment.undecided_bytes for segment in volume.segments):
        return _mismatched(volume, size_bytes)
    return f"of its copies, {_undecided(size_bytes)}: {_ADVICE}" if size_bytes else ""


def check_decided(volume: Volume) -> None:
    """Refuses a change that would keep an arbitrary one of copies that differ."""
    if any(s.undecided_bytes and not s.parity and len(s.in_sync()) > 1 for s in volume.segments):
        message = f"the copies of volume {volume.name} differ, and the right one could be dropped"
        raise ConflictError(message, hint=_ADVICE)


def scrub_progress(context: PlanningContext, job: Job) -> tuple[int, str]:
    """Returns the bytes that the scrub has compared, and what it is doing or waiting for."""
    volume = context.records.volumes.get(VolumeId(job.subject))
    if volume is None or volume.scrub is None:
        return 0, ""
    status = _scrub_status(context, volume)
    skipped = sum(volume.segments[index].length_bytes for index in volume.scrub.skipped)
    done_bytes = volume.scrub.checked_bytes + skipped + (0 if status is None else status.done_bytes)
    why = _obstacle(context, volume, volume.scrub)
    if not why and volume.scrub.waits_since_s:
        why = _DISKS_BUSY
    if why:
        return done_bytes, Obstacle(f"waits: {why}")
    return done_bytes, "" if status is None else status.message

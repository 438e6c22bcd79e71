"""Derives the progress of running jobs, and what each is doing or waiting for.

Neither is stored. Every running job has a message.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence

import msgspec

from vastskyd.manager.derived.uses import shared_job_progress
from vastskyd.manager.rules.attachment.attach import is_interrupted
from vastskyd.manager.rules.attachment.fencing import fenced_legs
from vastskyd.manager.rules.attachment.move_state import late_follower
from vastskyd.manager.rules.attachment.states import awaited_source
from vastskyd.manager.rules.hosts.maintenance import awaited_return
from vastskyd.manager.rules.hosts.switch_off import legs_of, obstacles
from vastskyd.manager.rules.legs.bad_sectors import mirror_obstacle
from vastskyd.manager.rules.legs.balance import moves_of
from vastskyd.manager.rules.legs.copy_changes import missing_bytes, wait_for_space
from vastskyd.manager.rules.legs.migration import read_obstacle
from vastskyd.manager.rules.legs.scrub import scrub_progress
from vastskyd.manager.rules.pools.unreadable_clones import copy_error
from vastskyd.manager.state.absences import (
    stopped_nodes,
    waiting_for_disks,
    waiting_for_nodes,
    waiting_to_join,
)
from vastskyd.manager.state.clones import is_pending, source_of
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.extension import Progress
from vastskyd.manager.state.leg_status import leg_statuses, required_segments, volume_status
from vastskyd.manager.state.pools import has_metadata, is_growing, pool_report
from vastskyd.manager.state.services import pending_unit
from vastskyd.manager.state.space.marks import new_legs, targets_of
from vastskyd.manager.state.space.reserve import evacuation_shortage
from vastskyd.manager.state.waits import Copying, Lack, Obstacle, Outage, Waiting, joined
from vastskyd.model.api.requests import JobStarted
from vastskyd.model.cluster.disks import Extent, ExtentState
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.pools import PoolCondition, snapshot_obstacle
from vastskyd.model.cluster.records import AttachmentState, LegState, Segment, Volume
from vastskyd.model.ids import DiskId, ExtentId, VolumeId
from vastskyd.model.record import Record
from vastskyd.model.state.quorum import recovery_set
from vastskyd.model.state.reported_state import ExtentCondition, LegCondition
from vastskyd.model.times import format_duration
from vastskyd.model.units import format_size

_RATE_AFTER_S = 1.0
_LONG_S = 60.0
_DISKS_NAMED_MAX = 2


def with_progress(context: PlanningContext, job: Job) -> Job:
    """Returns the job with its current progress. A message that a rule has stored is kept."""
    if job.state is not JobState.RUNNING:
        return job
    done_bytes, message = context.job_types[job.kind].progress(context, job)
    done_bytes = min(done_bytes, job.total_bytes)
    zeroing = _zeroing_rate(context, job)
    rate_bytes, expected_end_s = zeroing or _rate(context, job, done_bytes)
    if isinstance(message, Waiting):
        rate_bytes, expected_end_s = 0, 0.0
    return msgspec.structs.replace(
        job,
        done_bytes=done_bytes,
        rate_bytes=rate_bytes,
        expected_end_s=expected_end_s,
        message=job.message or str(message) or "finishing",
        waiting=bool(job.message) or isinstance(message, Waiting),
        hint=context.route_fault(job)
        or _thin_hint(context, job, expected_end_s - context.wall_s)
        or job.hint,
    )


def with_obstacle(context: PlanningContext, answer: Record) -> Record:
    """Adds what a dry run's job lacks, as opposed to the steps that it waits for in any case."""
    if not isinstance(answer, JobStarted) or (job := answer.job).state is not JobState.RUNNING:
        return answer
    kind = context.job_types[job.kind]
    why = kind.obstacle(context, job) if kind.obstacle else ""
    if not why and job.kind is not JobKind.MAINTAIN:  # which would examine all its legs again
        message = kind.progress(context, job)[1]
        why = message if isinstance(message, Lack) else ""
    more = [f"the job may have to wait: {why}"] if why else []
    return msgspec.structs.replace(
        answer,
        warnings=(*answer.warnings, *more),
        important_warnings=(*answer.important_warnings, *more),
    )


def _rate(context: PlanningContext, job: Job, done_bytes: int) -> tuple[int, float]:
    """Returns the average bytes per second and the expected end; zeros until there is progress."""
    took_s = context.wall_s - job.started_s
    if not done_bytes or took_s < _RATE_AFTER_S:
        return 0, 0.0
    left_s = (job.total_bytes - done_bytes) * took_s / done_bytes
    return round(done_bytes / took_s), float(round(context.wall_s + left_s))


def _zeroing_rate(context: PlanningContext, job: Job) -> tuple[int, float] | None:
    """Like `_rate`, for a job that waits for new extents. It ends with its slowest disk, and space
    that was zeroed already says nothing about the speed. None for other jobs."""
    volume = context.records.volumes.get(VolumeId(job.subject))
    if volume is None or job.kind not in (JobKind.CREATE, JobKind.SHARE, JobKind.GROW):
        return None
    left_bytes, rates = Counter[DiskId](), dict[DiskId, int]()
    segments = volume.growing if job.kind is JobKind.GROW else volume.segments
    for extent, done_bytes, rate_bytes in _extent_progress(context, new_extents(volume, segments)):
        if done_bytes < extent.length_bytes:
            left_bytes[extent.disk] += extent.length_bytes - done_bytes
            rates[extent.disk] = max(rate_bytes, rates.get(extent.disk, 0))
    if not rates or not all(rates.values()):
        return None
    left_s = max(left_bytes[disk] / rate_bytes for disk, rate_bytes in rates.items())
    return sum(rates.values()), float(round(context.wall_s + left_s))


def _thin_hint(context: PlanningContext, job: Job, left_s: float) -> str:
    """Returns advice for the user who creates a thick volume, if that will take long."""
    if job.kind is not JobKind.CREATE or left_s < _LONG_S:
        return ""
    volume = context.records.volumes.get(VolumeId(job.subject))
    if volume is None or volume.pool is not None or (volume.serving and volume.serving.store):
        return ""
    return (
        f"zeroing the space of {volume.name} will take about {format_duration(left_s)}; to avoid"
        f" the wait, run `vastskyctl job cancel {job.id}` and create the volume with --thin"
    )


# --- steps that several kinds of jobs share ---------------------------------------------------


def _extents_of(segments: Iterable[Segment]) -> list[ExtentId]:
    return [leg.extent for segment in segments for leg in segment.legs]


def new_extents(volume: Volume, segments: Sequence[Segment]) -> list[ExtentId]:
    """Returns the extents of the segments and of their journals."""
    journals = [volume.segment(each.parity.journal) for each in segments if each.parity]
    return _extents_of((*segments, *journals))


def _hosts(context: PlanningContext, extents: Iterable[ExtentId]) -> str:
    return ", ".join(sorted({node for each in extents if (node := context.node_of(each))}))


def _extent_progress(
    context: PlanningContext, extents: Iterable[ExtentId]
) -> Iterator[tuple[Extent, int, int]]:
    """Yields each new extent, how much of it is zeroed, and the bytes per second of its wipe."""
    for extent in filter(None, map(context.records.extents.get, extents)):
        node = context.node_of(extent.id)
        status = None if node is None else context.node_status.extent(node, extent.id)
        is_ready = status is not None and status.condition is ExtentCondition.READY
        if is_ready or extent.state is ExtentState.READY:
            yield extent, extent.length_bytes, 0
        elif node is None or status is None:
            yield extent, 0, 0
        else:
            is_online = context.node_status[node].online
            yield extent, status.done_bytes, status.rate_bytes if is_online else 0


def _preparation(context: PlanningContext, extents: Iterable[ExtentId]) -> Progress:
    """Describes the zeroing of new extents. The message is empty once all are ready."""
    found = list(_extent_progress(context, extents))
    done_bytes = sum(done_bytes for _, done_bytes, _ in found)
    pending = [extent.id for extent, _, _ in found if extent.state is not ExtentState.READY]
    preparing = f"preparing extents on {_hosts(context, pending)}" if pending else ""
    return done_bytes, waiting_for_disks(context, pending) or preparing


def preparation_note(context: PlanningContext, extents: Sequence[ExtentId]) -> str:
    """Like `_preparation`, for jobs that count other bytes: the message shows the progress."""
    message, found = _preparation(context, extents)[1], list(_extent_progress(context, extents))
    if not message or not any(rate_bytes for _, _, rate_bytes in found):
        return message
    left_bytes = sum(extent.length_bytes - done_bytes for extent, done_bytes, _ in found)
    return joined(message, f"; {format_size(left_bytes)} remaining to be zeroed")


def head_obstacle(context: PlanningContext, volume: Volume) -> str:
    """Returns why no head can work on the volume now; empty if its head can."""
    attachment = volume.attachment
    if attachment is None:
        return _missing_legs(context, volume) or Obstacle(
            f"waiting for a head that can assemble the detached volume {volume.name}"
        )
    head, status = attachment.head, volume_status(context, volume)
    if unreachable := waiting_for_nodes(context, [head]):
        return unreachable
    detail = f": {status.message}" if status is not None and status.message else ""
    is_damaged = status and status.pool and status.pool.condition is PoolCondition.DAMAGED
    kind = Obstacle if is_damaged or (status and status.error_code) else Waiting
    match attachment.state:
        case AttachmentState.FENCING if stopped_nodes(context):
            return Obstacle(
                "the cluster is stopped: its hosts are in maintenance until all have rebooted"
            )
        case AttachmentState.FENCING:
            return _fencing(context, volume, attachment.epoch)
        case AttachmentState.DETACHING if unit := pending_unit(context, volume):
            return kind(f"waiting for {unit} to stop on {head}, for volume {volume.name}{detail}")
        case AttachmentState.DETACHING | AttachmentState.UNFENCED:
            return kind(f"waiting for {head} to remove the devices of volume {volume.name}{detail}")
    if attachment.state is AttachmentState.ATTACHING or is_interrupted(context, volume):
        if detail and (missing := _missing_legs(context, volume)):
            kind, detail = Obstacle, f"{detail}; {missing}"
        return kind(f"waiting for {head} to assemble volume {volume.name}{detail}")
    statuses = leg_statuses(context, volume).values()
    if held := [each.extent for each in statuses if each.condition is LegCondition.HELD]:
        return waiting_for_disks(context, held) or Obstacle(
            f"waiting for the legs on {_hosts(context, held)}, which {head} cannot reach"
        )
    return ""


def _missing_legs(context: PlanningContext, volume: Volume) -> str:
    in_sync = (extent for segment in required_segments(volume) for extent in segment.in_sync())
    return waiting_for_disks(context, in_sync)


def _fencing(context: PlanningContext, volume: Volume, epoch: int) -> str:
    unfenced = [
        extent
        for segment in required_segments(volume)
        for extent in set(recovery_set(segment)).difference(fenced_legs(context, segment, epoch))
    ]
    return waiting_for_disks(context, unfenced) or Waiting(
        f"waiting for {_hosts(context, unfenced) or 'the storage hosts'} to fence earlier heads"
    )


def waiting_for_head(context: PlanningContext, volume: Volume, action: str) -> str:
    head = "its head" if volume.attachment is None else volume.attachment.head
    status = volume_status(context, volume)
    detail = f"; {head} reports: {status.message}" if status is not None and status.message else ""
    waiting = Waiting(f"waiting for {head} to ")
    return head_obstacle(context, volume) or joined(waiting, action, detail)


def _copying(context: PlanningContext, volume: Volume, extents: list[ExtentId]) -> str:
    statuses = leg_statuses(context, volume)
    found = [statuses[extent] for extent in extents if extent in statuses]
    running = [each.extent for each in found if each.condition is LegCondition.RECOVERING]
    if obstacle := waiting_for_disks(context, running or extents) or head_obstacle(context, volume):
        return obstacle
    unreadable = any(each.change for each in volume.segments) and read_obstacle(context, volume)
    if unreadable and not (running and volume.lost_ranges):  # which are then in another segment
        return unreadable
    if disks := {disk_name(disk) for disk in map(context.records.disk_of, running) if disk}:
        many = len(disks) > _DISKS_NAMED_MAX
        where = _hosts(context, running) if many else ", ".join(sorted(disks))
        return Copying(f"copying to {where}")
    if preparing := preparation_note(context, extents):
        return preparing
    if sum(each.condition is LegCondition.ACTIVE for each in found) == len(extents):
        segments = (s for s in volume.active_segments() if any(e.extent in extents for e in s.legs))
        stuck = max((waiting_to_join(context, each) for each in segments), default="")
        return stuck or waiting_for_head(context, volume, "confirm the new set of legs")
    for segment in volume.segments:
        if obstacle := mirror_obstacle(context, volume, segment):
            return Obstacle(f"segment {segment.index}: {obstacle}")
    failed = {leg for each in volume.active_segments() for leg in each.in_state(LegState.FAILED)}
    if failed.intersection(extents):
        return Obstacle("the leg has failed, and waits for a disk that can take its replacement")
    if slow := [disk for disk in map(context.records.disk_of, extents) if disk and disk.slow]:
        return Obstacle(f"waiting for {disk_name(slow[0])}, which is slow")
    return waiting_for_head(context, volume, f"start copying; {_rebuild_limit(context)}")


def _unreadable_source(context: PlanningContext, clone: Volume) -> str:
    error = copy_error(context, clone)
    return "" if error is None else Obstacle(f"{error.message}; {error.hint}")


def _rebuild_limit(context: PlanningContext) -> str:
    return f"rebuild.per_disk allows {context.policy.rebuilds_per_disk} at a time on each disk"


# --- the kinds of jobs ------------------------------------------------------------------------


def create_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    return _preparation(context, new_extents(volume, volume.segments))


def grow_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    if volume.queued_bytes and (source := source_of(context, volume)) is not None:
        copying = Waiting(f"waiting until volume {volume.name} has been copied from {source.name}")
        return 0, _unreadable_source(context, volume) or copying
    if not is_growing(volume):
        return job.total_bytes, waiting_for_head(context, volume, "extend the device")
    done_bytes, message = _preparation(context, new_extents(volume, volume.growing))
    return done_bytes, message or waiting_for_head(context, volume, "create the thin pool")


def attachment_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    if volume.uses and (message := shared_job_progress(context, job, volume)):
        return 0, message
    on = volume.attachment
    if on and job.kind is JobKind.ATTACH and not on.mending:
        if on.then:
            return 0, waiting_for_head(context, volume, f"detach volume {volume.name}")
        if on.state is AttachmentState.ATTACHED and (late := late_follower(context, volume)):
            return 0, waiting_for_head(context, volume, Obstacle(f"start volume {late.name}"))
        if on.is_in_transit and volume.serving and on.state is AttachmentState.ATTACHED:
            unit = pending_unit(context, volume)
            action = "start the volume's services" + (f" ({unit} is starting)" if unit else "")
            return 0, waiting_for_head(context, volume, Obstacle(action))
    is_fencing = on is not None and on.state is AttachmentState.FENCING
    if on and is_fencing and (source := awaited_source(context, volume, on.epoch)):
        return 0, _waiting_for_source(context, job, volume, source)
    message = waiting_for_head(context, volume, f"{job.kind} volume {volume.name}")
    status = volume_status(context, volume)  # a journal replay has no measure, and can take long
    return 0, Obstacle(message) if status and status.passed else message


def delete_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    return 0, waiting_for_head(context, volume, f"detach volume {volume.name}")


def snapshot_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    group = volume.pool.group if volume.pool else ()
    members = (context.records.volumes.get(each.volume) for each in group)
    volume = next((each for each in members if each and each.growing), volume)
    preparing = preparation_note(context, new_extents(volume, volume.growing))
    report = pool_report(context, volume)
    obstacle = "" if report is None else snapshot_obstacle(report, volume.size_bytes)
    if preparing and (obstacle or not has_metadata(volume)):
        return 0, preparing
    action = Obstacle(f"update the thin pool: {obstacle}") if obstacle else "update the thin pool"
    return 0, waiting_for_head(context, volume, action)


def _waiting_for_source(context: PlanningContext, job: Job, clone: Volume, source: Volume) -> str:
    why = snapshot_progress(context, job, source)[1] if is_pending(context, clone) else ""
    why = why or waiting_for_head(context, source, "export the clone")
    return joined(f"source {source.name}: ", why)


def rebuild_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    status = leg_statuses(context, volume).get(job.extent)
    done_bytes = 0 if status is None else status.done_bytes
    if status is not None and status.condition is LegCondition.ACTIVE:
        done_bytes = job.total_bytes  # the head reports no progress for a complete leg
    return done_bytes, _copying(context, volume, [job.extent])


def copy_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    done_bytes = max(0, job.total_bytes - missing_bytes(context, volume))
    if shortage := wait_for_space(context, volume):
        return done_bytes, Lack(f"it {shortage}")
    source = source_of(context, volume)
    if source is not None and is_pending(context, volume):
        return done_bytes, _waiting_for_source(context, job, volume, source)
    if source is not None and (obstacle := head_obstacle(context, source)):
        return done_bytes, obstacle
    if obstacle := _unreadable_source(context, volume):
        return done_bytes, obstacle
    legs = [leg for each in volume.active_segments() for leg in each.all_legs()]
    if filling := [leg.extent for leg in legs if leg.state is LegState.REBUILDING]:
        return done_bytes, joined(_position(volume), _copying(context, volume, filling))
    is_idle = not any(each.change for each in volume.segments)
    if is_idle and any(each.layout for each in volume.segments):
        return done_bytes, head_obstacle(context, volume) or f"queued: {_rebuild_limit(context)}"
    extents = [leg.extent for leg in legs] + _extents_of(volume.growing)
    return done_bytes, (
        ("" if volume.attachment is None else head_obstacle(context, volume))
        or waiting_for_disks(context, extents)
        or preparation_note(context, extents)
        or Waiting(f"waiting for {_hosts(context, extents)} to record the new set of legs")
    )


def _position(volume: Volume) -> str:
    """Says how far a layout change is, as in "segment 3 of 48: "."""
    total, left = len(volume.segments), sum(each.layout is not None for each in volume.segments)
    return f"segment {total - left + 1} of {total}: " if left and total > 1 else ""


def scrubbing_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    done_bytes, message = scrub_progress(context, job)
    action = "checking the parity" if volume.journals else "comparing the copies"
    return done_bytes, head_obstacle(context, volume) or message or action


def move_progress(context: PlanningContext, job: Job) -> Progress:
    """Describes the moves of legs. The job's record counts a move as done when it is marked."""
    moves, done_bytes = moves_of(context, job), job.done_bytes
    copying, others = list[str](), list[str]()
    for volume, segment in moves:
        if not targets_of(segment):
            hosts = _hosts(context, segment.in_sync())
            others.append(Waiting(f"waiting for {hosts} to record the new set of legs"))
            continue
        new = [leg.extent for leg in new_legs(context, segment)]
        statuses = leg_statuses(context, volume)
        found = [statuses[extent] for extent in new if extent in statuses]
        if not any(each.condition is LegCondition.ACTIVE for each in found):
            done_bytes -= segment.length_bytes - max((s.done_bytes for s in found), default=0)
        if new:
            copying.append(joined(f"volume {volume.name}: ", _copying(context, volume, new)))
        else:
            others.append(waiting_for_head(context, volume, f"move a leg of {volume.name}"))
    more = f" ({len(moves)} moves are in progress)" if len(moves) > 1 else ""
    planning = context.balancing.waits.get(job.id) or "choosing the next legs to move"
    return max(0, done_bytes), joined(next(iter(copying + others), planning), more)


def enrol_progress(context: PlanningContext, job: Job) -> Progress:
    disk = context.records.disks.get(DiskId(job.subject))
    if disk is None:
        return 0, ""
    writing = Waiting(f"waiting for {disk.node} to check the disk and write its metadata")
    return 0, waiting_for_nodes(context, [disk.node]) or writing


def maintenance_obstacle(context: PlanningContext, job: Job) -> str:
    node = context.records.node(job.subject)
    reasons = obstacles(context, node, node.maintenance) if node.maintenance else ()
    # Moves are the job's own work, even while they wait for a head.
    lasting = "; ".join(each for each in reasons if type(each) in (Waiting, Lack, Outage))
    is_checked = node.maintenance and node.maintenance.replacing  # a shortage refuses the request
    leaving = legs_of(context, node) if job.total_bytes and not is_checked else ()
    return lasting or evacuation_shortage(context, leaving) or awaited_return(context, node)


_Describe = Callable[[PlanningContext, Job], Progress]


def of_volume(describe: Callable[[PlanningContext, Job, Volume], Progress]) -> _Describe:
    """Adapts a progress function that needs the job's volume."""

    def progress(context: PlanningContext, job: Job) -> Progress:
        volume = context.records.volumes.get(VolumeId(job.subject))
        return (0, "") if volume is None else describe(context, job, volume)

    return progress

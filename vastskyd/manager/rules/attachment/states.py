"""Advances the state of each attachment according to the hosts' reports."""

import math
from collections.abc import Callable

import msgspec

from vastskyd.manager.rules.attachment.attach import (
    begin_detach,
    is_interrupted,
    set_state,
    with_boot_id,
)
from vastskyd.manager.rules.attachment.detaches import follow_detach, follow_unfenced
from vastskyd.manager.rules.attachment.fencing import (
    dispensable_legs,
    fenced_legs,
    may_still_be_fenced,
    missing_quorum,
)
from vastskyd.manager.rules.attachment.forced_attaches import note_unfenced, tainted_legs
from vastskyd.manager.rules.attachment.move_advice import follower_hint, kept_elsewhere
from vastskyd.manager.rules.attachment.move_state import keeps_head
from vastskyd.manager.rules.legs.scrub import is_scrub_due
from vastskyd.manager.state.absences import is_restarting, stopped_nodes
from vastskyd.manager.state.clones import (
    has_readers,
    is_on_source,
    readers_of,
    source_error,
    source_of,
)
from vastskyd.manager.state.context import PlanningContext, segment_name
from vastskyd.manager.state.first_reports import awaited_hosts, first_report_left_s
from vastskyd.manager.state.groups.heads import awaited_follower, describe_group
from vastskyd.manager.state.leg_status import (
    assembly_progress,
    required_segments,
    suspect_legs,
    volume_status,
)
from vastskyd.manager.state.lost_legs import (
    assembly_error,
    assembly_message,
    has_returning_disk,
    lost_legs_hint,
    stale_leg_advice,
)
from vastskyd.manager.state.support import unsupported
from vastskyd.manager.state.uses import has_devices
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import needs_alignment_check
from vastskyd.model.cluster.maintenance import gives_up_legs, joint_stage
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Leg,
    LegState,
    Role,
    Segment,
    Volume,
)
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DamagedError,
    DeniedError,
    ExistsError,
    UnreachableError,
    VastskyError,
    from_code,
)
from vastskyd.model.ids import SHORT_ID_DIGITS, ExtentId, NodeId
from vastskyd.model.revisions import revision_after_rebuild
from vastskyd.model.state.capabilities import Capability
from vastskyd.model.state.quorum import (
    has_all_writes,
    recovery_quorum,
    recovery_set,
    spare_legs,
    stale_leg_note,
)
from vastskyd.model.state.reported_state import VolumeCondition, VolumeStatus

# How long a failover waits for the legs beyond the recovery quorum, and how long any attach does.
_OTHER_LEGS_S, _OTHER_LEGS_MAX_S = 5.0, 60.0
_HAS_QUORUM = "has-quorum"


def follow_attachments(context: PlanningContext) -> None:
    """Advances each volume's attachment by applying the rule for its state."""
    waiting = {volume for volume, name in context.condition_timers if name == _HAS_QUORUM}
    for timed in waiting - context.pending.skipped():
        on = context.records.volumes[timed].attachment if timed in context.records.volumes else None
        if on is None or on.state not in (AttachmentState.FENCING, AttachmentState.ATTACHING):
            context.clear_timers(timed, _HAS_QUORUM)
    for each in context.volumes():
        volume = context.records.volumes[each.id]  # the rule of another member may have changed it
        if volume.attachment is None:
            continue
        _ATTACHMENT_RULES[volume.attachment.state](context, volume, volume.attachment)


def awaited_source(context: PlanningContext, volume: Volume, epoch: int) -> Volume | None:
    """Returns the source of a clone if it does not export the clone's legs for this epoch yet."""
    source = source_of(context, volume)
    for segment in () if source is None else required_segments(volume):
        fenced = fenced_legs(context, segment, epoch)
        if any(is_on_source(context, leg) and leg.extent not in fenced for leg in segment.legs):
            return source
    return None


def _awaits_other_legs(context: PlanningContext, volume: Volume, attachment: Attachment) -> bool:
    """Returns whether to wait for the legs beyond the recovery quorum, which would otherwise fall
    behind. One may be on a hung disk. If the quorum was slow too, they get as long again."""
    if not any(
        may_still_be_fenced(context, segment, fenced_legs(context, segment, attachment.epoch))
        for segment in required_segments(volume)
    ):
        return False
    waited_s = context.condition_lasted_s(volume.id, _HAS_QUORUM, str(attachment.epoch))
    legs = (extent for segment in required_segments(volume) for extent in recovery_set(segment))
    if any(disk and disk.hung for disk in map(context.records.disk_of, legs)):
        return waited_s < _OTHER_LEGS_S
    quorum_s = min(_OTHER_LEGS_MAX_S, context.wall_s - attachment.since_s - waited_s)
    return waited_s < (max(_OTHER_LEGS_S, quorum_s) if attachment.fences else _OTHER_LEGS_MAX_S)


def other_legs_until_s(context: PlanningContext, volume: Volume, attachment: Attachment) -> float:
    """Returns the earliest time at which fencing may stop waiting for the legs beyond the quorum;
    infinity if it does not wait for them."""
    _, since_s = context.condition_timers.get((volume.id, _HAS_QUORUM), ("", math.inf))
    return since_s + _OTHER_LEGS_S if attachment.state is AttachmentState.FENCING else math.inf


def is_omitted(
    context: PlanningContext, volume: Volume, segment: Segment, extent: ExtentId
) -> bool:
    """Returns whether the head need not wait for the leg to assemble the volume: it is on the lost
    head or on a departing host, or fencing has already waited for it."""
    on, node = volume.attachment, context.node_of(extent)
    if on is None or on.state is not AttachmentState.ATTACHING or node is None:
        return False
    is_leaving = node != on.head and gives_up_legs(context.records.nodes[node].maintenance)
    if is_leaving and dispensable_legs(context, segment, fenced_legs(context, segment, on.epoch)):
        return True
    status = context.node_status[node]
    if not (status.online and status.seen):
        is_overdue = status.online and not first_report_left_s(context, node)
        lost = volume.unclean_heads
        return bool(lost) and (is_overdue or node in lost) and node != on.head
    epoch, since_s = context.condition_timers.get((volume.id, _HAS_QUORUM), ("", 0.0))
    was_awaited = epoch == str(on.epoch) and status.since_s <= since_s
    return was_awaited and extent in status.extents and status.extents[extent].epoch < on.epoch


def _in_sync_hosts(context: PlanningContext, volume: Volume) -> set[NodeId]:
    extents = (extent for each in required_segments(volume) for extent in recovery_set(each))
    return set(filter(None, map(context.node_of, extents)))


def _has_restarting_host(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the host of an in-sync leg has been offline for only a moment, as when its
    daemon or the manager restarts."""
    return any(
        is_restarting(context, node)
        and context.node_status[node].duration_s(context.monotonic_s)
        < context.policy.failover_delay_s
        for node in _in_sync_hosts(context, volume)
    )


def _awaits_joint_start(context: PlanningContext, volume: Volume, attachment: Attachment) -> bool:
    """Returns whether the head has stopped with all other hosts, and has not returned. The hosts of
    the legs boot with it, and a short wait for them saves a resync."""
    nodes = context.records.nodes
    hosts = {attachment.head, *_in_sync_hosts(context, volume).intersection(awaited_hosts(context))}
    return any(joint_stage(nodes[host].maintenance).stops_volumes for host in hosts & nodes.keys())


def _only_suspect_legs(context: PlanningContext, volume: Volume, attachment: Attachment) -> str:
    """Describes a segment whose fenced legs may all lack an acknowledged write; empty if there is
    none."""
    for segment in () if attachment.forced else required_segments(volume):
        suspect = suspect_legs(context, volume, segment) if segment.initialised else {}
        fenced = fenced_legs(context, segment, attachment.epoch) if suspect else []
        if suspect and not has_all_writes(len(recovery_set(segment)), fenced, suspect):
            advice = stale_leg_advice(context, volume, stale_leg_note(suspect.values()))
            return f"{segment_name(volume, segment)}: {advice}"
    return ""


def _fencing(context: PlanningContext, volume: Volume, attachment: Attachment) -> None:
    """Lets the new head assemble the volume once the old one is fenced."""
    if stopped_nodes(context) or _awaits_joint_start(context, volume, attachment):
        return
    head = context.node_status[attachment.head]
    # A head that rebooted into a kernel without the alignment check keeps its volumes.
    lacking = head.lacks_for(volume, Role.HEAD, repair=True)
    if lacking:
        why = f"{attachment.head} has not reported that it supports {lacking.row.label}"
        refusal = unsupported(lacking, [attachment.head])
        cause = UnreachableError(refusal.message, hint=refusal.hint) if head.report else None
        _fail_late_attach(context, volume, attachment, cause.message if cause else why, cause=cause)
        return
    if attachment.forced:
        if _in_sync_hosts(context, volume).intersection(awaited_hosts(context)):
            return  # their legs would be given up, with writes that the others may lack
        if has_returning_disk(context, volume):
            _fail_late_attach(context, volume, attachment, "a disk is still being readmitted")
            return
        volume = _replace_lost_journals(context, volume, attachment)
    missing = missing_quorum(context, volume, attachment)
    if missing and awaited_source(context, volume, attachment.epoch):
        _wait_for_source(context, volume, attachment)
        return
    if missing := missing or _only_suspect_legs(context, volume, attachment):
        hint = lost_legs_hint(context, volume, attachment)
        cause = UnreachableError(missing, hint=hint) if hint else None
        _fail_late_attach(context, volume, attachment, missing, cause=cause)
        return
    if _awaits_other_legs(context, volume, attachment):
        return
    if not _is_kernel_cleared(context, volume, attachment):
        return
    is_urgent = attachment.forced or attachment.fences is not None
    if not is_urgent and _has_restarting_host(context, volume):
        return
    if attachment.forced:
        volume = _fail_unfenced_legs(context, volume, attachment)
        volume = context.put_with_changed_data(volume)
    volume = _settle_doubtful_legs(context, volume)
    fenced = msgspec.structs.replace(with_boot_id(context, attachment), fences=None)
    set_state(context, volume, fenced, AttachmentState.ATTACHING)


def _is_kernel_cleared(context: PlanningContext, volume: Volume, on: Attachment) -> bool:
    """Repeats the check of an attach request, which may have preceded the head's first report."""
    jobs = context.running_jobs(JobKind.ATTACH, subject=volume.id)
    if (
        on.mending
        or on.fences
        or has_devices(volume)
        or not (jobs and needs_alignment_check(volume))
    ):
        return True
    if context.node_status[on.head].report is None:
        _fail_late_attach(context, volume, on, f"{on.head} has not reported yet")
        return False
    if not context.node_status[on.head].has(Capability.ALIGNMENT):
        context.fail_job(jobs[0], unsupported(Capability.ALIGNMENT, [on.head]))
        begin_detach(context, volume, on)
        return False
    return True


def _wait_for_source(context: PlanningContext, volume: Volume, attachment: Attachment) -> None:
    """Times the attach only while the clone's source has a fault. Creating its pool and reading its
    mappings take time in proportion to its size."""
    if cause := source_error(context, volume):
        _fail_late_attach(context, volume, attachment, cause.message, cause=cause)
        return
    for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
        context.clear_job_timers(job.id)


def _replace_lost_journals(
    context: PlanningContext, volume: Volume, attachment: Attachment
) -> Volume:
    """Gives up the journals without a recovery quorum, if nothing else prevents the attach.

    Replaying a stale copy would undo acknowledged writes. A journal gets zeroed legs instead
    (legs/redundancy.py), which the head adopts as an empty journal.
    """
    if _has_restarting_host(context, volume) or not all(
        spare_legs(each, len(fenced_legs(context, each, attachment.epoch))) >= 0
        for each in volume.segments
    ):
        return volume
    for segment in volume.segments:
        if segment.parity is None:
            continue
        journal = volume.segment(segment.parity.journal)
        fenced = fenced_legs(context, journal, attachment.epoch)
        is_unwritten = not (journal.initialised or journal.in_doubt)
        if (
            len(fenced) >= recovery_quorum(max(1, len(recovery_set(journal))))
            or may_still_be_fenced(context, journal, fenced)
            or (is_unwritten and (fenced or not journal.in_sync()))
        ):
            continue
        volume = context.put_segment(volume, _without_legs(context, journal))
        message = (
            f"volume {volume.name}: the journal of segment {segment.index} is lost and is replaced;"
            " data that was being written there may be damaged: verify it, and scrub the volume"
        )
        context.event(Severity.ERROR, "journal-lost", volume.id, message)
    return volume


def _without_legs(context: PlanningContext, journal: Segment) -> Segment:
    """Returns the journal as an unwritten one with only failed legs."""
    lost = [leg.extent for leg in journal.legs]
    lost += [
        ExtentId(context.new_token(SHORT_ID_DIGITS)) for _ in range(journal.copies - len(lost))
    ]
    legs = tuple(Leg(extent=each, state=LegState.FAILED, since_s=context.wall_s) for each in lost)
    return msgspec.structs.replace(journal, legs=legs, initialised=False, in_doubt=False)


def _fail_unfenced_legs(context: PlanningContext, volume: Volume, attachment: Attachment) -> Volume:
    """Fails the legs that a forced attach omits, since they may hold newer writes. A leg with
    parity is kept: md may find that it is needed, and otherwise rebuilds all of it."""
    before, omitted = volume, set[ExtentId]()
    for segment in required_segments(volume):
        if segment.parity is not None:
            continue
        fenced = fenced_legs(context, segment, attachment.epoch)
        lost = [leg for leg in recovery_set(segment) if leg not in fenced]
        failed = dict.fromkeys(tainted_legs(volume, segment, lost), LegState.FAILED)
        volume = context.put_segment(volume, context.with_leg_states(segment, failed))
        omitted.update(lost)
    note_unfenced(context.records, before, omitted)
    return volume


def _settle_doubtful_legs(context: PlanningContext, volume: Volume) -> Volume:
    """Resolves in-doubt segments after a database rebuild.

    All possible members of the in-sync set are reachable, so they become the set, with a revision
    higher than any on a disk.
    """
    for segment in required_segments(volume):
        if segment.in_doubt:
            joining = dict.fromkeys(segment.in_state(LegState.JOINING), LegState.IN_SYNC)
            after = context.with_leg_states(segment, joining)
            revision = revision_after_rebuild(segment.revision)
            after = msgspec.structs.replace(after, revision=revision)
            volume = context.put_segment(volume, after)
    return volume


def _assembly_obstacle(
    context: PlanningContext, volume: Volume, status: VolumeStatus | None
) -> str:
    message = status and assembly_message(context, volume, status)
    return message or "its head has not assembled it yet"


def _fail_late_attach(
    context: PlanningContext,
    volume: Volume,
    attachment: Attachment,
    why: str,
    status: VolumeStatus | None = None,
    cause: VastskyError | None = None,
) -> None:
    """Fails the attach job if it has waited too long. The error code and the hint come from
    `cause`, or else from `status`, which the head reports."""
    for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
        if not _has_waited_too_long(context, job, attachment, status):
            continue
        message = f"{_failure(volume, attachment)}: {why}"
        error = assembly_error(context, volume, attachment, status, message)
        if isinstance(error, ConflictError):
            error.hint = error.hint or lost_legs_hint(context, volume, attachment)
        context.fail_job(job, from_code(cause.code, message, cause.hint) if cause else error)
        if not keeps_head(volume):
            begin_detach(context, volume, attachment)
        context.event(Severity.ERROR, "attach-failed", volume.id, f"volume {volume.name}: {why}")


def _failure(volume: Volume, on: Attachment) -> str:
    if keeps_head(volume):
        return f"volume {volume.name} is not available on {on.head}"
    return f"volume {volume.name} was not attached"


def _has_waited_too_long(
    context: PlanningContext, job: Job, attachment: Attachment, status: VolumeStatus | None
) -> bool:
    patience_s = 0.0 if _is_final(attachment, status) else context.policy.attach_timeout_s
    progress = assembly_progress(status)  # each new value starts a new timer
    return context.job_waited_s(job, f"{attachment.state} {progress}") >= patience_s


def _is_final(attachment: Attachment, status: VolumeStatus | None) -> bool:
    """Returns whether waiting is useless, because another device has the volume's name, or
    because the volume cannot be unlocked."""
    return (
        status is not None
        and status.epoch == attachment.epoch
        and status.error_code in (ExistsError.code, DeniedError.code, DamagedError.code)
    )


def _attaching(context: PlanningContext, volume: Volume, attachment: Attachment) -> None:
    """Marks the volume as attached once its head reports it as active."""
    node_status = context.node_status[attachment.head]
    status = node_status.volumes.get(volume.id)
    current = node_status.fresh and status is not None and status.epoch == attachment.epoch
    active = status is not None and status.condition is VolumeCondition.ACTIVE
    # After a repair on this head, its report may still describe the volume without a device.
    if current and status is not None and active and (status.exposed or attachment.mending):
        # The array shows which legs are behind, and `follow_head` has recorded it.
        clean = msgspec.structs.replace(volume, unclean=False, unclean_heads=())
        if not attachment.mending:  # `begin_detach` sets it again
            attachment = msgspec.structs.replace(attachment, boot_id="")
        set_state(context, clean, attachment, AttachmentState.ATTACHED)
        for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
            _end_attach(context, context.records.volumes[volume.id], job)
        _announce(context, volume, attachment)
        return
    message = _assembly_obstacle(context, volume, status)
    _fail_late_attach(context, volume, attachment, message, status)


def _end_attach(context: PlanningContext, volume: Volume, job: Job) -> None:
    """Ends the job of an attached volume, once its followers are attached too. A shared volume also
    waits for its users (uses.py), and a move for the services (moves.py)."""
    on = volume.attachment
    if on is None or volume.shared or on.is_in_transit:
        return
    if (follower := awaited_follower(context.records, volume)) is None:
        context.end_job(job, f"{describe_group(context.records, volume)} attached on {on.head}")
        return
    own, status = follower.attachment or on, volume_status(context, follower)
    if _has_waited_too_long(context, job, own, status):
        context.fail_job(job, _follower_error(context, volume, follower, own))
        if not keeps_head(volume):
            begin_detach(context, volume, on)


def _follower_error(
    context: PlanningContext, volume: Volume, follower: Volume, own: Attachment
) -> VastskyError:
    prefix, status = _failure(volume, volume.attachment or own), volume_status(context, follower)
    if why := kept_elsewhere(volume, follower):
        return BusyError(f"{prefix}: {why}", hint=follower_hint(context, volume))
    why = missing_quorum(context, follower, own) if own.state is AttachmentState.FENCING else ""
    why = why or _assembly_obstacle(context, follower, status)
    message = f"{prefix}: volume {follower.name}: {why}"
    error = assembly_error(context, follower, own, status, message)
    error.hint = lost_legs_hint(context, follower, own) or error.hint
    return error


def _announce(context: PlanningContext, volume: Volume, attachment: Attachment) -> None:
    """Emits an event that says why the volume was attached."""
    what, where = f"volume {volume.name} is", f"on {attachment.head}"
    if not attachment.mending:
        move = attachment.history.last_move
        why = f", because {move.cause}" if move and move.epoch == attachment.epoch else ""
        context.event(Severity.INFO, "volume-attached", volume.id, f"{what} attached {where}{why}")
    elif has_readers(volume):
        message = f"{what} read by {readers_of(volume)} {where}"
        context.event(Severity.INFO, "volume-read", volume.id, message)
    elif not is_scrub_due(context, volume):
        context.event(Severity.INFO, "volume-mending", volume.id, f"{what} being repaired {where}")


def _attached(context: PlanningContext, volume: Volume, attachment: Attachment) -> None:
    """Ends the job of a move, or one that waits for a rebooted head. If it fails, the head keeps
    trying."""
    for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
        status = volume_status(context, volume)
        if not is_interrupted(context, volume):
            _end_attach(context, volume, job)
        elif _has_waited_too_long(context, job, attachment, status):
            why = _assembly_obstacle(context, volume, status)
            message = f"volume {volume.name} is not available on {attachment.head}: {why}"
            context.fail_job(job, assembly_error(context, volume, attachment, status, message))


_ATTACHMENT_RULES: dict[AttachmentState, Callable[[PlanningContext, Volume, Attachment], None]] = {
    AttachmentState.FENCING: _fencing,
    AttachmentState.ATTACHING: _attaching,
    AttachmentState.ATTACHED: _attached,
    AttachmentState.DETACHING: follow_detach,
    AttachmentState.UNFENCED: follow_unfenced,
}

"""Executes commands for volumes.

Each function validates the request and changes the records. The rules and the nodes do the rest.
"""

import msgspec

from vastskyd.manager.commands.followers import as_follower
from vastskyd.manager.commands.keys import check_key, key_for_new_volume
from vastskyd.manager.commands.nodes import HEAD_ROLE_HINT
from vastskyd.manager.commands.service_checks import check_service_head
from vastskyd.manager.commands.settings import check_no_standby, check_volume
from vastskyd.manager.commands.transports import check_initiators
from vastskyd.manager.commands.uses import (
    add_user,
    not_attached,
    not_shared,
    remove_users,
)
from vastskyd.manager.rules import deletion
from vastskyd.manager.rules.attachment.attach import (
    attach_on,
    detach,
    forget_failures,
    head_with_access,
    is_interrupted,
    settle,
    with_cause,
)
from vastskyd.manager.rules.attachment.detached_repair import attach_for_use
from vastskyd.manager.rules.attachment.head_choice import next_standby
from vastskyd.manager.rules.attachment.uses import end_attach_jobs
from vastskyd.manager.rules.legs.scrub import begin_scrub
from vastskyd.manager.rules.pools.thin_pools import new_pool
from vastskyd.manager.state.context import NotYetError, PlanningContext, disk_name, placement_policy
from vastskyd.manager.state.groups.combinations import check_no_followers
from vastskyd.manager.state.groups.heads import awaited_follower, led_followers
from vastskyd.manager.state.groups.members import followers_of
from vastskyd.manager.state.leg_status import lacks_legs
from vastskyd.manager.state.lost_legs import (
    has_device,
    lacks_data,
    lost_data_hint,
    may_be_fenced,
    needs_force,
    waiting_advice,
)
from vastskyd.manager.state.new_ids import new_volume_id
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.manager.state.older_legs import (
    describe_older_legs,
    last_resort_legs,
    newer_absent_legs,
    older_legs_step,
)
from vastskyd.manager.state.services import check_not_paused, how_to_detach
from vastskyd.manager.state.space.capacity import VOLUME_MIN_BYTES, check_guest_size, rounded_size
from vastskyd.manager.state.space.geometry import wanted_geometry
from vastskyd.manager.state.space.new_segments import place_new, place_widest
from vastskyd.manager.state.support import check_heads, check_online_hosts, check_reported
from vastskyd.manager.state.uses import live_uses, with_first_use
from vastskyd.manager.state.volumes import (
    add_volume,
    check_created,
    check_detached,
    check_name_free,
    new_volume,
)
from vastskyd.model.api.requests import (
    AttachVolume,
    CreateVolume,
    DeleteVolume,
    DetachVolume,
    FailoverVolume,
    ScrubVolume,
)
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.keys import header_bytes
from vastskyd.model.cluster.labels import changed_labels
from vastskyd.model.cluster.layouts import LAYOUTS, needs_alignment_check
from vastskyd.model.cluster.records import Attachment, AttachmentState, Node, Role, Volume
from vastskyd.model.errors import BusyError, ConflictError, UnreachableError
from vastskyd.model.ids import NodeId, volume_name
from vastskyd.model.state.capabilities import needs_reported_hosts
from vastskyd.model.units import SECTOR_BYTES
from vastskyd.model.volume_fields import VOLUME_FIELDS


def create_volume(context: PlanningContext, request: CreateVolume) -> Job:
    """Places the new volume and returns the job that ends when its extents are prepared."""
    check_no_standby(request)
    volume = _requested_volume(context, request)
    if request.follow:
        volume = as_follower(context, volume, context.records.volume(request.follow))
    near = context.records.node(request.near).id if request.near else None
    policy = placement_policy(
        context, volume.copies, volume.layout, volume.disk_class, near, volume.key_id
    )
    if request.for_guest:
        policy = msgspec.structs.replace(policy, sector_bytes=SECTOR_BYTES)
    place = place_widest if request.auto_legs else place_new
    size_bytes = request.size_bytes + volume.header_bytes
    placed, metadata_bytes = place(context, size_bytes, policy, volume.pool)
    volume = msgspec.structs.replace(volume, home=near if volume.local_copy else None)
    add_volume(context, volume, placed, metadata_bytes)
    context.new_volumes.append(volume.id)
    total_bytes = sum(extent.length_bytes for each in placed for extent in each.all_extents())
    return context.start_job(JobKind.CREATE, volume.id, volume.name, total_bytes=total_bytes)


def _requested_volume(context: PlanningContext, request: CreateVolume) -> Volume:
    """Returns the checked volume. An option of the request sets the field of the same name."""
    check_name_free(context, volume_name(request.name))
    if request.for_guest:
        check_guest_size(request.size_bytes)
    labels = changed_labels((), request.labels)
    copies, layout = wanted_geometry(
        context,
        max(request.size_bytes, VOLUME_MIN_BYTES) if request.for_guest else request.size_bytes,
        request.copies,
        request.layout,
        request.legs,
        auto_legs=request.auto_legs,
        disk_class=request.disk_class,
        sector_bytes=SECTOR_BYTES if request.for_guest else 0,
    )
    key_id = key_for_new_volume(context) if request.encrypt else ""
    size_bytes = request.size_bytes + header_bytes(key_id)
    options = msgspec.structs.asdict(request)
    settings = {name: options[name] for name in VOLUME_FIELDS if options.get(name) is not None}
    volume = new_volume(
        context,
        settings,
        id=new_volume_id(context),
        size_bytes=rounded_size(size_bytes, for_guest=request.for_guest),
        copies=copies,
        layout=layout,
        pool=new_pool(request.size_bytes) if request.thin else None,
        labels=labels,
        key_id=key_id,
        unformatted=request.encrypt,
    )
    if needs_reported_hosts(volume):
        check_online_hosts(context)
    # The default transport must work, whereas the default cache mode falls back to write-through.
    check_volume(context, volume, {*settings, "transport"})
    return volume


def delete_volume(context: PlanningContext, request: DeleteVolume) -> Job:
    volume = context.records.volume(request.volume)
    deletion.check_deletion(context, volume)
    if context.may_wait and deletion.has_former_clones(context, volume):
        raise NotYetError
    is_deferred = request.when_unused and deletion.is_needed(volume)
    if not is_deferred:
        volume = without_lost_head(context, volume)
    attachment = volume.user_attachment()
    if attachment is not None and attachment.state is AttachmentState.UNFENCED:
        raise BusyError(
            f"volume {volume.name}: its last head {attachment.head} is not fenced"
            " and may still write to it",
            hint=waiting_advice(context, volume)
            or f"wait for {attachment.head}; if it is lost, attach it elsewhere first:"
            f" `vastskyctl volume attach {volume.name} HEAD`, with --force if legs are lost with"
            " it",
        )
    check_detached(volume)
    if not is_deferred:
        deletion.check_no_clones(context, volume)
    check_no_followers(context.records, volume)
    if is_deferred:
        outcome = deletion.defer_deletion(context, volume)
    else:
        deletion.delete_detached(context, volume)
        share = " with its share" if volume.serving and volume.serving.share else ""
        outcome = f"volume {volume.name} deleted{share}; its extents are being wiped"
    return context.instant_job(JobKind.DELETE, volume.id, volume.name, outcome)


def without_lost_head(context: PlanningContext, volume: Volume) -> Volume:
    """Ends the attachment of a volume that is lost together with its head. No leg is left to fence
    that head, so the administrator must declare that it is not merely cut off."""
    head = head_with_access(volume.attachment)
    if head is None or context.node_status[head].online or not lacks_data(context, volume):
        return volume
    if (node := context.records.nodes.get(head)) is not None and not node.lost:
        raise BusyError(
            f"volume {volume.name}: its last head {head} is not fenced and may still write to it",
            hint=f"wait for {head}; or make sure that it is off, run `vastskyctl node fail {head}`,"
            " and repeat this command",
        )
    if any(context.node_status[use.node].online for use in volume.uses):
        return volume
    error = ConflictError(f"volume {volume.name} was deleted")
    context.fail_jobs(volume.id, error, JobKind.ATTACH, JobKind.DETACH)
    return context.records.update(volume, attachment=None, uses=())


def attach_volume(context: PlanningContext, request: AttachVolume) -> Job:
    """Starts attaching the volume and returns the job. If its head is unreachable or only repairs
    it, the volume moves to the requested one."""
    volume = with_first_use(context.records.volume(request.volume))
    head = context.records.node(request.head)
    job = _attach(context, volume, head, request)
    for each in led_followers(context.records, volume) if request.force else ():
        on = each.user_attachment()
        is_leaving = on is not None and on.state is AttachmentState.DETACHING
        is_elsewhere = on is not None and on.head != head.id and context.node_status[on.head].online
        if not (each.shared or is_leaving or is_elsewhere) and needs_force(context, each):
            _attach(context, each, head, request)
    if not volume.shared:
        settle(context, context.records.volumes[volume.id], head.id)
    return job


def _attach(context: PlanningContext, volume: Volume, head: Node, request: AttachVolume) -> Job:
    check_created(volume)
    if request.also and not volume.shared:
        raise not_shared(volume)
    if request.force and _waits_on(context, volume, head.id):
        return _release_writes(context, volume, head.id)
    if live_uses(volume) and (on := volume.user_attachment()) is not None:
        check_attachable(context, head, volume)
        if (job := add_user(context, volume, on, head.id, request)) is not None:
            return job
        volume = context.records.volumes[volume.id]
    # They differ while another head only repairs the volume.
    attachment, current = volume.attachment, volume.user_attachment()
    unfenced = current is not None and current.state is AttachmentState.UNFENCED
    if attachment is not None and current is not None and not unfenced:
        if current.head == head.id and current.state is not AttachmentState.DETACHING:
            return _ongoing_attach(context, volume, current, attachment, force=request.force)
        if current.head == head.id or context.node_status[current.head].online:
            raise BusyError(
                f"volume {volume.name} is {current.state} on {current.head}",
                hint="wait for it to finish: `vastskyctl job list --running` shows its job"
                if current.state is AttachmentState.DETACHING
                else f"{how_to_detach(volume)} first: `vastskyctl volume detach"
                f" {volume.name}`; or, to take it from the programs that use it: `vastskyctl volume"
                f" failover {volume.name} {head.id}`",
            )
    check_attachable(context, head, volume)
    if request.force:
        _report_forced(context, volume, head.id)
    if attachment is not None and attachment.mending:
        return attach_for_use(context, volume, attachment, head.id, forced=request.force)
    why = "its last head" if unfenced else "which is unreachable"
    volume = with_cause(volume, f"{current.head} was unreachable") if current else volume
    return attach_on(context, volume, head.id, why, forced=request.force)


def failover_volume(context: PlanningContext, request: FailoverVolume) -> Job:
    """Moves an attached volume to another head, even if its own is online, and returns the job."""
    volume = context.records.volume(request.volume)
    attachment = volume.user_attachment()
    if attachment is None:
        raise not_attached(volume)
    target = request.head or next_standby(context, volume)
    if target is None:
        known = ", ".join(volume.standby) or "none are set"
        raise ConflictError(
            f"volume {volume.name} has no standby head that is online and can serve it ({known})",
            hint=f"name a head: `vastskyctl volume failover {volume.name} HEAD`",
        )
    if target == attachment.head and attachment.state is not AttachmentState.UNFENCED:
        raise ConflictError(
            f"volume {volume.name} is on {target} already",
            hint=f"name another head: `vastskyctl volume failover {volume.name} HEAD`",
        )
    if context.node_status[attachment.head].online and attachment.state is AttachmentState.ATTACHED:
        check_not_paused(context, volume)
    head = context.records.node(target)
    check_attachable(context, head, volume)
    if needs_alignment_check(volume):
        check_reported(context, [head.id])
    volume = forget_failures(context, context.records.update(volume, moved_from=None))
    # An unreachable head is not given up by choice, and remains the home.
    chosen = head.id if context.node_status[attachment.head].online else None
    volume = with_cause(volume, f"an administrator fenced {attachment.head}", chosen)
    return attach_on(context, volume, head.id, "by an administrator's failover")


def check_attachable(context: PlanningContext, head: Node, volume: Volume) -> None:
    if Role.HEAD not in head.roles:
        raise ConflictError(f"node {head.id} does not have the head role", hint=HEAD_ROLE_HINT)
    if not context.node_status[head.id].online:
        raise UnreachableError(f"node {head.id} is unreachable", hint=unreachable_hint(head.id))
    check_heads(context, volume, [head.id])
    check_key(context, volume, head.id)
    check_initiators(context, volume, head.id)
    check_service_head(context, head.id, volume)
    for each in () if volume.shared else followers_of(context.records, volume):
        check_attachable(context, head, each)


def _report_forced(context: PlanningContext, volume: Volume, head: NodeId) -> None:
    message = f"volume {volume.name}: attach on {head} was forced; the last writes may be lost"
    context.event(Severity.WARNING, "attach-forced", volume.id, message)
    legs = last_resort_legs(context, volume)
    if legs:
        context.warn_always(
            f"volume {volume.name} has no usable in-sync replica; unless one returns first, it"
            f" continues with {describe_older_legs(volume, legs)}"
        )
    if newer := next(newer_absent_legs(context, volume, legs), None):
        context.warn_always(f"{disk_name(newer.disk)} has a newer replica, but is unavailable")


def _waits_on(context: PlanningContext, volume: Volume, head: NodeId) -> bool:
    """Returns whether the head runs the volume, and only a recovery's doubt blocks its writes."""
    on = volume.user_attachment()
    if on is None or on.head != head or not may_be_fenced(context, volume):
        return False
    status = context.node_status[head]
    if context.may_wait and not status.current:
        raise NotYetError  # right after the recovery, it would seem to have lost its device
    return status.online and has_device(context, volume) and not lacks_data(context, volume)


def _release_writes(context: PlanningContext, volume: Volume, head: NodeId) -> Job:
    """Lets the missing legs leave the in-sync sets. A new epoch would kill the head's programs."""
    _report_forced(context, volume, head)
    segments = tuple(msgspec.structs.replace(each, in_doubt=False) for each in volume.segments)
    context.records.update(context.records.volumes[volume.id], segments=segments)
    outcome = f"volume {volume.name} continues on {head} without its missing legs"
    return context.instant_job(JobKind.ATTACH, volume.id, volume.name, outcome)


def _ongoing_attach(
    context: PlanningContext,
    volume: Volume,
    current: Attachment,
    attachment: Attachment,
    *,
    force: bool,
) -> Job:
    """Answers a repeated attach request with the running job, a new one if there is none, or a
    completed one if the volume is attached. `force` can still be added while it waits for legs.
    `attachment` is the stored one, which may be a repair on another head."""
    head = context.node_status[current.head]
    is_stuck = head.online and head.fresh and is_interrupted(context, volume)
    if force and current.state is not AttachmentState.FENCING and older_legs_step(context, volume):
        if waiting_advice(context, volume) or not last_resort_legs(context, volume):
            raise UnreachableError(
                f"volume {volume.name} has no usable in-sync replica",
                hint=waiting_advice(context, volume) or lost_data_hint(context, volume),
            )
        is_stuck = True
    is_attaching = current.state is AttachmentState.ATTACHING
    if force and (is_stuck or (is_attaching and lacks_legs(context, volume))):
        _report_forced(context, volume, current.head)
        return attach_on(context, volume, current.head, forced=True)
    if current.state is AttachmentState.FENCING and force:
        _report_forced(context, volume, current.head)
        attachment = msgspec.structs.replace(attachment, forced=True)
        context.records.update(volume, attachment=attachment)
    for job in context.running_jobs(JobKind.ATTACH, subject=volume.id):
        return job
    job = context.start_job(JobKind.ATTACH, volume.id, volume.name)
    if current.state is not AttachmentState.ATTACHED:
        again = msgspec.structs.replace(attachment, since_s=context.wall_s)
        context.records.update(volume, attachment=again)
        return job
    if volume.shared:
        end_attach_jobs(context, volume)
    elif awaited_follower(context.records, volume):
        return job
    elif not (current.is_in_transit or (head.online and is_interrupted(context, volume))):
        context.end_job(job, f"volume {volume.name} is attached already")
    return context.records.jobs[job.id]


def detach_volume(context: PlanningContext, request: DetachVolume) -> Job:
    volume = context.records.volume(request.volume)
    if context.may_wait and (on := volume.attachment):
        status = context.node_status[on.head]
        if status.online and status.report is None:
            raise NotYetError  # a new leader would count the detach as unclean
    if live_uses(volume):
        node = context.records.node(request.head).id if request.head else None
        return remove_users(context, volume, node)
    if request.head:
        head, attachment = context.records.node(request.head).id, volume.user_attachment()
        if attachment is None or attachment.head != head:
            outcome = f"volume {volume.name} is not attached on {head}"
            return context.instant_job(JobKind.DETACH, volume.id, volume.name, outcome)
    return detach(context, volume)


def scrub_volume(context: PlanningContext, request: ScrubVolume) -> Job:
    volume = context.records.volume(request.volume)
    if len(volume.segments[0].legs) < 2:
        raise ConflictError(
            f"volume {volume.name} has one copy: there is nothing to compare it with",
            hint="only volumes with two or more copies can be scrubbed",
        )
    if request.rewrite_parity and not any(segment.parity for segment in volume.segments):
        raise ConflictError(
            f"volume {volume.name} has no parity to rewrite",
            hint="omit --rewrite-parity: a scrub repairs copies from their majority",
        )
    if not LAYOUTS[volume.layout].comparable:
        raise ConflictError(
            f"volume {volume.name} has layout {volume.layout}, whose copies cannot be compared",
            hint="only volumes of layout raid1, raid5 or raid6 can be scrubbed",
        )
    attachment = volume.user_attachment()
    if attachment is None or attachment.state is not AttachmentState.ATTACHED:
        raise ConflictError(
            f"volume {volume.name} is not attached",
            hint="a scrub runs on the volume's head; attach it first:"
            f" `vastskyctl volume attach {volume.name} HEAD`",
        )
    if volume.scrub is not None:
        state = "has a waiting scrub" if volume.scrub.waits_since_s else "is being scrubbed"
        raise BusyError(
            f"volume {volume.name} {state}",
            hint=f"wait for it to finish: `vastskyctl job wait {volume.scrub.job}`; or cancel it"
            f" first: `vastskyctl job cancel {volume.scrub.job}`",
        )
    return begin_scrub(
        context, volume, attachment, rewrite_parity=request.rewrite_parity, keep=request.keep
    )

"""Handles requests to change a volume's layout, or its number of copies or legs."""

import msgspec

from vastskyd.manager.commands.nodes import unreachable_hint
from vastskyd.manager.rules.copy_changes import (
    add_missing_legs,
    described,
    missing_bytes,
    start_change,
    with_geometry,
)
from vastskyd.manager.rules.layout_changes import begin_change, new_legs_fit
from vastskyd.manager.rules.releases import check_reported, older_release
from vastskyd.manager.rules.unreadable_sources import resume_rebuilds
from vastskyd.manager.rules.widening import widest
from vastskyd.manager.state.absences import with_absences
from vastskyd.manager.state.alignment import check_alignment, copy_obstacle
from vastskyd.manager.state.clones import check_copied
from vastskyd.manager.state.context import PlanningContext, placement_policy
from vastskyd.manager.state.conversion_space import conversion_shortage
from vastskyd.manager.state.geometry import check_options, full_copies, legs_for
from vastskyd.manager.state.host_shortage import host_shortage
from vastskyd.manager.state.pools import check_pool_created, is_growing
from vastskyd.manager.state.sector_sizes import sector_size_note
from vastskyd.manager.state.shortage import class_note
from vastskyd.model.api.requests import SetCopies, SetLayout
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS, needs_alignment_check, uses_parity
from vastskyd.model.cluster.records import (
    COPIES_MAX,
    DEFAULT_LAYOUT,
    FailureDomain,
    Layout,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.errors import ConflictError, InvalidError, NoSpaceError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import format_size


def set_copies(context: PlanningContext, request: SetCopies) -> Job:
    """Changes the number of copies.

    A linear volume that gets more is converted to the default layout.
    """
    volume = context.records.volume(request.volume)
    if LAYOUTS[volume.layout].parity_legs:
        raise ConflictError(
            f"volume {volume.name} has {described(volume)}, which stores parity instead of copies",
            hint=f"change their number with --legs, or convert it to a mirror: `vastskyctl volume"
            f" set {volume.name} --layout {DEFAULT_LAYOUT} --copies {request.copies}`",
        )
    single = request.copies == 1 or LAYOUTS[volume.layout].redundant
    return _change(context, volume, request.copies, volume.layout if single else DEFAULT_LAYOUT)


def set_layout(context: PlanningContext, request: SetLayout) -> Job:
    volume = context.records.volume(request.volume)
    layout, allowed = request.layout, LAYOUTS[request.layout].legs
    check_options(layout, request.copies, request.legs, auto_legs=request.auto_legs)
    if not allowed:
        copies = request.copies or full_copies(volume.layout, volume.copies)
        return _change(context, volume, copies, layout)
    present = volume.copies if LAYOUTS[volume.layout].parity_legs else 0
    hosts = legs_for(context, layout, now=False)
    if request.legs or not (request.auto_legs or volume.auto_legs):
        legs = request.legs or (present if present in allowed else hosts)
        return _change(context, volume, legs, layout)
    # A host that is only unreachable is no reason to give up a leg.
    legs = max(allowed[0], min(present, hosts))
    wider = widest(context, volume, layout, legs)
    return _change(context, volume, wider.copies if wider else legs, layout, auto_legs=True)


def _change(
    context: PlanningContext,
    volume: Volume,
    copies: int,
    layout: Layout,
    *,
    auto_legs: bool = False,
) -> Job:
    """Starts the change and returns its job.

    The rules do the work (copy_changes.py, layout_changes.py), but the first legs are placed here,
    so that a lack of space is reported at once.
    """
    _check(context, volume, copies, layout)
    resumes = any(segment.unreadable for segment in volume.active_segments())
    volume = resume_rebuilds(context, volume)
    running = context.running_jobs(JobKind.CHANGE, subject=volume.id)
    if (copies, layout) == (volume.copies, volume.layout):
        volume = msgspec.structs.replace(volume, auto_legs=auto_legs)
        context.records.put(volume)
        return running[0] if running else _confirm(context, volume, resumes=resumes)
    changed = with_geometry(volume, copies, layout, auto_legs=auto_legs)
    if any(each.layout for each in changed.segments) and (why := copy_obstacle(context, volume)):
        raise ConflictError(why, hint="detach it first, or attach it on another head")
    if not needs_alignment_check(volume):
        on = volume.user_attachment()
        check_alignment(context, changed, (on.head, *volume.standby) if on else volume.standby)
    for job in running:
        why = f"volume {volume.name}: superseded by a later request for {described(changed)}"
        context.fail_job(job, ConflictError(why))
    context.records.put(changed)
    has_parity = uses_parity(changed)
    if has_parity and (shortage := conversion_shortage(context, changed)):
        message = f"cannot convert volume {volume.name} to {described(changed)}: {shortage}"
        message += sector_size_note(context, volume) + class_note(volume.disk_class)
        raise with_absences(context, NoSpaceError(message, hint=_space_hint(context)))
    _place(context, changed, more_copies=copies > volume.copies and not has_parity)
    return start_change(context, volume, context.records.volumes[volume.id])


def _confirm(context: PlanningContext, volume: Volume, *, resumes: bool) -> Job:
    """Returns the job of a request for the volume's own geometry. With parity, segments may still
    differ: after a rebuild of the records, or if they were added while a host was down."""
    if volume.journals and any(segment.layout for segment in volume.segments):
        total_bytes = missing_bytes(context, volume)
        return context.start_job(JobKind.CHANGE, volume.id, volume.name, total_bytes=total_bytes)
    job = context.start_job(JobKind.CHANGE, volume.id, volume.name)
    later = ", and gets more when storage hosts are added" if volume.auto_legs else ""
    later += "; its suspended rebuild resumes" if resumes else ""
    context.end_job(job, f"volume {volume.name} has {described(volume)} already{later}")
    return context.records.jobs[job.id]


def _place(context: PlanningContext, volume: Volume, *, more_copies: bool) -> None:
    """Places the missing legs, or raises NoSpaceError.

    Of the segments that change their layout, only the first needs space now.
    """
    changing = [segment for segment in volume.segments if segment.layout is not None]
    for segment in changing[:1]:
        # A conversion in progress delays the placement, but not the refusal.
        if (more_copies and not new_legs_fit(context, volume, segment)) or (
            segment.change is None and not begin_change(context, volume.id, segment.index)
        ):
            raise with_absences(context, _no_space(context, volume, segment))
    for segment in volume.segments:
        if segment.layout is None and not add_missing_legs(
            context, volume.id, segment.index, strict=True
        ):
            raise with_absences(context, _no_space(context, volume, segment))


def _check(context: PlanningContext, volume: Volume, copies: int, layout: Layout) -> None:
    has_parity = bool(LAYOUTS[layout].parity_legs)
    if not has_parity and not 1 <= copies <= COPIES_MAX:
        raise InvalidError(
            f"a volume cannot have {copies} copies", hint=f"ask for 1 to {COPIES_MAX}"
        )
    if volume.state is not VolumeState.AVAILABLE:
        raise ConflictError(
            f"volume {volume.name} is still being created",
            hint="wait for its job, which `vastskyctl job list --running` shows",
        )
    check_copied(context, volume, "change its legs")
    if copies > 1 and not LAYOUTS[layout].redundant:
        raise ConflictError(
            f"layout {layout} keeps a single copy, and volume {volume.name} has "
            + (described(volume) if LAYOUTS[volume.layout].parity_legs else str(copies)),
            hint=(
                f"to give up its redundancy: `vastskyctl volume set {volume.name} --layout "
                "linear --copies 1`"
            ),
        )
    if layout is not volume.layout or (has_parity and copies != volume.copies):
        check_pool_created(volume)
        if is_growing(volume):
            raise ConflictError(
                f"volume {volume.name} is growing, with segments of layout {volume.layout}",
                hint="wait until it has grown: `vastskyctl job list --running` shows its job",
            )
        check_layout(context, layout)
        check_layout(
            context, Layout.MIRROR, "a change of layout"
        )  # both were added in the same release
        if has_parity and not uses_parity(volume):
            _check_hosts(context, volume, layout)


def _check_hosts(context: PlanningContext, volume: Volume, layout: Layout) -> None:
    """Raises an error unless the volume's hosts support its first parity, even if offline."""
    heads = [] if volume.attachment is None else [volume.attachment.head]
    legs = (leg for segment in volume.all_segments() for leg in segment.all_legs())
    hosts = sorted({node for leg in legs if (node := context.node_of(leg.extent))})
    reported = [node for node in hosts if context.node_status[node].report is not None]
    _check_offline(context, heads + reported, layout)
    check_raid456(context, *heads, *volume.standby)


def check_layout(context: PlanningContext, layout: Layout, what: str = "") -> None:
    """Raises ConflictError unless all online hosts support the layout: any of them may get a leg of
    the volume.
    """
    older = [
        node
        for node in sorted(context.records.nodes)
        if context.node_status[node].online and not context.node_status[node].knows(layout)
    ]
    if older:
        check_reported(context, older)
        raise older_release(older, what or f"layout {layout}")
    cluster = context.records.the_cluster()
    # An older manager cannot load records with parity, so it could not take over.
    managers = (*cluster.managers, *cluster.new_managers) if LAYOUTS[layout].parity_legs else ()
    unsure = [node for node in managers if not context.node_status[node].knows(layout)]
    if unsure and not has_parity_volumes(context):
        _check_offline(context, unsure, layout)


def _check_offline(context: PlanningContext, nodes: list[NodeId], layout: Layout) -> None:
    """Raises an error unless the nodes are known to support the layout, even if offline."""
    for node in nodes:
        if context.node_status[node].report is None:
            raise UnreachableError(
                f"{node} is unreachable, and has not reported whether it supports layout {layout}",
                hint=unreachable_hint(node),
            )
        if not context.node_status[node].knows(layout):
            raise older_release([node], f"layout {layout}")


def check_raid456(context: PlanningContext, *heads: NodeId) -> None:
    for head in heads:
        if context.node_status[head].lacks_raid456:
            raise ConflictError(
                f"the kernel of {head} has no raid456 module, which volumes with parity need",
                hint=f"on {head}: `modprobe raid456` says why, unless the kernel's page size is"
                " not 4 KiB; or use another head",
            )


def has_parity_volumes(context: PlanningContext) -> bool:
    return any(map(uses_parity, context.records.volumes.values()))


def _space_hint(context: PlanningContext) -> str:
    apart = context.failure_domain is FailureDomain.HOST
    where = "host" if apart else "drive"
    hint = f"enrol a disk on another {where} (`vastskyctl disk list --all` shows candidates)"
    if apart:
        hint += "; `vastskyctl cluster set --failure-domain disk` lets one host hold several legs"
    return hint


def _no_space(context: PlanningContext, volume: Volume, segment: Segment) -> NoSpaceError:
    policy = placement_policy(context, volume.copies, volume.layout)
    kept = segment.legs if segment.layout is None else ()
    if shortage := host_shortage(context, volume, volume.copies - len(kept), kept):
        message = f"volume {volume.name} cannot have {policy.described}: {shortage}"
        return NoSpaceError(message, hint=_space_hint(context))
    need = format_size(policy.leg_bytes(segment.length_bytes))
    where = "host" if context.failure_domain is FailureDomain.HOST else "drive"
    alike = sector_size_note(context, volume) + class_note(volume.disk_class)
    if segment.layout is None:
        return NoSpaceError(
            f"no space for {policy.described} of volume {volume.name}: segment {segment.index} "
            f"needs {need} of contiguous space on a {where} without a copy of it{alike}",
            hint=_space_hint(context),
        )
    message = (
        f"no space to convert volume {volume.name} to layout {volume.layout}: while a segment "
        f"is copied, it needs {policy.described} more, each with {need} of contiguous "
        f"space, on separate {where}s{alike}"
    )
    if not policy.parity_legs:
        return NoSpaceError(message, hint=_space_hint(context))
    journal = format_size(policy.journal_bytes(segment.length_bytes))
    return NoSpaceError(
        f"{message}, and {policy.journal_copies} copies of a journal of {journal}",
        hint="enrol disks (`vastskyctl disk list --all` shows candidates), or delete volumes",
    )

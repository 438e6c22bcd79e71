"""Handles requests to change a volume's layout, or its number of copies or legs."""

import msgspec

from vastskyd.manager.commands.transports import check_safe_transport
from vastskyd.manager.rules.attachment.unreadable_sources import resume_rebuilds
from vastskyd.manager.rules.legs.bad_sectors import check_readable
from vastskyd.manager.rules.legs.copy_changes import (
    add_missing_legs,
    described,
    missing_bytes,
    start_change,
    with_geometry,
)
from vastskyd.manager.rules.legs.layout_changes import begin_change, new_legs_fit
from vastskyd.manager.rules.legs.migration import in_maintenance, worst_leg
from vastskyd.manager.rules.legs.redundancy import remove_leg
from vastskyd.manager.rules.legs.scrub import check_decided
from vastskyd.manager.rules.legs.widening import widest
from vastskyd.manager.state.absences import with_absences
from vastskyd.manager.state.alignment import copy_obstacle
from vastskyd.manager.state.clones import check_copied
from vastskyd.manager.state.context import PlanningContext, placement_policy
from vastskyd.manager.state.kept_legs import (
    check_single_copy,
    has_lost_data,
    kept_extents,
    last_resort_error,
)
from vastskyd.manager.state.pools import check_pool_created, is_growing
from vastskyd.manager.state.space.geometry import check_options, full_copies, legs_for
from vastskyd.manager.state.space.leg_placement import host_shortage
from vastskyd.manager.state.space.new_segments import conversion_shortage
from vastskyd.manager.state.space.sector_sizes import sector_size_note
from vastskyd.manager.state.space.shortage import class_note
from vastskyd.manager.state.support import (
    check_hosts,
    check_online_hosts,
    check_reported,
    check_support,
)
from vastskyd.manager.state.volumes import check_created
from vastskyd.model.api.requests import DiscardKeptLegs, SetCopies, SetLayout
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS, uses_parity
from vastskyd.model.cluster.records import (
    COPIES_MAX,
    DEFAULT_LAYOUT,
    Layout,
    LegState,
    Segment,
    Volume,
)
from vastskyd.model.errors import ConflictError, InvalidError, NoSpaceError, UnreachableError
from vastskyd.model.state.capabilities import Capability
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
    layout = volume.layout if single else DEFAULT_LAYOUT
    # A script may repeat the request, and a rebuild that fails again kills the volume's writers.
    return _change(context, volume, request.copies, layout, resume=request.copies != volume.copies)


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
    resume: bool = True,
) -> Job:
    """Starts the change and returns its job.

    The rules do the work (copy_changes.py, layout_changes.py), but the first legs are placed here,
    so that a lack of space is reported at once.
    """
    _check(context, volume, copies, layout)
    resumes = resume and any(segment.unreadable for segment in volume.active_segments())
    volume = resume_rebuilds(context, volume) if resumes else volume
    running = context.running_jobs(JobKind.CHANGE, subject=volume.id)
    if (copies, layout) == (volume.copies, volume.layout):
        volume = context.records.update(volume, auto_legs=auto_legs)
        return running[0] if running else _confirm(context, volume, resumes=resumes)
    changed = with_geometry(volume, copies, layout, auto_legs=auto_legs)
    if any(each.layout for each in changed.segments) and (why := copy_obstacle(context, volume)):
        raise ConflictError(why, hint="detach it first, or attach it on another head")
    check_support(context, changed)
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
    if copies < volume.copies and not has_parity:
        _warn_of_maintenance(context, changed)
        if volume.lost_ranges:
            context.warnings.append(
                f"volume {volume.name} has lost blocks, so its removed legs keep their space"
            )
    return start_change(context, volume, context.records.volumes[volume.id])


def _warn_of_maintenance(context: PlanningContext, volume: Volume) -> None:
    """Warns if the last complete copy of a segment will be on a host in maintenance."""
    hosts: set[str] = set()
    for segment in volume.segments:
        kept = [leg for leg in segment.legs if leg.state is LegState.IN_SYNC]
        while len(kept) > volume.copies:
            kept.remove(worst_leg(context, kept))
        if segment.layout is None and all(in_maintenance(context, [leg]) for leg in kept):
            hosts |= in_maintenance(context, kept)
    for host in sorted(hosts):
        context.warn_always(f"volume {volume.name} will need {host}, which is in maintenance")


def _confirm(context: PlanningContext, volume: Volume, *, resumes: bool) -> Job:
    """Returns the job of a request for the volume's own geometry. With parity, segments may still
    differ: after a rebuild of the records, or if they were added while a host was down."""
    if volume.journals and any(segment.layout for segment in volume.segments):
        total_bytes = missing_bytes(context, volume)
        return context.start_job(JobKind.CHANGE, volume.id, volume.name, total_bytes=total_bytes)
    later = ", and gets more when storage hosts are added" if volume.auto_legs else ""
    later += "; its suspended rebuild resumes" if resumes else ""
    outcome = f"volume {volume.name} has {described(volume)} already{later}"
    return context.instant_job(JobKind.CHANGE, volume.id, volume.name, outcome)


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
    check_created(volume)
    check_copied(context, volume, "change its legs")
    if copies < volume.copies or layout is not volume.layout:
        check_decided(volume)
        check_readable(context, volume, layout, copies)
    if copies == 1 < volume.copies and not uses_parity(volume):
        check_single_copy(context, volume)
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
        check_online_hosts(context)
        check_safe_transport(msgspec.structs.replace(volume, layout=layout, segments=()))
        if has_parity and not uses_parity(volume):
            _check_head(context, volume)


def _check_head(context: PlanningContext, volume: Volume) -> None:
    """Raises an error unless the volume's head supports its first parity, even if offline."""
    heads = [] if volume.attachment is None else [volume.attachment.head]
    check_reported(context, heads, UnreachableError)
    check_hosts(context, Capability.RAID456, heads)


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


def discard_kept_legs(context: PlanningContext, request: DiscardKeptLegs) -> None:
    volume = context.records.volume(request.volume)
    _remove_abandoned_legs(context, volume)
    if kept := kept_extents(context.records, volume.id):
        for extent in kept:
            if error := last_resort_error(context, volume, extent):
                raise error
            context.release_extent(extent.id)
        when = (
            "although it has lost blocks" if volume.lost_ranges else "before the rebuild has ended"
        )
        message = f"volume {volume.name}: its replaced legs are wiped {when}"
        context.event(Severity.WARNING, "legs-discarded", volume.id, message)


def _remove_abandoned_legs(context: PlanningContext, volume: Volume) -> None:
    """Removes the stale legs that prevent the removal of a host that was declared lost. Without
    space for a rebuild, they would never become kept legs."""
    for segment in volume.segments:
        if segment.parity or segment.in_doubt or not has_lost_data(context, volume, segment.index):
            continue
        for extent in segment.in_state(LegState.BEHIND, LegState.FAILED):
            if (node := context.node_of(extent)) and context.records.nodes[node].lost:
                remove_leg(context, volume, segment.index, extent)

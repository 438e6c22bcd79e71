"""Handles requests to change a volume's number of copies or its layout."""

import msgspec

from vastskyd.manager.rules.copy_changes import (
    add_missing_legs,
    count,
    described,
    missing_bytes,
)
from vastskyd.manager.rules.layout_changes import begin_change, new_legs_fit
from vastskyd.manager.state.absences import with_absences
from vastskyd.manager.state.clones import check_copied
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pools import check_pool_created, is_growing
from vastskyd.manager.state.sector_sizes import sector_size_note
from vastskyd.model.api.requests import SetCopies, SetLayout
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import (
    COPIES_MAX,
    DEFAULT_LAYOUT,
    FailureDomain,
    Layout,
    Segment,
    Severity,
    Volume,
    VolumeState,
)
from vastskyd.model.errors import ConflictError, InvalidError, NoSpaceError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import format_size


def set_copies(context: PlanningContext, request: SetCopies) -> Job:
    """Changes the number of copies.

    A linear volume that gets more is converted to the default layout.
    """
    volume = context.records.volume(request.volume)
    single = request.copies == 1 or LAYOUTS[volume.layout].redundant
    return _change(context, volume, request.copies, volume.layout if single else DEFAULT_LAYOUT)


def set_layout(context: PlanningContext, request: SetLayout) -> Job:
    volume = context.records.volume(request.volume)
    return _change(context, volume, request.copies or volume.copies, request.layout)


def _change(context: PlanningContext, volume: Volume, copies: int, layout: Layout) -> Job:
    """Starts the change and returns its job.

    The rules do the work (copy_changes.py, layout_changes.py), but the first legs are placed here,
    so that a lack of space is reported at once.
    """
    _check(context, volume, copies, layout)
    running = context.running_jobs(JobKind.CHANGE, subject=volume.id)
    if (copies, layout) == (volume.copies, volume.layout):
        for job in running:
            return job
        job = context.start_job(JobKind.CHANGE, volume.id, volume.name)
        context.end_job(job, f"volume {volume.name} has {described(volume)} already")
        return context.records.jobs[job.id]
    changed = _with_layout(volume, copies, layout)
    what = described(changed)
    for job in running:
        why = f"volume {volume.name}: superseded by a later request for {what}"
        context.fail_job(job, ConflictError(why))
    message = f"volume {volume.name} is being changed from {described(volume)} to {what}"
    context.event(Severity.INFO, "copies-set", volume.id, message)
    context.records.put(changed)
    _place(context, changed, more_copies=copies > volume.copies)
    total_bytes = missing_bytes(context, context.records.volumes[volume.id])
    return context.start_job(JobKind.CHANGE, volume.id, volume.name, total_bytes=total_bytes)


def _with_layout(volume: Volume, copies: int, layout: Layout) -> Volume:
    """Returns the volume with this layout. Its segments keep their current layouts for now.

    With fewer copies they get a new revision, which tests the disks (leg_status.recorded_legs).
    """

    def changed(segment: Segment) -> Segment:
        present = volume.layout_of(segment)
        return msgspec.structs.replace(
            segment,
            layout=None if present is layout else present,
            revision=segment.revision + (copies < volume.copies),
        )

    segments, growing = tuple(map(changed, volume.segments)), tuple(map(changed, volume.growing))
    return msgspec.structs.replace(
        volume, copies=copies, layout=layout, segments=segments, growing=growing
    )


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
        if segment.layout is None and not add_missing_legs(context, volume.id, segment.index):
            raise with_absences(context, _no_space(context, volume, segment))


def _check(context: PlanningContext, volume: Volume, copies: int, layout: Layout) -> None:
    if not 1 <= copies <= COPIES_MAX:
        raise InvalidError(
            f"a volume cannot have {copies} copies", hint=f"ask for 1 to {COPIES_MAX}"
        )
    if volume.state is not VolumeState.AVAILABLE:
        raise ConflictError(
            f"volume {volume.name} is still being created",
            hint="wait for its job, which `vastskyctl job list --running` shows",
        )
    check_copied(context, volume, "get other copies")
    if copies > 1 and not LAYOUTS[layout].redundant:
        raise ConflictError(
            f"layout {layout} keeps a single copy, and volume {volume.name} has {copies}",
            hint=(
                f"to remove the other copies: `vastskyctl volume set {volume.name} --layout "
                "linear --copies 1`"
            ),
        )
    if layout is not volume.layout:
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


def check_reported(context: PlanningContext, nodes: list[NodeId]) -> None:
    """Raises ConflictError if the nodes only seem to lack a feature, because this manager has no
    report from them yet."""
    if all(context.node_status[node].report is None for node in nodes):
        raise ConflictError(
            f"{', '.join(nodes)} has just connected, and has not reported its features yet",
            hint="try again in a moment",
        )


def older_release(nodes: list[NodeId], what: str) -> ConflictError:
    return ConflictError(
        f"{what} is not supported on {', '.join(nodes)}, where an older vastskyd runs",
        hint=(
            "upgrade vastskyd there first: `vastskyctl status` lists the releases. If it has "
            "just started, try again in a moment"
        ),
    )


def _no_space(context: PlanningContext, volume: Volume, segment: Segment) -> NoSpaceError:
    need = format_size(LAYOUTS[volume.layout].extent_length(segment.length_bytes, volume.copies))
    apart = context.failure_domain is FailureDomain.HOST
    where = "host" if apart else "drive"
    hint = f"enrol a disk on another {where} (`vastskyctl disk list --all` shows candidates)"
    if apart:
        hint += "; `vastskyctl cluster set --failure-domain disk` lets one host hold several copies"
    alike = sector_size_note(context, volume)
    if segment.layout is not None:
        return NoSpaceError(
            f"no space to convert volume {volume.name} to layout {volume.layout}: while a segment "
            f"is copied, it needs {count(volume.copies)} more, each with {need} of contiguous "
            f"space, on separate {where}s{alike}",
            hint=hint,
        )
    return NoSpaceError(
        f"no space for {count(volume.copies)} of volume {volume.name}: segment {segment.index} "
        f"needs {need} of contiguous space on a {where} without a copy of it{alike}",
        hint=hint,
    )

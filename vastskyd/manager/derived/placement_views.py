"""Describes what rebalancing would do, and why volumes are not where their settings want them."""

from vastskyd.manager.rules.legs.balance import (
    awaited_hosts,
    left_out_notes,
    moving_jobs,
    settled_head,
)
from vastskyd.manager.rules.legs.move_planner import ESTIMATE_STEPS, GAP, Move, MovePlanner
from vastskyd.manager.state.absences import wiping_note
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.space.marks import has_marks
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.api.requests import PlanRebalance
from vastskyd.model.api.views import RebalancePlan
from vastskyd.model.cluster.disks import Disk
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.layouts import uses_parity
from vastskyd.model.cluster.records import Volume
from vastskyd.model.times import format_duration
from vastskyd.model.units import format_size

_SUGGESTION_STEPS = 500
_NAMED_MAX = 1000
# `status` is asked often, so a suggestion is reused for this long per disk of the cluster.
_REUSED_S = 0.001
_COMMAND = "`vastskyctl cluster rebalance`"


def plan_rebalance(context: PlanningContext, request: PlanRebalance) -> RebalancePlan:
    planner = MovePlanner(context, ESTIMATE_STEPS)
    moves = list(planner.all_moves())
    legs = sum(len(move.targets) for move in moves)
    copied_bytes = sum(move.segment.length_bytes for move in moves)
    message = (
        f"{legs} {'leg' if legs == 1 else 'legs'} would move, copying {format_size(copied_bytes)}"
    )
    if planner.is_cut_short:
        message += "; only a part of the cluster was examined, so more may move"
    elif not legs:
        message = "no legs would move"
    waits = planner.waits or awaited_hosts(context)
    notes = left_out_notes(context, planner.sweep)
    notes += (f"more may move later: {waits}",) if waits else ()
    return RebalancePlan(
        legs=legs,
        copied_bytes=copied_bytes,
        complete=not planner.is_cut_short,
        notes=notes,
        message=message,
    )


def placement_notes(context: PlanningContext) -> list[str]:
    jobs, records = moving_jobs(context), context.records
    is_running = any(job.kind is JobKind.REBALANCE for job in jobs)
    notes = [] if is_running else [_suggestion(context)]
    if outside := records.indexes.outside_class - {job.subject for job in jobs}:
        names = f"{len(outside)} volumes"
        if len(outside) <= _NAMED_MAX:
            names = join_names(sorted(records.volumes[each].name for each in outside))
        remedy = "" if is_running else f"; {_COMMAND} moves them as space allows"
        notes.append(f"legs of {names} are on disks of another class{remedy}")
    return [note for note in notes if note]


def _suggestion(context: PlanningContext) -> str:
    state, disks = context.balancing, context.records.disks
    if context.monotonic_s >= state.suggestion[1]:
        move = _first_move(context)
        text = ""
        for extent, target in () if move is None else move.targets.items():
            ends = disks[context.records.extents[extent].disk], disks[target]
            full, empty = (f"{disk_name(each)} is {_percent(context, each)}% full" for each in ends)
            text = f"{full}, and {empty}; to even that out, run {_COMMAND}{wiping_note(context)}"
        state.suggestion = text, context.monotonic_s + _REUSED_S * len(disks)
    return state.suggestion[0]


def _first_move(context: PlanningContext) -> Move | None:
    """Rules out an evenly filled cluster first, which is much faster than planning."""
    used_bytes, disks = context.records.indexes.used_bytes, context.records.disks.values()
    levels = [used_bytes.get(d.id, 0) / (d.area_end_bytes - d.area_start_bytes or 1) for d in disks]
    if not levels or max(levels) - min(levels) <= GAP:
        return None
    return next(MovePlanner(context, _SUGGESTION_STEPS).balancing_moves(), None)


def _percent(context: PlanningContext, disk: Disk) -> int:
    area_bytes = disk.area_end_bytes - disk.area_start_bytes
    return round(100 - 100 * context.free_bytes(disk) / area_bytes)


def local_copy_note(context: PlanningContext, volume: Volume) -> str:
    """Returns why the volume's head has no complete copy although it should."""
    on = volume.user_attachment()
    if not volume.local_copy or on is None:
        return ""
    if uses_parity(volume):
        return "a volume with parity has no complete copies"
    if all(on.head in map(context.node_of, each.in_sync()) for each in volume.segments):
        return ""
    planner = MovePlanner(context, 0)
    if next(planner.local_moves(volume, on.head), None) is None and not has_marks(volume):
        return planner.waits or next(iter(planner.sweep.left_out), "")
    if settled_head(context, volume) is None:
        delay = format_duration(context.policy.local_copy_delay_s)
        return f"a copy moves to {on.head} once the volume has been attached there for {delay}"
    return f"a copy is being moved to {on.head}"

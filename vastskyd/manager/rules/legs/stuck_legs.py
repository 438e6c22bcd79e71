"""Replaces legs that do not catch up although their hosts are online: their disk is too slow, or
their head cannot connect to them."""

from collections.abc import Iterator
from typing import NamedTuple

from vastskyd.manager.rules.legs.hung_disks import blocking_legs
from vastskyd.manager.rules.legs.redundancy import (
    admitted_rebuilds,
    may_be_needed,
    rebuild_delay_s,
    rebuilds_by_disk,
    replace_leg,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import is_attached, leg_statuses, reachable
from vastskyd.model.cluster.disks import Disk
from vastskyd.model.cluster.records import Leg, LegState, Segment, Volume
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.quorum import spare_legs
from vastskyd.model.state.reported_state import LegCondition, LegStatus

_STALE = (LegState.BEHIND, LegState.REBUILDING)
# How long a leg on an evacuated disk may go without progress.
_EVACUATED_S = 15.0


class _Stale(NamedTuple):
    """`route` is its head and its host. `is_syncing`: md copies to some leg of its segment."""

    volume: Volume
    segment: Segment
    leg: Leg
    disk: Disk
    route: tuple[NodeId, NodeId] | None
    is_syncing: bool
    done_bytes: int


def replace_stuck_legs(context: PlanningContext) -> None:
    overdue = _overdue(context, _suspects(context, list(_stale_legs(context))))
    if not overdue:
        return
    rebuilds = rebuilds_by_disk(context)
    for each in overdue:
        if context.has_started_enough(each.volume.id):
            continue
        volume = context.records.volumes[each.volume.id]
        avoided = None if each.disk.slow else each.disk.node
        spaces = [s for s in context.free_spaces() if not s.slow and s.node != avoided]
        segment = volume.segment(each.segment.index)
        replace_leg(context, volume, segment, each.leg.extent, rebuilds, spaces)


def _stale_legs(context: PlanningContext) -> Iterator[_Stale]:
    """Yields the reachable legs that are out of sync, and could be rebuilt elsewhere."""
    for volume in context.volumes():
        legs = [(s, leg) for s in volume.active_segments() for leg in s.legs if leg.state in _STALE]
        legs = [(segment, leg) for segment, leg in legs if reachable(context, leg.extent)]
        head = volume.attachment.head if volume.attachment and is_attached(volume) else None
        if not legs or (head and not context.node_status[head].online):
            continue
        if blocking_legs(context, volume):
            continue
        statuses = leg_statuses(context, volume)
        for segment, leg in legs:
            disk, status = context.records.disk_of(leg.extent), statuses.get(leg.extent)
            if disk is None or not _has_source(context, segment, statuses):
                continue
            if segment.parity and may_be_needed(context, volume, segment, leg):
                continue
            members = filter(None, (statuses.get(each.extent) for each in segment.legs))
            is_syncing = any(each.condition is LegCondition.RECOVERING for each in members)
            route, done_bytes = (head, disk.node) if head else None, status and status.done_bytes
            yield _Stale(volume, segment, leg, disk, route, is_syncing, done_bytes or 0)


def _has_source(
    context: PlanningContext, segment: Segment, statuses: dict[ExtentId, LegStatus]
) -> bool:
    def works(extent: ExtentId) -> bool:
        disk, status = context.records.disk_of(extent), statuses.get(extent)
        is_active = status is None or status.condition is LegCondition.ACTIVE
        return is_active and reachable(context, extent) and disk is not None and not disk.slow

    is_usable = segment.initialised and not (segment.in_doubt or segment.unreadable)
    return is_usable and spare_legs(segment, sum(map(works, segment.in_sync()))) >= 0


def _suspects(context: PlanningContext, legs: list[_Stale]) -> list[_Stale]:
    """Omits the legs that only wait for the copy budget. A new leg is not replaced for lack of a
    connection, because the fault may be the head's, and it would move from host to host."""
    idle = {each.route for each in legs if each.route and not each.leg.is_new}
    idle -= {each.route for each in legs if each.is_syncing or each.disk.slow}
    admitted = admitted_rebuilds(context) if idle else {}
    cut = idle & {each.route for each in legs if each.leg.extent in admitted}
    return [each for each in legs if each.disk.slow or (each.route in cut and not each.leg.is_new)]


def _overdue(context: PlanningContext, legs: list[_Stale]) -> list[_Stale]:
    """Returns the legs on disks where no copy has advanced. Starting over is no progress."""
    before, now_s = context.history.stuck, context.monotonic_s
    marks = [before.get(each.leg.extent, (each.done_bytes, now_s)) for each in legs]
    known = list(zip(legs, marks, strict=True))
    advancing = {each.disk.id for each, (best_bytes, _) in known if each.done_bytes > best_bytes}
    context.history.stuck, overdue = {}, []
    for each, (best_bytes, marked_s) in known:
        since_s = now_s if each.disk.id in advancing else marked_s
        context.history.stuck[each.leg.extent] = max(best_bytes, each.done_bytes), since_s
        limit_s = rebuild_delay_s(context, each.disk.node)
        if context.is_evacuating(each.disk):
            limit_s = 0.0 if each.disk.slow else _EVACUATED_S
        if now_s - since_s >= limit_s:
            overdue.append(each)
    return overdue

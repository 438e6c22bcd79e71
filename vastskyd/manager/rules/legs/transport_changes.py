"""Switches legs to their volume's transport, one at a time if the volume is attached."""

from collections import Counter

import msgspec

from vastskyd.manager.state.caches import is_looped_back
from vastskyd.manager.state.clones import is_on_source
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import extent_status, leg_statuses, reachable
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.model.cluster.records import (
    AttachmentState,
    Leg,
    LegState,
    Segment,
    Transport,
    Volume,
)
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.reported_state import LegCondition


def change_transports(context: PlanningContext) -> None:
    for volume in context.volumes():
        late = _late_legs(context, volume)
        if not late:
            continue
        if volume.attachment is None:
            _change(context, volume, late)
        elif volume.attachment.state is AttachmentState.ATTACHED and not _is_paused(context):
            _change(context, volume, _next(context, volume, late))


def _is_paused(context: PlanningContext) -> bool:
    """Returns whether the only manager may be switched off. Without it, a head does not learn the
    new endpoints of a leg."""
    cluster = context.records.the_cluster()
    node = None if cluster.managers else context.records.nodes.get(cluster.manager)
    return node is not None and node.maintenance is not None


def transports_of(context: PlanningContext, volume: Volume) -> set[Transport]:
    """Returns the volume's transport, and those that its legs still use."""
    late = _late_legs(context, volume)
    return {volume.transport, *(leg.transport for leg in _legs(volume) if leg.extent in late)}


def count_transports(context: PlanningContext) -> Counter[Transport]:
    """Returns how many volumes use each transport."""
    counts = context.records.indexes.transports.copy()
    for volume in context.volumes_to_show():
        counts.update(transports_of(context, volume) - {volume.transport})
    return counts


def paused_change_notes(context: PlanningContext) -> tuple[str, ...]:
    """Returns a sentence for `status` if transport changes wait for the end of a maintenance."""
    volumes = context.volumes_to_show() if _is_paused(context) else []
    names = sorted(each.name for each in volumes if each.attachment and _late_legs(context, each))
    if not names:
        return ()
    cluster = context.records.the_cluster()
    note = (
        f"the transport change of volume {list_names(names, 1)} is paused while the only manager,"
        f" {cluster.manager}, is in maintenance"
    )
    return (f"{note} and has not handed over" if cluster.standby_manager else note,)


def is_switching(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume's head has yet to connect a leg over its new transport."""
    if volume.attachment is None:
        return False
    statuses = leg_statuses(context, volume)
    return any(
        status.transport is not leg.transport or status.away
        for leg in _legs(volume)
        if (status := statuses.get(leg.extent)) is not None
        and leg.state is LegState.IN_SYNC
        and context.node_of(leg.extent) != volume.attachment.head
        and reachable(context, leg.extent)
    )


def is_leaving_loopback(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the head is about to use an own leg directly, as when write-back has ended.
    It may only once the manager has confirmed that the leg's export is gone."""
    on = volume.attachment
    return on is not None and any(
        status.exported_to == on.head and not is_looped_back(volume, segment, leg, disk)
        for segment in volume.active_segments()
        for leg in segment.legs
        if (disk := context.records.disk_of(leg.extent)) and disk.node == on.head
        if leg.state is LegState.IN_SYNC and not is_on_source(context, leg)
        if reachable(context, leg.extent) and (status := extent_status(context, leg.extent))
    )


def _late_legs(context: PlanningContext, volume: Volume) -> frozenset[ExtentId]:
    """Returns the legs that still have to change their transport.

    A clone's legs in its source's pool always use NBD, which makes each write durable there.
    """
    late = [leg for leg in _legs(volume) if leg.transport is not volume.transport]
    return frozenset(leg.extent for leg in late if not is_on_source(context, leg))


def _next(
    context: PlanningContext, volume: Volume, late: frozenset[ExtentId]
) -> frozenset[ExtentId]:
    """Returns the next leg to switch, if all other legs are active on their assigned transports."""
    waiting = {leg.extent for leg in _legs(volume) if not _is_settled(context, volume, leg)}
    free = [extent for extent in sorted(late) if waiting <= {extent}]
    return frozenset(free[:1])


def _is_settled(context: PlanningContext, volume: Volume, leg: Leg) -> bool:
    status = leg_statuses(context, volume).get(leg.extent)
    if status is None or status.condition is not LegCondition.ACTIVE or status.away:
        return False
    assert volume.attachment is not None  # noqa: S101 - without one no leg has a status
    local = context.node_of(leg.extent) == volume.attachment.head
    return local or status.transport is leg.transport


def _change(context: PlanningContext, volume: Volume, extents: frozenset[ExtentId]) -> None:
    if not extents:
        return
    segments = tuple(_changed(segment, extents, volume.transport) for segment in volume.segments)
    journals = tuple(_changed(journal, extents, volume.transport) for journal in volume.journals)
    context.records.update(volume, segments=segments, journals=journals)


def _changed(segment: Segment, extents: frozenset[ExtentId], transport: Transport) -> Segment:
    legs = tuple(
        msgspec.structs.replace(leg, transport=transport) if leg.extent in extents else leg
        for leg in segment.legs
    )
    return msgspec.structs.replace(segment, legs=legs)


def _legs(volume: Volume) -> tuple[Leg, ...]:
    return tuple(leg for segment in volume.active_segments() for leg in segment.legs)

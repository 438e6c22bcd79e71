"""Keeps the legs of a host usable that was gone before the rest of the cluster shut down.

That host could not know that the others would follow. Other heads have dropped its legs, and its
own volumes were not detached. Once a volume is fenced for the stop, md's metadata on the other legs
shows whether the absent leg has missed a write.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.rules.attachment.attach import begin_attachment
from vastskyd.manager.rules.attachment.fencing import missing_quorum
from vastskyd.manager.rules.hosts.switch_off import attached_to
from vastskyd.manager.rules.legs.departed_legs import (
    departed_leg,
    is_plain_raid1,
    is_stopped_jointly,
    needs_metadata,
    with_departed,
)
from vastskyd.manager.state.context import PlanningContext, segment_name
from vastskyd.manager.state.leg_status import extent_status, is_attached, is_ready
from vastskyd.model.cluster.maintenance import JointStage, gives_up_legs
from vastskyd.model.cluster.records import Leg, LegState, Node, Segment, Severity, Volume
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.reported_state import StoredArray


def follow_early_departures(context: PlanningContext) -> None:
    for each in context.volumes():
        volume = each
        for segment in each.active_segments():
            if leg := departed_leg(segment):
                volume = _follow_departed(context, volume, segment, leg)
        if is_stopped_jointly(context, volume):
            _trust_own_legs(context, volume)


def awaits_metadata(context: PlanningContext, volume: Volume, extent: ExtentId) -> bool:
    """Returns whether the host of this in-sync leg has yet to do its part."""
    segment = volume.segment(context.records.extents[extent].segment)
    if not (needs_metadata(context, volume, segment) and is_ready(context, extent)):
        return False
    array = _stored_array(context, volume, extent)
    return array is None or (array.is_unwritten and departed_leg(segment) is not None)


def _stored_array(context: PlanningContext, volume: Volume, extent: ExtentId) -> StoredArray | None:
    """Returns what the leg's host has read after it had fenced all earlier heads."""
    status = extent_status(context, extent) if is_ready(context, extent) else None
    return status.array if status and status.epoch == volume.epoch else None


# --- legs that other heads have dropped -----------------------------------------------------


def _follow_departed(
    context: PlanningContext, volume: Volume, segment: Segment, leg: Leg
) -> Volume:
    """A resync clears bits while the leg is incomplete, so the mark goes before one can begin."""
    name = context.node_of(leg.extent)
    host = None if name is None else context.records.nodes[name]
    if host is None or (
        context.node_status[host.id].online and not gives_up_legs(host.maintenance)
    ):
        legs = tuple(replace(each, departed_revision=0) for each in segment.legs)
        return context.put_segment(volume, replace(segment, legs=legs))
    if not needs_metadata(context, volume, segment):
        return volume
    (source,) = segment.in_sync()
    array, status = _stored_array(context, volume, source), extent_status(context, source)
    if not (array and status and array.is_unwritten):
        return volume
    if leg.state is LegState.BEHIND:
        joining = context.with_leg_states(segment, {leg.extent: LegState.JOINING})
        (moved,) = (each for each in joining.legs if each.extent == leg.extent)
        return context.put_segment(volume, with_departed(joining, moved))
    if status.set_revision < segment.revision:  # as in redundancy.py, a disk must name it first
        return volume
    message = f"{segment_name(volume, segment)}: the leg on {host.id} has missed no write"
    context.event(Severity.INFO, "leg-in-sync", volume.id, f"volume {volume.name}, {message}")
    return context.put_segment(
        volume, context.with_leg_states(segment, {leg.extent: LegState.IN_SYNC})
    )


# --- the host's own volumes -----------------------------------------------------------------


def fence_departed_head(context: PlanningContext, node: Node) -> None:
    """Makes the volumes of a host that has left wait for it in a new epoch, if its own legs are
    worth examining."""
    if node.maintenance is not None:
        context.records.update(
            node, maintenance=replace(node.maintenance, joint=JointStage.STOPPED)
        )
    for volume in attached_to(context, node):
        is_used = is_attached(volume) and volume.user_attachment() and not volume.shared
        if is_used and any(_segments_with_own_leg(context, volume)):
            begin_attachment(context, volume, node.id, after=volume.attachment)
            fenced = context.records.volumes[volume.id]
            if fenced.attachment is not None:  # it is not overdue, however long the host is off
                context.records.update(fenced, attachment=replace(fenced.attachment, due_s=None))


def _segments_with_own_leg(context: PlanningContext, volume: Volume) -> Iterator[Segment]:
    head = volume.attachment.head if volume.attachment else None
    for segment in volume.segments:
        hosts = set(map(context.node_of, segment.in_sync()))
        if head in hosts and len(hosts) > 1 and is_plain_raid1(volume, segment):
            yield segment


def _trust_own_legs(context: PlanningContext, volume: Volume) -> None:
    """md records a dropped leg on all others before it acknowledges a write without that leg
    (quorum.has_all_writes). If they know of no failure, the head's own legs are complete."""
    on = volume.attachment
    if on is None or on.fences != on.head or volume.unclean_heads != (on.head,):
        return
    for segment in volume.active_segments():
        others = [each for each in segment.in_sync() if context.node_of(each) != on.head]
        if len(others) == len(segment.in_sync()) or not others:
            continue
        arrays = (_stored_array(context, volume, each) for each in others)
        is_whole = len(segment.in_sync()) == len(segment.legs) and is_plain_raid1(volume, segment)
        if not (is_whole and all(each and each.has_all_legs for each in arrays)):
            return
    if not missing_quorum(context, volume, on):
        context.records.update(volume, unclean_heads=(), attachment=replace(on, fences=None))

"""Tracks which volumes may have unflushed writes, and handles the loss of all their caches."""

import msgspec

from vastskyd.manager.rules.attachment.attach import attach_again
from vastskyd.manager.rules.legs.redundancy import is_gone
from vastskyd.manager.state.caches import wants_cache
from vastskyd.manager.state.context import PlanningContext, segment_name
from vastskyd.manager.state.leg_status import leg_statuses, volume_status
from vastskyd.manager.state.node_status import is_in_full_use
from vastskyd.manager.state.uses import staying_users
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.records import AttachmentState, Segment, Volume
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.quorum import recovery_quorum
from vastskyd.model.state.reported_state import LegCondition, LegStatus

_KEPT = (AttachmentState.ATTACHING, AttachmentState.ATTACHED)


def follow_caches(context: PlanningContext) -> None:
    """Sets `Volume.cached` before any leg uses write-back, and clears it when none does any more,
    and all have been resynced."""
    for volume in context.volumes():
        wanted = wants_cache(context, volume)
        if wanted is not volume.cached and (wanted or _is_flushed(context, volume)):
            context.records.update(volume, cached=wanted)


def _is_flushed(context: PlanningContext, volume: Volume) -> bool:
    on = volume.attachment
    if on is None or not context.node_status[on.head].current:
        return False
    status = volume_status(context, volume)
    if status is None or not is_in_full_use(msgspec.structs.replace(volume, serving=None), status):
        return False
    return not any(leg.write_back for segment in status.segments for leg in segment.legs)


def restart_after_cache_loss(context: PlanningContext) -> None:
    """Attaches a volume again if no leg of a segment has all acknowledged writes.

    md cannot fail a flush that it has queued. The new epoch makes the head kill the writers and
    fail the device instead, and then assemble the volume as after a power failure.
    """
    for volume in context.volumes():
        on = volume.attachment
        if not volume.cached or on is None or on.mending or on.state not in _KEPT:
            continue
        if volume.uses and not staying_users(volume):
            continue  # a new attachment would undo the detach
        status = context.node_status[on.head]
        statuses = leg_statuses(context, volume) if status.online and status.fresh else {}
        lost = next((s for s in volume.segments if _has_lost_writes(context, s, statuses)), None)
        if lost is not None:
            message = (
                f"volume {volume.name}, {segment_name(volume, lost)}: all legs may have lost"
                f" unflushed writes; its writers on {on.head} are killed, and it is attached again"
            )
            context.event(Severity.ERROR, "cache-lost", volume.id, message)
            attach_again(context, volume, on.head)
            restarted = context.records.volumes[volume.id]
            context.records.update(restarted, move_to=volume.move_to)


def _has_lost_writes(
    context: PlanningContext, segment: Segment, statuses: dict[ExtentId, LegStatus]
) -> bool:
    """Returns whether no usable in-sync leg has kept its cache. An unreachable leg may still have
    all writes, so it is waited for until it is given up. A broken one is not: its head never
    retries it while the set has another leg."""
    legs = [statuses[extent] for extent in segment.in_sync() if extent in statuses]
    if not any(leg.cache_lost for leg in legs):
        return False
    left = [leg for leg in legs if not (leg.message and is_gone(context, leg.extent))]
    stale = (LegCondition.OUT, LegCondition.RECOVERING)
    is_hopeless = all(leg.cache_lost or leg.broken or leg.condition in stale for leg in left)
    return is_hopeless and len(left) >= recovery_quorum(len(segment.in_sync()))

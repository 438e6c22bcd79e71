"""Detaches the volumes of drivers from a dead head if other work waits for them.

Other volumes stay with their head until it returns or someone attaches them elsewhere. A driver
attaches a volume whenever it is needed, and nothing may ever need the source of a clone again.
"""

import math

import msgspec

from vastskyd.manager.rules.attachment.attach import fence_dead_head
from vastskyd.manager.rules.attachment.head_choice import has_standby
from vastskyd.manager.state import leg_status
from vastskyd.manager.state.clones import is_on_source, is_tentative
from vastskyd.manager.state.context import DEAD_S, PlanningContext
from vastskyd.manager.state.uses import live_uses
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.labels import DRIVER_LABELS, selectors
from vastskyd.model.cluster.records import AttachmentState, Volume
from vastskyd.model.errors import ConflictError

# Longer than for blocked I/O, because only the head's vastskyd may be stopped.
REQUEST_WAIT_S = 2 * DEAD_S


def fence_blocking_heads(context: PlanningContext) -> None:
    for volume in context.volumes():
        on = volume.user_attachment()
        if on is None or on.state is AttachmentState.UNFENCED or not context.is_gone(on.head):
            continue
        hosts = (on.head, *(use.node for use in live_uses(volume)))
        patience_s = _patience_s(context, volume)
        if patience_s == math.inf or not all(context.is_gone(each, patience_s) for each in hosts):
            continue
        if volume.serving or has_standby(context, volume):
            continue
        # Otherwise it may be the manager that is cut off.
        if all(leg_status.is_readable(context, s) for s in leg_status.required_segments(volume)):
            message = f"volume {volume.name} is taken from {on.head}: other work waits for it"
            context.fail_jobs(volume.id, ConflictError(message), JobKind.ATTACH)
            context.event(Severity.WARNING, "head-fenced", volume.id, message)
            last = volume.attachment and msgspec.structs.replace(volume.attachment, then=None)
            context.records.put(unused := msgspec.structs.replace(volume, uses=(), attachment=last))
            fence_dead_head(context, unused)


def _patience_s(context: PlanningContext, volume: Volume) -> float:
    """Returns how long the volume's head may be unreachable."""
    has_driver = not selectors(volume.labels).isdisjoint(DRIVER_LABELS)
    volumes, sources = context.records.volumes, volume.pool.clones if volume.pool else ()
    clones = [volumes[each.clone] for each in sources if each.clone in volumes]
    stalled = [each for each in clones if _is_stalled(context, each)]
    if (has_driver or volume.for_guest) and any(each.user_attachment() for each in stalled):
        return DEAD_S
    if not has_driver:
        return math.inf
    jobs = context.running_jobs(JobKind.SNAPSHOT, JobKind.GROW, subject=volume.id)
    if jobs or any(is_tentative(context, each) or each.queued_bytes for each in clones):
        return REQUEST_WAIT_S
    return max(REQUEST_WAIT_S, context.policy.rebuild_delay_s) if stalled else math.inf


def _is_stalled(context: PlanningContext, clone: Volume) -> bool:
    """Returns whether the clone's head is online, and does not reach the source."""
    on = clone.user_attachment() or clone.attachment
    if on is None or not ((head := context.node_status[on.head]).online and head.fresh):
        return False
    active = leg_status.active_legs(leg_status.leg_statuses(context, clone).values())
    legs = (leg for segment in clone.segments for leg in segment.legs)
    return any(is_on_source(context, leg) and leg.extent not in active for leg in legs)

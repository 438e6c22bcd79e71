"""Says how to continue with a volume that cannot be assembled from its reachable legs."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import reachable, required_segments
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import Attachment, AttachmentState, Segment, Volume
from vastskyd.model.state.quorum import (
    recovery_candidates,
    recovery_quorum,
    recovery_set,
    spare_legs,
)

_RESTORE = "restore the missing hosts or disks; or, if they are permanently lost,"


def _reachable_legs(context: PlanningContext, segment: Segment) -> int:
    return sum(reachable(context, extent) for extent in recovery_candidates(segment))


def lacks_data(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the reachable legs do not suffice even for a forced attach."""
    return any(spare_legs(each, _reachable_legs(context, each)) < 0 for each in volume.segments)


def _lacks_quorum(context: PlanningContext, segment: Segment) -> bool:
    legs = max(1, len(recovery_set(segment)))
    needed = recovery_quorum(legs, segment.parity, in_doubt=segment.in_doubt)
    return _reachable_legs(context, segment) < needed


def lost_legs_hint(context: PlanningContext, volume: Volume, on: Attachment) -> str:
    """Returns the next step for an attachment that waits; empty if enough legs are reachable."""
    if lacks_data(context, volume):
        return f"{_RESTORE} give up the data: `vastskyctl volume delete {volume.name}`"
    short = [each for each in required_segments(volume) if _lacks_quorum(context, each)]
    is_fencing = on.state is AttachmentState.FENCING
    if not short or (is_fencing and on.forced):
        return ""
    head = on.head if context.node_status[on.head].online and not on.mending else "HEAD"
    risk = "the possible loss of the last writes"
    if any(is_journal(each.index) for each in short):
        risk = "that data which was being written may be damaged"
    return f"{_RESTORE} accept {risk}: `vastskyctl volume attach {volume.name} {head} --force`"

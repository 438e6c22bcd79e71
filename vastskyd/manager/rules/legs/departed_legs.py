"""Finds the legs of hosts that were gone before the rest of the cluster shut down, and that may
still have every write (rules/hosts/early_departures.py)."""

from msgspec.structs import replace

from vastskyd.manager.state.caches import is_cached
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.maintenance import gives_up_legs, joint_stage
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import (
    AttachmentState,
    Layout,
    Leg,
    LegState,
    Segment,
    Volume,
)


def is_plain_raid1(volume: Volume, segment: Segment) -> bool:
    """Returns whether md's metadata records every difference between the segment's legs. It does
    not cover lost caches, and blocks that were written to a single leg."""
    has_bad_blocks = volume.lost_ranges or volume.lacks_blocks or segment.unreadable
    return (
        volume.layout_of(segment) is Layout.RAID1
        and segment.initialised
        and not is_journal(segment.index)
        and not (segment.change or segment.in_doubt or has_bad_blocks or is_cached(volume, segment))
    )


def departed_leg(segment: Segment) -> Leg | None:
    """Returns the leg that left for its host's shutdown, if no leg has changed since."""
    marked = (leg for leg in segment.legs if leg.departed_revision == segment.revision)
    return next(marked, None) if segment.revision else None


def with_departed(segment: Segment, leg: Leg) -> Segment:
    """Marks the leg for the revision that `put_segment` is about to give the segment."""
    marked = replace(leg, departed_revision=segment.revision + 1)
    return replace(segment, legs=tuple(marked if each is leg else each for each in segment.legs))


def noting_departure(
    context: PlanningContext, volume: Volume, before: Segment, after: Segment
) -> Segment:
    """Returns `after`, with a mark if one of two in-sync legs has just left for a shutdown. With
    more legs, the remaining ones do not depend on a single host."""
    behind = [leg for leg in after.legs if leg.state is LegState.BEHIND]
    is_pair = len(before.legs) == len(before.in_sync()) == volume.copies_of(before) == 2
    if not (is_pair and behind and is_plain_raid1(volume, before)):
        return after
    host = context.node_of(behind[0].extent)
    is_leaving = host is not None and gives_up_legs(context.records.nodes[host].maintenance)
    return with_departed(after, behind[0]) if is_leaving else after


def is_stopped_jointly(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume waits for its head to boot. No head may write to it meanwhile."""
    on = volume.attachment
    if on is None or on.state is not AttachmentState.FENCING or on.mending:
        return False
    head = context.records.nodes.get(on.head)
    return head is not None and joint_stage(head.maintenance).stops_volumes


def needs_metadata(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    """Returns whether the hosts of the segment's legs should report md's metadata."""
    return (
        is_stopped_jointly(context, volume)
        and is_plain_raid1(volume, segment)
        and bool(volume.unclean or departed_leg(segment))
    )

"""Explains where a volume's legs do not use its cache mode."""

from vastskyd.manager.state.caches import leg_obstacle, may_cache, volume_obstacle
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.records import CacheMode, Volume
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.reported_state import LegCondition, LegStatus


def cache_note(
    context: PlanningContext, volume: Volume, statuses: dict[ExtentId, LegStatus]
) -> str:
    if not may_cache(volume):
        why = volume_obstacle(volume) if volume.cache is CacheMode.WRITE_BACK else ""
        is_pending = any(status.write_back for status in statuses.values())
        notes = (
            why and f"not used, because {why}",
            is_pending and "some legs still use write-back",
        )
        return "; ".join(note for note in notes if note)
    on = volume.attachment
    if on is None or on.mending:
        return ""
    kinds = (
        leg_obstacle(segment, leg) or _connection_obstacle(context.node_of(leg.extent), on.head)
        for segment in volume.segments
        for leg in segment.legs
        if (status := statuses.get(leg.extent)) is not None
        and status.condition in (LegCondition.ACTIVE, LegCondition.RECOVERING)
        and not status.write_back
    )
    listed = "; ".join(dict.fromkeys(kinds))
    return listed and f"not used for {listed}"


def _connection_obstacle(node: NodeId | None, head: NodeId) -> str:
    if node == head:
        return "legs on the head's own disks, until the volume is attached again"
    return f"legs on {node}, which does not offer it"

"""Explains where a volume's legs do not use its cache mode."""

from vastskyd.manager.state.caches import leg_obstacle, may_cache, volume_obstacle
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.records import CacheMode, Volume
from vastskyd.model.ids import ExtentId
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
        leg_obstacle(segment, leg, is_own=context.node_of(leg.extent) == on.head)
        or f"legs on {context.node_of(leg.extent)}, which does not offer it"
        for segment in volume.segments
        for leg in segment.legs
        if (status := statuses.get(leg.extent)) is not None
        and status.condition in (LegCondition.ACTIVE, LegCondition.RECOVERING)
        and not status.write_back
    )
    listed = "; ".join(dict.fromkeys(kinds))
    return listed and f"not used for {listed}"

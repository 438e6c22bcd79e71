"""Decides whether the head of a shared volume can change now."""

from vastskyd.manager.rules.attachment.attach import is_interrupted
from vastskyd.manager.rules.attachment.head_choice import can_take_over
from vastskyd.manager.state.context import PlanningContext, segment_name
from vastskyd.manager.state.groups.heads import led_followers
from vastskyd.manager.state.leg_status import leg_statuses, reachable, required_segments
from vastskyd.manager.state.pools import pool_report
from vastskyd.manager.state.uses import use_on
from vastskyd.model.cluster.pools import PoolCondition
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.uses import UseState
from vastskyd.model.ids import NodeId
from vastskyd.model.state.quorum import recovery_quorum, recovery_set
from vastskyd.model.state.reported_state import LegCondition


def hand_over_obstacle(context: PlanningContext, volume: Volume, target: NodeId) -> str:
    """Returns why a hand-over would hold the users' I/O for long; empty if it can begin."""
    if not can_take_over(context, volume, target):
        return f"{target} is unreachable, is in maintenance, or cannot run the volume"
    if (use := use_on(volume, target)) is not None and use.state is UseState.DETACHING:
        return f"{target} is detaching it"
    if is_interrupted(context, volume):
        return "its head is unreachable, or has not assembled it"
    legs = leg_statuses(context, volume).values()
    if any(leg.away or leg.condition is LegCondition.HELD for leg in legs):
        return "its writes wait for a leg"
    if caching := {context.node_of(leg.extent) or "" for leg in legs if leg.write_back}:
        return f"its legs on {', '.join(sorted(caching))} still use write-back"
    if volume.cached and (on := volume.attachment) and not context.node_status[on.head].current:
        return f"{on.head} has not confirmed that write-back has ended"
    if (pool := pool_report(context, volume)) is not None and pool.condition is PoolCondition.FULL:
        return "its writes wait for space in its pool"
    return quorum_obstacle(context, volume)


def quorum_obstacle(context: PlanningContext, volume: Volume) -> str:
    """Returns why no head could attach the volume or a follower again; empty if one could."""
    for each in led_followers(context.records, volume):
        if why := quorum_obstacle(context, each):
            return f"volume {each.name}: {why}"
    for segment in required_segments(volume):
        committed = recovery_set(segment)
        need = recovery_quorum(len(committed), segment.parity, in_doubt=segment.in_doubt)
        if sum(reachable(context, extent) for extent in committed) < need:
            return f"too few in-sync legs of {segment_name(volume, segment)} are reachable"
    return ""

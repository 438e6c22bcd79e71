"""Finds what would make the next failure worse, although all volumes are healthy."""

from itertools import islice

from vastskyd.manager.rules.hosts.switch_off import legs_of, needs_manager, unavailable_without
from vastskyd.manager.state.absences import is_released
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import awaited_hosts
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.cluster.records import Node
from vastskyd.model.times import format_duration

_EXAMINED_MAX = 1000


def indispensable_for(context: PlanningContext, node: Node) -> list[str]:
    """Returns the volumes that have come to need a host since it was released for maintenance."""
    plan = node.maintenance
    if plan is None or plan.forced or plan.shutting_down or not is_released(context, node):
        return []
    is_known = context.node_status[node.id].online and not awaited_hosts(context)
    return sorted(unavailable_without(context, node)) if is_known else []


def blocking_manager(context: PlanningContext) -> str:
    """Returns the only manager if it has legs that a head cannot drop without a manager."""
    cluster = context.records.the_cluster()
    node = context.records.nodes[cluster.manager]
    legs = () if cluster.managers else islice(legs_of(context, node), _EXAMINED_MAX)
    blocks = any(v.copies > 1 and needs_manager(context, node, v, s) for v, s, _ in legs)
    return node.id if blocks else ""


def clock_skew(context: PlanningContext) -> str:
    statuses = ((node, context.node_status[node]) for node in sorted(context.records.nodes))
    skews = [
        f"{node} ({format_duration(abs(skew_s))} {'ahead' if skew_s > 0 else 'behind'})"
        for node, status in statuses
        if status.online and (skew_s := status.skew_s)
    ]
    manager = context.records.the_cluster().manager
    return f"the time on {join_names(skews)} differs from that on {manager}" if skews else ""

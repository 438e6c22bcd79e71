"""Keeps the features of this release unused while a host still runs the previous one.

The first change that uses one stores a `MinimumLevel`, after which older hosts are refused. A rule
that writes new state without a request checks `is_upgraded`, and then calls `require_this_release`.
"""

from collections.abc import Mapping

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.model.cluster.manager_records import MinimumLevel
from vastskyd.model.cluster.records import Node
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.levels import LEVEL, OLDEST, needs_upgrade_error


def minimum_level(records: ClusterState) -> int:
    """Returns the lowest protocol level with which a host may take part in the cluster."""
    return max([OLDEST, *(each.level for each in records.minimum_level.values())])


def is_outdated(records: ClusterState, older: Mapping[NodeId, int], node: NodeId) -> bool:
    """Returns whether the node's last hello had too low a level. `older` is that of `Peers`."""
    return node in older and older[node] < minimum_level(records)


def _level_of(context: PlanningContext, node: Node) -> int:
    is_online = context.node_status[node.id].online
    return context.older.get(node.id, LEVEL if is_online else node.level)


def store_levels(context: PlanningContext) -> None:
    """Records the nodes' levels, so that an upgraded host blocks nothing while it is down."""
    nodes = context.records.nodes.values()
    for node in [each for each in nodes if each.level != LEVEL or each.id in context.older]:
        context.records.update(node, level=_level_of(context, node))


def _awaited(context: PlanningContext) -> list[NodeId]:
    """Returns the nodes whose upgrade is still needed for the features of this release."""
    if minimum_level(context.records) == LEVEL:
        return []
    nodes = context.records.nodes.values()
    return sorted(node.id for node in nodes if _level_of(context, node) < LEVEL)


def is_upgraded(context: PlanningContext) -> bool:
    return not _awaited(context)


def check_upgraded(context: PlanningContext, feature: str) -> None:
    """Raises ConflictError unless all hosts run this release."""
    if awaited := _awaited(context):
        raise needs_upgrade_error(feature, list_names(awaited, 5))


def require_this_release(context: PlanningContext) -> None:
    context.records.put(MinimumLevel(level=LEVEL))

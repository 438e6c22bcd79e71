"""Builds all desired states at once. The manager itself builds only the outdated ones."""

from collections.abc import Collection

from vastskyd.manager.derived.desired_state_builder import DesiredStateBuilder
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pending_volumes import Unsent
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import NodeDesiredState


def desired_states(
    context: PlanningContext, only: Collection[NodeId] | None = None
) -> dict[NodeId, NodeDesiredState]:
    """Returns the desired state of every node, or `only` of some.

    Nodes that were unreachable during a database rebuild get none: the records may lack data that
    is on them, and they would delete it.
    """
    builder = DesiredStateBuilder()
    builder.outdated(context, Unsent(everything=True))
    nodes = context.records.nodes
    wanted = nodes if only is None else only
    return {id_: builder.request(context, id_).desired for id_ in wanted if not nodes[id_].unseen}

"""Refuses features that the release of a host does not support."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pools import older_hosts
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId


def check_reported(context: PlanningContext, nodes: list[NodeId]) -> None:
    """Raises ConflictError if the nodes only seem to lack a feature, because this manager has no
    report from them yet."""
    if all(context.node_status[node].report is None for node in nodes):
        raise ConflictError(
            f"{', '.join(nodes)} is connected, but has not reported its features yet",
            hint="try again; if the error persists, run `vastskyctl status --local` there",
        )


def older_release(nodes: list[NodeId], what: str) -> ConflictError:
    return ConflictError(
        f"{what} is not supported on {', '.join(nodes)}, where an older vastskyd runs",
        hint=(
            "upgrade vastskyd there first: `vastskyctl status` lists the releases. If it has "
            "just started, try again in a moment"
        ),
    )


def check_pools(context: PlanningContext, what: str) -> None:
    """Raises ConflictError unless all online hosts support thin pools."""
    if older := older_hosts(context):
        check_reported(context, older)
        raise older_release(older, what)

"""Writes notes for `status` while hosts run different releases of vastskyd."""

import re

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.model.ids import NodeId


def version_of(context: PlanningContext, node: NodeId) -> str:
    """Returns the version of the node's vastskyd; empty before its first report."""
    report = context.node_status[node].report
    return "" if report is None else report.version


def release_order(version: str) -> tuple[int, ...]:
    """Returns a sort key by which 0.10.0 follows 0.9.0."""
    return tuple(map(int, re.findall(r"[0-9]{1,9}", version)))


def version_notes(context: PlanningContext) -> tuple[str, ...]:
    """Returns a sentence with the nodes of each release, or nothing if all run the same."""
    by_version: dict[str, list[NodeId]] = {}
    for node in context.records.nodes:
        if context.node_status[node].online and (version := version_of(context, node)):
            by_version.setdefault(version, []).append(node)
    if len(by_version) < 2:
        return ()
    oldest_first = sorted(by_version, key=release_order)
    releases = "; ".join(f"{each} on {list_names(by_version[each], 5)}" for each in oldest_first)
    return (f"an upgrade of vastskyd is not finished: {releases}",)

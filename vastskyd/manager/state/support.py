"""Refuses what the kernel of a host does not support.

A host that has not reported gets no volume or leg that needs a capability. It delays a request only
if it is online and may get the volume, or if the caller names it.
"""

from collections.abc import Iterable

from vastskyd.manager.state.context import NotYetError, PlanningContext
from vastskyd.manager.state.first_reports import is_about_to_report
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.model.cluster.records import Role, Transport, Volume
from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.capabilities import Capability

# How to add each transport to a head that lacks it.
TRANSPORT_HINTS = {
    Transport.NBD: "`modprobe nbd` says why",
    Transport.ISCSI: "`apt install open-iscsi`, or `dnf install iscsi-initiator-utils`",
    Transport.NVME: "`modprobe nvme-tcp`; this needs a kernel with NVME_HOST_AUTH, as in Debian 13",
}


def reported_hosts(context: PlanningContext, nodes: Iterable[NodeId]) -> list[NodeId]:
    return [node for node in nodes if context.node_status[node].report is not None]


def check_hosts(
    context: PlanningContext, capability: Capability, nodes: Iterable[NodeId], what: str = ""
) -> None:
    """Raises an error unless the nodes are known to have the capability, even if offline."""
    lacking = sorted({node for node in nodes if not context.node_status[node].has(capability)})
    if known := reported_hosts(context, lacking):
        raise unsupported(capability, known, what)
    check_reported(context, lacking)


def check_reported(
    context: PlanningContext, nodes: Iterable[NodeId], error: type[VastskyError] = ConflictError
) -> None:
    """Raises `error` if this manager has no report from one of the nodes. Released requests differ
    in its class, which determines their exit code."""
    for node in nodes:
        status = context.node_status[node]
        is_near = is_about_to_report(context, node) or context.awaits_restart(node)
        if status.report is None and context.may_wait and is_near:
            raise NotYetError
        if status.report is None and status.online:
            raise error(
                f"{node} is connected, but has not reported its features yet",
                hint="try again; if the error persists, run `vastskyctl status --local` there",
            )
        if status.report is None:
            raise error(
                f"{node} is unreachable, and has not reported its features",
                hint=unreachable_hint(node),
            )


def check_online_hosts(context: PlanningContext) -> None:
    """Raises ConflictError if a connected host has not reported. New legs there would stall."""
    statuses = context.node_status
    check_reported(context, sorted(node for node in context.records.nodes if statuses[node].online))


def check_support(context: PlanningContext, volume: Volume) -> None:
    """Raises ConflictError if one of the volume's heads is known to lack something that this
    record needs, and the stored one does not."""
    stored, on = context.records.volumes.get(volume.id), volume.user_attachment()
    heads = volume.standby if on is None else (on.head, *volume.standby)
    for node in reported_hosts(context, heads):
        for capability in context.node_status[node].lacks:
            row = capability.row
            is_new = row.volumes(volume) and not (stored and row.volumes(stored))
            if is_new and Role.HEAD in row.roles:
                raise unsupported(capability, [node])


def check_heads(context: PlanningContext, volume: Volume, heads: Iterable[NodeId]) -> None:
    """Raises ConflictError if one of the heads is known to lack what the volume needs."""
    for head in reported_hosts(context, heads):
        if capability := context.node_status[head].lacks_for(volume, Role.HEAD):
            raise unsupported(capability, [head])


def unsupported(capability: Capability, nodes: Iterable[NodeId], what: str = "") -> ConflictError:
    """Returns the refusal. `what` replaces the capability's label."""
    row, names = capability.row, ", ".join(nodes)
    return ConflictError(
        f"{what or row.label} is not supported on {names}, where {row.cause}",
        hint=row.hint.format(nodes=names),
    )


def install_hint(head: NodeId, packages: Iterable[str]) -> str:
    return f"on {head}, install {' '.join(packages)} with the package manager"


def allow_hint(head: NodeId, setting: str) -> str:
    return (
        f"on {head}, add it to `{setting}` under [serve] in /etc/vastsky/vastskyd.toml, and"
        " run `systemctl reload vastskyd`"
    )

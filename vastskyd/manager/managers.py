"""Records the leader, and lists the managers' addresses for the hosts."""

from msgspec.structs import replace

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.ages import with_term
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.identity import ManagerHost
from vastskyd.model.cluster.manager_records import Generation
from vastskyd.model.ids import NodeId


def begin_generation(context: PlanningContext, node: NodeId) -> int:
    """Records this node as the leader, and returns the next generation number."""
    before = context.records.generation.get("manager") or Generation(number=0)
    number = before.number + 1
    terms = with_term(before.terms, number, context.wall_s)
    context.records.put(replace(before, number=number, terms=terms, outdated_by=None))
    for cluster in list(context.records.cluster.values()):
        if cluster.managers and cluster.manager != node:
            context.records.update(cluster, manager=node)
            message = f"{node} is now the leader, replacing {cluster.manager}"
            context.event(Severity.WARNING, "manager-changed", node, message)
    return number


def manager_hosts(records: ClusterState) -> tuple[ManagerHost, ...]:
    """Returns the addresses of all managers, if there are several. Managers that are being added
    are included, because hosts must know them before they can become the leader."""
    cluster = records.the_cluster()
    names = cluster.managers
    if cluster.new_managers:
        present = names or (cluster.manager,)
        names = (*dict.fromkeys((*present, *cluster.abandoned_managers, *cluster.new_managers)),)
    found = (records.nodes.get(node) for node in names)
    return tuple(
        ManagerHost(node=node.id, addresses=node.addresses, port=node.port)
        for node in found
        if node is not None
    )

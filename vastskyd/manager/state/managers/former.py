"""Tracks the hosts that have held the CA's key. Nothing proves that one has deleted its copy."""

from collections.abc import Iterable

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.pair import end_pair
from vastskyd.model.ca_change import CaStep
from vastskyd.model.cluster.identity import start_caution
from vastskyd.model.cluster.manager_records import STORAGE_ONLY
from vastskyd.model.cluster.records import Cluster
from vastskyd.model.ids import NodeId

_DEPARTED_MAX = 16


def _managers(cluster: Cluster) -> set[NodeId]:
    changing = (*cluster.new_managers, *cluster.abandoned_managers)
    return {cluster.manager, *cluster.managers, *changing, *filter(None, [cluster.standby_manager])}


def former_managers(
    cluster: Cluster, nodes: Iterable[NodeId], staying: Iterable[NodeId]
) -> tuple[NodeId, ...]:
    """Returns the former managers after a change that leaves the role to `staying`."""
    holders = _managers(cluster).intersection(nodes).union(cluster.former_managers)
    return tuple(sorted(holders.difference(staying)))


def note_departure(context: PlanningContext, node: NodeId) -> bool:
    """Records that the machine of this name has left the cluster, if it has held the key. Returns
    whether it has."""
    if node == context.records.the_cluster().standby_manager:
        end_pair(context, "that machine has left the cluster")
    elif node in context.records.the_pair().suspended:
        context.records.delete(context.records.the_pair())
    cluster = context.records.the_cluster()
    if node in _managers(cluster) or node in cluster.former_managers:
        former = tuple(each for each in cluster.former_managers if each != node)
        departed = tuple(dict.fromkeys((node, *cluster.departed_managers)))[:_DEPARTED_MAX]
        context.records.update(cluster, former_managers=former, departed_managers=departed)
        return True
    return False


def outsiders(records: ClusterState) -> tuple[NodeId, ...]:
    """Returns the missing hosts that may be managers of the cluster from whose disks this one was
    founded. If one starts, both clusters serve the same volumes, and neither notices."""
    return tuple(sorted(each.id for each in records.nodes.values() if each.outsider))


def old_manager_caution(records: ClusterState) -> str:
    return start_caution(outsiders(records))


def exposure_warnings(context: PlanningContext) -> list[str]:
    """Asks for a new CA if a host that is no longer trusted has held its key."""
    cluster, nodes = context.records.the_cluster(), context.records.nodes
    former = set(cluster.former_managers) - _managers(cluster)
    missing = former - nodes.keys()  # since a rebuild
    names = {*cluster.departed_managers, *missing}
    if cluster.sealing_key:  # the roles of an unseen node are not known
        seen = (nodes[name] for name in former - missing if not nodes[name].unseen)
        names |= {node.id for node in seen if {*node.roles} == STORAGE_ONLY}
    if not names or not cluster.ca.ends_s:  # without a CA, there is none to renew
        return []
    remedy = "replace it: `vastskyctl cluster renew-ca`"
    if cluster.ca.wanted or cluster.ca.step is not CaStep.NONE:
        remedy = "it must be replaced again when the running renewal has ended"
    elif missing:
        remedy = f"unless {', '.join(sorted(missing))} will return, {remedy}"
    who = f"former manager{'s' if len(names) > 1 else ''} {', '.join(sorted(names))}"
    return [f"the {who} may still have the CA key, which controls the cluster; {remedy}"]

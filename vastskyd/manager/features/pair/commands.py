"""Sets the standby manager and the fence devices, and ends a pair that has lost its purpose."""

from vastskyd.manager.rules.hosts.managers import candidates
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.pair import end_pair, pair_hosts
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.model.api.requests import SetFenceDevices, SetStandbyManager
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.pairs import HostFence, Pair, check_devices, no_standby_error
from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.protocol.manager_requests import NoteFenced

_THREE_MANAGERS = "`vastskyctl cluster set --manager NODE`"


def set_standby_manager(context: PlanningContext, request: SetStandbyManager) -> None:
    cluster = context.records.the_cluster()
    if request.node == cluster.standby_manager:
        return
    if not request.node:
        end_pair(context)
        return
    node = context.records.node(request.node)
    _check_standby(context, node)
    context.records.update(cluster, standby_manager=node.id)
    context.records.put(Pair())
    message = f"{node.id} is the standby manager of {cluster.manager}"
    context.event(Severity.INFO, "standby-manager-set", node.id, message)


def _check_standby(context: PlanningContext, node: Node) -> None:
    cluster = context.records.the_cluster()
    if cluster.managers or cluster.new_managers:
        raise ConflictError(
            "a cluster with several managers needs no standby manager",
            hint="its managers take over from each other automatically",
        )
    if node.id == cluster.manager:
        raise InvalidError(f"{node.id} is the manager", hint="name the other head")
    if Role.HEAD not in node.roles:
        raise ConflictError(
            f"{node.id} does not have the head role, which a standby manager needs",
            hint=f"`vastskyctl node set {node.id} --role storage --role head`",
        )
    if (count := len(candidates(context))) > 2:
        raise ConflictError(
            f"a standby manager is for clusters with two heads, and this one has {count}",
            hint=f"choose three managers instead, which is safer: {_THREE_MANAGERS}; or remove"
            " a head that is lost: `vastskyctl node remove NODE`",
        )
    if cause := _obstacle(context, context.records.nodes[cluster.manager], node):
        raise ConflictError(f"{node.id} cannot become the standby manager, because {cause}")
    for each in sorted(context.records.nodes):  # one that misses this could not follow a takeover
        if not context.node_status[each].online:
            raise ConflictError(f"{each} is not online", hint=unreachable_hint(each))


def _obstacle(context: PlanningContext, manager: Node, standby: Node | None) -> str:
    cluster = context.records.the_cluster()
    if cluster.managers or cluster.new_managers:
        return "the cluster gets several managers"
    if standby is None:
        return "it has left the cluster"
    if Role.HEAD not in standby.roles:
        return "it has given up the head role"
    for each in (manager, standby):
        if each.maintenance and each.maintenance.replacing:
            return f"{each.id} is being replaced"
    return ""


def end_obsolete_pair(context: PlanningContext) -> None:
    if hosts := pair_hosts(context):
        nodes = context.records.nodes
        if cause := _obstacle(context, nodes[hosts[0]], nodes.get(hosts[1])):
            end_pair(context, cause)


def set_fence_devices(context: PlanningContext, request: SetFenceDevices) -> None:
    node, hosts = context.records.node(request.node), pair_hosts(context)
    if not hosts:
        raise no_standby_error()
    if node.id not in hosts:
        raise ConflictError(
            f"{node.id} needs no fence device", hint=f"only {' and '.join(hosts)} fence each other"
        )
    check_devices(request.devices)
    before = context.records.the_pair()
    others = [each for each in before.fences if each.node != node.id]
    tested = before.tested_devices(node.id)
    fences = [
        HostFence(node=node.id, device=device, tested=any(map(device.switches_like, tested)))
        for device in request.devices
    ]
    if fences != before.fences_of(node.id):
        context.records.put(Pair(fences=(*others, *fences)))
        agents = ", ".join(each.agent for each in request.devices) or "none"
        context.event(Severity.INFO, "fence-set", node.id, f"fence devices of {node.id}: {agents}")


def note_fenced(context: PlanningContext, request: NoteFenced) -> None:
    node = context.records.node(request.node)
    if not (context.node_status[node.id].online or node.lost):
        context.records.update(node, lost=True, powered_off=True)
    if request.is_test and context.records.pair:
        context.records.put(context.records.the_pair().with_tested(node.id, request.device))
    why = "as a test" if request.is_test else "because it had stopped answering"
    message = f"{node.id} was switched off with {request.device.agent} {why}"
    context.event(Severity.WARNING, "node-fenced", node.id, message)

"""Sets the standby manager and the fence devices, and ends or resumes the pair."""

from vastskyd.manager.rules.hosts.managers import candidates
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.pair import end_pair, pair_hosts
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.manager.state.upgrade import check_upgraded, is_upgraded, require_this_release
from vastskyd.model.api.requests import SetFenceDevices, SetStandbyManager
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.pairs import (
    FenceDevice,
    HostFence,
    Pair,
    as_steps,
    check_devices,
    no_standby_error,
    switch_alike,
)
from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.manager_requests import NoteFenced

_THREE_MANAGERS = "`vastskyctl cluster set --manager NODE`"


def set_standby_manager(context: PlanningContext, request: SetStandbyManager) -> None:
    cluster = context.records.the_cluster()
    if request.node in pair_hosts(context):  # a takeover exchanges their roles
        return
    if request.node:
        node = context.records.node(request.node)
        _check_standby(context, node)
        _begin_pair(context, node.id, _kept_fences(context, node.id))
    elif cluster.standby_manager:
        end_pair(context)
    elif context.records.pair:
        context.records.delete(context.records.the_pair())


def _kept_fences(context: PlanningContext, standby: NodeId) -> tuple[HostFence, ...]:
    pair, manager = context.records.the_pair(), context.records.the_cluster().manager
    return pair.fences if {*pair.suspended} == {manager, standby} else ()


def _begin_pair(context: PlanningContext, standby: NodeId, fences: tuple[HostFence, ...]) -> None:
    cluster = context.records.update(context.records.the_cluster(), standby_manager=standby)
    context.records.put(Pair(fences=fences))
    message = f"{standby} is the standby manager of {cluster.manager}"
    context.event(Severity.INFO, "standby-manager-set", standby, message)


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
            is_changing = bool(context.records.the_cluster().new_managers)
            if suspends := is_changing and is_upgraded(context):
                require_this_release(context)
            end_pair(context, cause, suspends=suspends)
    elif context.records.the_pair().suspended:
        _follow_suspended_pair(context)


def _follow_suspended_pair(context: PlanningContext) -> None:
    """Resumes the pair if the change of the managers has failed, and otherwise forgets it."""
    records = context.records
    cluster, pair = records.the_cluster(), records.the_pair()
    if cluster.new_managers:
        return
    others = [records.nodes.get(each) for each in pair.suspended if each != cluster.manager]
    standby = others[0] if len(others) == 1 else None
    if standby is None or _obstacle(context, records.nodes[cluster.manager], standby):
        records.delete(pair)
    elif not context.all_running_jobs(JobKind.MANAGE):
        _begin_pair(context, standby.id, pair.fences)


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
    fences = _fences(before, node.id, request.devices)
    if any(each.with_previous for each in fences):  # an older host would rely on one of them
        check_upgraded(context, "fence devices that are switched together")
        require_this_release(context)
    if fences != before.fences_of(node.id):
        context.records.put(Pair(fences=(*others, *fences)))
        agents = ", ".join(each.agent for each in request.devices) or "none"
        context.event(Severity.INFO, "fence-set", node.id, f"fence devices of {node.id}: {agents}")


def _fences(before: Pair, node: NodeId, devices: tuple[FenceDevice, ...]) -> list[HostFence]:
    """A new password needs no new test, and leaves tested alternatives as they are."""
    tested = before.tested_steps(node)
    is_known = all(any(switch_alike((each,), step) for step in tested) for each in devices)
    return [
        HostFence(
            node=node,
            device=device,
            tested=any(switch_alike(step, each) for each in tested),
            with_previous=index > 0,
        )
        for step in ([(each,) for each in devices] if is_known else as_steps(devices))
        for index, device in enumerate(step)
    ]


def note_fenced(context: PlanningContext, request: NoteFenced) -> None:
    node = context.records.node(request.node)
    if not (context.node_status[node.id].online or node.lost):
        context.records.update(node, lost=True, powered_off=True)
    if request.is_test and context.records.pair:
        step = (request.device, *request.with_devices)
        context.records.put(context.records.the_pair().with_tested(node.id, step))
    why = "as a test" if request.is_test else "because it had stopped answering"
    message = f"{node.id} was switched off with {request.device.agent} {why}"
    context.event(Severity.WARNING, "node-fenced", node.id, message)

"""Starts and ends the maintenance of hosts."""

import msgspec

from vastskyd.manager.rules.hosts.joint_shutdown import update_joint_stages
from vastskyd.manager.rules.hosts.maintenance import bytes_on, end_maintenance
from vastskyd.manager.rules.hosts.managers import has_substitute, make_way, managers_of
from vastskyd.manager.rules.hosts.switch_off import attached_to, only_copies, overloaded
from vastskyd.manager.state.absences import is_released, stopped_nodes
from vastskyd.manager.state.context import NotYetError, PlanningContext
from vastskyd.manager.state.first_reports import awaited_hosts, is_about_to_report
from vastskyd.manager.state.services import check_not_paused
from vastskyd.model.api.requests import MaintainNode, ResumeNode, StopCluster
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.maintenance import (
    DEPARTURE_S,
    MAINTENANCE_MAX_S,
    NEVER_S,
    Maintenance,
    is_departing,
)
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import CancelledError, ConflictError, InvalidError
from vastskyd.model.times import format_duration

_QUOTED_MAX_S = 1e12


def _check_duration(for_s: float) -> None:
    """A D-Bus client can send any number, and rounding can hide a small excess."""
    limit = format_duration(MAINTENANCE_MAX_S)
    hint = f"at most {limit}, which you can extend later"
    if not for_s > 0:
        raise InvalidError("maintenance needs a duration above 0", hint=hint)
    if for_s > MAINTENANCE_MAX_S:
        shown = format_duration(for_s) if for_s < _QUOTED_MAX_S else limit
        length = f"longer than {limit}" if shown == limit else shown
        raise InvalidError(f"maintenance cannot last {length}", hint=hint)


def maintain_node(context: PlanningContext, request: MaintainNode) -> Job:
    """Starts the maintenance, or changes it, and returns the job that ends when the host can be
    switched off."""
    node = context.records.node(request.node)
    _check_duration(request.for_s)
    if context.may_wait and _awaits_report(context, request, node):
        raise NotYetError
    if not (request.force or request.shutting_down):
        for volume in attached_to(context, node):
            check_not_paused(context, volume)
    if not request.shutting_down:
        check_not_held(node)
        if _gives_up_manager_role(context, node, force=request.force):
            make_way(context, node.id, for_good=False)
    if not (request.empty or request.force or request.shutting_down):
        _check_dispensable(context, node)
    if node.maintenance is None or not request.shutting_down:
        _begin(context, node, request)
    if request.shutting_down and (plan := context.records.nodes[node.id].maintenance):
        plan = msgspec.structs.replace(plan, departs_until_s=context.wall_s + DEPARTURE_S)
        context.records.update(node, maintenance=_with_volumes_closed(context, plan))
        update_joint_stages(context)  # heads may get this commit before the next pass
    for job in context.running_jobs(JobKind.MAINTAIN, subject=node.id):
        return job
    if request.shutting_down and is_departing(node.maintenance):  # the notice is repeated
        for job in reversed(list(context.records.jobs.values())):
            if (job.kind, job.subject, job.state) == (JobKind.MAINTAIN, node.id, JobState.DONE):
                return job
    total_bytes = bytes_on(context, node) if request.empty else 0
    job = context.start_job(JobKind.MAINTAIN, node.id, node.id, total_bytes=total_bytes)
    if request.shutting_down:
        context.end_job(job, f"{node.id} is shutting down")
    return context.records.jobs[job.id]


def _awaits_report(context: PlanningContext, request: MaintainNode, node: Node) -> bool:
    """Returns whether the host's next report could be taken for its return. A notice is urgent,
    and needs only the boot id."""
    status = context.node_status[node.id]
    if status.report is None:
        return request.shutting_down and status.online
    return request.until_back and is_about_to_report(context, node.id)


def _with_volumes_closed(context: PlanningContext, plan: Maintenance) -> Maintenance:
    """A shutdown stops the programs, so each notice retries their volumes. A shared volume stays,
    because its hand-over might not complete."""
    volumes = filter(None, map(context.records.volumes.get, plan.stays))
    stays = {each.id: plan.stays[each.id] for each in volumes if each.shared}
    return msgspec.structs.replace(plan, stays=stays)


def _gives_up_manager_role(context: PlanningContext, node: Node, *, force: bool) -> bool:
    """Returns whether the node should be no manager during its maintenance. Otherwise its job waits
    for the absent managers, which is right if they are rebooting or no head can replace them."""
    cluster, awaited = context.records.the_cluster(), awaited_hosts(context)
    others = {*cluster.managers, *cluster.new_managers} - {node.id}
    nodes = [each for each in context.records.nodes.values() if each.id in others]
    away = [
        n for n in nodes if n.maintenance or not (context.takes_extents(n.id) or n.id in awaited)
    ]
    if force:
        return bool(away) or len(cluster.new_managers or managers_of(cluster)) == 1
    will_return = all(each.maintenance and each.maintenance.until_back for each in away)
    return not will_return and has_substitute(context, node.id)


def _check_dispensable(context: PlanningContext, node: Node) -> None:
    otherwise = "move the data with --evacuate, or accept blocked or failed I/O with --force"
    if names := overloaded(context, node):
        raise ConflictError(
            f"{node.id} has more legs of {', '.join(names)} than the parity can replace",
            hint=otherwise,
        )
    if alone := only_copies(context, node):
        raise ConflictError(
            f"{node.id} has the only copy of {', '.join(alone)}",
            hint=f"add a copy with `vastskyctl volume set {alone[0]} --copies 2`, {otherwise}",
        )


def _begin(context: PlanningContext, node: Node, request: MaintainNode) -> None:
    status = context.node_status[node.id]
    report, until_back = status.report, request.until_back or request.shutting_down
    # After a restart, the daemon can send its notice before its first report.
    knows_life = until_back and (status.fresh or not request.shutting_down)
    plan = Maintenance(
        until_s=context.wall_s + request.for_s,
        for_s=request.for_s,
        empty=request.empty,
        forced=request.force,
        until_back=until_back,
        boot_id="" if report is None else report.boot_id,
        life=report.life if report is not None and knows_life else "",
        began_offline=report is None and not status.online,
        released=is_released(context, node),
        shutting_down=request.shutting_down,
        began_s=node.maintenance.began_s if node.maintenance else context.wall_s,
    )
    context.records.update(node, maintenance=plan)
    what = "is shutting down" if request.shutting_down else "is in maintenance"
    lasts = format_duration(request.for_s)
    message = f"node {node.id} {what}: for {lasts} its legs are not rebuilt elsewhere"
    context.event(Severity.INFO, "maintenance", node.id, message)


def stop_cluster(context: PlanningContext, _request: StopCluster) -> Job:
    """Stops all hosts that are not dead. The job belongs to the maintenance of the leader."""
    if context.may_wait and any(is_about_to_report(context, n) for n in context.records.nodes):
        raise NotYetError  # with a former boot id, a host would count as rebooted
    for node in [each for each in context.records.nodes.values() if not context.is_gone(each.id)]:
        report = context.node_status[node.id].report
        if report is None and node.is_stopped:
            continue  # it is still off, and keeps its boot id
        boot_id = report.boot_id if report else ""
        plan = Maintenance(until_s=NEVER_S, forced=True, stopped=True, boot_id=boot_id)
        hold_node(context, _with_earlier_plan(context, node), plan)
    cluster = context.records.the_cluster()
    return context.ensure_job(JobKind.MAINTAIN, cluster.manager, cluster.name)


def _with_earlier_plan(context: PlanningContext, node: Node) -> Node:
    if node.is_stopped:
        return node
    if plan := node.maintenance:
        plan = msgspec.structs.replace(plan, released=is_released(context, node))
        what = "replacement" if plan.replacing else "maintenance"
        context.warnings.append(f"stopping the cluster ends the {what} of {node.id}")
    return msgspec.structs.replace(node, before_stop=plan)


def hold_node(context: PlanningContext, node: Node, plan: Maintenance) -> None:
    """Starts or repeats the maintenance of a stop or a replacement, which cancels any other."""
    old = node.maintenance
    if old is None or (old.stopped, old.replacing) != (plan.stopped, plan.replacing):
        _resume(context, node)
        what = "is stopped with the cluster" if plan.stopped else "is being replaced"
        context.event(Severity.INFO, "maintenance", node.id, f"node {node.id} {what}")
    context.records.update(node, maintenance=plan)


def check_not_held(node: Node, *, may_be_replaced: bool = False) -> None:
    if (plan := node.maintenance) and (plan.stopped or (plan.replacing and not may_be_replaced)):
        what = "the cluster is stopped" if plan.stopped else f"{node.id} is being replaced"
        raise ConflictError(what, hint=f"to end that: `vastskyctl node resume {node.id}`")


def resume_node(context: PlanningContext, request: ResumeNode) -> None:
    """Ends the node's maintenance, if any, and starts a stopped cluster. A node that is still
    offline gets the usual rebuild delay to return."""
    named, stopped = context.records.node(request.node), stopped_nodes(context)
    for node in stopped if named in stopped else [named]:
        _resume(context, node)


def _resume(context: PlanningContext, node: Node) -> None:
    if node.maintenance is None:
        return
    context.fail_jobs(node.id, CancelledError("the node was resumed"), JobKind.MAINTAIN)
    if context.node_status[node.id].online:
        end_maintenance(context, node, "it was resumed")
    elif not node.maintenance.until_back:
        for_s = context.policy.rebuild_delay_s
        plan = Maintenance(until_s=context.wall_s + for_s, for_s=for_s, until_back=True, left=True)
        context.records.update(node, maintenance=plan)

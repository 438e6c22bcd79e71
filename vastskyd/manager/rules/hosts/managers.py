"""Gives a new cluster three managers, and follows the job of a change of managers."""

from msgspec.structs import replace

from vastskyd.manager.state.absences import waiting_for_nodes
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import FIRST_CONTACT_S
from vastskyd.manager.state.support import check_hosts, reported_hosts
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.manager_records import STORAGE_ONLY
from vastskyd.model.cluster.records import Cluster, Role
from vastskyd.model.errors import FailedError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.capabilities import Capability

AUTO_MANAGERS = 3
_GIVE_UP_S = 120.0


def managers_of(cluster: Cluster) -> tuple[NodeId, ...]:
    return cluster.managers or (cluster.manager,)


def start_change(context: PlanningContext, wanted: tuple[NodeId, ...]) -> Job:
    """Starts the change, which manager/manager_changes.py performs."""
    cluster = context.records.the_cluster()
    if cluster.new_managers and len(wanted) > 1:
        # Older releases neither keep abandoned managers nor notice that etcd was founded again.
        check_hosts(context, Capability.REPLACING_CHANGES, reported_hosts(context, wanted))
    abandoned = tuple(dict.fromkeys((*cluster.abandoned_managers, *cluster.new_managers)))
    context.records.put(replace(cluster, new_managers=wanted, abandoned_managers=abandoned))
    return context.start_job(JobKind.MANAGE, cluster.id, ", ".join(wanted))


def undo_change(context: PlanningContext, job: Job, error: type[VastskyError], why: str) -> None:
    undo = start_change(context, managers_of(context.records.the_cluster()))
    context.fail_job(job, error(f"{why}; job {undo.id} reverts to {undo.about}"))


def add_managers(context: PlanningContext) -> None:
    """Makes only one attempt, because a failed one restarts the services of all hosts twice."""
    cluster = next(iter(context.records.cluster.values()), None)
    if cluster is None or not cluster.auto_managers or cluster.managers_error:
        return
    for job in context.all_running_jobs(JobKind.MANAGE):
        # A job has a hint once it is overdue by the monotonic clock.
        if job.hint and abs(context.wall_s - job.started_s) > _GIVE_UP_S:
            error = f"{job.about} could not become the managers ({job.message})"
            context.records.put(replace(cluster, managers_error=error))
            undo_change(context, job, FailedError, job.message)
        return
    reports = {node: context.node_status[node].report for node in context.records.nodes}
    able = {node for node, report in reports.items() if report and report.can_manage}
    wanted = [node for node in candidates(context) if node in able and context.takes_extents(node)]
    is_upgrading = len({report.version for report in reports.values() if report}) > 1
    if len(wanted) >= AUTO_MANAGERS and cluster.manager in wanted and not is_upgrading:
        start_change(context, tuple(wanted[:AUTO_MANAGERS]))


def candidates(context: PlanningContext) -> list[NodeId]:
    """Returns the manager, then the heads by age. Storage hosts are not trusted with the CA."""
    nodes = [node for node in context.records.nodes.values() if {*node.roles} != STORAGE_ONLY]
    nodes.sort(key=lambda node: (Role.MANAGER not in node.roles, node.joined_s))
    return [node.id for node in nodes]


def finish_manager_changes(context: PlanningContext) -> None:
    """Ends the job once the hosts have reconnected. Each host restarts its services when it learns
    the new managers, and until it reports again its volumes and disks appear unreachable."""
    for cluster in context.records.cluster.values():
        if cluster.new_managers:
            continue
        for job in context.running_jobs(JobKind.MANAGE, subject=cluster.id):
            is_late = context.job_waited_s(job, "hosts") >= context.policy.attach_timeout_s
            if is_late or not _reconnecting(context):
                end_change(context, job)


def end_change(context: PlanningContext, job: Job) -> None:
    managers = managers_of(context.records.the_cluster())
    context.end_job(job, f"the managers are {', '.join(managers)}")


def _reconnecting(context: PlanningContext) -> list[NodeId]:
    statuses = {node: context.node_status[node] for node in sorted(context.records.nodes)}
    return [
        node
        for node, status in statuses.items()
        if not status.current
        and (status.online or context.monotonic_s - status.since_s < FIRST_CONTACT_S)
    ]


def change_progress(context: PlanningContext) -> str:
    """Returns the current step of the change, or what it waits for."""
    cluster = context.records.the_cluster()
    present, wanted = managers_of(cluster), cluster.new_managers
    if not wanted:
        return f"waiting for {', '.join(_reconnecting(context)) or 'the hosts'} to reconnect"
    if unreachable := waiting_for_nodes(context, wanted):
        return unreachable
    if added := [node for node in wanted if node not in present]:
        return f"waiting for etcd on {', '.join(added)} to start and copy the records"
    removed = [node for node in present if node not in wanted]
    return f"removing manager {', '.join(removed)}" if removed else "restoring the managers"

"""Ends the job of a change of managers, and describes its progress."""

from vastskyd.manager.state.absences import waiting_for_nodes
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import FIRST_CONTACT_S
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Cluster
from vastskyd.model.ids import NodeId


def managers_of(cluster: Cluster) -> tuple[NodeId, ...]:
    return cluster.managers or (cluster.manager,)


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

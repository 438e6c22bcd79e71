"""Prepares hosts for planned downtime: their volumes move to standby heads first, and their copies
are not rebuilt while they are off."""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.rules.attachment.attach import begin_move, with_cause
from vastskyd.manager.rules.attachment.head_choice import next_standby
from vastskyd.manager.rules.hosts.cluster_stop import follow_stop
from vastskyd.manager.rules.hosts.move_queue import due_volumes, moves_of, queued_volumes
from vastskyd.manager.rules.hosts.switch_off import (
    attached_to,
    has_returned_volumes,
    legs_of,
    move_single_copies,
    obstacles,
    ready_message,
    remaining_volumes,
)
from vastskyd.manager.rules.legs.transport_changes import paused_change_notes
from vastskyd.manager.state.absences import (
    has_rebooted,
    maintenance_left_s,
    stopped_nodes,
    waiting_for_nodes,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import awaited_hosts, first_report_left_s
from vastskyd.manager.state.groups.heads import describe_group, led_followers
from vastskyd.manager.state.leg_status import is_attached
from vastskyd.manager.state.lost_legs import lost_legs_hint
from vastskyd.manager.state.space.shortage import join_names, list_names
from vastskyd.manager.state.waits import joined
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.maintenance import DEPARTURE_S, Maintenance
from vastskyd.model.cluster.records import Node, Volume
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.revisions import generation_of
from vastskyd.model.times import format_duration


def _follow_stopped(context: PlanningContext) -> None:
    stopped = stopped_nodes(context)
    if all(has_rebooted(context, each) for each in stopped):
        for node in stopped:
            end_maintenance(context, node, "all hosts have rebooted, and the cluster starts")
    elif not awaited_hosts(context):
        follow_stop(context, stopped)


def follow_maintenance(context: PlanningContext) -> None:
    _follow_stopped(context)
    for node in list(context.records.nodes.values()):
        plan = node.maintenance
        if plan is None:
            continue
        status = context.node_status[node.id]
        online, report = status.online, status.report
        # A change of managers restarts the services of every host, which is not its return.
        restarts = bool(plan.life and context.all_running_jobs(JobKind.MANAGE))
        if restarts and report and report.boot_id == plan.boot_id and report.life != plan.life:
            _put(context, node, plan := msgspec.structs.replace(plan, life=report.life))
        # However long the power was off, the volumes wait briefly for the hosts that boot last.
        if plan.joint.stops_volumes and not online and first_report_left_s(context, node.id):
            continue
        if _has_expired(context, node, plan):
            end_maintenance(context, node, "its time limit has expired")
        elif plan.until_back and online and _has_returned(context, node, plan):
            end_maintenance(context, node, "it is back")
        elif (
            plan.departs_until_s
            and not 0 < plan.departs_until_s - context.wall_s <= 2 * DEPARTURE_S
        ):
            _put(context, node, msgspec.structs.replace(plan, departs_until_s=0.0))
        elif plan.until_back and report and online and status.fresh and not plan.life:
            known = msgspec.structs.replace(plan, boot_id=report.boot_id, life=report.life)
            _put(context, node, known)
        elif not (online or plan.left or restarts or _may_be_booting(context, node, plan)):
            _put(context, node, msgspec.structs.replace(plan, left=True))
        elif plan.stopped:
            continue
        elif online and ((plan.shutting_down and report) or not awaited_hosts(context)):
            _move_volumes(context, node, plan)
            if plan.empty:
                move_single_copies(context, legs_of(context, node))
            _end_job(context, node, plan)
        elif plan.forced and not plan.empty and context.is_dead(node.id):
            for job in context.running_jobs(JobKind.MAINTAIN, subject=node.id):
                context.end_job(job, f"{node.id} is unreachable, and its rebuild is postponed")


def _may_be_booting(context: PlanningContext, node: Node, plan: Maintenance) -> bool:
    """A host that has stopped with all others also starts with them, under the next manager."""
    return plan.joint.stops_volumes or first_report_left_s(context, node.id) > 0


def _has_expired(context: PlanningContext, node: Node, plan: Maintenance) -> bool:
    seen = context.history.maintained
    if node.id not in seen or seen[node.id][0] != plan.until_s:
        seen[node.id] = plan.until_s, context.monotonic_s
    return maintenance_left_s(context, node.id, plan) <= 0


def _has_returned(context: PlanningContext, node: Node, plan: Maintenance) -> bool:
    """Returns whether the node was offline. All nodes are offline for a manager that has just
    started, so only their reports show whether they have restarted meanwhile."""
    report = context.node_status[node.id].report
    if plan.left or report is None:
        return plan.left
    if plan.life:
        return report.life != plan.life
    if plan.shutting_down or plan.boot_id not in ("", report.boot_id):
        return report.boot_id != plan.boot_id
    # The maintenance began before the node's first report, or under release 0.3.0.
    is_new_daemon = report.first_generation == generation_of(report.revision)
    return is_new_daemon and (plan.began_offline or bool(plan.boot_id))


def _end_job(context: PlanningContext, node: Node, plan: Maintenance) -> None:
    for job in context.running_jobs(JobKind.MAINTAIN, subject=node.id):
        if plan.replacing or any(obstacles(context, node, plan)):
            continue
        if error := arrival_error(context, node, plan):
            context.fail_jobs(node.id, error, JobKind.MAINTAIN)
        else:
            context.end_job(job, ready_message(context, node, plan))


def arrival_error(context: PlanningContext, node: Node, plan: Maintenance) -> ConflictError | None:
    """Returns an error if a volume has left the host, but its next head has not attached it."""
    if plan.forced or plan.shutting_down:
        return None
    missing = [
        (each, volume, move.target)
        for volume, move in moves_of(context, node)
        if move.source == node.id != move.target
        for each in (volume, *led_followers(context.records, volume))
        if not is_attached(each)
    ]
    if not missing:
        return None
    first, main, _ = missing[0]
    cause = lost_legs_hint(context, first, first.attachment) if first.attachment else ""
    repair = cause or f"`vastskyctl volume show {first.name}` says why"
    detach = f"run `vastskyctl volume detach {main.name}` first"
    names = list_names(f"{each.name} on {head}" for each, _, head in missing)
    return ConflictError(
        f"volumes have left {node.id}, but are not attached: {names}",
        hint=f"{repair}. To proceed anyway, {detach if plan.replacing else 'add --force'}",
    )


def use_error(context: PlanningContext, node: Node, plan: Maintenance) -> BusyError | None:
    """Returns the error of a replacement that only volumes which cannot move still prevent."""
    used = [f"{name} ({why})" for name, why in remaining_volumes(context, node, plan).items()]
    what, step = "are in use", "close them"
    if has_returned_volumes(context, node):
        what, step = "could not be moved", "remove the causes"
    hint = f"{step} and repeat the command; or give up: `vastskyctl node resume {node.id}`"
    return BusyError(f"volumes {what}: {', '.join(used)}", hint=hint) if used else None


def _put(context: PlanningContext, node: Node, plan: Maintenance | None) -> None:
    context.records.update(node, maintenance=plan)


def end_maintenance(context: PlanningContext, node: Node, why: str) -> None:
    """Ends the maintenance. Volumes that have moved stay there. A job that still waits fails, since
    the host was never ready to be switched off."""
    context.records.update(node, maintenance=None, before_stop=None)
    message = f"the maintenance of node {node.id} has ended: {why}"
    context.event(Severity.INFO, "maintenance-ended", node.id, message)
    context.fail_jobs(node.id, ConflictError(message), JobKind.MAINTAIN)


# --- volumes that are attached there --------------------------------------------------------


def _move_volumes(context: PlanningContext, node: Node, plan: Maintenance) -> None:
    """Starts the moves that are due; attachment/moves.py completes them."""
    for volume in due_volumes(context, node, plan):
        if (head := next_standby(context, volume)) is None:
            continue
        if volume.shared:
            context.records.update(volume, move_to=head)
        else:
            begin_move(context, with_cause(volume, departure_cause(node.id, plan)), head)


def departure_cause(node: NodeId, plan: Maintenance) -> str:
    if plan.replacing:
        return f"{node} was being replaced"
    return f"{node} was {'shutting down' if plan.shutting_down else 'in maintenance'}"


def planned_moves(context: PlanningContext, node: Node) -> Iterator[str]:
    """Yields a line for each move that the node's maintenance would start, for a dry run."""
    for volume in queued_volumes(context, node, node.maintenance) if node.maintenance else ():
        if head := next_standby(context, volume):
            yield f"move {describe_group(context.records, volume)} to {head}"


def keep_on(context: PlanningContext, head: NodeId, volume: Volume, why: str) -> None:
    """Records that the volume cannot leave the host, so that the move is not retried."""
    node = context.records.nodes.get(head)
    if node is not None and node.maintenance is not None:
        led = {
            each.id: f"it follows {volume.name}" for each in led_followers(context.records, volume)
        }
        stays = {**node.maintenance.stays, **led, volume.id: why}
        _put(context, node, msgspec.structs.replace(node.maintenance, stays=stays))


# --- status ---------------------------------------------------------------------------------


def maintenance_note(context: PlanningContext, node: Node) -> str:
    """Returns a sentence about the maintenance; empty if there is none."""
    plan = node.maintenance
    if plan is None:
        return ""
    if plan.stopped:
        return f"stopped until all hosts have rebooted, or `vastskyctl node resume {node.id}`"
    if plan.replacing:
        return f"being replaced; `vastskyctl node resume {node.id}` keeps it"
    left = format_duration(max(0.0, maintenance_left_s(context, node.id, plan)))
    if plan.until_back and not context.node_status[node.id].online:
        return f"shut down, and expected back within {left}"
    return f"in maintenance for {left} more; `vastskyctl node resume {node.id}` ends it"


def maintenance_notes(context: PlanningContext) -> tuple[str, ...]:
    """Returns a sentence for each node in maintenance that is online (others are problems), and for
    the work that it pauses."""
    return tuple(
        f"node {node.id} is {maintenance_note(context, node)}{_unmoved_note(context, node)}"
        for node in context.records.nodes.values()
        if node.maintenance is not None and context.node_status[node.id].online
    ) + paused_change_notes(context)


def _unmoved_note(context: PlanningContext, node: Node) -> str:
    stays = node.maintenance.stays if node.maintenance else {}
    names = sorted(volume.name for volume in attached_to(context, node) if volume.id in stays)
    return f"; {join_names(names)} could not be moved away" if names else ""


def maintenance_progress(context: PlanningContext, job: Job) -> tuple[int, str]:
    """Returns the bytes that have left the node, if it is being emptied, and what is waited for."""
    node = context.records.nodes.get(NodeId(job.subject))
    if node is None or (plan := node.maintenance) is None:
        return job.total_bytes, ""
    left_bytes = bytes_on(context, node) if job.total_bytes else 0
    absent = awaited_return(context, node)
    last = "wiping its disks" if plan.replacing else ""
    waits_for = absent or joined(*obstacles(context, node, plan), by="; ") or last
    return max(0, job.total_bytes - left_bytes), waits_for


def awaited_return(context: PlanningContext, node: Node) -> str:
    """Returns a message if the node is offline, and its maintenance needs it."""
    is_given_up = node.lost and node.maintenance and node.maintenance.replacing
    return "" if is_given_up else waiting_for_nodes(context, [node.id])


def bytes_on(context: PlanningContext, node: Node) -> int:
    return sum(segment.length_bytes for _, segment, _ in legs_of(context, node))

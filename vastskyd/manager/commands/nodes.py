"""Executes commands for nodes and for cluster-wide settings."""

import msgspec

from vastskyd.manager.rules.hosts.certificates import renew_after_removal, warn_of_tokens
from vastskyd.manager.rules.hosts.managers import (
    OTHER_MANAGERS_HINT,
    displace,
    make_way,
    with_enough_hosts,
)
from vastskyd.manager.rules.hosts.nodes import remove
from vastskyd.manager.rules.hosts.revocation import revoke_key
from vastskyd.manager.state.absences import waiting_for_nodes
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.former import exposure_warnings, note_departure
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.manager.state.support import check_reported
from vastskyd.manager.state.waits import Waiting
from vastskyd.model.api.requests import (
    RemoveNode,
    SetClusterCopies,
    SetCopiesApart,
    SetNode,
    SetStorageTrust,
)
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.identity import leave_command
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.keys import SECRET_DIGITS
from vastskyd.model.cluster.records import COPIES_MAX, Role
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import NodeId, check_rack

HEAD_ROLE_HINT = "`vastskyctl node list` shows the roles, and `node set` changes them"


def set_cluster(context: PlanningContext, event: str, message: str, **values: object) -> None:
    """Changes the cluster's settings and writes the event, unless it has these values already."""
    cluster = context.records.the_cluster()
    if (changed := msgspec.structs.replace(cluster, **values)) != cluster:
        context.records.put(changed)
        context.event(Severity.INFO, event, cluster.id, message)


def set_copies_apart(context: PlanningContext, request: SetCopiesApart) -> None:
    message = f"copies of a volume are kept on different {request.copies_apart}s from now on"
    set_cluster(context, "copies-apart-set", message, copies_apart=request.copies_apart)


def set_cluster_copies(context: PlanningContext, request: SetClusterCopies) -> None:
    if not 1 <= request.copies <= COPIES_MAX:
        raise InvalidError(f"a volume has 1 to {COPIES_MAX} copies")
    if context.records.the_cluster().chosen_copies != request.copies:
        message = f"the default number of copies is {request.copies} from now on"
        set_cluster(
            context, "default-copies-set", message, copies=request.copies, auto_copies=False
        )


def set_node(context: PlanningContext, request: SetNode) -> Job:
    node = context.records.node(request.node)
    rack, old = node.rack if request.rack is None else request.rack, set(node.roles)
    new = {*(request.roles or old), *(old & {Role.MANAGER})}
    if rack != node.rack:
        check_rack(rack)
    if Role.MANAGER in new - old:
        hint = "name all managers: `vastskyctl cluster set --manager NODE`"
        raise InvalidError(f"{node.id} is not a manager", hint=with_enough_hosts(context, hint))
    check_reported(context, [node.id])
    for role in sorted(old - new):
        if hint := _role_obstacle(context, node.id, role):
            raise ConflictError(f"{node.id} cannot give up the {role} role now", hint=hint)
    if Role.HEAD in old - new and Role.MANAGER not in request.roles:
        make_way(context, node.id)
    if (rack, new) != (node.rack, old):
        roles = tuple(role for role in Role if role in new)
        context.records.update(node, rack=rack, roles=roles, edited=True)
        message = f"node {node.id}: roles: {', '.join(roles)}; rack: {rack or 'none'}"
        context.event(Severity.INFO, "node-set", node.id, message)
        context.warnings.extend(exposure_warnings(context))
    return context.start_job(JobKind.NODE, node.id, node.id)


def _role_obstacle(context: PlanningContext, node: NodeId, role: Role) -> str:
    """Returns what to do before the role can go: nothing would maintain its devices."""
    records, status = context.records, context.node_status[node]
    if not status.online or status.report is None:
        return unreachable_hint(node)
    if role is Role.STORAGE:
        return "retire its disks: `vastskyctl disk retire DISK`" if records.disks_of(node) else ""
    for each in records.volumes.values():
        if node in (each.attachment and each.attachment.head, *(use.node for use in each.uses)):
            return f"detach volume {each.name} from it, or wait for the volume's job"
        if node in each.standby:
            return f"replace it as a standby: `vastskyctl volume set {each.name} --standby HEAD`"
    for target in records.backup_targets.values():
        if target.head == node and target.access.url.startswith("/"):
            return f"add backup target {target.name} again, with --replace and another --head"
    is_busy = status.report.head.volumes or node in (t.head for t in records.backup_tasks.values())
    return "wait until its backups end and its former volumes are closed" if is_busy else ""


def node_progress(context: PlanningContext, job: Job) -> tuple[int, str]:
    return 0, waiting_for_nodes(context, [NodeId(job.subject)]) or Waiting(
        f"waiting for {job.about}"
    )


def follow_node(context: PlanningContext, job: Job) -> None:
    if context.node_status[node := NodeId(job.subject)].current:
        context.end_job(job, "")
    elif node not in context.records.nodes or context.is_dead(node):
        context.end_job(job, f"{node} is unreachable, and applies its settings when it returns")


def set_storage_trust(context: PlanningContext, request: SetStorageTrust) -> None:
    if request.trusted == (not context.records.the_cluster().sealing_key):
        return
    key = "" if request.trusted else context.new_token(SECRET_DIGITS)
    message = f"storage hosts may {'now' if request.trusted else 'no longer'} change the cluster"
    set_cluster(context, "trust-set", message, sealing_key=key)


def remove_node(context: PlanningContext, request: RemoveNode) -> None:
    node = context.records.node(request.node)
    if make_way(context, node.id):
        if context.is_dead(node.id):  # after the change, it would not count as dead for a while
            displace(context, context.displaced.pop())
    elif context.records.the_cluster().managers and Role.MANAGER in node.roles:
        raise ConflictError(f"{node.id} is one of the managers", hint=OTHER_MANAGERS_HINT)
    elif Role.MANAGER in node.roles:
        others = "remove the other nodes, then " if len(context.records.nodes) > 1 else ""
        move = (
            "choose three managers with `vastskyctl cluster set --manager NODE`, then repeat that"
            f" without {node.id}"
        )
        move = with_enough_hosts(context, move)
        if standby := context.records.the_cluster().standby_manager:
            move = f"shut it down, so that {standby} takes over, and repeat the command there"
        raise ConflictError(
            f"{node.id} is the manager; it cannot be removed",
            hint=f"{move}; or, to dissolve the cluster: {others}on {node.id} {leave_command()}",
        )
    remove(context, node)
    if note_departure(context, node.id):
        renew_after_removal(context)
        context.warnings.extend(exposure_warnings(context))
    revoke_key(context.records, node)
    warn_of_tokens(context, node)

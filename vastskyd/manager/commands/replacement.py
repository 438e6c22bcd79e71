"""Replaces a host: a maintenance that empties it, passes its duties on, and ends by removing it."""

from msgspec.structs import replace

from vastskyd.manager.commands.failures import fail_node
from vastskyd.manager.commands.maintenance import check_not_held, hold_node
from vastskyd.manager.commands.managers import set_managers
from vastskyd.manager.commands.nodes import remove_node
from vastskyd.manager.commands.volumes import attach_volume, detach_volume
from vastskyd.manager.rules.attachment.head_choice import successors, tiebreaker
from vastskyd.manager.rules.hosts.certificates import warn_of_tokens
from vastskyd.manager.rules.hosts.disk_retirement import check_sole_data, retire
from vastskyd.manager.rules.hosts.maintenance import arrival_error, bytes_on, use_error
from vastskyd.manager.rules.hosts.managers import able_candidates, candidates, managers_of
from vastskyd.manager.rules.hosts.nodes import fence_head
from vastskyd.manager.rules.hosts.switch_off import attached_to, obstacles, stuck_data, used_on
from vastskyd.manager.state.context import DEAD_S, PlanningContext
from vastskyd.manager.state.groups.members import main_of
from vastskyd.manager.state.services import check_not_paused
from vastskyd.manager.state.space.racks import spread
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.manager.state.uses import staying_users
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.maintenance import NEVER_S, Maintenance
from vastskyd.model.cluster.records import AttachmentState, Node, Role, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId

_JOIN_HINT = "join another host, and enrol its disks: `vastskyctl cluster token`"


def replace_node(context: PlanningContext, request: requests.ReplaceNode) -> Job:
    node = context.records.node(request.node)
    successor = context.records.node(request.successor).id if request.successor else None
    check_not_held(node, may_be_replaced=True)
    if successor and (successor == node.id or not context.takes_extents(successor)):
        message = f"{successor} is unreachable, in maintenance, or the node to be replaced"
        raise ConflictError(message, hint="`vastskyctl node list` shows the other nodes")
    plan = Maintenance(until_s=NEVER_S, empty=True, replacing=True, successor=successor)
    hold_node(context, node, replace(plan, manager=_change_managers(context, node, successor)))
    if context.is_dead(node.id):
        for disk in context.records.disks_of(node.id):
            check_sole_data(context, disk)
        fail_node(context, requests.FailNode(node=node.id))
    _check_movable(context, node)
    for each in sorted(context.records.indexes.standby_for.get(node.id, ())):
        if not main_of(context.records, volume := context.records.volumes[each]):
            _replace_standby(context, volume, node.id, successor)
    warn_of_tokens(context, node)
    return context.ensure_job(JobKind.MAINTAIN, node.id, node.id, bytes_on(context, node))


def _change_managers(context: PlanningContext, node: Node, first: NodeId | None) -> NodeId | None:
    """Starts to pass the node's manager role on. A single manager must add two others before it
    can leave; the one of them that is to remain is returned."""
    cluster, plan = context.records.the_cluster(), node.maintenance
    present = cluster.new_managers or managers_of(cluster)
    if node.id not in present or (plan and plan.manager and len(present) > 1):
        return plan.manager if plan else None
    heads = {each.id for each in candidates(context)} | ({first} if first else set())
    others = sorted(set(present) - {node.id}, key=lambda n: (not context.takes_extents(n), n))
    others.sort(key=lambda each: context.node_status[each].is_member_down)
    spare = [first] if first and first not in present else []
    able = (each for each in able_candidates(context) if each not in present)
    spare += spread(context.records.nodes, able, (*others, *spare))
    wanted = [*others, *spare[:1]] if others else [node.id, *spare[:2]]
    if others and heads.issubset(present):
        wanted.pop()
        context.warn_always(f"too few heads remain: the managers will be {', '.join(wanted)}")
    elif len(wanted) < max(3, len(present)):
        message = f"too few heads can take the manager role of {node.id}"
        unable = list_names(heads.difference(present, spare))
        why = unable and f": {unable} must be online, have etcd, and not be in maintenance"
        raise ConflictError(message + why, hint=_JOIN_HINT)
    set_managers(context, requests.SetManagers(managers=tuple(wanted)), is_choice=False)
    return None if others else spare[0]


def _check_movable(context: PlanningContext, node: Node) -> None:
    """Refuses what could not move, and warns of what may not."""
    volumes = [each for each in attached_to(context, node) if each.user_attachment()]
    for volume in () if context.is_dead(node.id) else volumes:
        check_not_paused(context, volume)
    reasons = list(stuck_data(context, node))
    if names := [each.name for each in volumes if not successors(context, each, None)]:
        reasons.append(f"no other head can take over {list_names(names)}")
    if reasons:
        raise ConflictError(f"{node.id} cannot be replaced: {'; '.join(reasons)}", hint=_JOIN_HINT)
    volumes += used_on(context, node)
    if not context.is_dead(node.id) and (used := {v.name for v in volumes if not v.serving}):
        context.warn_always(f"programs on {node.id} must close {list_names(used)}")
    for target in context.records.backup_targets.values():
        if target.head == node.id and target.access.url.startswith("/"):
            context.warn_always(f"the folder of backup target {target.name} is not moved")


def _replace_standby(
    context: PlanningContext, volume: Volume, node: NodeId, first: NodeId | None
) -> None:
    on = volume.user_attachment()
    taken = (*volume.standby, on.head if on else node)
    heads = [head for head in successors(context, volume, first) if head not in taken]
    apart = spread(context.records.nodes, heads, {*taken} - {node})
    last = tiebreaker(context)
    new = (heads if first in heads else sorted(apart, key=lambda head: head == last))[:1]
    standby = tuple(head for old in volume.standby for head in (new if old == node else [old]))
    if is_lost := not new and len(standby) < 2:
        context.warn_always(f"no head can replace {node} as a standby of {volume.name}")
    context.records.update(volume, standby=standby, lost_standby=is_lost)


def follow_replacement(context: PlanningContext, job: Job) -> None:
    node = context.records.node(job.subject)
    plan, status = node.maintenance, context.node_status[node.id]
    if plan is None or not plan.replacing:
        return
    if status.unreachable_s(context.monotonic_s) > max(DEAD_S, context.policy.rebuild_delay_s):
        fail_node(context, requests.FailNode(node=node.id))
    if is_lost := node.lost and context.is_dead(node.id):
        fence_head(context, node.id)  # for the volumes that could not fail over
    for volume in used_on(context, node) if status.online else ():
        if node.id in staying_users(volume) and volume.id not in plan.stays:
            _move_use(context, volume, node.id)
    if context.all_running_jobs(JobKind.MANAGE):
        return
    if plan.manager and Role.MANAGER in node.roles:
        if all(context.node_status[each].online for each in context.records.nodes):
            set_managers(context, requests.SetManagers(managers=(plan.manager,)), is_choice=False)
    elif (is_lost or status.current) and not any(obstacles(context, node, plan)):
        if error := use_error(context, node, plan) or arrival_error(context, node, plan):
            raise error
        for disk in context.records.disks_of(node.id):
            retire(context, disk)
        if not context.records.disks_of(node.id):
            remove_node(context, requests.RemoveNode(node=node.id))
            context.end_job(job, f"{node.id} is replaced, and has left the cluster")


def _move_use(context: PlanningContext, volume: Volume, node: NodeId) -> None:
    """Detaches a shared volume once its head has moved. That head takes the last user's place."""
    on = volume.attachment
    if on and on.head != node and on.state is AttachmentState.ATTACHED and not volume.moved_from:
        if staying_users(volume) == [node] and context.node_status[on.head].online:
            attach_volume(context, requests.AttachVolume(volume=volume.id, head=on.head, also=True))
        detach_volume(context, requests.DetachVolume(volume=volume.id, head=node))

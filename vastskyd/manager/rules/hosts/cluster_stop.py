"""Takes the volumes of a stopping cluster offline, or undoes the stop if one is in use."""

from collections.abc import Iterator

from vastskyd.manager.rules.attachment.attach import begin_detach
from vastskyd.manager.rules.hosts.switch_off import attached_to, is_running
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import is_with_main, leader_of, led_followers
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.manager.state.uses import use_status
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import AttachmentState, Node, Volume
from vastskyd.model.errors import BusyError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.use_state import UseCondition

_ANSWERS_S = 3.0
"""How long a failed stop waits for the other hosts, so that it names all volumes in use."""


def follow_stop(context: PlanningContext, stopped: list[Node]) -> None:
    """Advances the stop. Its job does not depend on the host that is its subject."""
    live = [node for node in stopped if not context.is_gone(node.id)]
    running = [v for node in live for v in attached_to(context, node) if is_running(v)]
    used = {volume.id: users for volume in running if (users := [*users_of(context, volume)])}
    jobs = [j for node in stopped for j in context.running_jobs(JobKind.MAINTAIN, subject=node.id)]
    if not (used and jobs):
        stop_volumes(context, [volume for volume in running if volume.id not in used])
    for job in jobs:
        if not running:
            context.end_job(job, f"cluster {job.about} is stopped; shut its hosts down")
        elif used and context.job_waited_s(job, "answers") >= _ANSWERS_S:
            _undo(context, job, stopped, [each for users in used.values() for each in users])
            return
    if jobs and not running:
        _release_unseen(context, stopped)


def _release_unseen(context: PlanningContext, stopped: list[Node]) -> None:
    """Keeps the start from waiting for hosts that were already dead. A manager that has just
    started cannot tell them from late ones, and stops them too."""
    for node in stopped:
        plan, status = node.maintenance, context.node_status[node.id]
        is_away = status.is_unreachable and not context.awaits_restart(node.id)
        if is_away and plan and not plan.boot_id:
            message = f"node {node.id} has not answered, so the cluster will start without it"
            context.event(Severity.INFO, "maintenance-ended", node.id, message)
            _restore_plan(context, node)


def stop_volumes(context: PlanningContext, running: list[Volume]) -> None:
    """Moves the volumes to their own head, where attachment/states.py holds them until the cluster
    starts. No leg can miss a write meanwhile. Services stop last, so that a volume in use does not
    interrupt them."""
    due = [each for each in running if not _stops_with_main(context, each)]
    due = [each for each in due if not _has_running_clone(context, each)]
    for volume in [each for each in due if each.serving is None] or due:
        on = volume.attachment
        if on is None or on.state is AttachmentState.DETACHING:
            continue
        if context.node_status[on.head].online and not _remaining_uses(context, volume):
            begin_detach(context, volume, on, then=on.waiting_head if on.mending else on.head)


def _stops_with_main(context: PlanningContext, volume: Volume) -> bool:
    main = leader_of(context.records, volume)
    return main is not None and is_running(main) and is_with_main(context.records, volume)


def _has_running_clone(context: PlanningContext, volume: Volume) -> bool:
    members = volume, *led_followers(context.records, volume)
    ids = {source.clone for each in members if each.pool for source in each.pool.clones}
    others = ids.difference(each.id for each in members)
    return any(map(is_running, filter(None, map(context.records.volumes.get, others))))


def _remaining_uses(context: PlanningContext, volume: Volume) -> dict[NodeId, str]:
    """Returns the stopping hosts that may still have a device of the shared volume, each with the
    programs that are known to keep it open."""
    found = {}
    for use in volume.uses:
        node = context.records.nodes.get(use.node)
        if not (use.has_access and node and node.stops_volumes) or context.is_gone(use.node):
            continue
        status = use_status(context, volume, use) if context.node_status[use.node].current else None
        if status is None or status.condition is not UseCondition.GONE:
            found[use.node] = "" if status is None else "; ".join(status.users)
    return found


def users_of(context: PlanningContext, volume: Volume) -> Iterator[str]:
    found = [*_remaining_uses(context, volume).items()]
    if (on := volume.attachment) and (plan := context.records.nodes[on.head].maintenance):
        found.append((on.head, plan.stays.get(volume.id, "")))
    return (f"{volume.name} on {node} ({why})" for node, why in found if why)


def _undo(context: PlanningContext, job: Job, stopped: list[Node], used: list[str]) -> None:
    message = f"the cluster keeps running, because volumes are in use: {list_names(used)}"
    error = BusyError(message, hint="close them, and repeat `vastskyctl cluster stop`")
    context.event(Severity.INFO, "maintenance-ended", job.subject, error.message)
    for node in stopped:
        context.fail_jobs(node.id, error, JobKind.MAINTAIN)
        _restore_plan(context, node)


def _restore_plan(context: PlanningContext, node: Node) -> None:
    plan = node.before_stop
    context.records.update(node, maintenance=plan, before_stop=None)
    if plan and (plan.replacing or not plan.released):
        context.start_job(JobKind.MAINTAIN, node.id, node.id)

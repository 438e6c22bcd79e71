"""Chooses which hosts run the cluster's managers."""

from vastskyd.manager.rules.hosts.managers import (
    EXPLAINED_FAILURES_MAX,
    forget_failures,
    has_failed,
    managers_of,
    managers_to_retry,
    more_hosts_step,
    needs_repair,
    note_obstacle,
    start_change,
    undo_change,
    with_enough_hosts,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.former import former_managers
from vastskyd.model.api.requests import SetManagers
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.manager_records import KeptCa
from vastskyd.model.cluster.records import Cluster
from vastskyd.model.errors import TEXT_LENGTH_MAX, CancelledError, ConflictError, InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.manager_role import with_manager_role
from vastskyd.model.protocol.manager_requests import (
    KeepCa,
    NoteManagers,
    NoteManagerStep,
    RetryManagers,
)

_NUMBERS = (1, 3, 5)


def set_managers(context: PlanningContext, request: SetManagers, *, is_choice: bool = True) -> Job:
    """Starts a change of managers, which replaces a running one."""
    cluster = _choose_manually(context) if is_choice else context.records.the_cluster()
    wanted = tuple(context.records.node(node).id for node in dict.fromkeys(request.managers))
    _check_set(context, cluster, wanted)
    is_same = set(wanted) == set(cluster.new_managers or managers_of(cluster))
    if is_same and (running := context.all_running_jobs(JobKind.MANAGE)):
        return running[0]
    _check_addition(context, cluster, wanted)
    if is_choice and len(wanted) < len(cluster.managers):
        context.warnings.append(
            f"this reduces the managers from {len(cluster.managers)} to {len(wanted)}; to have"
            " more, repeat --manager for each of them"
        )
    why = f"a later request replaced this one, for the managers {', '.join(wanted)}"
    context.fail_jobs(cluster.id, ConflictError(why), JobKind.MANAGE)
    if is_same and not cluster.new_managers:
        names = ", ".join(managers_of(cluster))
        return context.instant_job(JobKind.MANAGE, cluster.id, names, f"the managers are {names}")
    return start_change(context, wanted)


def _choose_manually(context: PlanningContext) -> Cluster:
    return context.records.update(forget_failures(context), auto_managers=False)


def cancel_change(context: PlanningContext, job: Job) -> None:
    """Replaces the change with one that restores the previous managers."""
    cluster = _choose_manually(context)
    present = managers_of(cluster)
    names = ", ".join(present)
    if set(cluster.new_managers or present) == set(present):
        raise ConflictError(
            f"job {job.id} cannot be cancelled now: the managers are {names} already",
            hint="to choose others: `vastskyctl cluster set --manager NODE`",
        )
    undo_change(context, job, CancelledError("it was cancelled"), *present)


def note_step(context: PlanningContext, request: NoteManagerStep) -> None:
    job = context.records.jobs.get(request.job)
    if job is not None and job.state is JobState.RUNNING:
        message, hint = request.message[:TEXT_LENGTH_MAX], request.hint[:TEXT_LENGTH_MAX]
        context.records.update(job, message=message, hint=hint)


def retry_change(context: PlanningContext, request: RetryManagers) -> None:
    if request.managers != managers_to_retry(context):
        return  # the hosts or the administrator's choice have changed during the checks
    cluster = context.records.the_cluster()
    if request.obstacle:
        if cluster.managers_failures > EXPLAINED_FAILURES_MAX:
            context.records.update(cluster, managers_failures=EXPLAINED_FAILURES_MAX)
        note_obstacle(context, request.managers, request.obstacle, request.suspect)
    else:
        start_change(context, request.managers)


def _check_set(context: PlanningContext, cluster: Cluster, wanted: tuple[NodeId, ...]) -> None:
    if len(wanted) not in _NUMBERS:
        hint = (
            "decisions need a majority, so two or four managers tolerate no more failures than one"
            " or three"
        )
        if step := more_hosts_step(context):
            hint += f"; for three, {step}"
        raise InvalidError(f"a cluster has 1, 3 or 5 managers, not {len(wanted)}", hint=hint)
    present = managers_of(cluster)
    if set(present).isdisjoint(wanted):
        hint = "change the managers in two steps, keeping one of them in the first"
        raise ConflictError(
            f"at least one of the current managers ({', '.join(present)}) must remain, so that"
            " hosts that are offline now can find the cluster again",
            hint=with_enough_hosts(context, hint),
        )
    offline = [node for node in wanted if not context.node_status[node].online]
    if 2 * len(offline) > len(wanted):
        raise _offline(offline[0])
    failed = [node for node in wanted if node in cluster.managers and has_failed(context, node)]
    if 2 * len({*offline, *failed}) > len(wanted):
        raise ConflictError(
            f"the etcd member on {', '.join(failed)} has failed, which leaves them no majority",
            hint="name other hosts, or repair it first as `vastskyctl status` suggests",
        )
    for node in wanted:
        # A single manager uses SQLite, so it also needs etcd before others can be added.
        if node not in present or (not cluster.managers and len(wanted) > 1):
            _check(context, node)
    # It may be switched off at any moment, and is needed for a majority during the change.
    for node in wanted:
        is_needed = node not in present or len(wanted) == 1 or len(present) == 1
        if is_needed and set(wanted) != set(present) and context.records.nodes[node].maintenance:
            raise ConflictError(
                f"{node} is in maintenance", hint=f"end it first: `vastskyctl node resume {node}`"
            )


def _check_addition(context: PlanningContext, cluster: Cluster, wanted: tuple[NodeId, ...]) -> None:
    """etcd adds no member while a voter is down. A change may wait for a dead host only if the
    administrator has chosen the managers: otherwise it would time out, and leave one manager."""
    staying = [node for node in wanted if node in cluster.managers]
    for node in staying if len(staying) < len(wanted) else ():
        if needs_repair(context, node) or (cluster.auto_managers and context.is_dead(node)):
            raise ConflictError(
                f"no manager can be added while manager {node} is down",
                hint="first repair it as `vastskyctl status` suggests, or replace it:"
                f" `vastskyctl node replace {node}`",
            )


def _offline(node: NodeId) -> ConflictError:
    return ConflictError(f"{node} is not online", hint=f"`vastskyctl node show {node}`")


def _check(context: PlanningContext, node: NodeId) -> None:
    """Raises ConflictError if the node cannot become a manager."""
    status = context.node_status[node]
    if not status.online or status.report is None:
        raise _offline(node)
    if not status.report.can_manage:
        raise ConflictError(
            f"{node} lacks etcd, which stores the records of several managers",
            hint="install it there, and retry after 30 s: `apt install etcd-server`,"
            " or copy the program from etcd.io to /usr/local/bin",
        )


def note_managers(context: PlanningContext, request: NoteManagers) -> None:
    """Records the new managers. The job continues until the hosts have reconnected."""
    cluster = context.records.the_cluster()
    wanted = set(cluster.new_managers) & context.records.nodes.keys()
    if wanted and set(request.managers) != wanted:
        return  # the change was replaced or cancelled during its last step
    former = former_managers(cluster, context.records.nodes, request.managers)
    cluster = context.records.update(cluster, former_managers=former)
    managers = request.managers if len(request.managers) > 1 else ()
    if managers and {*managers} != {*cluster.managers}:
        cluster = forget_failures(context)
    context.records.update(cluster, managers=managers, new_managers=(), abandoned_managers=())
    for node in list(context.records.nodes.values()):
        if (roles := with_manager_role(node.roles, node.id in request.managers)) != node.roles:
            context.records.update(node, roles=roles)
    names = ", ".join(request.managers)
    context.event(Severity.INFO, "managers-set", cluster.id, f"the managers are {names}")
    if len(request.managers) < len(cluster.managers):
        message = f"the managers were reduced from {', '.join(cluster.managers)} to {names}"
        context.event(Severity.WARNING, "managers-reduced", cluster.id, message)
    if not managers:
        for kept in list(context.records.authority.values()):
            context.records.delete(kept)


def keep_ca(context: PlanningContext, request: KeepCa) -> None:
    leader = context.records.the_cluster().manager
    context.records.put(KeptCa(texts=request.texts, holder=leader))

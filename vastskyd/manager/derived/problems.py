"""Lists the cluster's current problems, each with the object that it concerns."""

from collections.abc import Iterator
from functools import partial
from typing import Protocol

import msgspec

from vastskyd.manager.derived.fault_tolerance import managers_down
from vastskyd.manager.derived.guards import guard_problems
from vastskyd.manager.derived.health import (
    GOOD,
    Health,
    Healths,
    lacks_rebuild_space,
    smart_warnings,
)
from vastskyd.manager.derived.protection import (
    StandbyLack,
    clock_skew,
    failed_manager_change,
    indispensable_for,
    managers_in_one_rack,
    without_failover,
)
from vastskyd.manager.derived.service_problems import service_problems
from vastskyd.manager.derived.space import Spaces, lack_of_reserve, lack_of_space
from vastskyd.manager.derived.stalls import stalled_jobs, unscrubbed_volumes, unstable_legs
from vastskyd.manager.derived.standby_heads import unready_heads
from vastskyd.manager.derived.volume_errors import volume_errors, with_group_cause
from vastskyd.manager.rules.attachment.move_advice import failure_hint
from vastskyd.manager.rules.attachment.move_state import overloaded_heads
from vastskyd.manager.rules.hosts.ages import copies_on, describe_copy
from vastskyd.manager.rules.hosts.certificates import certificate_problems
from vastskyd.manager.rules.hosts.disk_discovery import ADD_DISKS, was_missed
from vastskyd.manager.rules.hosts.maintenance import maintenance_note
from vastskyd.manager.rules.hosts.managers import has_substitute, managers_of
from vastskyd.manager.rules.hosts.nodes import STANDBY_HINT
from vastskyd.manager.rules.legs.bad_sectors import damage_notes
from vastskyd.manager.rules.legs.hung_disks import hung_s
from vastskyd.manager.rules.legs.migration import legs_on, outlook, volumes_without_space
from vastskyd.manager.rules.legs.redundancy import rebuild_delay_s
from vastskyd.manager.state import alignment
from vastskyd.manager.state.absences import (
    has_rebooted,
    maintenance_left_s,
    stopped_nodes,
    wiping_note,
)
from vastskyd.manager.state.context import (
    PlanningContext,
    disk_name,
    names_of,
    retire_command,
    segment_name,
)
from vastskyd.manager.state.encryption import locked_volumes
from vastskyd.manager.state.groups.heads import name_to_move
from vastskyd.manager.state.kept_legs import (
    discard_command,
    has_kept_legs,
    kept_note,
    lost_disk_hint,
    removal_hint,
)
from vastskyd.manager.state.leg_status import reachable
from vastskyd.manager.state.managers.former import exposure_warnings, old_manager_caution
from vastskyd.manager.state.node_status import NodeStatus, route_faults, unreachable_hint
from vastskyd.manager.state.services import service_report
from vastskyd.manager.state.space import sector_sizes
from vastskyd.manager.state.space.pool_growth import space_warnings
from vastskyd.manager.state.space.racks import in_too_few_racks
from vastskyd.manager.state.space.shortage import join_names, list_names
from vastskyd.manager.state.upgrade import is_outdated
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import WORST_MAX, Problem, SubjectType
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState, ExtentState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.keys import load_hint
from vastskyd.model.cluster.layouts import UNSAFE_TRANSPORT, has_unsafe_transport
from vastskyd.model.cluster.maintenance import SHUTDOWN_S
from vastskyd.model.cluster.records import Node, Volume
from vastskyd.model.protocol.levels import describe_outdated
from vastskyd.model.state.capabilities import ALIGNMENT_FAULT, ALIGNMENT_HINT, Capability
from vastskyd.model.state.member_report import MemberCondition
from vastskyd.model.state.reported_state import NodeReportedState
from vastskyd.model.state.route_faults import RouteFault, Symptom
from vastskyd.model.times import format_duration

UNREACHABLE_NOTICE_S = 3.0

_LOST_DISK_KINDS = {
    DiskState.FAILED: ProblemKind.DISK_FAILED,
    DiskState.MISSING: ProblemKind.DISK_MISSING,
    DiskState.UNSEEN: ProblemKind.DISK_UNSEEN,
}
_HEALTH_KINDS = {
    Health.REBUILDING: ProblemKind.VOLUME_REBUILDING,
    Health.DEGRADED: ProblemKind.VOLUME_DEGRADED,
    Health.STALLED: ProblemKind.VOLUME_STALLED,
    Health.UNAVAILABLE: ProblemKind.VOLUME_UNAVAILABLE,
    Health.UNKNOWN: ProblemKind.VOLUME_UNKNOWN,
}
_ORDER = [Severity.ERROR, Severity.WARNING, Severity.INFO]
_MEMBER_HINTS = {
    MemberCondition.FAILED: "on {node}, see `journalctl -u vastsky-etcd`, check the system disk and"
    " TCP port 8887, and run `systemctl restart vastsky-etcd`",
    MemberCondition.DAMAGED: "it is rebuilt automatically while the other managers have a majority",
    MemberCondition.JOINING: "wait until it has copied the records",
}
_ROUTE_KINDS = {
    Symptom.NO_ROUTE: ProblemKind.ROUTE_BROKEN,
    Symptom.SILENT: ProblemKind.ROUTE_BROKEN,
    Symptom.BLOCKED: ProblemKind.PORT_CLOSED,
    Symptom.REFUSED: ProblemKind.PORT_CLOSED,
    Symptom.LOSES_LARGE: ProblemKind.MTU_MISMATCH,
}
_SPACE_HINT = "free some space there: a manager fails when its file system is full"


class Reporter(Protocol):
    def __call__(self, kind: ProblemKind, text: str, hint: str = "") -> Problem: ...


def find_problems(context: PlanningContext, healths: Healths, spaces: Spaces) -> list[Problem]:
    """Returns the problems of nodes, disks and volumes, in this order."""
    found = [each for node in context.records.nodes.values() for each in _of_node(context, node)]
    found += [
        Problem.of(ProblemKind.CERTIFICATE_ENDS, message)
        for message in certificate_problems(context)
    ]
    found += [Problem.of(ProblemKind.CA_EXPOSED, message) for message in exposure_warnings(context)]
    found += (*_of_rivals(context), *_of_managers(context), *_of_routes(context))
    for disk in context.records.disks.values():
        if disk.state is not DiskState.ONLINE or disk.smart is not None or disk.slow:
            found += _of_disk(context, disk)
    for volume_id, (health, why) in healths.items():
        found += volume_problems(context, context.records.volumes[volume_id], health, why)
    found += (*unstable_legs(context), *stalled_jobs(context), *unscrubbed_volumes(context))
    for extension in context.extensions:
        found += extension.problems(context)
    found += _of_protection(context, spaces)
    if omitted_count := context.pending.omitted_count:
        message = f"{omitted_count} more volumes have not been checked yet"
        found.append(Problem.of(ProblemKind.VOLUMES_PENDING, message))
    return found


def _of_rivals(context: PlanningContext) -> Iterator[Problem]:
    if context.rivals:
        names = join_names(sorted(context.rivals))
        yield Problem.of(
            ProblemKind.CLUSTER_DUPLICATE,
            message=f"since a recovery, a second copy of this cluster runs on {names}",
            hint='use the volumes on one side only, and see "Two clusters" in the recovery guide',
        )
    statuses = (context.node_status[node] for node in context.records.nodes)
    reports = (each.report for each in statuses if each.online and each.report)
    if found := sorted({address[:64] for each in reports for address in each.second_cluster}):
        yield Problem.of(
            ProblemKind.CLUSTER_DUPLICATE,
            message=f"a second copy of this cluster runs with another CA at {join_names(found)},"
            " and may serve the same volumes and addresses",
            hint="this is not authenticated, so check `vastskyctl status` there; after"
            " `cluster init --from-disks`, power the old managers and their heads off, and move"
            " their /var/lib/vastsky away before they rejoin",
        )


def _of_managers(context: PlanningContext) -> Iterator[Problem]:
    """Yields warnings if managers are down or may soon be, and says if the majority is at risk."""
    managers, down = managers_of(context.records.the_cluster()), managers_down(context)
    is_at_risk = 2 * (len(down) + 1) > len(managers)
    risk = ": another failure would leave no majority" if is_at_risk else ""
    if away := [node for node in down if not context.node_status[node].online]:
        message = f"{len(away)} of {len(managers)} managers unreachable ({', '.join(away)}){risk}"
        hint = "start it, or name all managers without it: `vastskyctl cluster set --manager NODE`"
        if not has_substitute(context, away[0]):  # two managers would be refused
            hint = "start it; if it is lost permanently, add another host"
        yield Problem.of(ProblemKind.MANAGER_AWAY, message, hint)
    for node in managers:
        status = context.node_status[node]
        problem = reporter(SubjectType.NODE, node, node, f"manager {node}")
        if node in down and (member := status.member):
            hint = _MEMBER_HINTS[member.condition].format(node=node)
            message = f" has a {member.condition} etcd member ({member.message}){risk}"
            yield problem(ProblemKind.MANAGER_FAILS, message, hint)
        if status.online and status.report and (low := status.report.low_space):
            yield problem(ProblemKind.MANAGER_LACKS_SPACE, f" has {low}", _SPACE_HINT)


def _of_routes(context: PlanningContext) -> Iterator[Problem]:
    """Yields one problem of each kind for a host that others cannot reach."""
    groups: dict[tuple[str, ProblemKind], list[RouteFault]] = {}
    faults = route_faults(context.records, context.node_status, context.monotonic_s)
    for fault in sorted(faults, key=lambda each: (each.target, each.source, each.port)):
        groups.setdefault((fault.target, _ROUTE_KINDS[fault.symptom]), []).append(fault)
    for (node, kind), (first, *rest) in groups.items():
        others = sorted({each.source for each in rest} - {first.source})
        message = first.message + (f" (also from {join_names(others)})" if others else "")
        yield reporter(SubjectType.NODE, node, node)(kind, message, first.hint)


def _of_standby_heads(context: PlanningContext) -> Iterator[Problem]:
    for head, message, hint in unready_heads(context):
        problem = reporter(SubjectType.NODE, head, head)
        yield problem(ProblemKind.STANDBY_UNREADY, message, hint)
    for head, kind, message, hint in guard_problems(context):
        yield reporter(SubjectType.NODE, head, head)(kind, message, hint)


def _of_stop(context: PlanningContext) -> Iterator[Problem]:
    if not (stopped := stopped_nodes(context)):
        return
    hint = f"to start it now: `vastskyctl node resume {stopped[0].id}`"
    message = "the cluster is stopped until all hosts reboot"
    yield Problem.of(ProblemKind.CLUSTER_STOPPED, message, hint)
    back = {node.id for node in stopped if has_rebooted(context, node)}
    statuses = (context.node_status[each] for each in back)
    if any(each.duration_s(context.monotonic_s) >= SHUTDOWN_S for each in statuses):
        missing = list_names(node.id for node in stopped if node.id not in back)
        message = f"no volume is served: the cluster's start waits for {missing} to reboot"
        yield Problem.of(ProblemKind.START_INCOMPLETE, message, hint)


def _of_failover(context: PlanningContext) -> Iterator[Problem]:
    """An unreachable standby head has its own problem and hint, and usually returns."""
    exposed = sorted((volume.name, lack) for volume, lack in without_failover(context))
    names = {lack: [name for name, own in exposed if own is lack] for lack in StandbyLack}
    unset, waiting = names[StandbyLack.SETUP], names[StandbyLack.OUTAGE]
    if unset or waiting:
        parts = [join_names(unset)] if unset else []
        parts += [f"{join_names(waiting)} while a standby head is unreachable"] if waiting else []
        message = f"no usable standby head for {', nor for '.join(parts)}"
        yield Problem.of(ProblemKind.FAILOVER_MISSING, message, STANDBY_HINT if unset else "")
    if paused := names[StandbyLack.MAINTENANCE]:
        message = f"no failover for {join_names(paused)} while a standby head is in maintenance"
        yield Problem.of(ProblemKind.FAILOVER_PAUSED, message)


def _of_protection(context: PlanningContext, spaces: Spaces) -> Iterator[Problem]:
    """Yields one problem for all affected volumes or hosts, since they may be many."""
    yield from _of_stop(context)
    yield from _of_failover(context)
    yield from _of_standby_heads(context)
    if names := sorted(context.records.volumes[each].name for each in in_too_few_racks(context)):
        hint = "separate them: `vastskyctl cluster rebalance`"
        yield Problem.of(ProblemKind.RACK_SHARED, f"legs of {join_names(names)} share a rack", hint)
    kept = [*filter(None, map(context.records.volumes.get, context.records.indexes.kept))]
    if names := sorted(each.name for each in kept if has_kept_legs(context, each.id)):
        message = f"replaced legs of {join_names(names)} are kept until the new ones are in sync"
        if any(each.lacks_blocks for each in kept):
            message += " and complete; they may have the last copy of a lost block"
        hint = f"only if a rebuild or a volume needs their space: {discard_command(names[0])}"
        yield Problem.of(ProblemKind.LEGS_KEPT, message, hint)
    if failed := failed_manager_change(context):
        yield Problem.of(ProblemKind.MANAGERS_CHANGE_FAILED, *failed)
    if crowded := managers_in_one_rack(context):
        yield Problem.of(ProblemKind.MANAGERS_SHARE_RACK, *crowded)
    if message := lack_of_space(context, spaces):
        hint = "enrol disks, delete volumes, or rebalance: snapshots and rebuilds need free space"
        yield Problem.of(ProblemKind.CLUSTER_LACKS_SPACE, message + wiping_note(context), hint)
    if message := lack_of_reserve(context, spaces):
        message += wiping_note(context)
        yield Problem.of(
            ProblemKind.REBUILD_LACKS_SPACE, message, "enrol disks elsewhere, or delete volumes"
        )
    if heads := overloaded_heads(context):
        message = f"{join_names(heads)} stopped answering without a crash, so failovers wait longer"
        hint = "check their load, swapping and network, or raise `timeouts.failover_delay_s`"
        yield Problem.of(ProblemKind.HEADS_OVERLOADED, message, hint)
    if message := clock_skew(context):
        yield Problem.of(
            ProblemKind.CLOCK_SKEW, message, "synchronize all hosts: `timedatectl set-ntp true`"
        )


def as_sentence(problem: Problem) -> str:
    return f"{problem.message}; {problem.hint}" if problem.hint else problem.message


def worst_of(
    context: PlanningContext, healths: Healths, found: list[Problem]
) -> tuple[Problem, ...]:
    """Returns the worst problems, at most WORST_MAX. A volume that only lacks the legs of one
    host or disk is counted there instead of being listed."""
    counts: dict[tuple[SubjectType, str], int] = {}
    explained = set()
    known = {(each.subject_type, each.subject) for each in found}
    for volume_id, (health, _) in healths.items():
        if health is Health.DEGRADED:
            cause = _only_cause(context, context.records.volumes[volume_id])
            if cause in known and cause is not None:
                counts[cause] = counts.get(cause, 0) + 1
                explained.add(volume_id)
    listed = []
    for each in found:
        subject = (each.subject_type, each.subject)
        if each.kind == ProblemKind.VOLUME_DEGRADED and each.subject in explained:
            continue
        count = counts.pop(subject, 0)
        listed.append(msgspec.structs.replace(each, volumes=count) if count else each)
    listed.sort(key=lambda each: _ORDER.index(each.severity))
    return tuple(listed[:WORST_MAX])


def _only_cause(context: PlanningContext, volume: Volume) -> tuple[SubjectType, str] | None:
    """Returns the unavailable host or disk that holds all of the volume's missing legs, provided
    that they can be rebuilt elsewhere."""
    causes: set[tuple[SubjectType, str]] = set()
    for segment in volume.active_segments():
        for leg in segment.legs:
            disk = context.records.disk_of(leg.extent)
            if reachable(context, leg.extent):
                if leg.state not in GOOD:
                    return None
            elif disk is None or lacks_rebuild_space(context, volume, segment):
                return None
            elif disk.state in SERVING or _is_off_with_host(context, disk):
                causes.add((SubjectType.NODE, disk.node))
            else:
                causes.add((SubjectType.DISK, disk.id))
    return causes.pop() if len(causes) == 1 else None


def _node_problem(
    context: PlanningContext, node: Node, kind: ProblemKind, message: str, hint: str = ""
) -> Problem:
    about = reporter(SubjectType.NODE, node.id, node.id, f"node {node.id}")
    more = {"hint": hint, "rebuild_start_s": rebuild_start_s(context, node)}
    return msgspec.structs.replace(about(kind, message), **more)


def _of_node(context: PlanningContext, node: Node) -> Iterator[Problem]:
    problem = partial(_node_problem, context, node)
    node_status = context.node_status[node.id]
    if node_status.reached_by and is_outdated(context.records, context.older, node.id):
        message, hint = describe_outdated(node.id, context.older[node.id])
        yield problem(ProblemKind.NODE_UNREACHABLE, f" {message}", hint)
        return
    is_planned = _was_taken_over(node) and node.maintenance is not None
    if node.unseen and not is_planned:
        yield problem(ProblemKind.NODE_UNSEEN, *_describe_unseen(context, node))
        return
    if both := context.duplicates.get(node.id):
        message = f" is claimed by two machines: {both[0]} is connected, and {both[1]} is refused"
        hint = "on the copy, stop vastskyd and vastsky-etcd, and delete /var/lib/vastsky"
        yield problem(ProblemKind.NODE_DUPLICATE, message, hint)
    if node.maintenance and (needed := indispensable_for(context, node)):
        message = f" is in maintenance, but {join_names(needed)} would be unavailable without it"
        hint = f"keep it on, or move the data: `vastskyctl node maintain {node.id} --evacuate`"
        yield problem(ProblemKind.NODE_NEEDED, message, hint)
    away_s = node_status.duration_s(context.monotonic_s)
    if not node_status.online and node.maintenance is not None:
        message = f" is {maintenance_note(context, node)}"
        yield problem(ProblemKind.NODE_OFF, message)
    elif not node_status.online and (node_status.seen or away_s > UNREACHABLE_NOTICE_S):
        message, hint = _describe_absence(context, node, node_status)
        found = problem(ProblemKind.NODE_UNREACHABLE, f" {message}", hint)
        yield msgspec.structs.replace(found, reached_by=node_status.reached_by or "")
    elif node_status.online and node_status.report is not None:
        yield from _of_report(context, node, node_status.report)


def _was_taken_over(node: Node) -> bool:
    """Returns whether the node is a former manager that has not rejoined since a takeover."""
    return node.unseen and node.powered_off


def _is_off_with_host(context: PlanningContext, disk: Disk) -> bool:
    """Returns whether the disk is unseen only because its host is, after a takeover."""
    node = context.records.nodes.get(disk.node)
    return disk.state is DiskState.UNSEEN and node is not None and _was_taken_over(node)


def _unseen_since(context: PlanningContext, node: Node) -> str:
    cluster = context.records.the_cluster()
    if _was_taken_over(node):
        return f"has not rejoined since {cluster.manager} took over from it"
    if cluster.standby_manager:
        return "was offline during a takeover or a recovery"
    return "was offline when the manager's database was rebuilt"


def _describe_unseen(context: PlanningContext, node: Node) -> tuple[str, str]:
    message = f" {_unseen_since(context, node)}"
    remove = removal_hint(context, node.id)
    if node.is_expected:
        return message, (
            "it rejoins automatically after it starts; if it has not within a minute, run"
            f" `vastskyctl join TOKEN` on it, with --replace if it was reinstalled; {remove}"
        )
    if node.outsider:
        step = (
            "if it was a manager, move its /var/lib/vastsky away before it starts, for example in"
            " rescue mode, or two clusters will serve the same volumes; then run `vastskyctl join"
            " TOKEN --replace` on it"
        )
    else:
        step = (
            "when it returns, add it with `vastskyctl cluster recover --again`; if it was"
            " reinstalled, run `vastskyctl join TOKEN --replace` on it instead"
        )
    return f"{message}: {step}", remove


def _of_report(
    context: PlanningContext, node: Node, report: NodeReportedState
) -> Iterator[Problem]:
    problem = partial(_node_problem, context, node)
    for each in report.problems:
        yield problem(ProblemKind.NODE_FAILS, f": {each}")
    candidates = report.storage.candidates
    if any(was_missed(context, node.id, each) for each in candidates):
        message = " has disks of this cluster that the manager does not know"
        yield problem(
            ProblemKind.DISKS_UNKNOWN, message, f"add them and their volumes: {ADD_DISKS}"
        )
    for disk, copy in copies_on(context, node.id) if candidates else ():
        message, hint = describe_copy(context, disk, copy)
        yield problem(ProblemKind.DISK_COPIED, f": {message}", hint)
    if locked := locked_volumes(context, node.id):
        first = min(locked, key=lambda each: each.name)
        more = f" and {len(locked) - 1} more" if locked[1:] else ""
        message = f" lacks key {first.key_id}, and cannot unlock volume {first.name}{more}"
        yield problem(ProblemKind.KEY_MISSING, message, load_hint(node.id))
    is_affected = Capability.ALIGNMENT in context.node_status[node.id].lacks
    if is_affected and (names := alignment.volumes_at_risk(context, node.id)):
        more = f" and {len(names) - 1} more" if names[1:] else ""
        message = f": its kernel {ALIGNMENT_FAULT}, which can hang volume {names[0]}{more}"
        yield problem(ProblemKind.KERNEL_UNSAFE, message, f"use other heads, or {ALIGNMENT_HINT}")


def rebuild_start_s(context: PlanningContext, node: Node) -> float:
    """Returns the wall-clock time at which the legs on an unreachable node are given up and
    rebuilt elsewhere. Returns 0 if it has no legs, is stopped, or if any host reaches it."""
    status, indexes = context.node_status[node.id], context.records.indexes
    if not status.is_unreachable or node in stopped_nodes(context):
        return 0.0
    if not any(indexes.used_bytes.get(disk) for disk in indexes.disks_of.get(node.id, ())):
        return 0.0
    start_s = context.wall_s - status.unreachable_s(context.monotonic_s)
    if node.powered_off or not node.lost:
        start_s += context.policy.rebuild_delay_s
        if (plan := node.maintenance) and not plan.replacing:
            start_s = max(start_s, context.wall_s + maintenance_left_s(context, node.id, plan))
    return float(round(start_s))


def _describe_absence(
    context: PlanningContext, node: Node, node_status: NodeStatus
) -> tuple[str, str]:
    if node_status.reached_by is not None:
        hint = (
            "check the network between them; if all managers were replaced or renumbered while"
            f" {node.id} was off, run `vastskyctl join TOKEN` on it"
        )
        return f"is unreachable from the manager, but {node_status.reached_by} reaches it", hint
    away_s = node_status.unreachable_s(context.monotonic_s)
    message = f"is unreachable (for {format_duration(away_s)})"
    if context.awaits_restart(node.id):
        return f"{message}: the host is running, but vastskyd is not", unreachable_hint(node.id)
    left_s = rebuild_delay_s(context, node.id) - away_s
    if left_s <= 0:
        return message, removal_hint(context, node.id)
    if rebuild_start_s(context, node):
        message += f"; its legs will be rebuilt elsewhere in {format_duration(left_s)}"
    return message, ""


def reporter(what: SubjectType, subject: str, name: str, prefix: str = "") -> Reporter:
    """Returns a function that creates the problems of one subject."""

    def problem(kind: ProblemKind, text: str, hint: str = "") -> Problem:
        return Problem.of(kind, prefix + text, hint).concerning(what, subject, name)

    return problem


def _of_disk(context: PlanningContext, disk: Disk) -> Iterator[Problem]:
    problem = reporter(SubjectType.DISK, disk.id, name := disk_name(disk), f"disk {name}")
    if _is_off_with_host(context, disk):
        return
    if disk.state in _LOST_DISK_KINDS:
        found = problem(_LOST_DISK_KINDS[disk.state], f" is {disk.state}: {disk.reason}")
        is_gone = disk.state is DiskState.UNSEEN and context.node_status[disk.node].online
        hint = f"connect it; or, if it is lost permanently: `vastskyctl disk retire {disk.id}`"
        serving = (each for each in context.records.disks_of(disk.node) if each.state in SERVING)
        if any(name in names_of(context, each) for each in serving):
            message = f"disk {disk.id} is {disk.state}; its replacement is at its path {name}"
            found, is_gone = msgspec.structs.replace(found, message=message), True
            if names := sorted({volume.name for volume, _, _ in legs_on(context, disk)}):
                hint = f"do not erase the old disk: it still holds legs of {join_names(names)}"
            elif disk.state is not DiskState.UNSEEN:
                hint = f"retire the old disk: `vastskyctl disk retire {disk.id}`"
        elif disk.state is not DiskState.UNSEEN and _is_unneeded(context, disk):
            hint, is_gone = f"no volume needs it; retire it: {retire_command(context, disk)}", True
        hint = lost_disk_hint(context, disk) or (hint if is_gone else "")
        yield msgspec.structs.replace(found, hint=hint)
        return
    if disk.state is DiskState.FAILING:
        why = (
            f"it was reported ({disk.reported})"
            if disk.reported
            else f"SMART predicts a failure ({disk.reason})"
        )
        message = f" is failing: {why}; {outlook(context, disk)}"
        found = problem(ProblemKind.DISK_FAILING, message)
        hint = f"replace it; only if SMART is wrong: `vastskyctl disk set {disk.id} --ignore-smart`"
        yield found if disk.reported else msgspec.structs.replace(found, hint=hint)
    if disk.state is DiskState.DRAINING and volumes_without_space(context, disk):
        message = f" cannot be emptied: {outlook(context, disk)}"
        yield problem(ProblemKind.DISK_NOT_EMPTIED, message)
    for each in smart_warnings(context, disk):
        yield problem(ProblemKind.DISK_WARNING, f": {each}")
    if stalled_s := hung_s(context, disk):
        message = f" has completed no request for {format_duration(stalled_s)}"
        hint = f"check `journalctl -k` on {disk.node}, or run {retire_command(context, disk)}"
        yield problem(ProblemKind.DISK_HUNG, message, hint)
    elif disk.slow:
        message = f" is slow{_latency_note(context, disk)}"
        yield problem(ProblemKind.DISK_SLOW, message)


def _is_unneeded(context: PlanningContext, disk: Disk) -> bool:
    extents = context.records.extents_on(disk.id)
    is_empty = all(each.state is ExtentState.RELEASED for each in extents)
    return is_empty and not kept_note(context, disk)


def _latency_note(context: PlanningContext, disk: Disk) -> str:
    status = context.node_status[disk.node].disks.get(disk.id)
    if status is None or not status.slow_ms:
        return ""
    return f": a request takes {status.slow_ms / 1000:.1f} s, which delays the volumes on it"


def volume_problems(
    context: PlanningContext, volume: Volume, health: Health, why: str
) -> Iterator[Problem]:
    problem = reporter(SubjectType.VOLUME, volume.id, volume.name)
    if context.failure_domain is FailureDomain.HOST:
        for each in _legs_on_one_host(context, volume):
            hint = "they are separated when another host has space; enrol a disk if none has"
            yield problem(ProblemKind.COPIES_TOGETHER, each, hint)
    for each in sector_sizes.problems(context, volume):
        hint = "back the volume up, and restore it to a new volume"
        yield problem(ProblemKind.SECTORS_DIFFER, each, hint)
    if has_unsafe_transport(volume):
        change = f"`vastskyctl volume set {volume.name} --transport nbd`"
        message = f"volume {volume.name}: {UNSAFE_TRANSPORT}; run {change}"
        yield problem(ProblemKind.TRANSPORT_UNSAFE, message)
    for each in space_warnings(context, volume):
        yield problem(ProblemKind.VOLUME_LACKS_ROOM, each)
    if (report := service_report(context, volume)) and report.is_nearly_full:
        grow = f"enlarge it with `vastskyctl volume grow {volume.name} SIZE`"
        message = f"the file system of volume {volume.name} is over 90% full; {grow}"
        yield problem(ProblemKind.SERVICE_LACKS_SPACE, message)
    if report and report.old_acls:
        message = (
            f"share {volume.name} has ACLs from release 0.7.0, so revoking access to a folder may"
            ' not reach its files; follow "Resetting all permissions" in the manual'
        )
        yield problem(ProblemKind.SHARE_ACLS_OUTDATED, message)
    yield from service_problems(context, volume)
    yield from (each for each in volume_errors(context, volume) if each.subject == volume.id)
    for each in damage_notes(context, volume):
        yield problem(ProblemKind.LEG_DAMAGED, each)
    if health is not Health.REDUNDANT:
        message = f"volume {volume.name} is {health}" + (f": {why}" if why else "")
        is_unknown, on = health is Health.UNKNOWN, volume.user_attachment()
        is_down = is_unknown and on and not context.node_status[on.head].online
        if is_down:
            start = f"start its head{old_manager_caution(context.records)}"
            name = name_to_move(context.records, volume)
            hint = f"{start}, or run `vastskyctl volume failover {name} HEAD`"
        else:
            hint = failure_hint(context, volume) if health is Health.UNAVAILABLE else ""
        found = problem(_HEALTH_KINDS[health], "the state of " * is_unknown + message, hint)
        yield with_group_cause(context, volume, found) if health is Health.UNAVAILABLE else found


def _legs_on_one_host(context: PlanningContext, volume: Volume) -> list[str]:
    """Returns a sentence for each host that has several legs of a segment. This happens when a disk
    was moved there, or when `--failure-domain host` was set afterwards."""
    messages = []
    for segment in volume.active_segments():
        nodes = [context.node_of(leg.extent) for leg in segment.legs]
        if len({*nodes} - {None}) >= volume.copies_of(segment):
            continue  # a move between a host's disks adds a leg there
        for node in sorted({node for node in nodes if node is not None and nodes.count(node) > 1}):
            messages.append(
                f"volume {volume.name}, {segment_name(volume, segment)}:"
                f" {nodes.count(node)} of its {len(nodes)} legs are on {node}"
            )
    return messages

"""Finds what would make the next failure worse, although all volumes are healthy."""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from itertools import islice

from vastskyd.manager.rules.attachment.head_choice import has_standby, takes_any_head
from vastskyd.manager.rules.hosts.managers import (
    AUTO_MANAGERS,
    able_candidates,
    best_managers,
    candidates,
    choose_managers,
    is_upgrading,
    more_hosts_step,
    retry_left_s,
    with_enough_hosts,
)
from vastskyd.manager.rules.hosts.switch_off import legs_of, needs_manager, unavailable_without
from vastskyd.manager.state.absences import is_released, is_restarting
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import awaited_hosts, first_report_left_s
from vastskyd.manager.state.groups.members import main_of
from vastskyd.manager.state.managers.pair import is_takeover_automatic
from vastskyd.manager.state.services import is_service, lists_own_head
from vastskyd.manager.state.space.racks import count_racks
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.cluster.pairs import TAKE_OVER
from vastskyd.model.cluster.records import Node, Role, Volume
from vastskyd.model.ids import ANY_HEAD, NodeId
from vastskyd.model.times import format_duration

_EXAMINED_MAX = 1000


class StandbyLack(Enum):
    """Why a volume could not fail over. The first cause that any standby head has applies."""

    MAINTENANCE = auto()
    OUTAGE = auto()
    SETUP = auto()


def without_failover(context: PlanningContext) -> Iterator[tuple[Volume, StandbyLack]]:
    """Yields the attached volumes that should fail over but could not. Of very many volumes, those
    with an online standby head are not examined."""
    nodes, indexes = context.records.nodes, context.records.indexes
    wanted = set(indexes.lost_standby).union(*indexes.standby_for.values())
    has_many = len(wanted) > _EXAMINED_MAX
    for head in (heads := [each.id for each in nodes.values() if Role.HEAD in each.roles]):
        is_expected = is_restarting(context, head) or first_report_left_s(context, head)
        if is_expected or (has_many and context.takes_extents(head)):
            for covered in (indexes.standby_for.get(each, ()) for each in (head, ANY_HEAD)):
                wanted -= wanted.intersection(covered).difference(indexes.attached_on.get(head, ()))
    for volume in map(context.records.volumes.__getitem__, wanted):
        if (on := volume.user_attachment()) is None or has_standby(context, volume):
            continue
        standby = (*heads, ANY_HEAD) if takes_any_head(context, volume) else volume.standby
        others = [nodes.get(head) for head in standby if head != on.head]
        if others or volume.lost_standby or not lists_own_head(volume):
            yield volume, _standby_lack(context, [each for each in others if each])


def _standby_lack(context: PlanningContext, heads: Sequence[Node]) -> StandbyLack:
    if any(each.maintenance for each in heads):
        return StandbyLack.MAINTENANCE
    is_away = any(not context.node_status[each.id].online for each in heads)
    return StandbyLack.OUTAGE if is_away else StandbyLack.SETUP


def failover_notes(context: PlanningContext) -> Iterator[str]:
    """Names the services without standby heads. That is no problem, because it may be intended."""
    records = context.records
    if sum(Role.HEAD in each.roles for each in records.nodes.values()) < 2:
        return
    volumes = map(records.volumes.__getitem__, records.indexes.served)
    services = (each for each in volumes if not each.standby and is_service(each))
    mains = (main_of(records, each) or each for each in services)
    names = {
        each.name
        for each in mains
        if each.user_attachment() and not (each.standby or each.lost_standby)
        if all(applied.setting != "standby" for applied, _ in each.applied)
    }
    if names:
        yield (
            f"the services of {join_names(sorted(names))} have no standby heads, and wait for a"
            " failed head; to let one fail over, run `vastskyctl volume set NAME --standby HEAD`"
            " with each head that may run it"
        )


def indispensable_for(context: PlanningContext, node: Node) -> list[str]:
    """Returns the volumes that have come to need a host since it was released for maintenance."""
    plan = node.maintenance
    if plan is None or plan.forced or plan.shutting_down or not is_released(context, node):
        return []
    is_known = context.node_status[node.id].online and not awaited_hosts(context)
    return sorted(unavailable_without(context, node)) if is_known else []


def blocking_manager(context: PlanningContext) -> str:
    """Returns the only manager if it has legs that a head cannot drop without a manager."""
    cluster = context.records.the_cluster()
    if is_takeover_automatic(context):
        return ""
    node = context.records.nodes[cluster.manager]
    legs = () if cluster.managers else islice(legs_of(context, node), _EXAMINED_MAX)
    blocks = any(v.copies > 1 and needs_manager(context, node, v, s) for v, s, _ in legs)
    return node.id if blocks else ""


def log_notes(context: PlanningContext) -> Iterator[str]:
    """Names the volumes without a bad block log."""
    ids = {v for each in context.node_status.values() if each.online for v in each.without_log}
    if names := sorted(each.name for each in filter(None, map(context.records.volumes.get, ids))):
        yield (
            f"a bad sector would stop a rebuild of {join_names(names)}; when convenient, detach and"
            " attach each volume, which gives it a bad block log"
        )


def manager_notes(context: PlanningContext, blocking: str) -> Iterator[str]:
    cluster = context.records.the_cluster()
    hosts = candidates(context) if cluster.auto_managers and not cluster.new_managers else []
    reports = {node.id: context.node_status[node.id].report for node in hosts}
    lacking = [node for node, report in reports.items() if report and not report.can_manage]
    if cluster.standby_manager:
        yield from _takeover_notes(context)
    else:
        yield from _only_manager_notes(context, blocking)
    if lacking and not cluster.managers and len(hosts) >= AUTO_MANAGERS:
        yield f"for three managers, install etcd (Debian: etcd-server) on {join_names(lacking)}"
    delays_s = {node: status.member_delay_s for node, status in context.node_status.items()}
    if slow := sorted(filter(delays_s.get, cluster.managers)):
        yield (
            f"etcd is slow on {join_names(slow)} ({max(delays_s[n] for n in slow):.0f} s"
            " per request), which can delay commands and repairs; check the CPU load and the"
            " system disk there"
        )
    if (risk := _majority_rack(context, cluster.managers)) and not managers_in_one_rack(context):
        yield f"{risk}; avoiding that takes heads with etcd in more racks"


def _only_manager_notes(context: PlanningContext, blocking: str) -> Iterator[str]:
    """A cluster of two heads learns of the risk before it has volumes."""
    cluster, standby = context.records.the_cluster(), _possible_standby(context)
    if blocking:
        risk = f"{blocking} is the only manager and stores legs, so its failure blocks writes"
    elif standby and cluster.auto_managers:
        risk = f"{cluster.manager} is the only manager, so its failure can block all writes"
    else:
        return
    if cluster.new_managers or cluster.managers_error:
        yield risk
    elif standby:
        command = f"`vastskyctl cluster set --standby-manager {standby}`"
        yield f"{risk}; {_three_managers(context)}; or, without a third host, run {command}"
    else:
        yield f"{risk}; {_three_managers(context)}"


def _possible_standby(context: PlanningContext) -> str:
    """Returns the other head of a cluster with two hosts, if it is online."""
    cluster, nodes = context.records.the_cluster(), context.records.nodes
    if cluster.managers or len(nodes) != 2:
        return ""
    other = next(each for each in nodes.values() if each.id != cluster.manager)
    return other.id if Role.HEAD in other.roles and context.node_status[other.id].online else ""


def _three_managers(context: PlanningContext) -> str:
    if context.records.the_cluster().auto_managers and (step := more_hosts_step(context)):
        return f"for three managers, {step}"
    choose = "choose three managers: `vastskyctl cluster set --manager NODE`"
    return with_enough_hosts(context, choose)


def _takeover_notes(context: PlanningContext) -> Iterator[str]:
    """An absent standby manager is a problem of its own."""
    cluster = context.records.the_cluster()
    standby = cluster.standby_manager
    if context.node_status[standby].online and not context.records.the_pair().is_fenced:
        yield (
            f"a crash of the manager {cluster.manager} needs {TAKE_OVER} on {standby}. Three"
            f" managers or fence devices avoid that: {_three_managers(context)}; for fence devices,"
            " run `vastskyctl node set NODE --fence AGENT --fence-options-file FILE` for both hosts"
        )


def failed_manager_change(context: PlanningContext) -> tuple[str, str] | None:
    """Returns a message and a hint until a failed automatic change of managers has succeeded."""
    cluster = context.records.the_cluster()
    if not cluster.managers_error:
        return None
    when = "once its checks of the hosts pass"
    if {*cluster.new_managers} - {cluster.manager, *cluster.managers}:
        when = "now"
    elif is_upgrading(context):
        when = "once the upgrade is finished and all hosts run the same release"
    elif len(able_candidates(context)) < AUTO_MANAGERS:
        when = "once three heads with etcd are online and not in maintenance"
    elif left_s := retry_left_s(cluster, choose_managers(context), context.wall_s):
        when = f"in {format_duration(left_s)} at the earliest"
    choose = "`vastskyctl cluster set --manager NODE`"
    hint = f"the cluster retries {when}, unless you choose the managers yourself with {choose}"
    return cluster.managers_error, hint


def _majority_rack(context: PlanningContext, managers: Sequence[NodeId]) -> str:
    """Describes the rack that has most of these managers, unless it holds the whole cluster."""
    nodes = context.records.nodes
    racks = {node: nodes[node].rack for node in managers if node in nodes}
    for rack in filter(None, racks.values()):
        names = sorted(node for node in racks if racks[node] == rack)
        if 2 * len(names) > len(managers) and count_racks(nodes.values()) > 1:
            return (
                f"rack {rack} has a majority of the managers ({join_names(names)}), so its failure"
                " stops failovers and can block writes"
            )
    return ""


def managers_in_one_rack(context: PlanningContext) -> tuple[str, str] | None:
    """Returns a message and a hint if other managers would survive the failure of any rack."""
    cluster = context.records.the_cluster()
    if not (risk := _majority_rack(context, cluster.managers)):
        return None
    better = best_managers(context, able_candidates(context), len(cluster.managers))
    if len(better) < len(cluster.managers) or _majority_rack(context, better):
        return None
    hint = f"choose others: `vastskyctl cluster set --manager {' --manager '.join(sorted(better))}`"
    if cluster.auto_managers and not cluster.managers_error:
        ready = "all hosts are online and not in maintenance, and all heads have a rack"
        hint = f"the role moves once {ready}; or {hint}"
    return risk, hint


def clock_skew(context: PlanningContext) -> str:
    skews = sorted(
        f"{node} ({format_duration(abs(skew_s))} {'ahead' if skew_s > 0 else 'behind'})"
        for node, status in context.node_status.items()
        if (skew_s := status.skew_s) and status.online and node in context.records.nodes
    )
    manager = context.records.the_cluster().manager
    return f"the time on {join_names(skews)} differs from that on {manager}" if skews else ""

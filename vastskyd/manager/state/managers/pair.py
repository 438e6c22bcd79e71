"""Looks up and ends the pair of the only manager and its standby manager."""

from collections.abc import Collection

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.pair_report import CopyCondition, PairReport


def pair_hosts(context: PlanningContext) -> tuple[NodeId, ...]:
    """Returns the manager and its standby, or nothing."""
    cluster = next(iter(context.records.cluster.values()), None)
    if cluster is None or not cluster.standby_manager:
        return ()
    return cluster.manager, cluster.standby_manager


def pair_report(context: PlanningContext, node: NodeId) -> PairReport:
    status = context.node_status[node]
    return (status.online and status.report and status.report.pair) or PairReport()


def copy_condition(context: PlanningContext) -> CopyCondition:
    cluster = context.records.the_cluster()
    if not context.node_status[cluster.standby_manager].online:
        return CopyCondition.OUTDATED
    condition = pair_report(context, cluster.manager).copy or CopyCondition.COPYING
    lacks_ca = bool(cluster.ca.ends_s) and not context.records.authority
    is_early = lacks_ca and condition is CopyCondition.SYNCHRONIZED
    return CopyCondition.COPYING if is_early else condition


def awaits_readmission(
    context: PlanningContext, extent: ExtentId, leaving: Collection[ExtentId] = ()
) -> bool:
    """Returns whether a volume must not continue on this leg alone, because its disk is unseen.

    Its readmission attributes all of its writes to the former manager, and would miss a split
    brain. After a recovery, that takes an unseen `leaving` leg on which another head has continued.
    """
    may_diverge = context.records.pair or any(_is_unseen(context, each) for each in leaving)
    return bool(may_diverge) and _is_unseen(context, extent)


def _is_unseen(context: PlanningContext, extent: ExtentId) -> bool:
    disk = context.records.disk_of(extent)
    return disk is not None and disk.state is DiskState.UNSEEN


def end_pair(context: PlanningContext, cause: str = "") -> None:
    """Ends the pair, and forgets its fence devices. `cause` is empty if that was requested."""
    records = context.records
    cluster = records.the_cluster()
    standby = cluster.standby_manager
    former = tuple(sorted({*cluster.former_managers, standby}))
    records.update(cluster, standby_manager="", former_managers=former)
    records.delete(records.the_pair())
    if not (cluster.managers or cluster.new_managers):
        for kept in list(records.authority.values()):
            records.delete(kept)
    message = f"{standby} is no longer the standby manager"
    if cause:
        context.warnings.append(f"{message}, because {cause}")
        context.event(Severity.WARNING, "pair-ended", standby, context.warnings[-1])
    else:
        context.event(Severity.INFO, "standby-manager-set", standby, message)

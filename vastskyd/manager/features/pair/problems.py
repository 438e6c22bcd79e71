"""Reports what would keep the standby manager from taking over."""

from collections.abc import Iterator

from vastskyd.manager.derived.problems import reporter
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.pair import copy_condition, pair_hosts, pair_report
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import Problem, SubjectType
from vastskyd.model.ids import NodeId
from vastskyd.model.state.pair_report import CopyCondition


def pair_problems(context: PlanningContext) -> Iterator[Problem]:
    if not (hosts := pair_hosts(context)):
        return
    manager, standby = hosts
    # An absent standby is reported as such.
    if context.node_status[standby].online and copy_condition(context) is CopyCondition.OUTDATED:
        cause = pair_report(context, manager).cause
        message = f"standby manager {standby} has an outdated copy of the records"
        yield reporter(SubjectType.NODE, standby, standby)(
            ProblemKind.STANDBY_MANAGER_OUTDATED,
            f"{message}: {cause}" if cause else message,
            f"it cannot take over safely; check its system disk, and `journalctl -u vastskyd` on"
            f" {standby}",
        )
    if context.records.the_pair().fences:
        yield from _of_devices(context, manager, standby)
        yield from _of_devices(context, standby, manager)


def pair_notes(context: PlanningContext) -> Iterator[str]:
    if not (hosts := pair_hosts(context)):
        return
    manager, standby = hosts
    if not context.node_status[standby].online and pair_report(context, manager).waits_after_boot:
        yield (
            f"after a reboot, {manager} would wait for {standby}; if {standby} stays off, run"
            " `vastskyctl cluster set --no-standby-manager` before that"
        )


def _of_devices(context: PlanningContext, node: NodeId, other: NodeId) -> Iterator[Problem]:
    problem = reporter(SubjectType.NODE, node, node)
    fences = context.records.the_pair().fences_of(node)
    if not fences:
        yield problem(
            ProblemKind.FENCE_UNTESTED,
            f"{node} has no fence device, so no takeover is automatic",
            f"add one: `vastskyctl node set {node} --fence AGENT --fence-options-file FILE`",
        )
    for each in (each for each in fences if not each.tested):
        yield problem(
            ProblemKind.FENCE_UNTESTED,
            f"the fence device {each.device.agent} of {node} has not been tested, and is not used",
            f"run `vastskyctl node fence {node}` on {other}, which cuts the power of {node}",
        )
    for fault in pair_report(context, other).fence_faults if fences else ():
        yield problem(
            ProblemKind.FENCE_FAILS,
            f"a fence device of {node} fails on {other}: {fault}",
            f"check the device, its network and its options; `vastskyctl node fence {node}"
            f" --dry-run` on {other} queries it again",
        )

"""Treats the shutdown of all hosts, as on a UPS, like `cluster stop`.

The hosts stay up until their programs have ended, the legs that were dropped for the first notices
are in sync again, and the volumes are detached. Any recovery quorum can then start them.
"""

import msgspec

from vastskyd.manager.rules.hosts.cluster_stop import stop_volumes, users_of
from vastskyd.manager.rules.hosts.switch_off import attached_to, is_running
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import first_report_left_s
from vastskyd.manager.state.leg_status import reachable
from vastskyd.model.cluster.maintenance import JointStage, is_departing, joint_stage
from vastskyd.model.cluster.records import LegState, Node, Volume
from vastskyd.model.state.reliance import RESYNC_S, Stage

_RESYNC = "shutdown-resync"
_RETURNING = (LegState.BEHIND, LegState.JOINING)


def follow_joint_shutdown(context: PlanningContext) -> None:
    """Stops the volumes once all hosts have closed them."""
    if update_joint_stages(context) is JointStage.STOPPING:
        running = _running_volumes(context)
        stop_volumes(context, [each for each in running if not _awaits_resync(context, each)])
    else:
        for volume in [volume for volume, name in context.condition_timers if name == _RESYNC]:
            context.clear_timers(volume, _RESYNC)


def update_joint_stages(context: PlanningContext) -> JointStage:
    """Records the stage of each host that is shutting down, and returns that of the cluster."""
    nodes = list(context.records.nodes.values())
    stage = _common_stage(context, nodes)
    for node in nodes:
        status = context.node_status[node.id]
        if node.maintenance and status.online and status.fresh and status.report:
            own, keeps_parity = _own_stage(context, node, stage), status.report.keeps_parity
            plan = msgspec.structs.replace(node.maintenance, joint=own, keeps_parity=keeps_parity)
            if plan != node.maintenance:
                context.records.update(node, maintenance=plan)
    return stage


def _common_stage(context: PlanningContext, nodes: list[Node]) -> JointStage:
    if sum(is_departing(node.maintenance) for node in nodes) < 2:
        return JointStage.NONE
    live = [node for node in nodes if _is_live(context, node)]
    if not all(is_departing(node.maintenance) for node in live):
        return JointStage.EXPECTED
    if any(_reported_stage(context, node) is Stage.CLOSING for node in live):
        return JointStage.CLOSING
    return JointStage.STOPPING if _has_work(context) else JointStage.STOPPED


def _own_stage(context: PlanningContext, node: Node, common: JointStage) -> JointStage:
    """A host whose volumes have begun to stop never gets them back, because it is about to go."""
    if _reported_stage(context, node) is Stage.RUNNING:
        return JointStage.NONE
    if node.is_stopped:
        return JointStage.STOPPED
    before = joint_stage(node.maintenance)
    if not before.stops_volumes:
        return common
    return before if common.keeps_hosts else JointStage.STOPPED


def _is_live(context: PlanningContext, node: Node) -> bool:
    return context.node_status[node.id].online or first_report_left_s(context, node.id) > 0


def _reported_stage(context: PlanningContext, node: Node) -> Stage:
    """A host before 0.10.0 reports none, and leaves as if it were alone."""
    status = context.node_status[node.id]
    return status.report.shutdown if status.online and status.report else Stage.RUNNING


def _running_volumes(context: PlanningContext) -> list[Volume]:
    """Returns the volumes that have yet to be detached. One that cannot be closed stays."""
    return [
        volume
        for node in context.records.nodes.values()
        if _reported_stage(context, node) is Stage.CLOSED
        for volume in attached_to(context, node)
        if is_running(volume) and not any(users_of(context, volume))
    ]


def _has_work(context: PlanningContext) -> bool:
    return bool(_running_volumes(context))


def _awaits_resync(context: PlanningContext, volume: Volume) -> bool:
    """A parity leg would need a full rebuild, which cannot start during a shutdown."""
    if any(segment.parity for segment in volume.segments):
        return False
    for leg in (leg for segment in volume.segments for leg in segment.legs):
        host = context.node_of(leg.extent)
        stays = (
            host is not None and joint_stage(context.records.nodes[host].maintenance).keeps_hosts
        )
        if leg.state in _RETURNING and stays and reachable(context, leg.extent):
            return context.condition_lasted_s(volume.id, _RESYNC) < RESYNC_S
    return False

"""Treats the shutdown of all hosts, as on a UPS, like `cluster stop`.

The hosts stay up until their programs have ended and the volumes are detached. Any recovery quorum
can then start them. Legs are resynced first if they were dropped, because their host reboots or had
stopped waiting for the other signals.
"""

import msgspec

from vastskyd.manager.rules.hosts.cluster_stop import stop_volumes, users_of
from vastskyd.manager.rules.hosts.switch_off import attached_to, is_running
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import first_report_left_s
from vastskyd.manager.state.groups.heads import led_followers
from vastskyd.manager.state.leg_status import reachable
from vastskyd.model.cluster.maintenance import JointStage, is_departing, joint_stage
from vastskyd.model.cluster.records import AttachmentState, LegState, Node, Volume
from vastskyd.model.state.reliance import RESYNC_S, Stage

_RESYNC = "shutdown-resync"
_RETURNING = (LegState.BEHIND, LegState.JOINING)


def follow_joint_shutdown(context: PlanningContext) -> None:
    """Stops the volumes once all hosts have closed them."""
    stage = update_joint_stages(context)
    if stage is JointStage.STOPPING:
        running = _running_volumes(context)
        stop_volumes(context, [each for each in running if not _awaits_resync(context, each)])
    elif stage is not JointStage.CLOSING:
        for volume in [volume for volume, name in context.condition_timers if name == _RESYNC]:
            context.clear_timers(volume, _RESYNC)


def update_joint_stages(context: PlanningContext) -> JointStage:
    """Records the stage of each host that is shutting down, and returns that of the cluster."""
    nodes = list(context.records.nodes.values())
    stage = _common_stage(context, nodes)
    for node in nodes:
        status = context.node_status[node.id]
        if node.maintenance and status.online and status.report:
            own = _own_stage(context, node, stage) if status.fresh else node.maintenance.joint
            kept = status.report.kept_legs
            plan = msgspec.structs.replace(node.maintenance, joint=own, kept_legs=kept)
            if plan != node.maintenance:
                context.records.update(node, maintenance=plan)
    return stage


def _common_stage(context: PlanningContext, nodes: list[Node]) -> JointStage:
    stages = {joint_stage(node.maintenance) for node in nodes if is_departing(node.maintenance)}
    if not stages:
        return JointStage.NONE
    live = [node for node in nodes if _is_live(context, node)]
    if JointStage.CLOSING in stages and not all(context.node_status[n.id].report for n in live):
        return JointStage.CLOSING  # a new leader has yet to hear what the last one knew
    if sum(_has_signal(context, node) for node in nodes) < 2:
        return JointStage.NONE
    if not all(_has_signal(context, node) for node in live):
        return JointStage.EXPECTED
    if any(_reported_stage(context, node) is Stage.CLOSING for node in live):
        return JointStage.CLOSING
    if not any(each.stops_volumes for each in stages) and _awaits_moves(context, live):
        return JointStage.CLOSING
    return JointStage.STOPPING if _has_work(context) else JointStage.STOPPED


def _has_signal(context: PlanningContext, node: Node) -> bool:
    """A host reports its shutdown at once, but may hold its notice back until its programs stop."""
    return is_departing(node.maintenance) or _reported_stage(context, node) is not Stage.RUNNING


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


def _awaits_moves(context: PlanningContext, live: list[Node]) -> bool:
    """Returns whether a volume that needs a resync is between two heads. No head would take it
    after the stop has begun. All volumes are examined, so that their time limits run together."""
    volumes = [volume for node in live for volume in attached_to(context, node)]
    return any(map(_is_moving, [each for each in volumes if _awaits_resync(context, each)]))


def _is_moving(volume: Volume) -> bool:
    on = volume.attachment
    return on is not None and (on.then is not None or on.state is AttachmentState.FENCING)


def _awaits_resync(context: PlanningContext, volume: Volume) -> bool:
    """A main volume takes its followers along, so it waits for them. All their time limits run."""
    members = volume, *led_followers(context.records, volume)
    return sum(_has_returning_leg(context, each) for each in members) > 0


def _has_returning_leg(context: PlanningContext, volume: Volume) -> bool:
    """A parity leg would need a full rebuild, which cannot start during a shutdown."""
    if any(segment.parity for segment in volume.segments):
        return False
    for leg in (leg for segment in volume.segments for leg in segment.legs):
        host = context.node_of(leg.extent)
        stays = (
            host is not None and joint_stage(context.records.nodes[host].maintenance).keeps_hosts
        )
        if leg.state in _RETURNING and stays and reachable(context, leg.extent):
            return not context.has_lasted(volume.id, _RESYNC, RESYNC_S)
    return False

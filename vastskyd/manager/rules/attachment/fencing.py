"""Finds the legs that have an attachment's epoch, and those that are worth waiting for."""

from vastskyd.manager.state.context import PlanningContext, segment_name
from vastskyd.manager.state.leg_status import required_segments
from vastskyd.manager.state.lost_legs import waiting_advice
from vastskyd.model.cluster.disks import SERVING
from vastskyd.model.cluster.maintenance import gives_up_legs, keeps_parity
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import Attachment, Node, Segment, Volume
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.quorum import recovery_candidates, recovery_quorum, recovery_set
from vastskyd.model.state.reported_state import ExtentCondition


def fenced_legs(context: PlanningContext, segment: Segment, epoch: int) -> list[ExtentId]:
    """Returns the legs that recovery may use and whose hosts report this epoch or a later one."""
    fenced = []
    for extent in recovery_candidates(segment):
        node = context.node_of(extent)
        status = None if node is None else context.node_status.extent(node, extent)
        if (
            node is not None
            and context.node_status[node].online
            and status is not None
            and status.epoch >= epoch
            and status.condition is ExtentCondition.READY
        ):
            fenced.append(extent)
    return fenced


def may_still_be_fenced(context: PlanningContext, segment: Segment, fenced: list[ExtentId]) -> bool:
    """Returns whether a needed leg is not fenced yet although its node and its disk work."""
    for extent in set(recovery_set(segment)) - dispensable_legs(context, segment, fenced):
        disk = context.records.disk_of(extent)
        if extent not in fenced and disk is not None and disk.state in SERVING:
            node_status = context.node_status[disk.node]
            status = node_status.extents.get(extent)
            failed = status is not None and status.condition is ExtentCondition.FAILED
            if node_status.online and not failed:
                return True
    return False


def dispensable_legs(
    context: PlanningContext, segment: Segment, fenced: list[ExtentId]
) -> set[ExtentId]:
    """Returns the legs on hosts that are shutting down, if the other fenced legs are a recovery
    quorum. A new head would only have to drop them again."""
    legs, nodes = set(recovery_set(segment)), context.records.nodes
    hosts = ((leg, context.node_of(leg)) for leg in legs)
    leaving = {leg for leg, host in hosts if host and _gives_up(nodes[host], segment)}
    if not leaving:
        return leaving
    need = recovery_quorum(len(legs), segment.parity, in_doubt=segment.in_doubt)
    return leaving if len(legs.intersection(fenced) - leaving) >= need else set()


def _gives_up(node: Node, segment: Segment) -> bool:
    plan = node.maintenance
    return gives_up_legs(plan) and not (keeps_parity(plan) and segment.parity)


def missing_quorum(context: PlanningContext, volume: Volume, attachment: Attachment) -> str:
    """Describes a segment with too few fenced legs; empty if there is none.

    Once a recovery quorum is fenced, the old head can acknowledge no more writes, and all
    acknowledged writes can be read.
    """
    missing = ""
    for segment in required_segments(volume):
        fenced = fenced_legs(context, segment, attachment.epoch)
        committed = len(recovery_set(segment))
        need = recovery_quorum(committed, segment.parity, in_doubt=segment.in_doubt)
        if segment.parity is None and (attachment.forced or not committed):
            need = 1
        if len(fenced) >= need:
            continue
        have = len(set(fenced).intersection(recovery_set(segment)))
        missing = (
            f"{segment_name(volume, segment)} has {have} of {committed} in-sync legs reachable and"
            f" needs {need}"
        )
        if not is_journal(segment.index):
            return missing
        if not waiting_advice(context, volume):
            missing += f". {_force_advice(volume, attachment)}"
    return missing


def _force_advice(volume: Volume, attachment: Attachment) -> str:
    if attachment.forced:
        return "Enrol a disk with space for a new journal"
    return (
        "Restore its legs, or accept that data which was being written may be damaged:"
        f" `vastskyctl volume attach {volume.name} HEAD --force`"
    )

"""Builds the specs and the views of the uses of shared volumes."""

from vastskyd.manager.rules.attachment.hand_over_checks import hand_over_obstacle
from vastskyd.manager.rules.attachment.uses import awaited_use
from vastskyd.manager.state.absences import awaits_start
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.encryption import crypt_spec
from vastskyd.manager.state.uses import is_working, live_uses, use_on, use_problem
from vastskyd.manager.state.waits import Lack, Obstacle, Waiting
from vastskyd.model.api.views import UserView
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import AttachmentState, Volume
from vastskyd.model.cluster.uses import Use, UseState
from vastskyd.model.ids import NodeId
from vastskyd.model.state.use_state import UserSpec, UseSpec


def use_specs(context: PlanningContext, node: NodeId) -> tuple[UseSpec, ...]:
    ids = sorted(context.records.indexes.used_on.get(node, ()))
    return tuple(
        _use_spec(context, volume, use)
        for volume in map(context.records.volumes.__getitem__, ids)
        for use in volume.uses
        if use.node == node and use.has_access
    )


def _use_spec(context: PlanningContext, volume: Volume, use: Use) -> UseSpec:
    on = volume.attachment
    runs = on is not None and on.state is AttachmentState.ATTACHED and not on.mending
    head = context.records.nodes.get(on.head) if on is not None and runs else None
    is_stopped = context.records.nodes[use.node].stops_volumes
    return UseSpec(
        volume=volume.id,
        number=use.number,
        name=volume.name,
        size_bytes=volume.size_bytes,
        attached=use.state is not UseState.DETACHING and not is_stopped,
        head=use.node if on is None else on.head,
        epoch=volume.epoch,
        encryption=context.records.the_cluster().encryption,
        addresses=() if head is None else head.addresses,
        port=0 if head is None else head.port,
        sector_bytes=volume.sector_bytes,
        for_guest=volume.for_guest or volume.has_initiator_data,
        crypt=crypt_spec(volume),
    )


def user_specs(context: PlanningContext, volume: Volume, head: NodeId) -> tuple[UserSpec, ...]:
    """Returns the other users of a volume, and the revoked ones, for its head."""
    nodes = context.records.nodes
    return tuple(
        UserSpec(
            node=use.node,
            number=use.number,
            addresses=nodes[use.node].addresses if use.node in nodes else (),
            revoked=use.state is UseState.REVOKED,
            port=nodes[use.node].port if use.node in nodes else 0,
        )
        for use in volume.uses
        if use.state is UseState.REVOKED or (use.has_access and use.node != head)
    )


def user_views(context: PlanningContext, volume: Volume) -> tuple[UserView, ...]:
    return tuple(_user_view(context, volume, use) for use in live_uses(volume))


def _user_view(context: PlanningContext, volume: Volume, use: Use) -> UserView:
    if use.state is UseState.ATTACHED and is_working(context, volume, use):
        return UserView(node=use.node, state="attached", message="")
    state = "detaching" if use.state is UseState.DETACHING else "attaching"
    if use.state is UseState.ATTACHED:
        state = "waiting" if context.node_status[use.node].online else "unreachable"
    if state == "waiting" and awaits_start(context, volume):
        return UserView(node=use.node, state=state, message="the cluster is stopped")
    return UserView(node=use.node, state=state, message=use_problem(context, volume, use))


def shared_job_progress(context: PlanningContext, job: Job, volume: Volume) -> str:
    """Returns what an attach or detach job waits for; empty if that is the volume's head."""
    on = volume.attachment
    if job.kind is JobKind.DETACH:
        leaving = (use for use in volume.uses if use.state is UseState.DETACHING)
        use = next((use for use in leaving if job.node in ("", use.node)), None)
    elif on is None or on.state is not AttachmentState.ATTACHED:
        is_leaving = on is not None and on.then is not None
        return Waiting(f"waiting for {on.head} to hand it over") if on and is_leaving else ""
    elif job.node:
        use = use_on(volume, NodeId(job.node))
    elif volume.move_to is not None:
        kind = Obstacle if context.node_status[on.head].online else Lack
        return kind(f"waiting to move it: {hand_over_obstacle(context, volume, volume.move_to)}")
    else:
        use = awaited_use(context, volume)
    kind = Lack if use and not context.node_status[use.node].online else Obstacle
    return "" if use is None else kind(f"waiting: {use_problem(context, volume, use)}")

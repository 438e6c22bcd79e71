"""Reads and changes the uses of a shared volume."""

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.records import Attachment, AttachmentState, Volume
from vastskyd.model.cluster.uses import Use, UseState
from vastskyd.model.ids import NodeId
from vastskyd.model.state.use_state import UseCondition, UseStatus

_WANTED = (UseState.PENDING, UseState.ATTACHING, UseState.ATTACHED)
_LEAVING = (UseCondition.IN_USE, UseCondition.DETACHING, UseCondition.GONE)


def live_uses(volume: Volume) -> list[Use]:
    return [use for use in volume.uses if use.state is not UseState.REVOKED]


def revoked_users(volume: Volume) -> list[NodeId]:
    """Returns the former users whose requests the head may still execute."""
    return [use.node for use in volume.uses if use.state is UseState.REVOKED]


def use_on(volume: Volume, node: NodeId) -> Use | None:
    return next((use for use in live_uses(volume) if use.node == node), None)


def staying_users(volume: Volume) -> list[NodeId]:
    """Returns the hosts that use the volume and are not detaching it, the earliest first."""
    return [use.node for use in volume.uses if use.state in _WANTED]


def has_devices(volume: Volume) -> bool:
    """Returns whether programs may have the shared volume open, so that it needs a head."""
    return any(use.state in (UseState.ATTACHED, UseState.DETACHING) for use in volume.uses)


def with_state(volume: Volume, use: Use, state: UseState | None) -> Volume:
    """Returns the volume with the use in this state, or without the use."""
    changed = () if state is None else (msgspec.structs.replace(use, state=state),)
    uses = (new for each in volume.uses for new in (changed if each == use else (each,)))
    return msgspec.structs.replace(volume, uses=tuple(uses))


def with_use(volume: Volume, node: NodeId) -> Volume:
    use = Use(node=node, number=volume.last_use + 1, state=UseState.PENDING)
    return msgspec.structs.replace(volume, uses=(*volume.uses, use), last_use=use.number)


def is_ending(on: Attachment) -> bool:
    """Returns whether no head is to follow this one."""
    is_detaching = on.state is AttachmentState.DETACHING and on.then is None
    return is_detaching or on.state is AttachmentState.UNFENCED


def with_first_use(volume: Volume) -> Volume:
    """Gives the head of a shared volume a use if nobody else has one."""
    on = volume.user_attachment()
    if not volume.shared or on is None or is_ending(on) or live_uses(volume):
        return volume
    return with_use(volume, on.head)


def after_fencing(volume: Volume, fenced: NodeId, head: NodeId) -> Volume:
    """Returns the volume without the use of its fenced head, whose programs may have lost writes.
    If that host is the next `head` as well, it gets a new use."""
    is_renewed = fenced == head and fenced in staying_users(volume)
    uses = tuple(use for use in volume.uses if use.node != fenced)
    volume = msgspec.structs.replace(volume, uses=uses, move_to=None)
    return with_use(volume, head) if is_renewed else volume


def use_status(context: PlanningContext, volume: Volume, use: Use) -> UseStatus | None:
    """Returns the use as its host reports it in the current session."""
    status = context.node_status[use.node]
    return status.uses.get((volume.id, use.number)) if status.online and status.fresh else None


def is_working(context: PlanningContext, volume: Volume, use: Use) -> bool:
    """Returns whether the use's I/O reaches the volume's current head."""
    status = use_status(context, volume, use)
    is_active = status is not None and status.condition is UseCondition.ACTIVE
    return is_active and status is not None and status.epoch == volume.epoch


def use_problem(context: PlanningContext, volume: Volume, use: Use) -> str:
    """Returns what a use that does not work waits for."""
    status, on = use_status(context, volume, use), volume.user_attachment()
    if not context.node_status[use.node].online:
        return f"{use.node} is unreachable"
    revoked = ", ".join(revoked_users(volume))
    if use.state is UseState.PENDING or (revoked and is_working(context, volume, use)):
        return f"{use.node} waits until the head has ended the requests of {revoked}"
    detail = f": {status.message}" if status is not None and status.message else ""
    if use.state is UseState.DETACHING:
        return f"{use.node} has not removed its device yet{detail}"
    if status is None or status.condition is not UseCondition.WAITING:
        return f"{use.node} has not created its device yet{detail}"
    if on is None or on.state is not AttachmentState.ATTACHED:
        return f"I/O on {use.node} waits for the next head"
    return f"I/O on {use.node} waits for head {on.head}{detail}"


def stalled_users(context: PlanningContext, volume: Volume) -> str:
    """Describes the reachable hosts whose I/O is queued; empty if there are none."""
    return "; ".join(
        use_problem(context, volume, use)
        for use in volume.uses
        if use.state is UseState.ATTACHED
        and (status := use_status(context, volume, use)) is not None
        and status.condition is UseCondition.WAITING
    )


def knows_refusals(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether no host still tries to remove a device whose detach was refused."""
    statuses = (use_status(context, volume, u) for u in volume.uses if u.state is UseState.ATTACHED)
    return not any(status is not None and status.condition in _LEAVING for status in statuses)


def have_size(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the devices of all reachable users have the volume's size."""
    statuses = (use_status(context, volume, u) for u in volume.uses if u.state is UseState.ATTACHED)
    return all(status is None or status.size_bytes >= volume.size_bytes for status in statuses)
